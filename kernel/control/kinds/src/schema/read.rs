//! Reads values by the table: checks their types, and finds unknown and refused fields.
use super::{
    Field, FieldType, Path, Schema, Support, Type,
    selectors::{self, Purpose},
};
use crate::{Document, FieldValue, causes::MAX_REPORTED};
use base64::{Engine, engine::general_purpose::STANDARD};
use sampan_api::{Cause, KindInfo, time::Timestamp};
use serde_json::Value;

/// The problems that a check of an object has found.
#[derive(Debug, Default, PartialEq)]
pub struct SchemaReport {
    /// The paths of unknown fields.
    pub unknown: Vec<String>,
    /// Fields with a value of another type.
    pub wrong_types: Vec<Cause>,
    /// Fields and values that Sampan does not support.
    pub refused: Vec<Cause>,
    /// Defects of selectors that lift a restriction. Each is also a warning, for the updates of an object that is stored with it.
    pub failing_open: Vec<Cause>,
    /// Warnings about fields and values that are accepted, and have no effect.
    pub ignored: Vec<String>,
}

/// Checks an object without changing it.
pub fn check(kind: &KindInfo, object: &Value) -> SchemaReport {
    let fields = object.entries();
    check_object(kind, fields.map(|(name, value)| (name.as_str(), value)))
}

/// As [`check`], for a document. `metadata` is that of its request; null if it has none.
pub fn check_document(kind: &KindInfo, document: &Document, metadata: &Value) -> SchemaReport {
    let mut fields = Vec::from_iter(document.iter().chain([("metadata", metadata)]));
    fields.sort_by_key(|(name, _)| *name);
    check_object(kind, fields.into_iter())
}

fn check_object<'a>(kind: &KindInfo, fields: impl Iterator<Item = (&'a str, &'a Value)>) -> SchemaReport {
    let schema = Schema::get();
    let report = SchemaReport::default();
    let mut reader = Reader {
        schema,
        report,
        purpose: Purpose::Other,
    };
    if let Some(of) = schema.of_kind(kind) {
        fields.for_each(|(name, value)| reader.check_field(of, Path::Root, name, value));
    }
    reader.report
}

struct Reader {
    schema: &'static Schema,
    report: SchemaReport,
    /// The purpose of the selectors in the value that is being read.
    purpose: Purpose,
}

impl Reader {
    fn check_field(&mut self, of: &Type, parent: Path<'_>, name: &str, value: &Value) {
        let path = Path::Field(&parent, name);
        match of.field(name) {
            None => report(&mut self.report.unknown, || path.to_string()),
            Some(_) if value.is_null() => {}
            Some(field) => {
                self.check_support(field, path, value);
                self.check_value(&field.value, path, value);
            }
        }
    }

    fn check_struct(&mut self, of: &Type, path: Path<'_>, value: &Value) {
        let purpose = self.purpose;
        for (name, field) in value.entries() {
            self.purpose = purpose.within(of.name, name, value);
            self.check_field(of, path, name, field);
        }
        self.purpose = purpose;
        let found = &mut |path: Path<'_>, message: &str, harm: Option<&str>| {
            report(&mut self.report.ignored, || format!("{path}: {message}"));
            if let Some(harm) = harm {
                report(&mut self.report.failing_open, || {
                    cause(path, format!("{message}, {harm}"))
                });
            }
        };
        selectors::Check { purpose, found }.value(of.name, path, value);
    }

    fn check_support(&mut self, field: &Field, path: Path<'_>, value: &Value) {
        if let Support::Ignored { honoured, reason } = &field.support
            && !is_empty(value)
            && !honoured.contains(value)
        {
            report(&mut self.report.ignored, || format!("{path}: has no effect: {reason}"));
        }
        let Support::Refused { accepted, reason } = &field.support else {
            return;
        };
        // If the table lists an accepted value for a bool, the other value is refused, even if it is `false`.
        let is_harmless = is_empty(value) && (accepted.is_empty() || !value.is_boolean());
        if !is_harmless && !accepted.contains(value) {
            let message = || match (value, accepted.is_empty()) {
                (Value::String(text), false) => format!("\"{text}\" is not supported: {reason}"),
                _ => format!("is not supported: {reason}"),
            };
            report(&mut self.report.refused, || cause(path, message()));
        }
    }

    fn check_value(&mut self, of: &FieldType, path: Path<'_>, value: &Value) {
        let expected = match (of, value) {
            (FieldType::Any, _) => return,
            (FieldType::Struct(at), Value::Object(_)) => {
                return self.check_struct(&self.schema.types()[*at], path, value);
            }
            (FieldType::List(item), Value::Array(items)) => {
                for (at, one) in items.iter().enumerate() {
                    self.check_value(item, Path::Item(&path, at), one);
                }
                return;
            }
            (FieldType::Map(item), Value::Object(entries)) => {
                for (key, one) in entries.iter().filter(|(_, one)| !one.is_null()) {
                    self.check_value(item, Path::Field(&path, key), one);
                }
                return;
            }
            (FieldType::Struct(_) | FieldType::Map(_), _) => "an object with fields",
            (FieldType::List(_), _) => "a list",
            _ => match wrong_scalar(of, value) {
                None => return,
                Some(expected) => expected,
            },
        };

        // Such a value is often a password that its author has forgotten to encode.
        let message = || match of {
            FieldType::Bytes if !value.is_array() => format!("the value is not {expected}"),
            _ => format!("{} is not {expected}", shown(value)),
        };
        report(&mut self.report.wrong_types, || cause(path, message()));
    }
}

/// Adds an entry to a list of a report, unless that is full.
fn report<T>(list: &mut Vec<T>, entry: impl FnOnce() -> T) {
    if list.len() < MAX_REPORTED {
        list.push(entry());
    }
}

/// Returns what is expected instead, if a value does not have a type without fields.
pub fn wrong_scalar(of: &FieldType, value: &Value) -> Option<&'static str> {
    let text = value.as_str();
    let (right, expected) = match of {
        FieldType::Bool => (value.is_boolean(), "true or false"),
        FieldType::Int32 => (
            value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            "a whole number of at most 32 bits",
        ),
        FieldType::Int64 => (value.is_i64(), "a whole number of at most 64 bits"),
        FieldType::String => (text.is_some(), "a string: put it in quotes"),
        FieldType::Bytes => (text.is_some_and(is_base64), "a string in base64"),
        FieldType::Quantity => (
            value.is_number() || text.is_some(),
            "a quantity such as 100m, 1.5 or 64Mi",
        ),
        FieldType::IntOrString => (value.is_i64() || text.is_some(), "a whole number or a string"),
        FieldType::Time => (
            text.is_some_and(|text| text.parse::<Timestamp>().is_ok()),
            "a time as in 2026-03-01T12:00:00Z",
        ),
        FieldType::Any | FieldType::Struct(_) | FieldType::List(_) | FieldType::Map(_) => return None,
    };
    (!right).then_some(expected)
}

/// Returns whether a text is in base64, where Kubernetes ignores line breaks.
fn is_base64(text: &str) -> bool {
    STANDARD.decode(text).is_ok() || STANDARD.decode(text.replace(['\r', '\n'], "")).is_ok()
}

/// Returns whether a value is null or the zero value of its type.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

fn cause(path: Path<'_>, message: String) -> Cause {
    Cause::new(path.to_string(), message)
}

/// Returns the start of a value as text, for a message.
pub fn shown(value: &Value) -> String {
    const MAX_CHARS: usize = 60;
    let mut text = value.to_string();
    if let Some((end, _)) = text.char_indices().nth(MAX_CHARS) {
        text.truncate(end);
        text.push('…');
    }
    text
}
