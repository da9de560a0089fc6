//! The implementation for Windows.
pub mod files;
pub mod process;
pub mod terminal;
