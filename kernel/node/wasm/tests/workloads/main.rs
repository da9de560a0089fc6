//! Tests workloads as the shim runs them: each in its own process, for which this test binary is started again.
#![allow(clippy::unwrap_used)] // A panic in a helper fails the test.

mod commands;
mod compiler;
mod features;
mod filters;
mod load;
mod refused;
mod servers;
mod services;
mod spin;

use rustix::process::{Resource, Rlimit, setrlimit};
use sampan_wasm::{WorkloadSpec, run_to_code};
use std::process::{Command, Output, Stdio};

/// Environment variable with the path of the specification.
const SPEC: &str = "SAMPAN_TEST_SPEC";

/// Environment variable that limits the address space of a workload's process.
const ADDRESS_BITS: &str = "SAMPAN_TEST_ADDRESS_BITS";

/// Runs a specification. Does nothing when it runs as a test.
#[test]
fn runner() {
    if let Some(path) = std::env::var_os(SPEC) {
        if let Ok(bits) = std::env::var(ADDRESS_BITS) {
            let most = Some(1 << bits.parse::<u32>().unwrap());
            setrlimit(
                Resource::As,
                Rlimit {
                    current: most,
                    maximum: most,
                },
            )
            .unwrap();
        }
        let spec: WorkloadSpec = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        std::process::exit(run_to_code(&spec).into());
    }
}

/// Returns the command of a workload's process, and the file with its specification.
fn process(spec: &WorkloadSpec) -> (Command, tempfile::NamedTempFile) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), serde_json::to_vec(spec).unwrap()).unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", "runner", "--nocapture", "--test-threads=1"])
        .env_clear()
        .env(SPEC, file.path());
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    (command, file)
}

fn output(spec: &WorkloadSpec) -> (i32, String, String) {
    let (mut command, _file) = process(spec);
    let Output { status, stdout, stderr } = command.output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (status.code().unwrap_or(-1), text(stdout), text(stderr))
}
