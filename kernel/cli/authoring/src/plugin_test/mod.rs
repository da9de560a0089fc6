//! `plugin test` and `plugin replay`: run a plugin without a cluster, in the sandbox of servers and nodes.
mod harness;
pub mod replay;
pub mod test_command;

pub use sampan_sandbox::Precompiled;
