//! The plugins that only tests and benchmarks use. They have a crate of their own, so that a build of the binary does not
//! compile them.
use sampan_builtin::Component;

/// Plugins that misbehave: the crates below `plugins/testing`.
pub static HOSTILE: &[Component] = include!(concat!(env!("OUT_DIR"), "/hostile.rs"));

/// The other plugins below `plugins/` that a new cluster does not have.
pub static OTHERS: &[Component] = include!(concat!(env!("OUT_DIR"), "/others.rs"));

/// The flags with which the Wasm guests are compiled, as in `CARGO_ENCODED_RUSTFLAGS`, for tests that build further ones.
/// They contain paths of the build machine.
pub const GUEST_RUSTFLAGS: &str = env!("GUEST_RUSTFLAGS");
