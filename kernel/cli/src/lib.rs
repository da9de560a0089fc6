//! The `sampan` command: the client, which uses gRPC, and `up`, `join`, `install`, `demo` and `doctor`.
//!
//! Each client command is a module of [`commands`]. It parses resource arguments with [`targets`] and [`manifest`],
//! sends requests through a [`session`], and prints objects with [`print`] or [`describe`].
mod atomic_file;
pub mod cli;
mod command_line;
pub mod commands;
pub mod contexts;
pub mod custom_kinds;
pub mod demo;
pub mod describe;
pub mod doc;
pub mod doctor;
pub mod failure;
pub mod harness;
pub mod install;
pub mod kustomize;
pub mod manifest;
pub mod owner_pods;
pub mod print;
pub mod progress;
pub mod remote;
pub mod session;
pub mod targets;
pub mod terminal;
pub mod up;

pub use cli::main;
pub use sampan_printers::jsonpath;
