//! The binary `sampan-shim`, run as `sampan-shim run --pod DIR`.
#![allow(unsafe_code)] // The call of `pod::run`.
use std::{path::Path, process::ExitCode};

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    match arguments
        .iter()
        .map(|argument| argument.to_str())
        .collect::<Vec<_>>()
        .as_slice()
    {
        // SAFETY: the process has just begun: it has one thread, and has opened nothing.
        [Some("run"), Some("--pod"), _] => unsafe { sampan_shim::pod::run(Path::new(&arguments[2])) },
        _ => {
            eprintln!("usage: sampan-shim run --pod DIR");
            ExitCode::from(2)
        }
    }
}
