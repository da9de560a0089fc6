//! Values that Kubernetes defines as texts, and that YAML reads as something else if they have no quotes.
use serde_json::{Map, Value};

/// Maps of texts that all kinds, or their pod templates, have.
const METADATA: [&str; 4] = [
    "/metadata/labels",
    "/metadata/annotations",
    "/spec/template/metadata/labels",
    "/spec/template/metadata/annotations",
];

/// Maps of texts in ConfigMaps and Secrets.
const DATA: [&str; 3] = ["/data", "/binaryData", "/stringData"];

/// Makes empty values empty texts, as Kubernetes' API server does: `HTTP_PROXY:` is read as null.
pub(super) fn fill_empty(object: &mut Value) {
    let has_data = matches!(object["kind"].as_str(), Some("ConfigMap" | "Secret"));
    let data: &[&str] = if has_data { &DATA } else { &[] };
    for pointer in METADATA.iter().chain(data) {
        let map = object.pointer_mut(pointer).and_then(Value::as_object_mut);
        for value in map.into_iter().flat_map(Map::values_mut) {
            if value.is_null() {
                *value = Value::String(String::new());
            }
        }
    }
}

/// Returns the path of the first name, label or annotation that is a number or a boolean, and what is wrong.
pub(super) fn unquoted(object: &Value) -> Option<(String, String)> {
    let wrong = |field: String, name: &str, value: &Value| {
        let is_unquoted = value.is_number() || value.is_boolean();
        is_unquoted.then(|| {
            let message = format!("{name} must be a string, found {value}: put it in quotes");
            (field, message)
        })
    };
    let metadata = &object["metadata"];
    for name in ["name", "generateName", "namespace"] {
        let field = format!("metadata.{name}");
        if let Some(found) = wrong(field.clone(), &field, &metadata[name]) {
            return Some(found);
        }
    }
    [("labels", "label"), ("annotations", "annotation")]
        .into_iter()
        .find_map(|(field, one)| {
            let mut entries = metadata[field].as_object().into_iter().flatten();
            entries.find_map(|(key, value)| {
                wrong(
                    format!("metadata.{field}.{key}"),
                    &format!("the {one} \"{key}\""),
                    value,
                )
            })
        })
}

/// Returns true for the message of a deserialiser that got a number or a boolean for a text.
pub fn needs_quotes(message: &str) -> bool {
    let scalar = ["integer", "floating point", "boolean"]
        .iter()
        .any(|found| message.starts_with(&format!("invalid type: {found} ")));
    scalar && message.ends_with("expected a string")
}
