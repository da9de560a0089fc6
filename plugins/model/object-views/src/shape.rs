//! Checks that a JSON value has the types that its view expects.
use serde_json::Value;
use std::{error::Error, fmt};

/// The type of a JSON value. Null fits each type.
#[derive(Clone, Copy, Debug)]
pub enum Shape {
    Any,
    Bool,
    Integer,
    Text,
    IntOrString,
    List(&'static Shape),
    Map(&'static Shape),
    /// An object with these fields, and any others.
    Fields(&'static [(&'static str, &'static Shape)]),
}

impl Shape {
    /// Checks a value and all that it contains.
    ///
    /// # Errors
    /// The first value of another type.
    pub fn check(&self, value: &Value) -> Result<(), WrongType> {
        match (self, value) {
            (Shape::Any, _) | (_, Value::Null) => Ok(()),
            (Shape::Bool, Value::Bool(_)) | (Shape::Text | Shape::IntOrString, Value::String(_)) => Ok(()),
            (Shape::Integer | Shape::IntOrString, _) if value.is_i64() => Ok(()),
            (Shape::List(shape), Value::Array(items)) => items
                .iter()
                .enumerate()
                .try_for_each(|(at, item)| shape.check(item).map_err(|wrong| wrong.within(format_args!("[{at}]")))),
            (Shape::Map(shape), Value::Object(entries)) => entries.iter().try_for_each(|(key, entry)| {
                shape
                    .check(entry)
                    .map_err(|wrong| wrong.within(format_args!("[{key}]")))
            }),
            (Shape::Fields(fields), Value::Object(entries)) => entries.iter().try_for_each(|(key, entry)| {
                let known = fields.iter().find(|(name, _)| name == key);
                let shape = known.map_or(&Shape::Any, |(_, shape)| shape);
                shape.check(entry).map_err(|wrong| wrong.within(key))
            }),
            _ => Err(WrongType {
                path: String::new(),
                expected: self.name(),
            }),
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Shape::Any => "any value",
            Shape::Bool => "true or false",
            Shape::Integer => "an integer",
            Shape::Text => "a string",
            Shape::IntOrString => "an integer or a string",
            Shape::List(_) => "a list",
            Shape::Map(_) | Shape::Fields(_) => "an object",
        }
    }
}

/// A value whose type is not the schema's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrongType {
    /// The position within the checked value, such as `containers[0].name`.
    pub path: String,
    pub expected: &'static str,
}

impl WrongType {
    /// Puts the position of the checked value before the path.
    #[must_use]
    pub fn within(mut self, outer: impl fmt::Display) -> Self {
        let begins_with_name = !self.path.is_empty() && !self.path.starts_with('[');
        let dot = if begins_with_name { "." } else { "" };
        self.path = format!("{outer}{dot}{}", self.path);
        self
    }
}

impl fmt::Display for WrongType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            write!(f, "{}: ", self.path)?;
        }
        write!(f, "expected {}", self.expected)
    }
}

impl Error for WrongType {}
