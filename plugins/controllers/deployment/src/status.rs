//! Computes the status of a Deployment: counts, and the conditions Available, Progressing, ReplicaFailure and Trial.
use crate::{
    rollout::{available, bounds, replicas, set_status, spec},
    trial::Stage,
};
use rollout_model::CONDITION as TRIAL;
use sampan_sdk::{
    controller::{Object, Plan},
    time,
    views::{DeploymentCondition, DeploymentConditionBuilder, DeploymentStatus, ReplicaSetCondition},
};

/// The value of `progressDeadlineSeconds` that stands for no deadline.
const NO_DEADLINE: i64 = i32::MAX as i64;

/// The conditions that this controller writes. It keeps those of others.
const CONDITIONS: [&str; 4] = ["Available", "Progressing", "ReplicaFailure", TRIAL];

/// Returns whether the rollout is complete: all pods have the current template and are available.
pub fn is_complete(deployment: &Object, sets: &[Object], current: Option<&Object>) -> bool {
    let wanted = spec(deployment).replicas();
    let pods = |set: &Object| set_status(set).replicas();
    let total: i64 = sets.iter().map(pods).sum();
    current.is_some_and(|set| pods(set) == wanted && available(set) == wanted && total == wanted)
}

/// The observed ReplicaSets of a Deployment.
pub struct Shown<'a> {
    pub sets: &'a [Object],
    /// The ReplicaSet of the current template, or the name of the one that was just created.
    pub current: Option<&'a Object>,
    pub created: Option<String>,
    pub stage: Stage,
}

/// The pod counts of a Deployment.
struct Counts {
    total: i64,
    updated: i64,
    ready: i64,
    available: i64,
}

impl Counts {
    fn of(shown: &Shown<'_>) -> Self {
        let statuses = || shown.sets.iter().map(set_status);
        // Clients take a rollout for complete once only new pods are left, and these are available.
        let unproven = shown.current.filter(|_| matches!(shown.stage, Stage::Watching { .. }));
        Counts {
            total: statuses().map(|status| status.replicas()).sum(),
            updated: shown.current.map_or(0, |set| set_status(set).replicas()),
            ready: statuses().map(|status| status.ready_replicas()).sum(),
            available: statuses().map(|status| status.available_replicas()).sum::<i64>()
                - unproven.map_or(0, available),
        }
    }

    /// Returns the counts in the present status.
    fn known(deployment: &Object) -> Self {
        let status = DeploymentStatus::new(deployment.status());
        Counts {
            total: status.replicas(),
            updated: status.updated_replicas(),
            ready: status.ready_replicas(),
            available: status.available_replicas(),
        }
    }

    /// Returns whether there was progress since `known`.
    fn are_better_than(&self, known: &Counts) -> bool {
        self.updated > known.updated
            || self.ready > known.ready
            || self.available > known.available
            || self.total - self.updated < known.total - known.updated
    }
}

/// What a condition says.
struct State<'a> {
    status: &'a str,
    reason: &'a str,
    message: String,
}

impl<'a> State<'a> {
    fn new(status: &'a str, reason: &'a str, message: impl Into<String>) -> Self {
        let message = message.into();
        State {
            status,
            reason,
            message,
        }
    }
}

/// Updates the status if it has changed.
pub fn report(plan: &mut Plan, deployment: &Object, shown: &Shown<'_>, now_ms: u64) {
    let counts = Counts::of(shown);

    let mut conditions = vec![availability(deployment, &counts, now_ms)];
    let trial = trial(deployment, shown);
    if let Some(failed) = trial.as_ref().filter(|trial| trial.status == "False") {
        // kubectl and kstatus fail at once only for this reason.
        let state = State::new("False", "ProgressDeadlineExceeded", &*failed.message);
        conditions.push(condition(deployment, "Progressing", state, now_ms));
    } else {
        conditions.extend(progressing(plan, deployment, shown, &counts, now_ms));
    }
    conditions.extend(trial.map(|state| condition(deployment, TRIAL, state, now_ms)));
    conditions.extend(replica_failure(deployment, shown, now_ms));
    let known = DeploymentStatus::new(deployment.status()).conditions().iter();
    let foreign = known.filter(|known| !CONDITIONS.contains(&known.type_()));
    conditions.extend(foreign.map(DeploymentCondition::to_builder));

    let asked: i64 = shown.sets.iter().map(replicas).sum();
    let statuses = shown.sets.iter().map(set_status);
    let terminating: i64 = statuses.filter_map(|status| status.terminating_replicas()).sum();
    let nonzero = |count: i64| (count != 0).then_some(count);

    let status = DeploymentStatus::builder()
        .observed_generation(deployment.generation())
        .replicas(nonzero(counts.total))
        .updated_replicas(nonzero(counts.updated))
        .ready_replicas(nonzero(counts.ready))
        .available_replicas(nonzero(counts.available))
        .unavailable_replicas(nonzero((asked - counts.available).max(0)))
        .terminating_replicas(nonzero(terminating))
        .conditions(conditions);
    plan.patch_status(deployment, status.build());
}

/// Returns the condition Available.
fn availability(deployment: &Object, counts: &Counts, now_ms: u64) -> DeploymentConditionBuilder {
    let bounds = bounds(deployment);
    let state = if counts.available >= bounds.wanted - bounds.unavailable {
        State::new(
            "True",
            "MinimumReplicasAvailable",
            "Deployment has minimum availability.",
        )
    } else {
        let message = "Deployment does not have minimum availability.";
        State::new("False", "MinimumReplicasUnavailable", message)
    };
    condition(deployment, "Available", state, now_ms)
}

/// Returns what the condition Trial says; `None` without a trial.
fn trial<'a>(deployment: &'a Object, shown: &Shown<'_>) -> Option<State<'a>> {
    let name = shown.current?.name();
    Some(match &shown.stage {
        Stage::Absent | Stage::Passed => return None,
        Stage::Watching { failure: Some(failure) }
        | Stage::Stopped {
            failure: Some(failure), ..
        } => State::new("False", failure.reason, &*failure.message),
        Stage::Stopped { .. } => match deployment.condition(TRIAL).map(DeploymentCondition::new) {
            Some(known) if known.status() == "False" => State::new("False", known.reason(), known.message()),
            _ => State::new("False", "Stopped", format!("ReplicaSet \"{name}\" was stopped.")),
        },
        Stage::Comparing { .. } | Stage::Watching { .. } => {
            State::new("Unknown", "Running", format!("ReplicaSet \"{name}\" is on trial."))
        }
    })
}

/// Returns the condition ReplicaFailure of the current ReplicaSet, or else of another one.
fn replica_failure(deployment: &Object, shown: &Shown<'_>, now_ms: u64) -> Option<DeploymentConditionBuilder> {
    let mut sets = shown.current.into_iter().chain(shown.sets);
    let failure = ReplicaSetCondition::new(sets.find_map(|set| set.condition("ReplicaFailure"))?);
    let state = State::new(failure.status(), failure.reason(), failure.message());
    Some(condition(deployment, "ReplicaFailure", state, now_ms))
}

/// Returns the condition Progressing; `None` if the Deployment has no deadline.
fn progressing(
    plan: &mut Plan,
    deployment: &Object,
    shown: &Shown<'_>,
    counts: &Counts,
    now_ms: u64,
) -> Option<DeploymentConditionBuilder> {
    let seconds = spec(deployment).progress_deadline_seconds();
    if seconds >= NO_DEADLINE {
        return None;
    }

    let deadline_ms = u64::try_from(seconds).unwrap_or(0).saturating_mul(1000);
    // The failure of a trial ends with that trial, unlike a missed deadline.
    let known = deployment.condition("Progressing").map(DeploymentCondition::new);
    let known = known.filter(|_| !deployment.has_condition(TRIAL, "False"));
    let was = known.map_or("", DeploymentCondition::reason);
    let name = shown.current.map_or_else(|| deployment.name(), Object::name);
    let unchanged = || known.map(DeploymentCondition::to_builder);
    let changed = |state| condition(deployment, "Progressing", state, now_ms);

    if spec(deployment).paused() {
        // A missed deadline stays reported while the rollout is paused.
        if was == "ProgressDeadlineExceeded" {
            return unchanged();
        }
        return Some(changed(State::new(
            "Unknown",
            "DeploymentPaused",
            "Deployment is paused",
        )));
    }

    let is_on_trial = matches!(shown.stage, Stage::Comparing { .. } | Stage::Watching { .. });
    if !is_on_trial && is_complete(deployment, shown.sets, shown.current) {
        let message = format!("ReplicaSet \"{name}\" has successfully progressed.");
        return Some(changed(State::new("True", "NewReplicaSetAvailable", message)));
    }
    // A completed rollout stays complete, even if pods fail later.
    if was == "NewReplicaSetAvailable" && counts.total == counts.updated && shown.created.is_none() && !is_on_trial {
        return unchanged();
    }

    let better = matches!(shown.stage, Stage::Passed) || counts.are_better_than(&Counts::known(deployment));
    if let Some(state) = progress(shown, was, better, name) {
        plan.requeue_after(&deployment.key, deadline_ms);
        return Some(changed(state).last_update_time(time::format(now_ms)));
    }

    // The patience may be longer than the deadline.
    if matches!(shown.stage, Stage::Comparing { .. }) && shown.current.is_some_and(|set| available(set) > 0) {
        return unchanged();
    }

    let since = known
        .and_then(DeploymentCondition::last_update_time)
        .and_then(time::parse);
    let until = since.unwrap_or(now_ms).saturating_add(deadline_ms);
    if until <= now_ms {
        let message = format!("ReplicaSet \"{name}\" has timed out progressing.");
        return Some(changed(State::new("False", "ProgressDeadlineExceeded", message)));
    }
    if was != "ProgressDeadlineExceeded" {
        plan.requeue_after(&deployment.key, until - now_ms);
    }
    unchanged()
}

/// Returns the step that starts the deadline anew; `None` if there was none. `was` is the former reason, and `better` says
/// whether the counts show progress.
fn progress(shown: &Shown<'_>, was: &str, better: bool, name: &str) -> Option<State<'static>> {
    if let Some(created) = &shown.created {
        let message = format!("Created new replica set \"{created}\"");
        Some(State::new("True", "NewReplicaSetCreated", message))
    } else if better || was == "NewReplicaSetAvailable" {
        let message = format!("ReplicaSet \"{name}\" is progressing.");
        Some(State::new("True", "ReplicaSetUpdated", message))
    } else if was == "DeploymentPaused" {
        Some(State::new("Unknown", "DeploymentResumed", "Deployment is resumed"))
    } else if was.is_empty() {
        let message = format!("Found new replica set \"{name}\"");
        Some(State::new("True", "FoundNewReplicaSet", message))
    } else {
        None
    }
}

/// Returns a condition. Its times are kept if it has not changed.
fn condition(deployment: &Object, kind: &str, state: State<'_>, now_ms: u64) -> DeploymentConditionBuilder {
    let known = deployment.condition(kind).map(DeploymentCondition::new);
    let same_status = known.filter(|known| known.status() == state.status);
    let same_state = same_status.filter(|known| known.reason() == state.reason && known.message() == state.message);

    let now = time::format(now_ms);
    let transition = same_status.map_or(Some(&*now), DeploymentCondition::last_transition_time);
    let update = same_state.map_or(Some(&*now), DeploymentCondition::last_update_time);

    DeploymentCondition::builder()
        .type_(kind)
        .status(state.status)
        .reason(state.reason)
        .message(state.message)
        .last_update_time(update)
        .last_transition_time(transition)
}
