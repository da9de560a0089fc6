//! The `sampan` command for Linux: the commands of [`sampan_commands`], and those of [`sampan_daemon`], which run a machine.
pub mod allocator;
mod binary;
mod cli;
mod command_line;
mod demo;
#[cfg(test)]
mod help_tests;
#[cfg(test)]
mod reference_tests;
mod wasm;

pub use command_line::main;
