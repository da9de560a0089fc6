//! Kubernetes' dialect of the Common Expression Language (CEL), with limits on cost.
//!
//! The crate `cel` parses. This crate checks the names, and evaluates directly on JSON, so that it can charge every step to a
//! [`Budget`] and copies no object.
//!
//! ```
//! use sampan_api::json_schema::JsonSchema;
//! use sampan_expressions::{Bindings, Budget, Environment, Type};
//! use serde_json::json;
//!
//! let schema = json!({"type": "object", "properties": {"ttl": {"type": "string", "format": "duration"}}});
//! let own = Type::from_schema(JsonSchema::new(&schema));
//! let rule = Environment::default().variable("self", own.clone()).compile_bool("self.ttl < duration('1h')").unwrap();
//! let value = json!({"ttl": "30m"});
//! let bindings = Bindings::default().typed("self", &value, &own);
//! assert_eq!(rule.is_true(&bindings, &mut Budget::default()), Ok(true));
//! ```
//!
//! Sources: <https://github.com/google/cel-spec/blob/master/doc/langdef.md>, <https://kubernetes.io/docs/reference/using-api/cel/>
mod access_check;
mod bindings;
mod budget;
mod compile;
mod error;
mod evaluate;
#[cfg(any(test, fuzzing))]
mod fuzz;
mod library;
mod operators;
mod parse;
mod tree;
mod types;
mod value;

pub use access_check::AccessCheck;
pub use bindings::Bindings;
pub use budget::Budget;
pub use compile::Environment;
pub use error::{CompileError, EvalError};
#[cfg(fuzzing)]
pub use fuzz::cel;
pub use library::{
    formats::has_format,
    patterns::{PatternError, regex},
};
pub use types::Type;

use serde_json::Value as Json;
use value::Value;

/// A compiled expression.
#[derive(Debug)]
pub struct Expression {
    root: tree::ExprNode,
    result: Type,
    estimated_cost: u64,
    /// The declared variables that it names.
    used: Vec<String>,
}

impl Expression {
    /// Returns whether the expression names a variable, such as `oldSelf`.
    pub fn uses(&self, variable: &str) -> bool {
        self.used.iter().any(|used| used == variable)
    }

    /// Returns the steps of its loops on the largest values that the types allow. Kubernetes' estimate is never lower.
    pub fn estimated_cost(&self) -> u64 {
        self.estimated_cost
    }

    /// Evaluates a condition.
    ///
    /// # Errors
    /// If the evaluation fails, exceeds the budget, or has a result of another type.
    pub fn is_true(&self, bindings: &Bindings<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        match evaluate::run(&self.root, bindings, budget)? {
            Value::Bool(holds) => Ok(holds),
            other => Err(EvalError::failed(format!(
                "the result is a {}, not a bool",
                other.type_name()
            ))),
        }
    }

    /// Evaluates the expression. Durations, times and bytes in the result become strings.
    ///
    /// # Errors
    /// If the evaluation fails, exceeds the budget, or has a result that JSON cannot hold.
    pub fn evaluate(&self, bindings: &Bindings<'_>, budget: &mut Budget) -> Result<Json, EvalError> {
        evaluate::run(&self.root, bindings, budget)?.to_json(budget)
    }
}
