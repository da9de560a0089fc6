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
    fs,
    io::{self, PipeReader, Read},
    net::Shutdown,
    os::unix::net::UnixStream,
    time::{Duration, Instant},
};

/// Time in which a worker whose connection has ended closes its connections to peers, and exits.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

/// A worker that leaves this many pings in a row unanswered is replaced. They are counted, since time also passes while the
/// whole machine stands still.
const MAX_UNANSWERED: u32 = 20;
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// A worker that is stopped or deadlocked is replaced after this many. One that is busy or starved always has a runnable thread.
const MAX_UNANSWERED_WHILE_IDLE: u32 = 3;

/// The capacity of a pipe. Each line is one write, so a read of this size splits none.
const LOG_BUFFER: usize = 64 << 10;

pub struct Child {
    pid: Pid,
    pub connection: Connection,
    /// Its standard error.
    pub log: PipeReader,
    pub started: Instant,
    pub next_ping: Instant,
    unanswered: u32,
    /// The unanswered pings in a row after which no thread was at work.
    idle: u32,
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
        let (ours, theirs) = UnixStream::pair()?;
        let (log, errors) = io::pipe()?;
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
            idle: 0,
        })))
    }

    /// Sends a ping if one is due, and gives up a worker that does not answer.
    pub fn ping(&mut self, has_agent: bool) {
        if self.next_ping <= Instant::now() {
            let is_idle = self.unanswered > 0 && is_idle(self.pid).unwrap_or(false);
            self.idle = if is_idle { self.idle + 1 } else { 0 };
            self.connection.is_closed |= self.is_given_up();
            if !has_agent {
                self.connection.send(&Frame::WithoutAgent);
            }
            self.connection.send(&Frame::Ping);
            (self.next_ping, self.unanswered) = (Instant::now() + PING_INTERVAL, self.unanswered + 1);
        }
    }

    pub fn answered(&mut self) {
        (self.unanswered, self.idle) = (0, 0);
    }

    fn is_given_up(&self) -> bool {
        self.unanswered > MAX_UNANSWERED || self.idle >= MAX_UNANSWERED_WHILE_IDLE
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
        if self.is_given_up() {
            return format!("{status}, since it did not answer");
        }
        status
    }
}

/// Returns whether no thread of a process is runnable or waits for a disk.
fn is_idle(pid: Pid) -> io::Result<bool> {
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        // The state follows the thread's name, which may contain parentheses.
        let stat = fs::read_to_string(thread?.path().join("stat"))?;
        if stat
            .rsplit_once(") ")
            .is_none_or(|(_, rest)| rest.starts_with(['R', 'D']))
        {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::{Signal, kill_process};

    #[test]
    fn a_busy_process_is_idle_only_while_it_is_stopped() {
        let mut busy = std::process::Command::new("sh")
            .args(["-c", "while :; do :; done"])
            .spawn()
            .unwrap();
        let pid = Pid::from_child(&busy);
        let while_busy = is_idle(pid);
        kill_process(pid, Signal::STOP).unwrap();
        rustix::process::waitpid(Some(pid), WaitOptions::UNTRACED).unwrap();
        let while_stopped = is_idle(pid);
        busy.kill().unwrap();
        busy.wait().unwrap();
        assert_eq!((while_busy.unwrap(), while_stopped.unwrap()), (false, true));
    }
}
