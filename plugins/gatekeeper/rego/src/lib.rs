//! Compiles and evaluates Rego. The crate `regorus` provides the parser, the values and most built-in functions. Its interpreter is
//! not used, because it leaves many valid forms undefined, and a violation would be lost with them.
//!
//! It is a crate because two components need it: the admission plugin evaluates templates, and the controller reports those that do not
//! compile.
//!
//! A module passes through these stages, as it does in OPA's compiler:
//!
//! | stage | does |
//! |---|---|
//! | `syntax` | rewrites the text where the parser differs from OPA's, and parses it |
//! | `names` | gives each name its variable, rule or function |
//! | `order` | orders the statements so that each variable is bound before it is read, and makes iterations explicit |
//! | `compile` | puts the rules into the tree of `data` |
//! | `evaluate`, `documents` | run the statements, and compute the values of rules when they are needed |
pub mod budget;
mod builtins;
mod code;
mod compile;
mod documents;
mod evaluate;
mod functions;
mod interpolation;
mod json;
mod names;
mod negation;
mod numbers;
mod order;
mod paths;
mod program;
mod sorting;
mod spec;
mod syntax;
mod unions;

pub use json::Json;
pub use paths::Read;
pub use program::Program;
pub use spec::Spec;
