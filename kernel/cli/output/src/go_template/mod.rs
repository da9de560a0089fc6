//! Go templates, as far as people use them with `kubectl`: fields, variables, pipelines, `if`, `with`, `range`, and the
//! functions of `Function`. Everything else is refused by name.
//!
//! Source: <https://pkg.go.dev/text/template>
mod eval;
mod functions;
mod parse;
mod printf;
mod value;

use serde_json::Value;

/// A parsed template.
#[derive(Clone, Debug, PartialEq)]
pub struct Template {
    nodes: Vec<TemplateNode>,
}

/// A syntax error and its place in the template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error parsing the Go template: {message} at line {line}, column {column}")]
pub struct Malformed {
    pub message: String,
    pub line: usize,
    pub column: usize,
}

/// A template that does not fit the data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("error executing the Go template: {0}")]
pub struct Failed(pub String);

#[derive(Clone, Debug, PartialEq)]
enum TemplateNode {
    Text(String),
    /// Prints the value, unless the pipeline sets a variable.
    Action(Pipeline),
    If(Branches),
    With(Branches),
    Range(Branches),
}

/// A pipeline with the nodes for a value, and those for none.
#[derive(Clone, Debug, PartialEq)]
struct Branches {
    pipeline: Pipeline,
    body: Vec<TemplateNode>,
    otherwise: Vec<TemplateNode>,
}

/// Commands, each of which gets the value of the one before it as its last argument.
#[derive(Clone, Debug, PartialEq)]
struct Pipeline {
    /// Variables that are set: one, or two for the key and the value of a `range`.
    variables: Vec<String>,
    /// True for `:=`, which declares new variables; false for `=`, which changes existing ones.
    declares: bool,
    commands: Vec<Vec<Operand>>,
}

#[derive(Clone, Debug, PartialEq)]
enum Operand {
    /// `Null` is `nil`.
    Literal(Value),
    /// Fields of the current value; none is the value itself.
    Dot(Vec<String>),
    /// Fields of a variable. The name of `$` is empty.
    Variable(String, Vec<String>),
    /// Fields of the value of a pipeline in parentheses.
    Group(Box<Pipeline>, Vec<String>),
    Function(Function),
}

/// The functions that templates can call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Function {
    And,
    Or,
    Not,
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
    Len,
    Index,
    Print,
    Printf,
    Println,
    /// As `index`, but returns whether there is a value. An extension of kubectl.
    Exists,
    /// An extension of kubectl.
    Base64Decode,
}

impl Template {
    /// Parses a template.
    ///
    /// # Errors
    /// The first syntax error or unsupported feature.
    pub fn parse(text: &str) -> Result<Self, Malformed> {
        parse::template(text)
    }

    /// Renders the template for a value.
    ///
    /// # Errors
    /// If a function or a field does not fit the value.
    pub fn render(&self, data: &Value) -> Result<String, Failed> {
        eval::render(&self.nodes, data)
    }
}

#[cfg(test)]
mod tests;
