//! Reads parts of objects that are held as JSON values.
use serde_json::Value;

/// Returns the items of a list; none if the value is absent or no list.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}
