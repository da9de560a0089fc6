//! The names of objects in the output of commands.
use sampan_api::{kinds, rpc};
use serde_json::{Value, json};

/// The most objects that a line names.
const MAX_NAMED: usize = 5;

/// Returns the arguments that name an object in a command, such as `deploy/web`, or `deploy/web -n shop` outside of `namespace`.
pub fn short(key: &rpc::Key, namespace: &str) -> String {
    let kind = kinds::of_resource(&key.resource);
    let kind = kind.map_or(&*key.resource, |kind| match kind.short_names.first() {
        Some(short) if !matches!(*short, "po" | "no" | "plug") => short,
        _ => kind.singular,
    });
    if key.namespace.is_empty() || key.namespace == namespace {
        format!("{kind}/{}", key.name)
    } else {
        format!("{kind}/{} -n {}", key.name, key.namespace)
    }
}

/// Returns an object for `-o json` with the parts of a key, and then these fields.
pub fn with_key(key: &rpc::Key, fields: Value) -> Value {
    let mut value = json!({"resource": key.resource, "namespace": key.namespace, "name": key.name});
    if let (Value::Object(all), Value::Object(fields)) = (&mut value, fields) {
        all.extend(fields);
    }
    value
}

/// Joins the first few names, and counts the others.
pub fn some_of(names: &[String]) -> String {
    match names.len() {
        ..=MAX_NAMED => names.join(", "),
        count => format!("{} and {} more", names[..MAX_NAMED].join(", "), count - MAX_NAMED),
    }
}
