//! Collects the causes of an invalid object, in the words of Kubernetes' field errors: programs match on them.
use sampan_api::Cause;
use serde_json::Value;
use std::fmt;

/// Limit of the causes in bytes: a small object can have millions of wrong values, and an error must fit into the trailers of
/// a response.
const MAX_BYTES: usize = 6000;

/// Limit of a message in characters.
const MAX_MESSAGE: usize = 1500;

/// Limit of a value in a message, in characters.
const MAX_SHOWN: usize = 200;

/// The path of a value. It becomes text only for a message.
#[derive(Clone, Copy)]
pub enum Path<'a> {
    Root,
    Field(&'a Path<'a>, &'a str),
    /// `properties[name]`
    Key(&'a Path<'a>, &'a str),
    Item(&'a Path<'a>, usize),
}

impl<'a> Path<'a> {
    pub fn field(&'a self, name: &'a str) -> Self {
        Path::Field(self, name)
    }

    pub fn item(&'a self, at: usize) -> Self {
        Path::Item(self, at)
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Path::Root => Ok(()),
            Path::Field(Path::Root, name) => f.write_str(name),
            Path::Field(parent, name) => write!(f, "{parent}.{name}"),
            Path::Key(parent, name) => write!(f, "{parent}[{name}]"),
            Path::Item(parent, at) => write!(f, "{parent}[{at}]"),
        }
    }
}

#[derive(Default)]
pub struct Report {
    pub causes: Vec<Cause>,
}

impl Report {
    pub fn is_full(&self) -> bool {
        self.causes
            .iter()
            .map(|cause| cause.field.len() + cause.message.len())
            .sum::<usize>()
            >= MAX_BYTES
    }

    pub fn add(&mut self, field: impl fmt::Display, message: impl fmt::Display) {
        if !self.is_full() {
            let field = Some(cut(field.to_string(), MAX_MESSAGE)).filter(|field| !field.is_empty());
            self.causes.push(Cause {
                field: field.unwrap_or_else(|| "<nil>".to_owned()),
                message: cut(message.to_string(), MAX_MESSAGE),
            });
        }
    }

    pub fn invalid(&mut self, field: impl fmt::Display, value: &Value, detail: impl fmt::Display) {
        self.add(field, format_args!("Invalid value: {}: {detail}", shown(value)));
    }

    pub fn required(&mut self, field: impl fmt::Display, detail: &str) {
        let colon = if detail.is_empty() { "" } else { ": " };
        self.add(field, format_args!("Required value{colon}{detail}"));
    }

    pub fn forbidden(&mut self, field: impl fmt::Display, detail: impl fmt::Display) {
        self.add(field, format_args!("Forbidden: {detail}"));
    }

    pub fn duplicate(&mut self, field: impl fmt::Display, value: &Value) {
        self.add(field, format_args!("Duplicate value: {}", shown(value)));
    }

    pub fn unsupported(&mut self, field: impl fmt::Display, value: &Value, supported: &[impl AsRef<str>]) {
        let supported: Vec<String> = supported.iter().map(|one| format!("{:?}", one.as_ref())).collect();
        let (value, supported) = (shown(value), supported.join(", "));
        self.add(
            field,
            format_args!("Unsupported value: {value}: supported values: {supported}"),
        );
    }

    /// Checks that a value is null or one of these texts.
    pub fn one_of(&mut self, field: impl fmt::Display, value: &Value, supported: &[&str]) {
        if !value.is_null() && !supported.iter().any(|one| value == one) {
            self.unsupported(field, value, supported);
        }
    }
}

/// Returns the start of a value as JSON.
pub fn shown(value: &Value) -> String {
    cut(value.to_string(), MAX_SHOWN)
}

fn cut(mut text: String, chars: usize) -> String {
    if let Some((end, _)) = text.char_indices().nth(chars) {
        text.truncate(end);
        text.push('…');
    }
    text
}
