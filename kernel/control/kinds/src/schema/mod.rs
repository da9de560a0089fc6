//! Checks and completes objects by the table of types and fields, which other crates also read through this module.
mod defaults;
mod path;
mod read;
mod selectors;
#[cfg(test)]
mod tests;

pub use crate::type_table::{Constraint, Field, FieldType, ListMerge, Schema, Scope, Support, Type};
pub use defaults::{complete, set_defaults};
pub use path::Path;
pub use read::{SchemaReport, check, check_document};
pub(crate) use read::{shown, wrong_scalar};
