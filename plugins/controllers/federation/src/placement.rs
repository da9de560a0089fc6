//! Brings the Works of one policy, and its status, up to date.
use crate::{
    POLL_MS, binding, dependencies, division,
    members::{self, MemberCluster, State},
    overrides,
    policy::Policy,
    problem::Problem,
    retention::{Phase, Retention},
    status,
    templates::{self, Template},
    work_writes,
    works::{self, Item},
};
use federation_model::is_workload;
use sampan_sdk::{
    controller::{Key, Plan, Snapshot},
    views::{Deployment, DeploymentSpec},
};
use serde_json::json;
use std::collections::BTreeMap;

/// The objects that a policy gives to one member.
#[derive(Default)]
struct Assignment<'a> {
    items: Vec<Item>,
    /// The replicas of divided workloads, by their ids. An excluded member has some until they are replaced.
    shares: BTreeMap<&'a str, u64>,
}

pub fn place(key: &Key, snapshot: &dyn Snapshot, now_ms: u64, plan: &mut Plan) {
    let mut retention = Retention {
        policy: key,
        phase: Phase::Deleted,
        snapshot,
        now_ms,
        formers: BTreeMap::new(),
    };

    let stored = snapshot.get(key);
    let Some(policy) = stored.as_ref().filter(|policy| !policy.is_deleting()) else {
        let mut members = members::read(key, |_| false, snapshot);
        if binding::release(key, !members.is_empty(), snapshot, plan) {
            retention.phase = Phase::Orphaned;
        }
        let nothing = members.iter().map(|_| Ok(Assignment::default())).collect();
        write(retention, &mut members, nothing, plan);
        return;
    };

    let policy = &match Policy::new(policy.clone()) {
        Ok(policy) => policy,
        Err(error) => {
            let message = format!("cannot read the spec, so the members keep their objects: {error}");
            return plan.warning(policy, "Unreadable", message);
        }
    };

    binding::write(policy, snapshot, plan);
    let mut problems = Vec::new();
    let templates = &templates::select(policy, snapshot, &mut problems, plan);
    let has_empty_selector = problems
        .iter()
        .any(|one| matches!(&*one.reason, "NothingSelected" | "KindMissing"));

    let mut members = members::classify(policy, snapshot, now_ms, plan);
    let mut delays = members::awaited(policy, snapshot);
    if delays.is_empty() {
        problems.extend(why_none_fits(policy, &members, snapshot));
    }
    for member in members.iter_mut().filter(|member| member.state != State::Excluded) {
        find_predecessors(key, member, templates, snapshot);
    }

    let assignments = assign(policy, templates, &members, snapshot);
    delays.extend(templates.iter().filter_map(|one| lacks_nodes(one, &members)));
    let is_ready = delays.is_empty() && members::any_ready(&members) && members.iter().zip(&assignments).all(has_all);
    problems.extend(delays);

    retention.phase = Phase::Active {
        policy,
        templates,
        is_ready,
        has_empty_selector,
    };
    problems.extend(write(retention, &mut members, assignments, plan));
    status::report(policy, templates, &members, &problems, snapshot, now_ms, plan);
}

/// Returns whether a member that counts has all that is assigned to it, and that is ready.
fn has_all((member, assignment): (&MemberCluster, &Result<Assignment<'_>, Problem>)) -> bool {
    let is_ready = |item: &Item| {
        let rollout = member.rollout(&item.id);
        rollout.is_ready() && *rollout.manifest == item.manifest
    };
    !member.counts() || assignment.as_ref().is_ok_and(|own| own.items.iter().all(is_ready))
}

fn why_none_fits(policy: &Policy, members: &[MemberCluster], snapshot: &dyn Snapshot) -> Option<Problem> {
    if members.iter().all(|member| member.state == State::Excluded) {
        let message = if members::not_joined(policy, snapshot).is_empty() {
            "no member matches clusterAffinity"
        } else {
            "no member of this namespace matches clusterAffinity"
        };
        return Some(Problem::new("NoClusterFit", message));
    }
    division::without_weight(policy, members)
}

/// Returns the problem of a DaemonSet that would lose all its pods by a move.
fn lacks_nodes(template: &Template, members: &[MemberCluster]) -> Option<Problem> {
    let has_pods =
        |member: &&MemberCluster| member.state == State::Excluded && member.rollout(&template.id).may_have_daemons();
    let former = members.iter().find(has_pods)?.cluster.name();
    let name = template.object.name();
    let message = format!("DaemonSet {name} matches no node of the selected members, so it stays in {former}");
    members::have_no_nodes(members, &template.id).then(|| Problem::new("NoNodeFit", &message))
}

fn find_predecessors(policy: &Key, member: &mut MemberCluster, templates: &[Template], snapshot: &dyn Snapshot) {
    for template in templates.iter().filter(|template| is_workload(&template.manifest)) {
        if member.specs().all(|spec| spec.manifest(&template.id).is_null()) {
            let found = works::of_others(
                policy,
                Some(member.cluster.name()),
                works::SELECTED,
                &template.id,
                snapshot,
            );
            member
                .predecessors
                .extend(found.iter().filter_map(|(work, _)| snapshot.get(&work.key)));
        }
    }
}

fn assign<'a>(
    policy: &Policy,
    templates: &'a [Template],
    members: &[MemberCluster],
    snapshot: &dyn Snapshot,
) -> Vec<Result<Assignment<'a>, Problem>> {
    let divide = |template: &'a Template| Some((&*template.id, division::replicas(policy, template, members)?));
    let divided: Vec<(&str, Vec<u64>)> = templates.iter().filter_map(divide).collect();
    let assignment = |(index, member): (usize, &MemberCluster)| {
        let shares: BTreeMap<&str, u64> = divided.iter().map(|(id, shares)| (*id, shares[index])).collect();
        let mut items = match member.state {
            State::Excluded => Vec::new(),
            _ => overridden(policy, templates, member, snapshot)?,
        };
        for item in &mut items {
            if let Some(replicas) = shares.get(&*item.id) {
                item.manifest[Deployment::SPEC][DeploymentSpec::REPLICAS] = json!(replicas);
            }
        }
        Ok(Assignment { items, shares })
    };
    members.iter().enumerate().map(assignment).collect()
}

/// Returns the objects of a policy as a member gets them, with the dependencies that only its overrides name.
fn overridden(
    policy: &Policy,
    templates: &[Template],
    member: &MemberCluster,
    snapshot: &dyn Snapshot,
) -> Result<Vec<Item>, Problem> {
    let item_of = |template: &Template| {
        let mut manifest = template.manifest.clone();
        overrides::apply(policy, &template.object, &member.cluster, &mut manifest)?;
        templates::remove_hidden_variables(&mut manifest);
        Ok(Item::new(manifest, template.role))
    };
    let mut items = templates.iter().map(item_of).collect::<Result<Vec<Item>, Problem>>()?;
    if policy.spec.propagate_deps == Some(false) {
        return Ok(items);
    }

    let changed = items
        .iter()
        .zip(templates)
        .filter(|(item, template)| item.manifest != template.manifest);
    let needed: Vec<_> = changed
        .flat_map(|(item, _)| dependencies::read(&item.manifest, snapshot))
        .collect();
    for template in needed.into_iter().map(|(object, role)| Template::new(object, role)) {
        if items.iter().all(|item| item.id != template.id) {
            items.push(item_of(&template)?);
        }
    }
    Ok(items)
}

/// Writes the Works, and returns the problems for which some stay as they were.
fn write(
    mut retention: Retention<'_>,
    members: &mut [MemberCluster],
    assignments: Vec<Result<Assignment<'_>, Problem>>,
    plan: &mut Plan,
) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (member, assignment) in members.iter_mut().zip(assignments) {
        let content = assignment.map(|own| retention.complete(member, own.items, &own.shares));
        if let Err(problem) = content.and_then(|content| work_writes::write(retention.policy, member, content, plan)) {
            member.is_outdated = true;
            problems.push(problem);
        }
    }
    retention.report(members, plan);
    if retention.retains_any() {
        plan.requeue_after(retention.policy, POLL_MS);
    }
    problems
}
