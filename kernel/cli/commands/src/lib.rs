//! The commands of the client, for Linux, macOS and Windows.
//!
//! Each is a module of [`commands`]. It parses resource arguments with [`sampan_session::targets`], sends requests through
//! a [`sampan_session::Session`], and prints objects with [`sampan_output::formats`]. The steps that need the code of servers and nodes
//! are behind [`Binary`].
mod any_object;
mod binary;
pub mod cli;
mod client;
pub mod command_line;
pub mod commands;
#[cfg(unix)]
mod dockerfile;
mod embedded_controller;
mod federation;
pub mod help;
mod import;
mod kube_api;
mod object_names;
#[cfg_attr(not(unix), expect(dead_code, reason = "only Unix builds images"))]
mod pattern;
mod several_contexts;
pub mod snapshot_args;
mod time_limit;

use sampan_session::{owner_pods, remote, targets};

pub use binary::{Binary, Step};
pub use sampan_authoring::plugin_test::Precompiled;
