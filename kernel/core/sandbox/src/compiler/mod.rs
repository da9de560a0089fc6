//! Compiles Wasm, in this process or in a child process for each component.
//!
//! A compilation takes some hundred megabytes and all processors. In a server or an agent its memory would stay with
//! the allocator, and heartbeats would be late. So these start a child process of the same executable, at a low
//! priority and with limits, whose memory is freed when it ends. Wasm and code are exchanged in a memfd. The child
//! can open no file (`confinement`), so only the parent writes the cache (`cache`).
#[cfg(target_os = "linux")]
pub mod child;
#[cfg(target_os = "linux")]
mod confinement;
#[cfg(target_os = "linux")]
mod parent;
#[cfg(target_os = "linux")]
pub mod settings;

use crate::{Precompiled, error::bounded};
use std::{ffi::OsString, fmt, path::PathBuf, time::Duration};

/// Exit codes of a successful compilation and of invalid Wasm. Any other code is a failure of the child itself.
const EXIT_COMPILED: u8 = 0;
const EXIT_INVALID_WASM: u8 = 3;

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
    pub(crate) fn refused(error: impl fmt::Display) -> Self {
        CompileError::Refused(bounded(format!("{error:#}")))
    }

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
    /// `compile_for_parent`.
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
