//! Divides the replicas of a workload among members, and moves them only as fast as their replacements become available.
use crate::{
    members::{self, MemberCluster, RETURN_STEPS, State},
    overrides,
    policy::{Policy, WeightPreference},
    problem::Problem,
    templates::Template,
};
use federation_model::{
    pod_template, quantities, requests,
    views::{ManagedClusterStatus, PropagationPolicyStatus, WorkSpec},
};
use sampan_sdk::{controller::Object, views::PodTemplateSpec};
use serde_json::{Value, json};

/// One member's part in a workload.
struct Share {
    state: State,
    weight: u64,
    /// The replicas in its Work.
    current: u64,
    /// Those of them that are ready; none without a report.
    ready: u64,
    /// Those that have been ready for `minReadySeconds`.
    available: u64,
    /// As [`MemberCluster::steps`].
    steps: u64,
}

/// Returns whether a policy divides replicas, instead of giving each member all of them.
pub fn divides(policy: &Policy) -> bool {
    policy.spec.placement.replica_scheduling.replica_scheduling_type == "Divided"
}

/// Returns the problem of a list of weights that leaves the division to equal ones.
pub fn without_weight(policy: &Policy, members: &[MemberCluster]) -> Option<Problem> {
    let preference = policy.weights();
    let mut selected = members.iter().filter(|member| member.state != State::Excluded);
    let has_none = !preference.static_weight_list.is_empty()
        && selected.all(|member| static_weight(preference, &member.cluster) == 0);
    let message = "staticWeightList gives no selected member a weight, so all have the same";
    has_none.then(|| Problem::new("NoWeight", message))
}

/// Returns the policy's `status.placedReplicas`, by which the next call tells scaling down from a move.
pub fn placed(templates: &[Template]) -> Value {
    let entry = |template: &Template| Some(json!({"object": template.id, "replicas": template.replicas()?}));
    templates.iter().filter_map(entry).collect()
}

/// Returns by how many replicas a workload was scaled down since the Works were written.
fn scaled_down(policy: &Policy, id: &str, wanted: u64) -> u64 {
    let mut placed = PropagationPolicyStatus::new(policy.status()).placed_replicas().iter();
    let before = placed
        .find(|entry| entry.object() == id)
        .map_or(0, |entry| entry.replicas());
    u64::try_from(before).unwrap_or(0).saturating_sub(wanted)
}

/// Returns the replicas of each member; `None` if each gets the template as it is.
pub fn replicas(policy: &Policy, template: &Template, members: &[MemberCluster]) -> Option<Vec<u64>> {
    let wanted = template.replicas()?;
    let preference = policy.weights();
    let is_dynamic = preference.dynamic_weight.is_some();
    let share = |member: &MemberCluster| {
        let replicas = |spec: WorkSpec<'_>| federation_model::replicas(spec.manifest(&template.id));
        let current = member.specs().find_map(replicas).unwrap_or(0);
        let rollout = member.rollout(&template.id);
        let weight = if is_dynamic {
            current.saturating_add(room(template, &member.cluster))
        } else {
            static_weight(preference, &member.cluster)
        };
        Share {
            state: member.state,
            weight,
            current,
            ready: rollout.pods().ready.min(current),
            available: rollout.pods().available.min(current),
            steps: member.steps,
        }
    };

    let shares: Vec<Share> = members.iter().map(share).collect();
    let unwanted = scaled_down(policy, &template.id, wanted);
    if !divides(policy) {
        let unwanted = unwanted.saturating_mul(members.len() as u64);
        return overridden(policy, template, members).map(|targets| with_cover(targets, &shares, unwanted));
    }

    let counted = shares
        .iter()
        .filter(|one| matches!(one.state, State::Ready | State::Silent));
    // Free capacity changes with each pod, so it decides only when the sum is wrong.
    let targets = if is_dynamic && counted.map(|share| share.current).sum::<u64>() == wanted {
        let target = |share: &Share| {
            if share.state == State::Excluded {
                0
            } else {
                share.current
            }
        };
        shares.iter().map(target).collect()
    } else {
        // Workloads with one replica should not all go to the first member.
        targets(wanted, &shares, template.object.name().bytes().map(usize::from).sum())
    };
    Some(with_cover(targets, &shares, unwanted))
}

/// Returns the replicas of each member if overrides set some: a change of those moves replicas, as one of weights does.
fn overridden(policy: &Policy, template: &Template, members: &[MemberCluster]) -> Option<Vec<u64>> {
    let wanted = template.replicas().filter(|_| members::any_ready(members))?;
    let mut is_overridden = false;
    let target = |member: &MemberCluster| {
        if member.state == State::Excluded {
            return Some(0);
        }
        let mut manifest = template.manifest.clone();
        overrides::apply(policy, &template.object, &member.cluster, &mut manifest).ok()?;
        let replicas = federation_model::replicas(&manifest)?;
        is_overridden |= replicas != wanted;
        Some(replicas)
    };
    let targets: Option<Vec<u64>> = members.iter().map(target).collect();
    targets.filter(|_| is_overridden)
}

fn static_weight(preference: &WeightPreference, cluster: &Object) -> u64 {
    let mut entries = preference.static_weight_list.iter();
    let entry = entries.find(|entry| members::matches(&entry.target_cluster, cluster));
    entry.map_or(0, |entry| entry.weight)
}

/// Returns how many further pods of a workload fit into the sum of a member's free resources.
fn room(template: &Template, cluster: &Object) -> u64 {
    let summary = ManagedClusterStatus::new(cluster.status()).resource_summary();
    let free = quantities(summary.allocatable()).minus(quantities(summary.allocated()));
    let pod = requests(PodTemplateSpec::new(pod_template(&template.manifest)).spec().json());
    let limits = [
        free.milli_cpu.checked_div(pod.milli_cpu),
        free.memory.checked_div(pod.memory),
    ];
    limits.into_iter().flatten().fold(free.pods.into(), u64::min)
}

/// Returns the replicas that each member should have in the end.
fn targets(wanted: u64, shares: &[Share], first: usize) -> Vec<u64> {
    let is_ready = |share: &Share| share.state == State::Ready;
    let counts = |share: &Share| is_ready(share) || (share.state == State::Silent && share.current > 0);
    let has_ready = shares.iter().any(is_ready);
    let among_all = by_weight(wanted, shares, counts, first);
    let fixed = |(share, among_all): (&Share, u64)| match share.state {
        _ if !has_ready => share.current,
        State::Ready | State::Excluded => 0,
        State::Silent => share.current.min(among_all),
        State::Evicted => share.current.min(wanted),
    };
    let fixed: Vec<u64> = shares.iter().zip(among_all.iter().copied()).map(fixed).collect();
    let silent = shares
        .iter()
        .zip(&fixed)
        .filter(|(share, _)| share.state == State::Silent);
    let rest = wanted.saturating_sub(silent.map(|(_, replicas)| replicas).sum());
    // Ready members keep their part of the division among all, and divide only what silent ones cannot take.
    let own = |(share, replicas): (&Share, &u64)| if is_ready(share) { *replicas } else { 0 };
    let own: Vec<u64> = shares.iter().zip(&among_all).map(own).collect();
    let further = by_weight(rest.saturating_sub(own.iter().sum()), shares, is_ready, first);
    (0..shares.len()).map(|at| fixed[at] + own[at] + further[at]).collect()
}

/// Divides a number among some shares by the method of the largest remainder; ties go in turn from the index `first`. If none
/// of them has a weight, all count the same.
fn by_weight(total: u64, shares: &[Share], takes_part: impl Fn(&Share) -> bool, first: usize) -> Vec<u64> {
    let has_weights = shares.iter().any(|share| takes_part(share) && share.weight > 0);
    let weight = |share: &Share| u128::from(takes_part(share)) * if has_weights { share.weight.into() } else { 1 };
    let sum: u128 = shares.iter().map(weight).sum();
    if sum == 0 {
        return vec![0; shares.len()];
    }
    let exact: Vec<u128> = shares.iter().map(|share| weight(share) * u128::from(total)).collect();
    let mut parts: Vec<u64> = exact.iter().map(|exact| (exact / sum) as u64).collect();
    let mut order: Vec<usize> = (0..shares.len()).collect();
    order.rotate_left(first % shares.len());
    order.sort_by_key(|at| std::cmp::Reverse(exact[*at] % sum));
    let left = total - parts.iter().sum::<u64>();
    order.into_iter().take(left as usize).for_each(|at| parts[at] += 1);
    parts
}

/// Lets members keep replicas above their targets, as many as are not available yet in the others, or have not returned to
/// them yet. The ready ones come first.
///
/// The others replace none, but they stay, too, except for `unwanted` of them. A member chooses which pods go: a Deployment in a
/// rollout shrinks all its ReplicaSets, and a StatefulSet loses its highest ordinals. And a pod may be ready again in a moment.
fn with_cover(mut targets: Vec<u64>, shares: &[Share], mut unwanted: u64) -> Vec<u64> {
    let counts = |at: &usize| shares[*at].state != State::Evicted;
    let counted = (0..shares.len()).filter(counts);
    let returned = |at: usize| targets[at].saturating_mul(shares[at].steps).div_ceil(RETURN_STEPS);
    let lacks = |at: usize| targets[at].saturating_sub(shares[at].available.min(returned(at)));
    let lacks: Vec<u64> = (0..shares.len()).map(lacks).collect();
    let mut missing: u64 = counted.map(|at| lacks[at]).sum();
    for at in (0..shares.len()).filter(counts) {
        let cover = missing.min(shares[at].ready.saturating_sub(targets[at]));
        targets[at] += cover;
        missing -= cover;
    }
    for at in (0..shares.len()).filter(counts) {
        let surplus = shares[at].current.saturating_sub(targets[at]);
        let dropped = surplus.min(unwanted);
        unwanted -= dropped;
        targets[at] += (surplus - dropped).min(missing.saturating_sub(lacks[at]));
    }
    targets
}
