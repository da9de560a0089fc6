//! Reads fields of objects in JSON by pointer. A missing field reads as empty.
use sampan_api::{
    KindInfo,
    json::FieldValue,
    pod_model::conditions,
    views::{Condition, Pod},
};
use serde_json::Value;
use std::collections::BTreeMap;

/// `deployment.apps`: the singular with its group.
pub fn typed(kind: &KindInfo) -> String {
    match kind.group() {
        "" => kind.singular.to_owned(),
        group => format!("{}.{group}", kind.singular),
    }
}

static NULL: Value = Value::Null;

/// Returns the value at a JSON pointer, or null.
pub fn at<'a>(value: &'a Value, pointer: &str) -> &'a Value {
    // `Value::pointer` allocates for each step, so it only gets pointers with escapes or indexes.
    let is_plain = !pointer.contains(|sign: char| sign == '~' || sign.is_ascii_digit());
    match pointer.strip_prefix('/').filter(|_| is_plain) {
        Some(path) => path.split('/').fold(value, |value, name| &value[name]),
        None => value.pointer(pointer).unwrap_or(&NULL),
    }
}

/// Returns the string at a JSON pointer, or an empty one.
pub fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    at(value, pointer).as_str().unwrap_or_default()
}

/// Returns the list at a JSON pointer, or an empty one.
pub fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    at(value, pointer).items()
}

/// Joins the strings of the list at a JSON pointer with commas.
pub fn texts(value: &Value, pointer: &str) -> String {
    at(value, pointer).joined()
}

/// Returns the entries of the map at a JSON pointer, sorted by key.
pub fn entries<'a>(value: &'a Value, pointer: &str) -> impl Iterator<Item = (&'a String, &'a Value)> {
    at(value, pointer).entries()
}

/// Returns the map at a JSON pointer with its values as texts: labels or annotations, as selectors take them.
pub fn text_map(value: &Value, pointer: &str) -> BTreeMap<String, String> {
    let texts = entries(value, pointer).map(|(key, value)| (key.clone(), plain(value)));
    texts.collect()
}

/// Returns the number at a JSON pointer, or 0.
pub fn number(value: &Value, pointer: &str) -> i64 {
    at(value, pointer).as_i64().unwrap_or_default()
}

/// Formats a scalar: strings without quotes, null as an empty string.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns the condition of that type in `status.conditions`, or null.
pub fn condition<'a>(value: &'a Value, name: &str) -> &'a Value {
    conditions::find(&value[Pod::STATUS], name).unwrap_or(&NULL)
}

/// Reports whether the condition of that type is `True`.
pub fn is_true(value: &Value, name: &str) -> bool {
    Condition::new(condition(value, name)).status() == "True"
}
