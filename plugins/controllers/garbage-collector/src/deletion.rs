//! Handles objects that are being deleted and wait for their dependents.
use super::{
    MAX_BATCH, NAMESPACE_FINALIZER, RETRY_DELAY_MS, delete, dependents, namespace,
    owners::{FOREGROUND, states, unlink},
};
use sampan_sdk::{
    controller::{Object, Plan, Snapshot},
    serde_json::json,
};

/// The finalizer of objects whose dependents are kept without an owner.
const ORPHAN: &str = "orphan";

/// Performs the next step before an object may be removed.
pub fn reconcile(object: &Object, snapshot: &dyn Snapshot, now_ms: u64) -> Plan {
    let waits_for = |finalizer: &str| object.finalizers().contains(&finalizer);
    if waits_for(ORPHAN) {
        return orphan(object, snapshot);
    }
    if waits_for(FOREGROUND) {
        return foreground(object, snapshot);
    }
    if object.key.resource == "namespaces" && waits_for(NAMESPACE_FINALIZER) {
        return namespace::reconcile(object, snapshot, now_ms);
    }
    Plan::default()
}

/// Removes the references to an object from its dependents, and then its finalizer.
fn orphan(object: &Object, snapshot: &dyn Snapshot) -> Plan {
    let mut plan = Plan::default();
    let dependents = dependents(object, snapshot);
    for dependent in dependents.iter().take(MAX_BATCH) {
        unlink(&mut plan, dependent, &[object.uid()]);
    }
    if dependents.len() > MAX_BATCH {
        plan.requeue_after(&object.key, 0);
    } else {
        release(&mut plan, object, ORPHAN);
    }
    plan
}

fn foreground(object: &Object, snapshot: &dyn Snapshot) -> Plan {
    let mut plan = Plan::default();
    let dependents = dependents(object, snapshot);
    if !dependents.iter().any(|dependent| blocks(dependent, object)) {
        release(&mut plan, object, FOREGROUND);
        return plan;
    }

    for dependent in dependents
        .iter()
        .filter(|dependent| !dependent.is_deleting())
        .take(MAX_BATCH)
    {
        let owners = states(dependent, snapshot);
        let mut others = owners.iter().filter(|(owner, _)| owner.uid() != object.uid());
        if others.any(|(_, state)| state.keeps()) {
            unlink(&mut plan, dependent, &[object.uid()]);
        } else {
            delete(&mut plan, dependent, true, snapshot);
        }
    }
    plan.requeue_after(&object.key, RETRY_DELAY_MS);
    plan
}

/// Returns whether a dependent blocks the deletion of its owner.
fn blocks(dependent: &Object, owner: &Object) -> bool {
    let mut references = dependent.metadata().owner_references().iter();
    references.any(|reference| reference.uid() == owner.uid() && reference.block_owner_deletion() == Some(true))
}

/// Removes a finalizer.
fn release(plan: &mut Plan, object: &Object, finalizer: &str) {
    let finalizers: Vec<&str> = object
        .finalizers()
        .into_iter()
        .filter(|known| *known != finalizer)
        .collect();
    plan.patch(object, json!({"metadata": {"finalizers": finalizers}}));
}
