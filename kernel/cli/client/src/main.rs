//! The client for Linux, macOS and Windows: `sampan` without the code of servers and nodes.
use std::{io, panic, process::ExitCode, thread};

/// The stack of Linux's main thread, in bytes. That of Windows has 1 MiB, too little for deeply nested manifests.
const STACK_SIZE: usize = 8 << 20;

fn main() -> io::Result<ExitCode> {
    sampan_api::version::set_commit(env!("SAMPAN_COMMIT"));
    let builder = thread::Builder::new().stack_size(STACK_SIZE);
    let ended = builder.spawn(sampan_commands::command_line::main)?.join();
    Ok(ended.unwrap_or_else(|cause| panic::resume_unwind(cause)))
}
