//! Output formats of objects: tables with kubectl's columns, YAML, JSON, names, templates and custom columns.
pub mod format;
pub mod go_template;
pub mod table;
#[cfg(test)]
mod table_tests;
pub mod tabwriter;
pub mod template;
pub mod yaml;

pub use format::Format;
pub use sampan_printers::{Moment, age, columns};
pub use table::Table;
