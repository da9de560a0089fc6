//! The worker as the supervisor sees it: its process, its connection and its log.
#![allow(unsafe_code)] // The call of `fork`.
use super::connection::Connection;
use crate::{
    frame::{Frame, FrameReader},
    process::{self, Process},
};
use rustix::{
    fs::OFlags,
    process::{Pid, WaitOptions},
};
use std::{
    io::{self, PipeReader, Read},
    net::Shutdown,
    os::unix::net::UnixStream,
    time::{Duration, Instant},
};

/// Time in which a worker whose connection has ended closes its connections to peers, and exits.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

/// A worker that leaves this many pings in a row unanswered is replaced. They are counted, since time also passes while the
/// whole machine stands still.
const MAX_UNANSWERED: u32 = 10;
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// The capacity of a pipe. Each line is one write, so a read of this size splits none.
const LOG_BUFFER: usize = 64 << 10;

pub struct Child {
    pid: Pid,
    pub connection: Connection,
    /// Its standard error.
    pub log: PipeReader,
    pub started: Instant,
    pub next_ping: Instant,
    pub unanswered: u32,
}

pub enum Forked {
    Parent(Box<Child>),
    /// With the connection to the parent.
    Child(UnixStream),
}

impl Child {
    /// # Safety
    /// The process must have one thread.
    pub unsafe fn fork() -> io::Result<Forked> {
        let ((ours, theirs), (log, errors)) = (UnixStream::pair()?, io::pipe()?);
        rustix::fs::fcntl_setfl(&log, OFlags::NONBLOCK)?;
        let connection = Connection::new(ours, FrameReader::without_changes())?;
        // SAFETY: the caller guarantees it.
        let Some(pid) = (unsafe { process::fork() })? else {
            // Without it the worker still serves.
            let _ = rustix::stdio::dup2_stderr(errors);
            return Ok(Forked::Child(theirs));
        };
        Ok(Forked::Parent(Box::new(Child {
            pid,
            connection,
            log,
            started: Instant::now(),
            next_ping: Instant::now() + PING_INTERVAL,
            unanswered: 0,
        })))
    }

    /// Sends a ping if one is due, and gives up a worker that does not answer.
    pub fn ping(&mut self) {
        if self.next_ping <= Instant::now() {
            self.connection.is_closed |= self.unanswered >= MAX_UNANSWERED;
            self.connection.send(&Frame::Ping);
            (self.next_ping, self.unanswered) = (Instant::now() + PING_INTERVAL, self.unanswered + 1);
        }
    }

    /// Returns the new lines of its log.
    pub fn read_log(&mut self) -> Option<String> {
        let length = rustix::io::ioctl_fionread(&self.log)
            .ok()
            .filter(|length| *length > 0)?;
        let mut bytes = vec![0; LOG_BUFFER.min(length.try_into().ok()?)];
        let length = self.log.read(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
    }

    /// Ends the process, and describes how it has ended.
    pub fn end(&self) -> String {
        let _ = self.connection.socket().shutdown(Shutdown::Both);
        if let Ok(process) = Process::open(self.pid) {
            process.end(EXIT_TIMEOUT);
        }
        let status = rustix::process::waitpid(Some(self.pid), WaitOptions::empty());
        let status = status.ok().flatten().map(|(_, status)| status);
        let status = match status.map(|status| (status.terminating_signal(), status.exit_status())) {
            Some((Some(signal), _)) => format!("signal {signal}"),
            Some((_, Some(code))) => format!("exit code {code}"),
            _ => "an unknown status".to_owned(),
        };
        if self.unanswered > MAX_UNANSWERED {
            return format!("{status}, since it did not answer");
        }
        status
    }
}
