//! Keeps the version that a workload runs, where that is not the one in its template.
use crate::{
    any_object::STATUS,
    import::{
        item::{Fate, Item, LABELS, Mode},
        plan::ImportPlan,
    },
};
use sampan_api::views::{DeploymentSpec, ReplicaSetSpec};
use serde::Deserialize;
use std::collections::HashMap;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    observed_generation: i64,
    replicas: i64,
    updated_replicas: i64,
    current_revision: String,
    update_revision: String,
    current_number_scheduled: i64,
    updated_number_scheduled: i64,
}

/// Returns whether a workload would not get the pods that it has from its template alone.
fn needs_history(workload: &Item) -> bool {
    let Ok(status) = json_view::read::<Status>(&workload.object[STATUS]) else {
        return true;
    };

    // Until its controller has seen the last change, the status counts the pods of the template before as updated.
    let generation = workload.metadata().generation();
    let has_pods = status.replicas > 0 || status.current_number_scheduled > 0;
    if has_pods && (1..generation).contains(&status.observed_generation) {
        return true;
    }

    let has_old_pods = status.updated_replicas < status.replicas;
    match workload.kind() {
        // A paused Deployment creates no ReplicaSet.
        "Deployment" => has_old_pods || (DeploymentSpec::new(workload.spec()).paused() && status.replicas > 0),
        "StatefulSet" => has_old_pods && status.current_revision != status.update_revision,
        _ => status.updated_number_scheduled < status.current_number_scheduled,
    }
}

pub fn keep(plan: &mut ImportPlan) {
    let mut active = HashMap::<_, Vec<_>>::new();
    let is_derived_set = |item: &Item| item.kind() == "ReplicaSet" && item.fate == Fate::Derived;
    for at in plan.select(|item| is_derived_set(item) && ReplicaSetSpec::new(item.spec()).replicas() != 0) {
        active
            .entry(plan.owner(plan.items[at].controller()))
            .or_default()
            .push(at);
    }

    let has_rollouts = |item: &Item| ["Deployment", "StatefulSet", "DaemonSet"].contains(&item.kind());
    for at in plan.select(|item| item.moves() && has_rollouts(item) && needs_history(item)) {
        match active.remove(&Some(at)) {
            Some(sets) => sets.into_iter().for_each(|set| bring_along(plan, set)),
            None => hold(plan, at),
        }
    }
}

/// Lets a ReplicaSet move ahead of its Deployment, which adopts it and goes on with the rollout where that stood.
fn bring_along(plan: &mut ImportPlan, at: usize) {
    let set = &mut plan.items[at];
    let labels = set.pod().metadata().labels().json().clone();
    set.set(LABELS, labels);
    set.fate = Fate::Unchanged;
    set.mode = Mode::BeforeOwner;

    let message = "The ReplicaSet moves too, since the rollout of its Deployment is paused or incomplete.";
    plan.translated(at, message, "");
}

fn hold(plan: &mut ImportPlan, at: usize) {
    let workload = &plan.items[at];
    let next = if workload.kind() == "Deployment" {
        "Export its ReplicaSets too, or use --from-kubeconfig."
    } else {
        "Complete the rollout in the source, or take it back with `kubectl rollout undo`, and export again."
    };
    let message =
        "The rollout of this workload is incomplete, so its pods would not start with the version that they have.";
    plan.hold_as(
        &workload.setting("version"),
        &plan.with_controllers([at]),
        message,
        next,
    );
}
