//! Starts the child process of a compilation, and waits for it.
use super::{Bounds, ChildProcess, CompileError, EXIT_COMPILED, EXIT_INVALID_WASM, Purpose};
use crate::error::bounded;
use rustix::{
    event::{PollFd, PollFlags, poll},
    fs::{MemfdFlags, memfd_create},
    process::{Pid, PidfdFlags, pidfd_open},
    time::Timespec,
};
use std::{
    fs::File,
    io::{self, Read, Seek, Write},
    os::{fd::AsFd, unix::process::CommandExt},
    process::{Child, Command, ExitStatus, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

/// How often the parent checks whether it should kill the child.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Bytes of the child's stderr that are read.
const MAX_STDERR_BYTES: u64 = 4096;

impl ChildProcess {
    /// Returns the compiled code. Blocks until it is there or `closed` is set.
    pub(crate) fn compile(&self, purpose: Purpose, wasm: &[u8], closed: &AtomicBool) -> Result<File, CompileError> {
        let failed = |error: io::Error| CompileError::failed("cannot start the compiler", &error);
        let mut exchange = nameless().map_err(failed)?;
        exchange
            .write_all(wasm)
            .and_then(|()| exchange.rewind())
            .map_err(failed)?;
        let mut words = nameless().map_err(failed)?;
        let mut child = self.start(purpose, &exchange, &words).map_err(failed)?;
        let time_limit = Bounds::of(wasm.len() as u64).wall;
        let waited = wait(&mut child, time_limit, closed);
        if waited.is_err() {
            // Fails if the child has ended meanwhile.
            let _ = child.kill();
        }
        let ended = child.wait().map_err(failed)?;
        waited?;
        match ended.code() {
            Some(code) if code == i32::from(EXIT_COMPILED) => Ok(exchange),
            Some(code) if code == i32::from(EXIT_INVALID_WASM) => Err(CompileError::Refused(read_stderr(&mut words))),
            _ => Err(CompileError::Failed(how_it_ended(ended, &read_stderr(&mut words)))),
        }
    }

    fn start(&self, purpose: Purpose, exchange: &File, words: &File) -> io::Result<Child> {
        Command::new(&self.program)
            .args(&self.args)
            .arg(purpose.name())
            .arg(std::process::id().to_string())
            // An eager commit of whole gigabytes would count towards the memory limit.
            .env("MIMALLOC_ARENA_EAGER_COMMIT", "0")
            .stdin(exchange.try_clone()?)
            .stdout(Stdio::null())
            .stderr(words.try_clone()?)
            // So that a terminal's Ctrl-C reaches the parent alone, which then kills the child.
            .process_group(0)
            .spawn()
    }
}

fn nameless() -> io::Result<File> {
    Ok(File::from(memfd_create("sampan-compile", MemfdFlags::CLOEXEC)?))
}

/// Waits until the child ends.
fn wait(child: &mut Child, time_limit: Duration, closed: &AtomicBool) -> Result<(), CompileError> {
    let failed = |error: rustix::io::Errno| CompileError::failed("cannot wait for the compiler", &error);
    let ended = pidfd_open(Pid::from_child(child), PidfdFlags::empty()).map_err(failed)?;
    let look = Timespec {
        tv_sec: 0,
        tv_nsec: i64::from(POLL_INTERVAL.subsec_nanos()),
    };
    let begun = Instant::now();
    loop {
        if closed.load(Ordering::Relaxed) {
            return Err(CompileError::Failed("this process is shutting down".to_owned()));
        }
        if begun.elapsed() > time_limit {
            let words = format!("it took more than {} s and was stopped", time_limit.as_secs());
            return Err(CompileError::Failed(words));
        }
        match poll(
            &mut [PollFd::from_borrowed_fd(ended.as_fd(), PollFlags::IN)],
            Some(&look),
        ) {
            Ok(0) | Err(rustix::io::Errno::INTR) => {}
            Ok(_) => return Ok(()),
            Err(error) => return Err(failed(error)),
        }
    }
}

/// Returns the child's stderr.
fn read_stderr(words: &mut File) -> String {
    let mut bytes = Vec::new();
    // On an error the exit status alone is reported.
    let _ = words
        .rewind()
        .and_then(|()| words.take(MAX_STDERR_BYTES).read_to_end(&mut bytes));
    bounded(String::from_utf8_lossy(&bytes).trim().to_owned())
}

fn how_it_ended(status: ExitStatus, words: &str) -> String {
    if words.is_empty() {
        format!("the compiler ended with {status}")
    } else {
        format!("the compiler ended with {status}: {words}")
    }
}
