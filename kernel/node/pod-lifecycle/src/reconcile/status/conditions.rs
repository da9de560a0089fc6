//! Builds the conditions in a pod's status, and records when each has changed.
use super::time;
use crate::reconcile::{
    Actual, Container, ContainerSpec, Desired, Millis, Role, Sandbox, Terminated, resize, restart_rules, size,
};
use k8s_openapi::api::core::v1 as core;
use sampan_api::pod_model::is_finished;
use sampan_client::{NODE_CONDITIONS, TERMINATED_BY_NODE};

pub(super) fn conditions(desired: &Desired, actual: &mut Actual, phase: &str, now: Millis) -> Vec<core::PodCondition> {
    let containers_ready = containers_ready(desired, actual, phase);
    let gate = containers_ready.0.then(|| unmet_readiness_gate(desired)).flatten();
    let ready = match gate {
        Some(gate) => {
            let message = format!("the status of pod readiness gate \"{gate}\" is not \"True\"");
            (false, because("ReadinessGatesNotReady", message))
        }
        None => containers_ready.clone(),
    };
    let named = [
        (
            "PodReadyToStartContainers",
            (actual.sandbox == Sandbox::Ready, NO_CAUSE),
        ),
        ("Initialized", initialized(desired, actual)),
        ("Ready", ready),
        ("ContainersReady", containers_ready),
    ];

    let scheduled = scheduled(desired, actual);
    let mut list = Vec::from(named.map(|(name, value)| condition(actual, name, value, now)));
    list.push(scheduled);
    list.extend(changes(desired, actual, now));
    for condition in &mut list {
        condition.observed_generation = desired.pod.metadata.generation;
    }
    list.extend(foreign(desired));

    if let Some(message) = disruption(actual, phase) {
        list.retain(|condition| condition.type_ != "DisruptionTarget");
        let value = (true, because(TERMINATED_BY_NODE, message));
        list.push(condition(actual, "DisruptionTarget", value, now));
    }
    list
}

const NO_CAUSE: ReasonAndMessage = (None, None);

fn because(reason: &str, message: String) -> ReasonAndMessage {
    (Some(reason.to_owned()), Some(message))
}

fn initialized(desired: &Desired, actual: &Actual) -> (bool, ReasonAndMessage) {
    let incomplete = names(desired, actual, |spec, c| match spec.role {
        Role::Init => c.state.ended().is_none_or(|ended| !ended.has_succeeded()),
        Role::Sidecar => !c.started,
        Role::Main | Role::Ephemeral => false,
    });
    if actual.initialized || incomplete.is_empty() {
        return (true, NO_CAUSE);
    }

    let message = format!("containers with incomplete status: [{}]", incomplete.join(" "));
    (false, because("ContainersNotInitialized", message))
}

fn containers_ready(desired: &Desired, actual: &Actual, phase: &str) -> (bool, ReasonAndMessage) {
    if is_finished(phase) {
        let reason = format!("Pod{}", if phase == "Succeeded" { "Completed" } else { phase });
        return (false, (Some(reason), None));
    }

    let unready = names(desired, actual, |spec, c| {
        matches!(spec.role, Role::Sidecar | Role::Main) && !c.ready
    });
    if unready.is_empty() {
        return (true, NO_CAUSE);
    }

    let message = format!("containers with unready status: [{}]", unready.join(" "));
    (false, because("ContainersNotReady", message))
}

/// Returns why the node has ended the pod, if it has.
fn disruption(actual: &Actual, phase: &str) -> Option<String> {
    let mut ended = actual.containers.iter().filter_map(|container| container.state.ended());
    // A pod that starts again after the shutdown was not evicted.
    let is_shut_down = phase == "Failed" && ended.any(|run| run.reason == Terminated::INTERRUPTED);
    let shutdown = is_shut_down.then(|| "The pod was terminated because its node shut down.".to_owned());
    actual.disruption.clone().or(shutdown)
}

/// Returns the conditions of a resize that is not complete, and of the restart of all containers.
fn changes(desired: &Desired, actual: &mut Actual, now: Millis) -> Vec<core::PodCondition> {
    let mut list = Vec::new();
    for kind in [size::PENDING, size::IN_PROGRESS] {
        if let Some(because) = resize::condition(actual, kind) {
            list.push(condition(actual, kind, (true, because), now));
        } else {
            actual.conditions.remove(kind);
        }
    }
    if restart_rules::may_restart_all(desired) {
        let trigger = restart_rules::trigger(desired, actual);
        let because = trigger.map(|index| {
            (
                "RestartAllContainersStarted".to_owned(),
                restart_rules::cause(desired, index),
            )
        });
        list.push(condition(
            actual,
            "AllContainersRestarting",
            (trigger.is_some(), because.unzip()),
            now,
        ));
    }
    list
}

fn names<'a>(
    desired: &'a Desired,
    actual: &Actual,
    which: impl Fn(&ContainerSpec, &Container) -> bool,
) -> Vec<&'a str> {
    let pairs = desired.containers.iter().zip(&actual.containers);
    pairs
        .filter(|(spec, container)| which(spec, container))
        .map(|(spec, _)| spec.name.as_str())
        .collect()
}

type ReasonAndMessage = (Option<String>, Option<String>);

fn condition(
    actual: &mut Actual,
    name: &str,
    (value, because): (bool, ReasonAndMessage),
    now: Millis,
) -> core::PodCondition {
    let entry = actual.conditions.entry(name.to_owned()).or_insert((value, now));
    if entry.0 != value {
        *entry = (value, now);
    }
    core::PodCondition {
        type_: name.to_owned(),
        status: if value { "True" } else { "False" }.to_owned(),
        reason: because.0,
        message: because.1,
        last_transition_time: Some(time(actual.wall.of(entry.1))),
        ..core::PodCondition::default()
    }
}

fn seen(desired: &Desired) -> impl Iterator<Item = &core::PodCondition> {
    desired
        .pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten())
}

/// Returns the condition `PodScheduled` as the scheduler wrote it.
fn scheduled(desired: &Desired, actual: &Actual) -> core::PodCondition {
    seen(desired)
        .find(|condition| condition.type_ == "PodScheduled")
        .cloned()
        .unwrap_or_else(|| core::PodCondition {
            type_: "PodScheduled".to_owned(),
            status: "True".to_owned(),
            last_transition_time: actual.start_time.map(|at| time(actual.wall.of(at))),
            ..core::PodCondition::default()
        })
}

/// Returns conditions that others wrote.
fn foreign(desired: &Desired) -> impl Iterator<Item = core::PodCondition> + '_ {
    seen(desired)
        .filter(|condition| !NODE_CONDITIONS.contains(&condition.type_.as_str()))
        .cloned()
}

/// Returns the first readiness gate whose condition is not true.
fn unmet_readiness_gate(desired: &Desired) -> Option<&str> {
    let gates = desired.pod.spec.as_ref()?.readiness_gates.as_ref()?;
    let open = |name: &str| seen(desired).any(|condition| condition.type_ == name && condition.status == "True");
    gates
        .iter()
        .map(|gate| gate.condition_type.as_str())
        .find(|name| !open(name))
}
