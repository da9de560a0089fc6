//! Compares an object of an import with the one that the cluster has under its name.
use super::item::Item;
use network_annotations::external_ips;
use sampan_kinds::{admission, schema};
use serde_json::{Map, Value};

/// Returns the fields of `wanted` that `stored` lacks, as a merge patch. It is null if there are none.
pub fn missing(wanted: &Value, stored: &Value) -> Value {
    match (wanted, stored) {
        (_, Value::Null) => wanted.clone(),
        (Value::Object(fields), _) => {
            let lacked = fields
                .iter()
                .map(|(name, field)| (name.clone(), missing(field, &stored[name])));
            let lacked = Map::from_iter(lacked.filter(|(_, field)| !field.is_null()));
            if lacked.is_empty() { Value::Null } else { lacked.into() }
        }
        _ => Value::Null,
    }
}

/// Returns whether `stored` has all that `wanted` says. It may have more, such as defaults.
pub fn covers(stored: &Value, wanted: &Value) -> bool {
    match (stored, wanted) {
        (_, Value::Null) => true,
        (Value::Null, Value::Array(items)) => items.is_empty(),
        (Value::Null, _) => [Value::from(false), Value::from(0), Value::from(""), Map::new().into()].contains(wanted),
        (_, Value::Object(fields)) => fields.iter().all(|(name, field)| covers(&stored[name], field)),
        (Value::Array(own), Value::Array(items)) => {
            own.len() == items.len() && own.iter().zip(items).all(|(one, other)| covers(one, other))
        }
        _ => stored == wanted,
    }
}

/// Returns whether the stored object has the content of an item.
pub fn is_same(item: &Item, stored: &Value) -> bool {
    let mut wanted = item.manifest();
    if !item.is_custom()
        && let Ok(mut document) = admission::document_of(wanted.clone())
    {
        schema::set_defaults(&mut document);
        wanted = document.to_value();
    }
    let labels = wanted["metadata"].take()["labels"].take();
    let allowed = item.annotation(external_ips::ALLOWED);
    match item.kind() {
        "Namespace" => {
            let has_addresses =
                allowed.is_empty() || stored["metadata"]["annotations"][external_ips::ALLOWED].is_string();
            has_addresses && covers(&stored["metadata"]["labels"], &labels)
        }
        // A further rule would allow more.
        "NetworkPolicy" => stored["spec"] == wanted["spec"],
        // A claim may have grown.
        "PersistentVolumeClaim" => covers(&stored["spec"]["volumeName"], &wanted["spec"]["volumeName"]),
        _ => covers(stored, &wanted),
    }
}
