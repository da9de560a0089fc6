//! The `sampan` command: its command line, and the commands of the client.
//!
//! Each client command is a module of [`commands`]. It parses resource arguments with [`targets`], sends requests through
//! a [`sampan_session::Session`], and prints objects with [`sampan_formats`]. The commands that run a machine are in
//! [`sampan_daemon`], and those for authors of plugins in [`sampan_authoring`].
pub mod allocator;
pub mod cli;
mod command_line;
pub mod commands;
pub mod owner_pods;
pub mod remote;
mod several_contexts;
pub mod targets;
mod time_limit;

pub use command_line::main;
