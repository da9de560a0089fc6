//! Values that Kubernetes defines as texts, and that YAML reads as something else if they have no quotes.
use crate::doc::AnyObject;
use sampan_api::views::{ConfigMap, Deployment, DeploymentSpec, ObjectMeta, Secret};
use serde_json::{Map, Value};

/// Maps of texts in the metadata of all kinds, and of their pod templates.
const METADATA: [&str; 2] = [ObjectMeta::LABELS.name, ObjectMeta::ANNOTATIONS.name];

/// Maps of texts in ConfigMaps and Secrets.
const DATA: [&str; 3] = [
    ConfigMap::DATA.name,
    ConfigMap::BINARY_DATA.name,
    Secret::STRING_DATA.name,
];

/// Makes empty values empty texts, as Kubernetes' API server does: `HTTP_PROXY:` is read as null.
pub(super) fn fill_empty(object: &mut Value) {
    if matches!(AnyObject::new(object).kind(), "ConfigMap" | "Secret") {
        fill_maps(Some(object), &DATA);
    }
    fill_maps(object.get_mut(AnyObject::METADATA), &METADATA);

    let spec = object.get_mut(Deployment::SPEC.name);
    if let Some(template) = spec.and_then(|spec| spec.get_mut(DeploymentSpec::TEMPLATE.name)) {
        fill_maps(template.get_mut(AnyObject::METADATA), &METADATA);
    }
}

fn fill_maps(parent: Option<&mut Value>, fields: &[&str]) {
    let Some(parent) = parent else { return };
    for field in fields {
        let map = parent.get_mut(field).and_then(Value::as_object_mut);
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

    let metadata = AnyObject::new(object).metadata().json();
    for name in [ObjectMeta::NAME, ObjectMeta::GENERATE_NAME, ObjectMeta::NAMESPACE] {
        let field = format!("metadata.{name}");
        if let Some(found) = wrong(field.clone(), &field, &metadata[name]) {
            return Some(found);
        }
    }

    [(ObjectMeta::LABELS, "label"), (ObjectMeta::ANNOTATIONS, "annotation")]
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
