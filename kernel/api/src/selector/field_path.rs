//! Reads the values by which controllers look up objects that refer to another one.
use crate::Object;
use serde_json::Value;

/// Returns the values at a path such as `spec.volumes.persistentVolumeClaim.claimName`, sorted and each once. A list on
/// the path stands for its items. Strings are given without quotes, anything else as JSON. An object without the field
/// has one empty value. Of the metadata, only `uid`, `deletionTimestamp` and `annotations.NAME` are read.
pub fn values_at(object: &Object, path: &str) -> Vec<String> {
    let meta = &object.metadata;
    let mut values = Vec::new();
    match path.split_once('.').unwrap_or((path, "")) {
        ("metadata", "uid") => values.push(meta.uid.clone()),
        ("metadata", "deletionTimestamp") => collect(&serde_json::json!(meta.deletion_timestamp), "", &mut values),
        ("metadata", rest) => {
            let name = rest.strip_prefix("annotations.");
            values.extend(name.and_then(|name| meta.annotations.get(name)).cloned());
        }
        (field, rest) => collect(&object.field_value(field), rest, &mut values),
    }
    if values.is_empty() {
        values.push(String::new());
    }
    values.sort_unstable();
    values.dedup();
    values
}

fn collect(value: &Value, path: &str, values: &mut Vec<String>) {
    match value {
        Value::Null => {}
        Value::Array(items) => items.iter().for_each(|item| collect(item, path, values)),
        Value::String(text) if path.is_empty() => values.push(text.clone()),
        other if path.is_empty() => values.push(other.to_string()),
        other => {
            let (field, rest) = path.split_once('.').unwrap_or((path, ""));
            collect(&other[field], rest, values);
        }
    }
}
