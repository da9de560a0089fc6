//! The PolicyBinding of a policy. Works are in another namespace, so the policy cannot own them, and owns this object in their
//! stead: a binding without an owner is the only trace of a deletion with `--cascade=orphan`.
//!
//! A binding changes only with the spec of its policy. So its changes can requeue the other policies without a cycle.
use crate::BINDINGS;
use federation_model::API_VERSION;
use sampan_sdk::controller::{Key, Object, Plan, Snapshot};
use serde_json::json;

fn read(policy: &Key, snapshot: &dyn Snapshot) -> Option<Object> {
    snapshot.get(&Key::new(BINDINGS, &policy.namespace, &policy.name))
}

/// Returns whether an object is being deleted without its dependents.
pub fn is_orphaning(object: &Object) -> bool {
    object.is_deleting() && object.finalizers().contains(&"orphan")
}

/// Creates or updates the binding of a policy.
pub fn write(policy: &Object, snapshot: &dyn Snapshot, plan: &mut Plan) {
    let metadata = json!({"name": policy.name(), "ownerReferences": [policy.controller_owner_ref()]});
    let spec = json!({"policyGeneration": policy.generation()});
    let binding = json!({"apiVersion": API_VERSION, "kind": "PolicyBinding", "metadata": metadata, "spec": spec});
    match read(&policy.key, snapshot) {
        Some(stored) => plan.patch(&stored, binding),
        None => plan.create(BINDINGS, &policy.key.namespace, binding),
    }
}

/// Returns whether a deleted policy has orphaned its Works. Otherwise, or once it has none, its binding is deleted.
pub fn release(policy: &Key, has_works: bool, snapshot: &dyn Snapshot, plan: &mut Plan) -> bool {
    let Some(binding) = read(policy, snapshot).filter(|binding| !binding.is_deleting()) else {
        return false;
    };
    let is_orphaned = binding.owners().is_empty() || snapshot.get(policy).as_ref().is_some_and(is_orphaning);
    if !is_orphaned || !has_works {
        plan.delete(&binding);
    }
    is_orphaned
}
