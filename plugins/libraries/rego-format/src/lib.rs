//! Rego's values as text, and its builtin `sprintf`, so that the messages of policies are those that OPA prints.
mod sprintf;
mod term;

pub use sprintf::sprintf;
pub use term::Term;
