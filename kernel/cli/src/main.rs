//! The `sampan` binary. The code is in the library, where tests can use it.
use sampan_cli::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

#[allow(unsafe_code)]
fn main() -> std::process::ExitCode {
    sampan_api::version::set_commit(env!("SAMPAN_COMMIT"));
    // SAFETY: the process has just begun.
    unsafe { sampan_cli::main() }
}
