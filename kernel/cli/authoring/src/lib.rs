//! The files of plugins and their projects: `plugin new`, and the parts that other commands for authors share.
pub mod args;
pub mod component;
pub mod figures;
pub mod package;
pub mod project;
