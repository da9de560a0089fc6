//! The one way in which this crate reads fields: `pod["spec"]["nodeName"].text()`.
use serde_json::Value;

/// Reads a value as a type. One that is absent, or has another type, reads as empty.
pub trait FieldValue {
    fn text(&self) -> &str;
    fn number(&self) -> i64;
    fn items(&self) -> &[Value];
    fn entries(&self) -> impl Iterator<Item = (&String, &Value)>;

    /// Returns the items of a list with their positions.
    fn indexed(&self) -> impl Iterator<Item = (usize, &Value)> {
        self.items().iter().enumerate()
    }

    /// Joins the strings of a list with commas.
    fn joined(&self) -> String {
        Vec::from_iter(self.items().iter().filter_map(Value::as_str)).join(",")
    }
}

impl FieldValue for Value {
    fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    fn number(&self) -> i64 {
        self.as_i64().unwrap_or_default()
    }

    fn items(&self) -> &[Value] {
        sampan_api::json::items(self)
    }

    fn entries(&self) -> impl Iterator<Item = (&String, &Value)> {
        self.as_object().into_iter().flatten()
    }
}
