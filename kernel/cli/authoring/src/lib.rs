//! The commands for authors of plugins that need no cluster: `plugin new`, `plugin test` and `plugin replay`.
pub mod component;
pub mod figures;
mod harness;
pub mod package;
pub mod project;
pub mod replay;
pub mod test_command;
