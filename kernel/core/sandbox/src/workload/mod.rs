//! Wasm workloads: WASI 0.2 components and programs for WASI preview 1. A pod's shim starts each in its own process.
//!
//! A component that exports `wasi:cli/run` is a command: it runs once, and its exit code is the process's. One that
//! exports `wasi:http/incoming-handler` is a server: a new instance handles each request.
mod command;
mod drain;
mod egress;
mod engine;
mod error;
mod filter;
mod host;
mod program;
mod serve;
mod spec;
mod timing;

pub use command::ExitStatus;
pub(crate) use engine::config;
pub use engine::{Pool, WorkloadEngine};
pub use error::WorkloadError;
pub use filter::{BoxError, Failed, Filter, FilterBody, FilterLimits, RequestOrigin, Upstream};
pub use program::{Kind, Program};
pub use spec::{Mount, WorkloadSpec};
pub use timing::{Timing, time_commands};

use crate::Compiler;
use std::{path::Path, process::ExitCode};

/// Runs a workload until it ends, and returns the exit code for this process.
///
/// Codes beyond a command's own: 124 for a timeout, 126 if the file cannot be run, 127 if it does not exist, 134 for a
/// trap, and 137 if memory ran out. The reason is printed to stderr.
pub fn run(spec: WorkloadSpec) -> ExitCode {
    ExitCode::from(run_to_code(&spec))
}

/// As `run`, with the code as a number.
pub fn run_to_code(spec: &WorkloadSpec) -> u8 {
    // Workloads need no more privileges than this process has. Continue if this cannot be set.
    let _ = rustix::thread::set_no_new_privs(true);
    match start(spec) {
        Ok(ExitStatus::Exited(code)) => code,
        Ok(ended) => {
            eprintln!("{}: {ended}", spec.module.display());
            ended.code()
        }
        Err(error) => {
            eprintln!("cannot run {}: {error}", spec.module.display());
            error.exit_code()
        }
    }
}

fn start(spec: &WorkloadSpec) -> Result<ExitStatus, WorkloadError> {
    let engine = WorkloadEngine::new(spec.cache.clone(), Pool::of(spec.concurrency))?;
    let program = engine.load(&spec.module, spec.digest.as_deref())?;
    match program.kind() {
        Kind::Command => {
            drain::on_sigterm().map_err(WorkloadError::System)?;
            command::run(&program, &spec.settings())
        }
        Kind::Server => serve::run(program, spec),
    }
}

/// Compiles a component into the cache, so that `run` starts it at once. Returns true if it had to be compiled.
///
/// # Errors
/// If the component cannot be read or compiled, or is not a workload.
pub fn precompile(
    compiler: &Compiler,
    module: &Path,
    digest: Option<&str>,
    cache: &Path,
) -> Result<bool, WorkloadError> {
    let engine = WorkloadEngine::compiled_by(compiler.clone(), Some(cache.to_owned()), Pool::NONE)?;
    let known = digest.is_some_and(|digest| engine.has(digest));
    engine.load(module, digest)?;
    Ok(!known)
}
