//! Compares pod templates with those of ReplicaSets.
use sampan_sdk::{Value, controller::Object};

/// The label that distinguishes the pods of different templates.
pub const HASH_LABEL: &str = "pod-template-hash";

/// Returns the ReplicaSet with the Deployment's template; the oldest if there are several.
pub fn current<'a>(deployment: &Object, sets: &'a [Object]) -> Option<&'a Object> {
    let wanted = without_hash(&deployment.spec()["template"]);
    let same = sets
        .iter()
        .filter(|set| without_hash(&set.spec()["template"]) == wanted);
    same.min_by_key(|set| (set.created_ms(), set.key.name.clone()))
}

fn without_hash(template: &Value) -> Value {
    let mut template = template.clone();
    if let Some(labels) = template.pointer_mut("/metadata/labels").and_then(Value::as_object_mut) {
        labels.remove(HASH_LABEL);
    }
    template
}
