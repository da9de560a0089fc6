//! Summaries of all events or pods, in pages: a list would give them to a controller in one call, which fails when they are many.
//!
//! The page after the object `NAME` has the key of `NAME/page`, so the grant to read the resource covers it. The SDK's `Page`
//! reads it.
use sampan_api::{Key, Object, Selection, pod_model, time::Timestamp};
use sampan_state::Snapshot;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// A page ends after this many objects or bytes, which bounds the time of the call that reads it.
const MAX_OBJECTS: usize = 500;
const MAX_BYTES: usize = 4 << 20;

/// The texts of a pod's status are cut at this length, so that a summary is small.
const MAX_TEXT_BYTES: usize = 128;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    node_name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    phase: String,
    reason: String,
}

/// Returns the page with this key: `items`, and in `next` the key of the next page or null.
pub fn document(key: &Key, state: &Snapshot) -> Option<Arc<Object>> {
    let after = key.sibling(key.name.strip_suffix("/page")?);
    if !matches!(&*key.resource, "events" | "pods") {
        return None;
    }
    let selection = Selection::of(&key.resource);
    let mut items = Vec::new();
    let mut bytes = 0;
    let mut next = Value::Null;
    for (index, (key, object)) in state.list_after(&selection, Some(&after)).enumerate() {
        match &*key.resource {
            "pods" => items.extend(pod(&key, &object, state)),
            _ => items.push(event(&key, &object)),
        }
        bytes += object.weight();
        if index + 1 == MAX_OBJECTS || bytes >= MAX_BYTES {
            let name = format!("{}/page", key.name);
            next = json!({"resource": &*key.resource, "namespace": &*key.namespace, "name": name});
            break;
        }
    }
    let page = Object::default().with_field("items", &items);
    Some(Arc::new(page.with_field("next", &next)))
}

fn metadata(key: &Key, object: &Object) -> Value {
    let meta = &object.metadata;
    json!({
        "namespace": &*key.namespace, "name": &*key.name, "resourceVersion": meta.resource_version.to_string(),
        "creationTimestamp": meta.creation_timestamp, "deletionTimestamp": meta.deletion_timestamp,
        "deletionGracePeriodSeconds": meta.deletion_grace_period_seconds,
    })
}

fn event(key: &Key, event: &Object) -> Value {
    let last = event.field::<Option<Timestamp>>("lastTimestamp").ok().flatten();
    json!({"metadata": metadata(key, event), "lastTimestamp": last})
}

/// Returns `None` for a pod that runs or waits to run, as most do.
fn pod(key: &Key, pod: &Object, state: &Snapshot) -> Option<Value> {
    let node = pod.field::<Spec>("spec").unwrap_or_default().node_name;
    let Status { phase, reason } = pod.field::<Status>("status").unwrap_or_default();
    let is_node_missing = !node.is_empty() && state.get(&Key::new("nodes", "", &node)).is_none();
    if !is_node_missing && !pod_model::is_finished(&phase) && pod.metadata.deletion_timestamp.is_none() {
        return None;
    }
    let cut = |text: &str| text[..text.floor_char_boundary(MAX_TEXT_BYTES)].to_owned();
    Some(json!({
        "metadata": metadata(key, pod), "spec": {"nodeName": node}, "isNodeMissing": is_node_missing,
        "status": {"phase": cut(&phase), "reason": cut(&reason)},
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Operation, Plan, Write, kinds};
    use sampan_state::{Command, Store};

    #[test]
    fn pages_continue_across_namespaces_and_have_each_object_once() {
        let mut keys = vec![Key::new("namespaces", "", "a"), Key::new("namespaces", "", "b")];
        for namespace in ["a", "b"] {
            keys.extend((0..600).map(|number| Key::new("events", namespace, &format!("e{number:03}"))));
        }
        let create = |key: &Key| {
            let object = Object::new(kinds::of_resource(&key.resource).unwrap(), &key.namespace, &key.name);
            Plan::from(Write::new(key.clone(), Operation::Create(object)))
        };
        let command = Command {
            plans: keys.iter().map(create).collect(),
            ..Command::default()
        };
        let mut store = Store::new("test");
        store.apply(1, command).results.remove(0).unwrap();
        let key_of = |json: &Value| {
            let text = |field: &str| json[field].as_str().unwrap();
            Key::new("events", text("namespace"), text("name"))
        };
        let (mut next, mut found) = (json!({"namespace": "", "name": "/page"}), Vec::new());
        while !next.is_null() {
            let page = document(&key_of(&next), &store.snapshot()).unwrap();
            let items: Vec<Value> = page.field("items").unwrap();
            assert!(items.len() <= MAX_OBJECTS);
            found.extend(items.iter().map(|item| key_of(&item["metadata"])));
            next = page.field_value("next");
        }
        assert_eq!(found, keys[2..]);
    }
}
