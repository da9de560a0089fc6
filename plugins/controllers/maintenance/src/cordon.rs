//! Cordons a node for its turn. A label tells this cordon from the operator's, and outlasts a Maintenance that is deleted, or
//! that a restore has left out.
//!
//! Keeps the invariant M3 of `docs/internals/maintenance.md`.
use crate::status::{MachinePhase, Phase, Status};
use sampan_sdk::{
    controller::{Key, Object, Plan, Snapshot},
    pod_model::well_known::{MAINTENANCE_CORDON, MAINTENANCES},
    views::NodeSpec,
};
use serde_json::json;

pub fn is_set(node: &Object) -> bool {
    NodeSpec::new(node.spec()).unschedulable()
}

pub fn is_own(node: &Object) -> bool {
    node.labels().contains_key(MAINTENANCE_CORDON)
}

pub fn is_of_operator(node: &Object) -> bool {
    is_set(node) && !is_own(node)
}

pub fn set(node: &Object, plan: &mut Plan) {
    let patch = json!({"metadata": {"labels": {MAINTENANCE_CORDON: "true"}}, "spec": {"unschedulable": true}});
    plan.patch(node, patch);
}

/// Uncordons a node whose turn no longer needs that. A node that the operator has uncordoned loses the label, so that a later
/// cordon counts as the operator's.
pub fn release(node: &Object, snapshot: &dyn Snapshot) -> Result<Plan, String> {
    let maintenance = snapshot.get(&Key::new(MAINTENANCES, "", "default"));
    let status = maintenance.as_ref().map(Status::of).transpose()?.unwrap_or_default();
    let is_needed = status.phase != Phase::Cancelled
        && status
            .current()
            .is_some_and(|machine| machine.name == node.name() && machine.phase != MachinePhase::Recovering);

    let mut plan = Plan::default();
    if is_own(node) && !(is_needed && is_set(node)) {
        let patch = json!({"metadata": {"labels": {MAINTENANCE_CORDON: null}}, "spec": {"unschedulable": null}});
        plan.patch(node, patch);
    }
    Ok(plan)
}
