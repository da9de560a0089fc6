//! Evicts pods: deletes them if their PodDisruptionBudget allows it.
//!
//! One plan both uses up the budget and deletes the pod, and fails if the budget has changed. So of two evictions that both
//! need the last disruption allowed, one is decided again and refused.
use super::{
    change::check_uid,
    response::{deleted, response},
};
use sampan_api::{
    ApiError, Cause, Key, LabelSelector, Object, Operation, Plan, Reason, Selection, Write,
    plan::Deletion,
    pod_model::{
        conditions,
        eviction::{self, BUDGETS, Budget},
    },
    rpc::{self, write_response::Outcome},
    time::Timestamp,
    views::{PodDisruptionBudgetSpec, PodStatus},
};
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use serde_json::json;

/// The field of the cause with which budgets refuse an eviction.
pub const BUDGET_CAUSE: &str = "DisruptionBudget";

/// Maximum number of attempts while others use the same budget. For each failed one another eviction has succeeded.
const ATTEMPTS: usize = 64;

/// Evicts a pod, unless a budget forbids it.
pub(super) async fn evict(
    replica: &ReplicaHandle,
    key: &Key,
    request: &rpc::DeleteRequest,
) -> Result<rpc::WriteResponse, ApiError> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        let state = replica.snapshot();
        let pod = state.require(key)?;
        let found = pod.metadata.resource_version;
        let expect = request.expect;
        if ![0, found].contains(&expect) {
            return Err(ApiError::conflict(key, expect, found));
        }
        check_uid(key, &request.uid, &pod)?;

        let mut writes: Vec<Write> = decide(key, &pod, &state)?.into_iter().collect();
        if request.dry_run {
            return Ok(response(key, Some(&pod), Outcome::Deleted, Vec::new()));
        }

        let deletion = Deletion {
            uid: pod.metadata.uid.clone(),
            grace_period_seconds: request.grace_period_seconds,
            final_: false,
            propagation: request.propagation().into(),
        };
        writes.push(disrupted(key, &pod, Timestamp::from_millis(replica.now_millis())));
        writes.push(Write::new(key.clone(), Operation::Delete(deletion)));
        match replica.commit_one(Plan { writes }).await {
            // The budget or the pod has changed. If the caller expects a revision of the pod, the next attempt returns
            // the conflict.
            Err(error) if error.reason == Reason::Conflict && attempt < ATTEMPTS => {}
            Err(error) => return Err(error),
            Ok(committed) => return Ok(deleted(key, &pod, &committed, &replica.snapshot())),
        }
    }
}

/// Returns whether a pod may be evicted, with the write that uses up its budget if that counts the pod.
fn decide(key: &Key, pod: &Object, state: &Snapshot) -> Result<Option<Write>, ApiError> {
    let pod_status = pod.field_value("status");
    let phase = pod_status[PodStatus::PHASE].as_str();
    if !phase.is_some_and(eviction::is_protected) || pod.metadata.deletion_timestamp.is_some() {
        return Ok(None);
    }

    let within = Selection::within(BUDGETS, &key.namespace);
    let mut meant = state.list(&within).filter(|(_, budget)| is_about(budget, pod));
    let Some((name, budget)) = meant.next() else {
        return Ok(None);
    };
    let others = Vec::from_iter(meant.map(|(other, _)| other.name));
    if !others.is_empty() {
        return Err(overlap(key, &format!("{}, {}", name.name, others.join(", "))));
    }

    let [spec, status] = ["spec", "status"].map(|field| budget.field_value(field));
    let rules = Budget::new(budget.metadata.generation, &spec, &status);
    if !conditions::is_true(&pod_status, "Ready") && rules.exempts_unready() {
        return Ok(None);
    }

    if !rules.is_current() {
        let why = format!(
            "The disruption budget {} is still being processed by the server.",
            name.name
        );
        return Err(refused(why));
    }
    if !rules.allows(1) {
        let why = format!(
            "The disruption budget {} needs {} healthy pods and has {} currently",
            name.name,
            rules.status.desired_healthy(),
            rules.status.current_healthy()
        );
        return Err(refused(why));
    }

    let write = Write::new(name, Operation::MergeStatus(json!({"status": rules.charged()})));
    Ok(Some(write.expecting(budget.metadata.resource_version)))
}

fn refused(why: String) -> ApiError {
    ApiError {
        reason: Reason::TooManyRequests,
        message: "Cannot evict pod as it would violate the pod's disruption budget.".to_owned(),
        causes: vec![Cause::new(BUDGET_CAUSE, why)],
    }
}

/// As in Kubernetes, the reason tells clients that no later attempt would pass.
fn overlap(pod: &Key, budgets: &str) -> ApiError {
    let why = format!("the budgets {budgets} select the same pod: delete all but one, or narrow their selectors");
    ApiError {
        reason: Reason::Internal,
        message: format!("{pod} has more than one PodDisruptionBudget, which eviction does not support"),
        causes: vec![Cause::new(BUDGET_CAUSE, why)],
    }
}

/// Returns whether a budget selects a pod. An absent selector selects none, an empty or invalid one all.
fn is_about(budget: &Object, pod: &Object) -> bool {
    match LabelSelector::of(budget) {
        Some(selector) => selector.matches(&pod.metadata.labels),
        None => PodDisruptionBudgetSpec::new(&budget.field_value("spec"))
            .selector()
            .is_set(),
    }
}

/// Returns the write that adds the pod's `DisruptionTarget` condition. It fails if the pod has changed, since it replaces
/// the whole list of conditions.
fn disrupted(key: &Key, pod: &Object, now: Timestamp) -> Write {
    let status = eviction::disrupted(&pod.field_value("status"), "Eviction API: evicting", &now.to_string());
    let patch_status = Operation::MergeStatus(json!({"status": status}));
    Write::new(key.clone(), patch_status).expecting(pod.metadata.resource_version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_with_an_invalid_selector_protects_all_pods() {
        let protects = |spec| is_about(&Object::default().with_field("spec", &spec), &Object::default());
        assert!(protects(
            json!({"selector": {"matchExpressions": [{"key": "a", "operator": "Is"}]}})
        ));
        assert!(!protects(json!({})));
    }
}
