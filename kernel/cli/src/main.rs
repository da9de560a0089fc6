//! The `sampan` binary. The code is in the library, where tests can use it.
use sampan_cli::allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> std::process::ExitCode {
    sampan_api::version::set_commit(env!("SAMPAN_COMMIT"));
    sampan_cli::main()
}
