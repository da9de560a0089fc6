//! `__compile`: compiles Wasm in a child process of the server or node agent, which keeps the compiler's memory and CPU
//! use out of the parent.
#![allow(unsafe_code)] // For signal(2), called before any thread is started, and for precompiled code.
use clap::Args;
use sampan_sandbox::{Compiler, Precompiled};
use std::process::ExitCode;

const NAME: &str = "__compile";

#[derive(Debug, Args)]
pub struct CompileArgs {
    /// Arguments of the parent process
    #[arg(hide = true)]
    words: Vec<String>,
}

/// Returns a compiler that runs child processes of this executable, even if the file has been replaced on disk. The
/// built-in plugins are precompiled.
pub fn in_child_process() -> Compiler {
    Compiler::in_child_process("/proc/self/exe", [NAME]).with_precompiled(precompiled())
}

/// Returns the machine code of the built-in plugins.
pub fn precompiled() -> Precompiled {
    // SAFETY: the build script of `builtin` compiled the code with Wasmtime from these components, and it is constant.
    unsafe { Precompiled::new(sampan_builtin::PRECOMPILED) }
}

pub fn run(args: &CompileArgs) -> ExitCode {
    for signal in [libc::SIGTERM, libc::SIGINT, libc::SIGHUP] {
        // SAFETY: SIG_IGN is not a handler. The parent handles these signals, and terminates this process.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
    ExitCode::from(sampan_sandbox::compile_for_parent(&args.words))
}
