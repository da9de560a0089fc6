//! Wasm workloads: components for WASI 0.2 and 0.3, and programs for WASI preview 1. A pod's shim starts each in its own
//! process. Ingress filters run on the same code, in the node's data plane.
//!
//! A component that exports `wasi:cli/run` is a command: it runs once, and its exit code is the process's. One that
//! exports a handler of `wasi:http` is a server.
//!
//! `sampan-wasm-host` runs the instances. This crate adds the interfaces that few requests call, and checks files.
mod check;
mod engine;
mod imports;

pub use check::{Checked, check};
pub use engine::WorkloadEngine;
pub use sampan_sandbox::digest_of;
pub use sampan_wasm_host::{
    BoxError, DURATION_BOUNDS, Dormant, ExitStatus, Failed, Filter, FilterBody, FilterLimits, KeyValueSpec, Kind,
    Mount, Pool, Program, Proxies, RequestCounts, RequestOrigin, Route, Spare, Subscription, Timing, Upstream,
    WorkloadError, WorkloadSpec,
    key_value::KEY_VALUE_ADVICE,
    sqlite::{Migration, SqliteSpec},
    time_commands,
};

use sampan_sandbox::Compiler;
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
    sampan_wasm_host::run(spec, imports::LINKERS)
}

/// Compiles a component into the cache, so that `run` starts it at once. Returns true if it had to be compiled.
///
/// The components of one `tenant` share the work if they differ only in their initial state.
///
/// # Errors
/// If the component cannot be read or compiled, or is not a workload.
pub fn precompile(
    compiler: &Compiler,
    module: &Path,
    digest: Option<&str>,
    cache: &Path,
    tenant: &str,
) -> Result<bool, WorkloadError> {
    let engine = WorkloadEngine::compiled_by(compiler.clone(), Some(cache.to_owned()), Pool::NONE)?;
    let known = digest.is_some_and(|digest| engine.has(digest));
    engine.load_for(Some(tenant), module, digest)?;
    Ok(!known)
}
