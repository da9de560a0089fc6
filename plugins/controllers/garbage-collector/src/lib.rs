//! The controller `garbage-collector`: deletes objects whose owners no longer exist, and handles the dependents of
//! objects that are being deleted.
//!
//! - An object is deleted if none of its owners exists any more (background deletion). The server says which kinds there
//!   are; an object with an owner of another kind, or with an incomplete reference, is left alone.
//! - An object with the finalizer `foregroundDeletion` is removed after its dependents.
//! - An object with the finalizer `orphan` is removed after the references to it were removed from its dependents.
//! - A namespace has the finalizer `kubernetes`, and is removed after its pods, its other objects and the finalizers of its
//!   spec.
//!
//! It ignores the objects of `sampan.dev/v1`, which controllers cannot write.
mod deletion;
mod namespace;
mod owners;

use sampan_sdk::{
    Value,
    controller::{Controller, Description, Key, Object, Operation, Plan, Query, Snapshot, Watch, Write, description},
    serde_json::json,
    views::{ObjectMeta, OwnerReference},
};

/// Keeps a namespace until it is empty.
const NAMESPACE_FINALIZER: &str = "kubernetes";

/// The maximum number of objects that a plan deletes, or removes references from.
const MAX_BATCH: usize = 1000;

/// The delay before an object that waits for others is reconciled again, in milliseconds.
const RETRY_DELAY_MS: u64 = 250;

/// Deletes objects without owners.
#[derive(Default)]
pub struct GarbageCollector;

impl Controller for GarbageCollector {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        description(
            "garbage-collector",
            env!("CARGO_PKG_VERSION"),
            "Deletes objects whose owners are gone.",
        )
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For("*"), Watch::Dependents("*")]
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        if !is_collected(key) {
            return Ok(Plan::default());
        }
        let Some(object) = snapshot.get(key) else {
            // Objects that were created while their namespace was removed.
            let left = if key.resource == "namespaces" {
                contents(key, snapshot)
            } else {
                Vec::new()
            };
            return Ok(delete_all(key, &left, snapshot));
        };
        if object.is_deleting() {
            return Ok(deletion::reconcile(&object, snapshot, now_ms));
        }
        if key.resource == "namespaces" && !object.finalizers().contains(&NAMESPACE_FINALIZER) {
            let mut plan = Plan::default();
            let mut finalizers = object.finalizers();
            finalizers.push(NAMESPACE_FINALIZER);
            plan.patch(&object, json!({"metadata": {"finalizers": finalizers}}));
            return Ok(plan);
        }
        if object.owners().is_empty() {
            return Ok(Plan::default());
        }
        Ok(owners::reconcile(&object, snapshot))
    }
}

/// The fields to read of each object.
const METADATA: &[&str] = &["metadata"];

/// Returns all objects in a namespace.
fn contents(namespace: &Key, snapshot: &dyn Snapshot) -> Vec<Object> {
    snapshot.list(&Query::in_namespace("*", &namespace.name).only(METADATA))
}

/// Returns whether controllers may write an object.
fn is_collected(key: &Key) -> bool {
    !key.resource.ends_with(".sampan.dev")
}

/// Returns all objects that list an object as an owner, and that may be deleted with it.
fn dependents(object: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let mut dependents = snapshot.list(&Query::owned("*", object).only(METADATA));
    dependents.retain(|dependent| is_collected(&dependent.key));
    dependents
}

/// Deletes objects that are not being deleted yet. Requeues `key` while any are left.
fn delete_all(key: &Key, objects: &[Object], snapshot: &dyn Snapshot) -> Plan {
    let mut plan = Plan::default();
    let living: Vec<&Object> = objects.iter().filter(|object| !object.is_deleting()).collect();
    for object in living.iter().take(MAX_BATCH) {
        delete(&mut plan, object, false, snapshot);
    }
    if !objects.is_empty() {
        let more = living.len() > MAX_BATCH;
        plan.requeue_after(key, if more { 0 } else { RETRY_DELAY_MS });
    }
    plan
}

/// Deletes exactly the given object, not a newer one of the same name. With `foreground`, its own dependents are
/// deleted first.
fn delete(plan: &mut Plan, object: &Object, foreground: bool, snapshot: &dyn Snapshot) {
    let dependents = if foreground {
        dependents(object, snapshot)
    } else {
        Vec::new()
    };
    if !dependents.is_empty() {
        let mut finalizers = object.finalizers();
        if !finalizers.contains(&owners::FOREGROUND) {
            finalizers.push(owners::FOREGROUND);
        }
        let mut metadata = json!({ "finalizers": finalizers });
        if dependents.iter().any(owners::waits_for_dependents) {
            // Objects that own each other would wait for each other forever.
            metadata[ObjectMeta::OWNER_REFERENCES] = object.owners().iter().map(without_blocking).collect();
        }
        plan.patch(object, json!({ "metadata": metadata }));
    }

    plan.writes.push(Write {
        key: object.key.clone(),
        operation: Operation::Delete,
        expect: object.revision,
    });
}

/// Returns an owner reference that does not block the deletion of the owner.
fn without_blocking(owner: &Value) -> Value {
    let mut owner = owner.clone();
    owner[OwnerReference::BLOCK_OWNER_DELETION] = json!(false);
    owner
}

sampan_sdk::export_controller!(GarbageCollector);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::controller::FakeSnapshot;

    /// More writes than a plan may have would fail each time, and the object would never be removed.
    #[test]
    fn many_dependents_are_orphaned_in_portions() {
        let set = json!({"kind": "ReplicaSet", "metadata": {"name": "a", "namespace": "default", "uid": "a",
            "deletionTimestamp": "2026-03-01T12:00:00Z", "finalizers": ["orphan"]}});
        let pod = |number: usize| {
            let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "a", "uid": "a"});
            let metadata = json!({"name": number.to_string(), "namespace": "default", "ownerReferences": [owner]});
            json!({"kind": "Pod", "metadata": metadata})
        };
        let objects: Vec<Value> = (0..=MAX_BATCH).map(pod).chain([set]).collect();
        let mut state = FakeSnapshot::from_json(&json!(objects));
        let key = Key::new("replicasets.apps", "default", "a");
        for (writes, requeues) in [(MAX_BATCH, 1), (2, 0)] {
            let plan = GarbageCollector.reconcile(&key, &state, 0).unwrap();
            assert_eq!((plan.writes.len(), plan.wake_ups.len()), (writes, requeues));
            state.apply(&plan);
        }
        assert_eq!(state.get(&key), None);
        assert_eq!(state.count(&Query::all("pods")), MAX_BATCH + 1);
    }

    #[test]
    fn an_incomplete_reference_deletes_nothing() {
        let kinds = json!({"resources": [{"kind": "ConfigMap", "name": "configmaps", "namespaced": true}]});
        let discovery = Object::new(Key::new("APIResourceList", "", "v1"), 1, kinds);
        let key = Key::new("persistentvolumeclaims", "default", "data");
        let reconcile = |owner: Value| {
            let claim = Object::new(key.clone(), 1, json!({"metadata": {"ownerReferences": [owner]}}));
            let state = FakeSnapshot::new(vec![discovery.clone(), claim]);
            let plan = GarbageCollector.reconcile(&key, &state, 0).unwrap();
            (plan.writes.len(), plan.events.len())
        };
        let whole = json!({"apiVersion": "v1", "kind": "ConfigMap", "name": "parent", "uid": "1"});
        for field in ["apiVersion", "kind", "name", "uid"] {
            let mut owner = whole.clone();
            owner[field] = json!("");
            assert_eq!(reconcile(owner), (0, 1), "{field}");
        }
        assert_eq!(reconcile(whole), (1, 0));
    }

    #[test]
    fn golden_cases() {
        sampan_sdk::testing::golden::<GarbageCollector>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
    }
}
