//! The status of a workload that the hub does not run itself, in the form that `rollout status` and `wait` expect.
use crate::{
    members::MemberCluster,
    problem::{Problem, messages},
    rollout::{DEADLINE_EXCEEDED, Rollout},
};
use federation_model::{RESOURCES, TEMPLATE, object_id};
use sampan_sdk::{
    controller::{Object, Plan},
    pod_model::conditions,
    time,
    views::{DeploymentCondition, DeploymentConditionBuilder, DeploymentStatus, kind_of},
};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Sets the counts to their sums over `members`. Unless `is_selected`, these only retain a former version of the workload.
pub fn report(workload: &Object, members: &[&MemberCluster], is_selected: bool, now_ms: u64, plan: &mut Plan) {
    if !workload.labels().contains_key(TEMPLATE) || !RESOURCES[..3].contains(&&*workload.key.resource) {
        return;
    }

    let id = object_id(&workload.json);
    let all: Vec<Rollout<'_>> = members.iter().map(|member| member.rollout(&id)).collect();
    let counted = members.iter().filter(|member| is_selected && member.counts());
    let counted: Vec<Rollout<'_>> = counted.map(|member| member.rollout(&id)).collect();

    let holds_in_all = |holds: fn(&Rollout<'_>) -> bool| !counted.is_empty() && counted.iter().all(holds);
    let is_complete = holds_in_all(|one| one.why_incomplete().is_none());
    let stuck: Vec<Problem> = counted.iter().filter_map(Rollout::missed_deadline).collect();
    let assigned: u64 = counted.iter().map(|one| one.pods().wanted).sum();
    let replicas = federation_model::replicas(&workload.json).unwrap_or(assigned);

    let mut status = sums(workload, &all);
    // Clients compare the sums with `spec.replicas`. With more replicas than that, one member could pass for all.
    if is_complete || !stuck.is_empty() || (assigned <= replicas && holds_in_all(|one| one.is_current)) {
        status.insert(
            DeploymentStatus::OBSERVED_GENERATION.into(),
            workload.generation().into(),
        );
    }

    if kind_of(&workload.json) == "Deployment" {
        let available: u64 = all
            .iter()
            .map(|one| one.count(DeploymentStatus::AVAILABLE_REPLICAS))
            .sum();
        let is_available = available >= assigned.max(replicas)
            || holds_in_all(|one| conditions::is_true(one.report.json(), "Available"));
        let failures: Vec<Problem> = counted.iter().filter_map(Rollout::replica_failure).collect();

        let mut list = conditions::all(workload.status()).to_vec();
        list.retain(|known| DeploymentCondition::new(known).type_() != "ReplicaFailure" || !failures.is_empty());
        let own = [availability(is_available), progressing(&counted, &stuck, is_complete)];
        for condition in own.into_iter().chain(replica_failure(&failures)) {
            conditions::set(&mut list, condition.last_transition_time(time::format(now_ms)).build());
        }
        status.insert(DeploymentStatus::CONDITIONS.into(), list.into());
    }

    plan.patch_status(workload, status.into());
}

fn condition(kind: &str, status: &str, reason: &str, message: &str) -> DeploymentConditionBuilder {
    DeploymentCondition::builder()
        .type_(kind)
        .status(status)
        .reason(reason)
        .message(message)
}

fn availability(is_available: bool) -> DeploymentConditionBuilder {
    if is_available {
        let message = "The members have minimum availability.";
        condition("Available", "True", "MinimumReplicasAvailable", message)
    } else {
        let message = "The members lack minimum availability.";
        condition("Available", "False", "MinimumReplicasUnavailable", message)
    }
}

fn progressing(counted: &[Rollout<'_>], stuck: &[Problem], is_complete: bool) -> DeploymentConditionBuilder {
    let progressing = |status, reason, message: &str| condition("Progressing", status, reason, message);
    if counted.is_empty() {
        progressing("Unknown", "NotPropagated", "No policy gives it to a member.")
    } else if !stuck.is_empty() {
        progressing("False", DEADLINE_EXCEEDED, &messages(stuck))
    } else if is_complete {
        progressing("True", "NewReplicaSetAvailable", "All members have rolled it out.")
    } else {
        progressing("True", "ReplicaSetUpdated", "The members are rolling it out.")
    }
}

fn replica_failure(failures: &[Problem]) -> Option<DeploymentConditionBuilder> {
    let reason = &failures.first()?.reason;
    Some(condition("ReplicaFailure", "True", reason, &messages(failures)))
}

/// Returns the sums that differ from the counts in a workload's status.
fn sums(workload: &Object, rollouts: &[Rollout<'_>]) -> Map<String, Value> {
    fn counts(status: &Value) -> impl Iterator<Item = (&str, u64)> {
        let fields = status.as_object().into_iter().flatten();
        let counts = fields.filter_map(|(name, count)| Some((name.as_str(), count.as_u64()?)));
        let others = [
            DeploymentStatus::OBSERVED_GENERATION.name,
            DeploymentStatus::COLLISION_COUNT.name,
        ];
        counts.filter(move |(name, _)| !others.contains(name))
    }

    let mut sums: BTreeMap<&str, u64> = counts(workload.status()).map(|(name, _)| (name, 0)).collect();
    for (name, count) in rollouts.iter().flat_map(|one| counts(one.report.status())) {
        *sums.entry(name).or_default() += count;
    }
    // The servers leave out counts of 0.
    sums.retain(|name, sum| workload.status()[*name].as_u64().unwrap_or(0) != *sum);
    sums.into_iter()
        .map(|(name, sum)| (name.to_owned(), sum.into()))
        .collect()
}
