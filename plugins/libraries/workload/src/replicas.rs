//! Keeps a number of equal pods running, for ReplicaSets and ReplicationControllers.
//!
//! The snapshot includes everything that the controller has committed, so its counts are exact and no expectations are
//! needed.
mod scale_down;

use crate::{
    MAX_BATCH, check_type, nonzero,
    ownership::{Dependents, has_labels},
    pods::{Availability, POD, is_live, is_ready},
    spec, template,
};
use sampan_sdk::{
    controller::{Object, Plan, Snapshot},
    views::{ReplicaSetCondition, ReplicaSetSpec, ReplicaSetStatus},
};

/// Returns the plan for an object with the spec of a ReplicaSet.
pub fn reconcile(set: &Object, snapshot: &dyn Snapshot, now_ms: u64) -> Plan {
    let mut plan = Plan::default();
    if let Err(message) = check_type(set, ReplicaSetSpec::REPLICAS) {
        plan.warning(set, "InvalidSpec", message);
        return plan;
    }

    let pods = Dependents {
        owner: set,
        resource: "pods",
        fields: POD,
        may_adopt: &is_live,
    };
    let Some(pods) = pods.claim(snapshot, &mut plan) else {
        return plan;
    };

    let live: Vec<&Object> = pods.iter().filter(|pod| is_live(pod)).collect();
    let wanted = wanted(set);
    if !set.is_deleting() {
        if live.len() < wanted {
            make(&mut plan, set, (wanted - live.len()).min(MAX_BATCH));
        } else if live.len() > wanted {
            let surplus = (live.len() - wanted).min(MAX_BATCH);
            let pods = scale_down::pods_to_delete(set, &live, surplus, snapshot, now_ms);
            pods.iter().for_each(|pod| plan.delete(pod));
            plan.normal(set, "SuccessfulDelete", format!("Deleted {surplus} pod(s)"));
        }
        if live.len().abs_diff(wanted) > MAX_BATCH {
            plan.requeue_after(&set.key, 0);
        }
    }

    let ending = pods
        .iter()
        .filter(|pod| pod.is_deleting() && !pod.is_finished())
        .count();
    status(&mut plan, set, &live, ending, now_ms);
    plan
}

fn wanted(set: &Object) -> usize {
    usize::try_from(spec(set).replicas()).unwrap_or(0)
}

fn make(plan: &mut Plan, set: &Object, count: usize) {
    for _ in 0..count {
        plan.create("pods", &set.key.namespace, template::pod(spec(set).template(), set));
    }
    plan.normal(set, "SuccessfulCreate", format!("Created {count} pod(s)"));
}

fn status(plan: &mut Plan, set: &Object, live: &[&Object], ending: usize, now_ms: u64) {
    let availability = Availability { owner: set, now_ms };
    availability.requeue(live.iter().copied(), plan);

    let labels = spec(set).template().metadata().labels().json();
    let count = |counts: &dyn Fn(&Object) -> bool| nonzero(live.iter().filter(|pod| counts(pod)).count());
    let mut status = ReplicaSetStatus::builder()
        .replicas(live.len())
        .fully_labeled_replicas(count(&|pod| has_labels(pod, labels)))
        .ready_replicas(count(&is_ready))
        .available_replicas(count(&|pod| availability.is_available(pod)))
        .observed_generation(set.generation());
    if set.key.resource == "replicasets.apps" {
        status = status.terminating_replicas(nonzero(ending));
    }

    // The kernel adds the condition when it refuses new pods.
    if set.condition("ReplicaFailure").is_some() && live.len() >= wanted(set) {
        let known = ReplicaSetStatus::new(set.status()).conditions().iter();
        let others = known.filter(|known| known.type_() != "ReplicaFailure");
        let others = Vec::from_iter(others.map(ReplicaSetCondition::to_builder));
        status = status.conditions((!others.is_empty()).then_some(others));
    }

    plan.patch_status(set, status.build());
}
