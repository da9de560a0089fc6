//! The host of Wasm workloads and Ingress filters: the state of an instance, and the path of a request.
//!
//! A release optimises this crate for speed, and `sampan-wasm` above it for size. Wasmtime's code for a host function is
//! generic, so it is compiled in the crate that links the function. This crate therefore links only what most requests
//! call, and gets complete [`linking::Linkers`] from `sampan-wasm`, through which all other crates use it.
mod abort_on_drop;
mod allowlist;
mod authorities;
mod command;
mod drain;
mod egress;
mod engine;
mod error;
mod filter;
mod host;
pub mod key_value;
pub mod linking;
mod load;
mod message_handler;
mod mount;
mod pagemap;
mod program;
pub mod redis_connection;
pub mod redis_error;
mod release_candidate;
mod requests;
mod route_mounts;
mod routes;
mod serve;
mod spare;
mod spec;
pub mod sqlite;
mod subscription;
mod timing;
mod user;

pub use allowlist::Access;
pub use command::ExitStatus;
pub use egress::{
    SELF_HOST,
    proxy::Proxies,
    shared::{Dormant, SharedNetwork},
    upstream::{BoxError, FilterBody, Upstream},
};
pub use engine::{HostEngine, Pool};
pub use error::WorkloadError;
pub use filter::{Failed, Filter, FilterLimits, RequestOrigin};
pub use host::{Host, Settings};
pub use mount::Mount;
pub use program::{Entry, Kind, Program, START};
pub use release_candidate::as_release;
pub use requests::{DURATION_BOUNDS, RequestCounts};
pub use spare::Spare;
pub use spec::{KeyValueSpec, Route, WorkloadSpec};
pub use subscription::Subscription;
pub use timing::{Timing, time_commands};

use linking::Linkers;
use sampan_sandbox::Compiler;

/// Runs a workload until it ends, and returns the exit code for this process.
pub fn run(spec: &WorkloadSpec, linkers: Linkers) -> u8 {
    // Workloads need no more privileges than this process has. Continue if this cannot be set.
    let _ = rustix::thread::set_no_new_privs(true);
    exit_code(spec, start(spec, linkers))
}

/// Returns the exit code of a workload that has ended, and prints the reason of a failure.
fn exit_code(spec: &WorkloadSpec, ended: Result<ExitStatus, WorkloadError>) -> u8 {
    let name = if spec.routes.is_empty() {
        spec.module.display().to_string()
    } else {
        "the application".to_owned()
    };
    match ended {
        Ok(ExitStatus::Exited(code)) => code,
        Ok(ended) => {
            eprintln!("{name}: {ended}");
            ended.code()
        }
        Err(error) => {
            eprintln!("cannot run {name}: {error}");
            error.exit_code()
        }
    }
}

#[allow(unsafe_code)] // The call of `reopen`.
fn start(spec: &WorkloadSpec, linkers: Linkers) -> Result<ExitStatus, WorkloadError> {
    let engine = HostEngine::new(linkers, Compiler::default(), spec.cache.clone(), Pool::of(0))?;
    // SAFETY: only a forked runner has closed descriptors, and it has no other thread before it loads its programs.
    unsafe { pagemap::reopen() }.map_err(WorkloadError::System)?;
    let programs = engine.load_all(&spec.sources())?;
    authorities::trust(spec);
    spec.log_hidden_mounts();
    let opened = spec.user.map(|_| user::with_open_directories(spec)).transpose()?;
    let spec = opened.as_ref().unwrap_or(spec);
    match &programs[..] {
        [program] if spec.routes.is_empty() && program.kind() == Kind::Command => {
            user::switch(spec)?;
            drain::on_sigterm().map_err(WorkloadError::System)?;
            command::run(program, &spec.settings()?[0])
        }
        _ => serve::run(programs, spec),
    }
}
