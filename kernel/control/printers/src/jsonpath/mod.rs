//! kubectl's JSONPath: templates of text and `{paths}`, with `range`, filters, slices, unions and recursion.
//!
//! Source: <https://kubernetes.io/docs/reference/kubectl/jsonpath/>
mod eval;
mod parse;

pub use parse::ParseError;

use serde_json::Value;

/// A parsed template.
#[derive(Clone, Debug, PartialEq)]
pub struct Template {
    parts: Vec<Part>,
}

/// A parsed path, as in `--sort-by` and custom columns.
#[derive(Clone, Debug, PartialEq)]
pub struct Path {
    steps: Vec<Step>,
    /// Whether it starts at the root (`$`) rather than at the current value.
    from_root: bool,
}

#[derive(Clone, Debug, PartialEq)]
enum Part {
    Text(String),
    Path(Path),
    /// Repeats the parts for each value of the path.
    Range(Path, Vec<Part>),
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Field(String),
    /// All children.
    Wild,
    /// Start, end and step, as in Python.
    Slice(Option<i64>, Option<i64>, i64),
    Index(i64),
    /// The values of all paths.
    Union(Vec<Path>),
    /// The value and all its descendants.
    Descend,
    Filter(Box<Filter>),
}

#[derive(Clone, Debug, PartialEq)]
struct Filter {
    left: Operand,
    /// `None`: tests whether `left` exists.
    test: Option<(Comparison, Operand)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Debug, PartialEq)]
enum Operand {
    Path(Path),
    Literal(Value),
}

impl Template {
    /// Parses a template. A text without braces is a path.
    ///
    /// # Errors
    /// The first syntax error, with its column.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        parse::template(text)
    }

    /// Renders the template for a value. Missing fields are omitted.
    pub fn render(&self, value: &Value) -> String {
        let mut out = String::new();
        eval::render(&self.parts, value, value, &mut out);
        out
    }
}

impl Path {
    /// Parses `.metadata.name`, `{.metadata.name}` or `metadata.name`.
    ///
    /// # Errors
    /// The first syntax error, with its column.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        parse::path(text)
    }

    /// Returns all values that match the path.
    pub fn find<'a>(&self, value: &'a Value) -> Vec<&'a Value> {
        eval::find(self, value, value)
    }
}

/// Formats a value: strings without quotes, everything else as JSON.
pub fn show(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
#[path = "tests.rs"]
mod tests;
