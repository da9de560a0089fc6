//! Support for the tests of all kinds.
use crate::{Document, Request, validate::manifest};
use sampan_api::{Key, Object, Operation, Plan, Write, kinds, time::Timestamp};
use sampan_state::{Snapshot, features};
use serde_json::{Value, json};

/// Returns the state of a cluster with all features.
pub fn cluster() -> Snapshot {
    let cluster = Object::new(kinds::of_resource(features::RESOURCE).unwrap(), "", features::NAME);
    let create = Operation::Create(cluster.with_field("status", &json!({"level": features::LEVEL})));
    Snapshot::default()
        .after(&Plan::from(Write::new(features::key(), create)), 0)
        .unwrap()
}

pub fn request<'a>(key: &'a Key, stored: Option<&'a Document>, state: &'a Snapshot) -> Request<'a> {
    let now = Timestamp::from_millis(1_800_000_000_000);
    Request {
        key,
        stored,
        state,
        now,
    }
}

/// Returns the wrong fields.
pub fn wrong_fields(object: &Value) -> Vec<String> {
    let causes = manifest(object.to_string().as_bytes()).err().map(|error| error.causes);
    causes.into_iter().flatten().map(|cause| cause.field).collect()
}

/// Asserts that a spec is valid, and that each change of a field yields one cause, which has the given text.
pub fn assert_causes(kind: &str, valid: &Value, changes: &[(&str, Value, &str)]) {
    let version = kinds::of_name(kind).unwrap().api_version;
    let causes = |spec: &Value| {
        let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, "spec": spec});
        let causes = manifest(object.to_string().as_bytes()).map_or_else(|error| error.causes, |_| Vec::new());
        Vec::from_iter(causes.iter().map(|cause| format!("{}: {}", cause.field, cause.message)))
    };
    assert_eq!(causes(valid), [""; 0]);
    for (path, value, expected) in changes {
        let mut spec = valid.clone();
        *path.split('.').fold(&mut spec, |within, field| &mut within[field]) = value.clone();
        let found = causes(&spec);
        assert!(found.len() == 1 && found[0].contains(expected), "{path}: {found:?}");
    }
}

/// Returns a valid spec with a selector and a template of pods.
pub fn workload_spec() -> Value {
    let labels = json!({"app": "a"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    json!({"selector": {"matchLabels": labels}, "template": template})
}

/// Returns a state with one more object.
pub fn with(state: &Snapshot, object: &Value) -> Snapshot {
    let object = Object::from_value(object).unwrap();
    let key = Key::new(
        object.kind_info().unwrap().resource,
        &object.metadata.namespace,
        &object.metadata.name,
    );
    state
        .after(&Plan::from(Write::new(key, Operation::Create(object))), 0)
        .unwrap()
}
