//! `__wasm`: runs one Wasm workload in this process. The shim starts it in the pod's network namespace and cgroup, so
//! logs, signals, limits and exit codes work as for containers.
use clap::Args;
use std::{ffi::OsString, path::PathBuf, process::ExitCode};

/// Exit code of a command that cannot be started, as in shells.
const CANNOT_START: u8 = 126;

#[derive(Debug, Args)]
pub struct WasmArgs {
    /// File with the specification of the workload
    #[arg(long)]
    spec: PathBuf,
}

impl WasmArgs {
    /// Recognizes the command line that nodes use. Building the parser of all commands would delay each start by milliseconds.
    pub fn of_node(words: &[OsString]) -> Option<Self> {
        match words {
            [_, command, flag, spec] if command == "__wasm" && flag == "--spec" => Some(WasmArgs { spec: spec.into() }),
            _ => None,
        }
    }
}

pub fn run(args: &WasmArgs) -> ExitCode {
    ExitCode::from(run_to_code(args))
}

/// Runs the command line of a node in a process that a shim has forked and not executed, and returns the exit code.
pub fn run_forked(words: &[String]) -> u8 {
    let words: Vec<OsString> = words.iter().map(OsString::from).collect();
    let Some(args) = WasmArgs::of_node(&words) else {
        eprintln!("cannot run {words:?}: expected `sampan __wasm --spec FILE`");
        return CANNOT_START;
    };
    run_to_code(&args)
}

fn run_to_code(args: &WasmArgs) -> u8 {
    match sampan_wasm::WorkloadSpec::read(&args.spec) {
        Ok(spec) => sampan_wasm::run_to_code(&spec),
        Err(error) => {
            eprintln!("cannot run {}: {error}", args.spec.display());
            CANNOT_START
        }
    }
}
