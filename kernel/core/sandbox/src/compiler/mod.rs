//! Compiles Wasm, in this process or in a child process for each component.
//!
//! A compilation takes some hundred megabytes and all processors. In a server or an agent its memory would stay with
//! the allocator, and heartbeats would be late. So these start a child process of the same executable, at a low
//! priority and with limits, whose memory is freed when it ends. Wasm and code are exchanged in a memfd. Only the
//! parent writes the cache (`cache`).
mod child;

pub use child::run as compile_for_parent;

use crate::{Precompiled, error::bounded};
use rustix::{
    event::{PollFd, PollFlags, poll},
    fs::{MemfdFlags, memfd_create},
    process::{Pid, PidfdFlags, pidfd_open},
    time::Timespec,
};
use std::{
    ffi::OsString,
    fmt,
    fs::File,
    io::{self, Read, Seek, Write},
    os::{fd::AsFd, unix::process::CommandExt},
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

/// Exit codes of a successful compilation and of invalid Wasm. Any other code is a failure of the child itself.
const EXIT_COMPILED: u8 = 0;
const EXIT_INVALID_WASM: u8 = 3;

/// How often the parent checks whether it should kill the child.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Bytes of the child's stderr that are read.
const MAX_STDERR_BYTES: u64 = 4096;

/// How Wasm is compiled.
#[derive(Clone, Debug)]
pub enum Compiler {
    /// In this process: for tests and short-lived tools.
    Here(Precompiled),
    /// In a child process for each component.
    ChildProcess(ChildProcess),
}

/// Command line of the child process.
#[derive(Clone, Debug)]
pub struct ChildProcess {
    program: PathBuf,
    args: Vec<OsString>,
    /// Components with precompiled code need no child process.
    precompiled: Precompiled,
}

/// The engine that code is compiled for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    Plugin,
    Workload,
    Filter,
}

impl Purpose {
    const ALL: [Purpose; 3] = [Purpose::Plugin, Purpose::Workload, Purpose::Filter];

    fn name(self) -> &'static str {
        match self {
            Purpose::Plugin => "plugin",
            Purpose::Workload => "workload",
            Purpose::Filter => "filter",
        }
    }
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CompileError {
    /// The Wasm is invalid; trying again does not help. The message is the compiler's.
    #[error("{0}")]
    Refused(String),
    /// A transient failure, such as a lack of memory.
    #[error("cannot compile it now: {0}")]
    Failed(String),
}

impl CompileError {
    pub(crate) fn failed(what: &str, why: &dyn fmt::Display) -> Self {
        CompileError::Failed(bounded(format!("{what}: {why}")))
    }
}

/// Limits of a child process, by the size of the Wasm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bounds {
    /// Bytes of private memory.
    memory: u64,
    /// Bytes of compiled code.
    code: u64,
    /// Processor time of all threads.
    cpu: Duration,
    /// Elapsed time, with allowance for a busy machine.
    wall: Duration,
}

impl Bounds {
    fn of(size: u64) -> Self {
        let cpu = Duration::from_secs(120 + 10 * (size >> 20));
        Bounds {
            memory: (1 << 30) + 128 * size,
            code: (64 << 20) + 32 * size,
            cpu,
            wall: cpu * 5,
        }
    }
}

impl Default for Compiler {
    fn default() -> Self {
        Compiler::Here(Precompiled::default())
    }
}

impl Compiler {
    /// Compiles in child processes that run `program` with `args` and two more arguments, and call
    /// [`compile_for_parent`].
    pub fn in_child_process(program: impl Into<PathBuf>, args: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        Compiler::ChildProcess(ChildProcess {
            program: program.into(),
            args: args.into_iter().map(Into::into).collect(),
            precompiled: Precompiled::default(),
        })
    }

    /// Uses precompiled code where there is some.
    #[must_use]
    pub fn with_precompiled(mut self, precompiled: Precompiled) -> Self {
        match &mut self {
            Compiler::Here(own) => *own = precompiled,
            Compiler::ChildProcess(child) => child.precompiled = precompiled,
        }
        self
    }

    /// Returns the components that need no compilation.
    pub fn precompiled(&self) -> Precompiled {
        match self {
            Compiler::Here(precompiled) => *precompiled,
            Compiler::ChildProcess(apart) => apart.precompiled,
        }
    }
}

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
