//! Moves pods from old ReplicaSets to the new one, within `maxSurge` and `maxUnavailable`.
use sampan_sdk::{
    Value,
    controller::{Object, Plan},
    pod_model::well_known::REVISION,
    serde_json::json,
    views::{DeploymentSpec, DeploymentStatus, DeploymentStrategy, IntOrString, ReplicaSetSpec, ReplicaSetStatus},
};

/// Annotations of a ReplicaSet, with the values for which it was last scaled: the Deployment's replicas, and its
/// maximum number of pods.
const DESIRED: &str = "deployment.kubernetes.io/desired-replicas";
const MOST: &str = "deployment.kubernetes.io/max-replicas";

/// The limits of the strategy, in pods.
pub struct Bounds {
    pub wanted: i64,
    pub surge: i64,
    pub unavailable: i64,
}

impl Bounds {
    /// Returns the maximum number of pods.
    fn most(&self) -> i64 {
        if self.wanted == 0 { 0 } else { self.wanted + self.surge }
    }

    /// Returns the most pods on trial. Helm 3 takes a rollout for complete once `wanted - unavailable` new pods are ready.
    fn on_trial(&self) -> i64 {
        (self.wanted - self.unavailable - 1).max(1)
    }

    /// Returns the annotations for a ReplicaSet that is scaled within these limits.
    pub fn annotations(&self) -> [(&'static str, String); 2] {
        [(DESIRED, self.wanted.to_string()), (MOST, self.most().to_string())]
    }
}

pub fn spec(deployment: &Object) -> DeploymentSpec<'_> {
    DeploymentSpec::new(deployment.spec())
}

pub fn set_status(set: &Object) -> ReplicaSetStatus<'_> {
    ReplicaSetStatus::new(set.status())
}

/// Returns the number of pods that a ReplicaSet should have.
pub fn replicas(set: &Object) -> i64 {
    ReplicaSetSpec::new(set.spec()).replicas()
}

/// Returns the number of available pods of a ReplicaSet.
pub fn available(set: &Object) -> i64 {
    set_status(set).available_replicas()
}

pub fn revision_of(set: &Object) -> i64 {
    number(set, REVISION).unwrap_or(0)
}

pub fn bounds(deployment: &Object) -> Bounds {
    let wanted = spec(deployment).replicas();
    // The limits apply to rolling updates. A Deployment that is recreated is available with all of its pods.
    if is_recreate(deployment) {
        return Bounds {
            wanted,
            surge: 0,
            unavailable: 0,
        };
    }

    // Kubernetes rounds the surge up and the unavailable pods down.
    let limits = spec(deployment).strategy().rolling_update();
    let surge = (hundredths_of_pods(limits.max_surge(), wanted) + 99) / 100;
    let unavailable = (hundredths_of_pods(limits.max_unavailable(), wanted) / 100).min(wanted);

    let is_stuck = surge == 0 && unavailable == 0;
    Bounds {
        wanted,
        surge,
        unavailable: if is_stuck { 1 } else { unavailable },
    }
}

/// Reads a number of pods, or a percentage of `wanted`, without rounding.
fn hundredths_of_pods(limit: IntOrString<'_>, wanted: i64) -> i64 {
    match limit {
        IntOrString::Int(pods) => pods * 100,
        IntOrString::String(percent) => wanted * percent.trim_end_matches('%').parse().unwrap_or(25),
    }
}

fn is_recreate(deployment: &Object) -> bool {
    spec(deployment).strategy().type_() == DeploymentStrategy::TYPE_RECREATE
}

/// Returns whether a ReplicaSet has no pods, not even terminating ones. Its status must reflect the current generation: pods may
/// have been created since an older status.
fn is_empty(set: &Object) -> bool {
    let status = set_status(set);
    let is_current = status.observed_generation() >= set.generation();
    let pods = status.replicas() + status.terminating_replicas().unwrap_or(0);

    is_current && replicas(set) == 0 && pods == 0
}

fn number(set: &Object, annotation: &str) -> Option<i64> {
    set.annotation(annotation).and_then(|text| text.parse().ok())
}

/// Returns whether old pods serve, and the strategy keeps some of them beside the first new ones.
pub fn can_compare<'a>(deployment: &Object, old: impl IntoIterator<Item = &'a Object>) -> bool {
    let bounds = bounds(deployment);
    let serves = |set: &Object| replicas(set) > 0 && available(set) > 0;
    !is_recreate(deployment) && bounds.unavailable < bounds.wanted && old.into_iter().any(serves)
}

/// Returns the initial replicas of a new ReplicaSet.
pub fn first_replicas(deployment: &Object, sets: &[Object], is_on_trial: bool) -> i64 {
    let bounds = bounds(deployment);
    let Bounds { wanted, surge, .. } = bounds;
    if is_recreate(deployment) {
        return if sets.iter().all(is_empty) { wanted } else { 0 };
    }

    let is_held = is_on_trial && can_compare(deployment, sets);
    let old: i64 = sets.iter().map(replicas).sum();
    (wanted + surge - old).clamp(0, if is_held { bounds.on_trial() } else { wanted })
}

pub fn scale(plan: &mut Plan, deployment: &Object, set: &Object, to: i64) {
    let from = replicas(set);
    if from == to {
        return;
    }
    resize(plan, deployment, set, to);
    let way = if to > from { "up" } else { "down" };
    let message = format!("Scaled {way} replica set {} from {from} to {to}", set.name());
    plan.normal(deployment, "ScalingReplicaSet", message);
}

/// Scales a ReplicaSet. If its size is right already, only the annotations are updated.
fn scale_or_annotate(plan: &mut Plan, deployment: &Object, set: &Object, to: i64) {
    if replicas(set) == to {
        resize(plan, deployment, set, to)
    } else {
        scale(plan, deployment, set, to)
    }
}

/// Writes the size and the annotations of a ReplicaSet if they have changed.
fn resize(plan: &mut Plan, deployment: &Object, set: &Object, to: i64) {
    let annotations = Value::from_iter(bounds(deployment).annotations());
    plan.patch(
        set,
        json!({"metadata": {"annotations": annotations}, "spec": {"replicas": to}}),
    );
}

/// Performs the next step of a rollout.
pub fn advance(plan: &mut Plan, deployment: &Object, sets: &[Object], current: Option<&Object>) {
    let Some(current) = current else { return };
    let old: Vec<&Object> = sets.iter().filter(|set| set.key != current.key).collect();
    let bounds = bounds(deployment);

    if is_recreate(deployment) {
        old.iter().for_each(|set| scale(plan, deployment, set, 0));
        if old.iter().all(|set| is_empty(set)) {
            scale(plan, deployment, current, bounds.wanted);
        }
        return;
    }

    // Scale up as far as the surge allows. If the Deployment was scaled down, follow immediately.
    let old_total: i64 = old.iter().map(|set| replicas(set)).sum();
    let room = (bounds.wanted + bounds.surge - old_total - replicas(current)).max(0);
    let next = (replicas(current) + room).min(bounds.wanted);
    scale(plan, deployment, current, next);

    let new_available = available(current).min(replicas(current)).min(next);
    let needed = bounds.wanted - bounds.unavailable - new_available;
    for (set, size) in shrunk(&old, needed) {
        scale(plan, deployment, set, size);
    }
}

/// Starts the pods of a trial, and replaces no old pod by them. `maxUnavailable` is used only if they cannot start otherwise.
pub fn hold(plan: &mut Plan, deployment: &Object, sets: &[Object], current: &Object, is_blocked: bool) {
    let old: Vec<&Object> = sets.iter().filter(|set| set.key != current.key).collect();
    let bounds = bounds(deployment);

    let old_total: i64 = old.iter().map(|set| replicas(set)).sum();
    let first = (bounds.most() - old_total).min(bounds.on_trial());
    scale(
        plan,
        deployment,
        current,
        first.max(replicas(current)).min(bounds.wanted),
    );

    let needs_room = bounds.surge == 0 || is_blocked;
    let needed = bounds.wanted - if needs_room { bounds.unavailable } else { 0 };
    for (set, size) in shrunk(&old, needed) {
        scale(plan, deployment, set, size);
    }
}

/// Returns the least sizes with which the old ReplicaSets keep `needed` pods available, the oldest first.
fn shrunk<'a>(old: &[&'a Object], needed: i64) -> Vec<(&'a Object, i64)> {
    let mut sizes = Vec::from_iter(old.iter().map(|set| (*set, replicas(set))));
    sizes.sort_by_key(|(set, _)| (set.created_ms(), set.key.name.clone()));

    // Unavailable pods are removed first, since that does not reduce availability.
    let total: i64 = sizes.iter().map(|(_, size)| size).sum();
    let mut may_go = (total - needed).max(0);
    for (set, size) in &mut sizes {
        let broken = (*size - available(set)).clamp(0, may_go);
        *size -= broken;
        may_go -= broken;
    }

    let still_available: i64 = sizes.iter().map(|(set, size)| available(set).min(*size)).sum();
    let mut may_go = (still_available - needed).clamp(0, still_available);
    for (_, size) in &mut sizes {
        let going = may_go.min(*size);
        *size -= going;
        may_go -= going;
    }
    sizes
}

/// Returns whether the ReplicaSets only follow the replicas now, and the rollout takes no step.
pub fn is_frozen(deployment: &Object, sets: &[Object]) -> bool {
    spec(deployment).paused() || is_rescaled(deployment, sets)
}

/// Returns whether the Deployment was scaled during a rollout: ReplicaSets with pods were sized for another number.
fn is_rescaled(deployment: &Object, sets: &[Object]) -> bool {
    let wanted = bounds(deployment).wanted;
    let mut active = sets.iter().filter(|set| replicas(set) > 0);
    !is_recreate(deployment) && active.any(|set| number(set, DESIRED).is_some_and(|desired| desired != wanted))
}

/// Scales all ReplicaSets in proportion, without continuing the rollout. The largest one gets the remainder.
pub fn scale_in_proportion(plan: &mut Plan, deployment: &Object, sets: &[Object], current: Option<&Object>) {
    let bounds = bounds(deployment);
    let mut active: Vec<&Object> = sets.iter().filter(|set| replicas(set) > 0).collect();
    if active.is_empty() {
        active.extend(current);
    }
    if active.len() < 2 {
        for set in active {
            scale_or_annotate(plan, deployment, set, bounds.wanted);
        }
        return;
    }

    // The rollout is paused and the Deployment was not scaled, so nothing changes.
    if !is_rescaled(deployment, sets) {
        return;
    }

    let total: i64 = active.iter().map(|set| replicas(set)).sum();
    let to_add = bounds.most() - total;
    // Among equals, the newest grows first and the oldest shrinks first.
    let age = |set: &Object| i64::try_from(set.created_ms()).unwrap_or(i64::MAX) * if to_add > 0 { -1 } else { 1 };
    active.sort_by_key(|set| (-replicas(set), age(set), set.key.name.clone()));

    let mut added = 0;
    let mut sizes: Vec<i64> = Vec::new();
    for set in &active {
        let share = share(deployment, &bounds, set) - replicas(set);
        let left = to_add - added;
        let change = if to_add > 0 {
            share.clamp(0, left)
        } else {
            share.clamp(left, 0)
        };
        added += change;
        sizes.push(replicas(set) + change);
    }
    if let Some(first) = sizes.first_mut() {
        *first = (*first + to_add - added).max(0);
    }

    for (set, size) in active.iter().zip(sizes) {
        scale_or_annotate(plan, deployment, set, size);
    }
}

/// Returns the proportional size of a ReplicaSet.
fn share(deployment: &Object, bounds: &Bounds, set: &Object) -> i64 {
    let pods = DeploymentStatus::new(deployment.status()).replicas();
    let known = number(set, MOST).unwrap_or(pods).max(1);
    (2 * replicas(set) * bounds.most() + known) / (2 * known)
}
