//! The log files of containers. Shims write them, and `sampan-runtime` reads them.
pub mod layout;
