//! Reports what the members run: in the status of the policy, and in that of the workloads that the hub does not run itself.
use crate::{
    POLL_MS, division,
    members::{self, MemberCluster},
    names,
    policy::Policy,
    problem::{Problem, messages},
    templates::Template,
    work_writes, workload_status, works,
};
use federation_model::{
    is_workload, object_id,
    views::{ObjectReport, PropagationPolicyStatus},
};
use sampan_sdk::{
    controller::{Key, Object, Plan, Snapshot},
    pod_model::conditions,
    time,
    views::{Condition, DeploymentStatus},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Adds the writes of the status to a plan that has those of the Works. `problems` are those of the placement.
pub fn report(
    policy: &Policy,
    templates: &[Template],
    members: &[MemberCluster],
    problems: &[Problem],
    snapshot: &dyn Snapshot,
    now_ms: u64,
    plan: &mut Plan,
) {
    let observed = observed_objects(templates);
    let placed = division::placed(templates);
    // The change of the Works causes the next call.
    if work_writes::are_written(plan) {
        plan.patch_status(policy, while_writing(policy, &observed, placed, now_ms));
        return;
    }

    let scaled = || templates.iter().filter(|template| template.replicas().is_some());
    let replicas = |member: &MemberCluster| -> u64 {
        let manifests = scaled().map(|template| member.spec().manifest(&template.id));
        manifests.filter_map(federation_model::replicas).sum()
    };
    let ready = |member: &MemberCluster| -> u64 {
        let status = member.status();
        scaled()
            .filter_map(|template| ready_replicas(status.report(&template.id)))
            .sum()
    };
    let wanted: u64 = if division::divides(policy) {
        scaled().filter_map(Template::replicas).sum()
    } else {
        members.iter().map(replicas).sum()
    };
    let all_ready: u64 = members.iter().map(ready).sum();

    let not_applied: Vec<Problem> = members.iter().filter_map(why_not_applied).collect();
    let not_ready = not_ready(problems, members, all_ready, wanted);
    // The rest of the policy does its job, as after a member has left. So such a name leaves it ready.
    let not_scheduled = [
        problems,
        &names::unknown(policy, snapshot),
        &members::not_joined(policy, snapshot),
    ]
    .concat();
    let mut all = conditions::all(policy.status()).to_vec();
    for (kind, problems) in [
        ("Scheduled", &not_scheduled),
        ("Applied", &not_applied),
        ("Ready", &not_ready),
    ] {
        conditions::set(&mut all, condition(kind, problems, policy, now_ms));
    }

    let entry = |member: &MemberCluster| {
        let name = member.cluster.name();
        let state = format!("{:?}", member.state);
        json!({"name": name, "state": state, "replicas": replicas(member), "readyReplicas": ready(member)})
    };
    let clusters: Vec<Value> = members.iter().map(entry).collect();
    let status = json!({
        "observedGeneration": policy.generation(), "replicas": wanted, "readyReplicas": all_ready,
        "clusters": clusters, "conditions": all, "observedObjects": observed, "placedReplicas": placed,
    });
    plan.patch_status(policy, status);

    report_workloads(policy, templates, members, snapshot, now_ms, plan);
}

fn ready_replicas(report: ObjectReport<'_>) -> Option<u64> {
    DeploymentStatus::new(report.status()).ready_replicas().try_into().ok()
}

/// Returns why a policy is not ready: the `problems` of its placement, and then those of its members.
fn not_ready(problems: &[Problem], members: &[MemberCluster], ready: u64, wanted: u64) -> Vec<Problem> {
    let counted = || members.iter().filter(|member| member.counts());
    let mut all = problems.to_vec();
    if counted().next().is_none() {
        all.push(Problem::new("NotReady", "no selected member is ready"));
    } else if ready < wanted {
        let message = format!("{ready} of {wanted} replicas are ready");
        all.push(Problem::new("NotReady", &message));
    }
    all.extend(counted().filter_map(why_not_ready));
    all
}

/// Returns the part of the status that must change in the same plan as the Works.
fn while_writing(policy: &Object, observed: &Value, placed: Value, now_ms: u64) -> Value {
    let mut status = json!({"placedReplicas": placed});
    let reported = PropagationPolicyStatus::new(policy.status()).observed_objects();
    if policy.has_condition("Ready", "True") && reported.json() != observed {
        let pending = Problem::new("NotReady", "the members have not acted on the last change yet");
        let mut all = conditions::all(policy.status()).to_vec();
        conditions::set(&mut all, condition("Ready", &[pending], policy, now_ms));
        status["conditions"] = all.into();
    }
    status
}

fn report_workloads(
    policy: &Object,
    templates: &[Template],
    members: &[MemberCluster],
    snapshot: &dyn Snapshot,
    now_ms: u64,
    plan: &mut Plan,
) {
    for template in templates.iter().filter(|template| is_workload(&template.manifest)) {
        let others = retaining(policy, &template.id, members, snapshot);
        if !others.is_empty() {
            // Reports on the Works of other policies do not requeue this one.
            plan.requeue_after(&policy.key, POLL_MS);
        }
        let all: Vec<&MemberCluster> = members.iter().chain(&others).collect();
        workload_status::report(&template.object, &all, true, now_ms, plan);
    }
}

/// Returns the versions that a status is about. The policy's own generation does not change with its objects.
fn observed_objects(templates: &[Template]) -> Value {
    let entry = |Template { object, .. }: &Template| json!({"resource": object.key.resource, "name": object.name(), "generation": object.generation()});
    templates.iter().map(entry).collect()
}

/// Returns the members in which another policy retains a workload, as that policy sees them, unless one of `own` reports on it.
fn retaining(policy: &Object, id: &str, own: &[MemberCluster], snapshot: &dyn Snapshot) -> Vec<MemberCluster> {
    let others = works::of_others(&policy.key, None, works::RETAINED, id, snapshot);
    let others: BTreeSet<Key> = others.into_iter().map(|(_, other)| other).collect();
    let mut found = Vec::new();
    for member in others
        .iter()
        .flat_map(|other| members::read(other, |_| false, snapshot))
    {
        let reports =
            |one: &MemberCluster| one.cluster.key == member.cluster.key && !one.rollout(id).report.status().is_null();
        if member.retains(id) && !own.iter().chain(&found).any(reports) {
            found.push(member);
        }
    }
    found
}

fn condition(kind: &str, problems: &[Problem], policy: &Object, now_ms: u64) -> Value {
    let cause = problems.iter().min_by_key(|problem| problem.is_vague());
    Condition::builder()
        .type_(kind)
        .status(if problems.is_empty() { "True" } else { "False" })
        .reason(cause.map_or(kind, |problem| &problem.reason))
        .message(messages(problems))
        .observed_generation(policy.generation())
        .last_transition_time(time::format(now_ms))
        .build()
}

fn why_not_applied(member: &MemberCluster) -> Option<Problem> {
    let name = member.cluster.name();
    if let Some(cause) = member.why_stale() {
        return Some(Problem::new("Unknown", &format!("{name}: {cause}")));
    }
    let condition = if member.is_reachable() {
        conditions::find(member.status().json(), "Applied").filter(|_| member.is_observed())
    } else {
        member.cluster.condition("Ready")
    };
    let Some(condition) = condition.map(Condition::new) else {
        return Some(Problem::new(
            "Pending",
            &format!("{name}: its worker has not reported yet"),
        ));
    };
    let message = format!("{name}: {}", condition.message());
    (condition.status() != "True").then(|| Problem::new(condition.reason(), &message))
}

fn why_not_ready(member: &MemberCluster) -> Option<Problem> {
    if let Some(problem) = why_not_applied(member) {
        return Some(Problem::new("NotReady", &problem.message));
    }
    let ids = member.spec().manifests().iter().map(object_id);
    let wanted = ids.filter(|id| !member.retains(id));
    wanted
        .filter_map(|id| member.rollout(&id).why_incomplete())
        .min_by_key(Problem::is_vague)
}
