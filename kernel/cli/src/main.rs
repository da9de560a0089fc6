//! The `sampan` binary. The code is in the library, where tests can use it.
use sampan_cli::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

static STAMP: [u8; 96] = sampan_api::version::stamp(env!("SAMPAN_COMMIT"));

#[allow(unsafe_code)]
fn main() -> std::process::ExitCode {
    // The linker would drop what nothing uses.
    std::hint::black_box(&STAMP);
    sampan_api::version::set_commit(env!("SAMPAN_COMMIT"));
    // SAFETY: the process has just begun.
    unsafe { sampan_cli::main() }
}
