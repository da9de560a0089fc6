//! The keeper: the shim of all dormant pods of one Kubernetes namespace on a node. It holds their listeners, gives a pod to a
//! spare runner when a connection arrives, and writes logs and exit codes. It outlives the agent.
//!
//! Its directory has the files of a shim's, and it starts as one does. `shim.sock` carries the [`protocol`].
mod events;
mod pod;
pub mod protocol;
mod runner;
mod server;
mod spares;
mod template;

use sampan_shim::{client, template::VARIABLE};
use server::KeeperServer;
use std::{
    ffi::{OsStr, OsString},
    io,
    os::unix::ffi::OsStrExt,
    path::Path,
    process::{Command, ExitCode, Stdio},
};

/// The first argument of a keeper and of its template.
pub const COMMAND: &str = "__keeper";

/// Returns the command that starts the keeper of `dir`, as [`client::command`] does for a shim. `cache` has compiled code.
///
/// # Errors
/// If `shim.log` cannot be opened.
pub fn command(binary: &Path, dir: &Path, cache: &Path) -> io::Result<Command> {
    let mut command = Command::new(binary);
    command
        .args([COMMAND, "run"])
        .args([dir, &std::path::absolute(cache)?])
        .env_clear()
        .env(OsStr::from_bytes(VARIABLE.to_bytes()), "1")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(client::open_log(dir)?);
    Ok(command)
}

/// Runs a keeper or its template, by the arguments after [`COMMAND`]. `sample` is a trusted HTTP component, with which
/// spares warm up.
///
/// # Safety
/// The process must have one thread, and own no descriptor above 2.
#[allow(unsafe_code)] // Keepers close the descriptors that they inherit, and their template forks.
pub unsafe fn main(args: &[OsString], sample: &[u8]) -> ExitCode {
    let ended = match args {
        // SAFETY: the caller guarantees that no descriptor above 2 has an owner.
        [role, dir, cache] if role == "run" => match unsafe { KeeperServer::begin(dir.as_ref(), cache.into()) } {
            Ok(server) => server.serve(),
            Err(error) => {
                println!("{}", serde_json::json!({"error": error.to_string()}));
                return ExitCode::FAILURE;
            }
        },
        // SAFETY: the caller guarantees that the process has one thread.
        [role, cache, _title_room] if role == template::ROLE => unsafe { template::serve(cache.as_ref(), sample) },
        [role, cache] if role == template::COMPILER_ROLE => template::compile(cache.as_ref(), sample),
        _ => Err(io::Error::other("only an agent starts it")),
    };
    if let Err(error) = ended {
        sampan_shim::log!("the keeper has failed: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
