//! Restarts by exit code: of one container, or of all in the same sandbox.
//!
//! A restart of all has no state of its own. The container that causes it stays terminated until the others have ended, so a new
//! agent continues it.
use super::{Actual, ContainerSpec, Desired, Index, Millis, ReconcileOutcome, Role, State, Terminated, Waiting, stop};

const RESTART_ALL: &str = "RestartAllContainers";

/// Returns the action of the first rule that matches a run.
pub(super) fn action<'a>(spec: &'a ContainerSpec, ended: &Terminated) -> Option<&'a str> {
    spec.restart_rules.iter().find_map(|rule| {
        let codes = rule.exit_codes.as_ref()?;
        let is_listed = codes.values.as_ref().is_some_and(|values| values.contains(&ended.code));
        (is_listed == (codes.operator == "In")).then_some(rule.action.as_str())
    })
}

pub(super) fn may_restart_all(desired: &Desired) -> bool {
    let mut rules = desired.containers.iter().flat_map(|spec| &spec.restart_rules);
    rules.any(|rule| rule.action == RESTART_ALL)
}

/// Returns the container whose end restarts all.
pub(super) fn trigger(desired: &Desired, actual: &Actual) -> Option<Index> {
    let mut containers = desired.containers.iter().zip(&actual.containers);
    let found =
        containers.position(|(spec, one)| one.state.ended().and_then(|ended| action(spec, ended)) == Some(RESTART_ALL));
    found.filter(|_| actual.stop.is_none())
}

pub(super) fn cause(desired: &Desired, trigger: Index) -> String {
    format!(
        "container {} exited with restart policy rule",
        desired.containers[trigger].name
    )
}

/// Kills the containers without hooks and grace period if a rule asks for it, and then lets all start as in a new pod. Returns true
/// while some have not ended.
pub(super) fn restart_all(desired: &Desired, actual: &mut Actual, now: Millis, step: &mut ReconcileOutcome) -> bool {
    let Some(trigger) = trigger(desired, actual) else {
        return false;
    };

    let count = desired
        .containers
        .iter()
        .take_while(|spec| spec.role != Role::Ephemeral)
        .count();
    let message = cause(desired, trigger);
    for index in 0..count {
        if actual.containers[index].state.is_running() {
            stop::stop_one(
                desired,
                actual,
                index,
                now,
                now,
                format!("Restarting all containers: {message}"),
                step,
            );
        }
    }

    if actual.containers[..count]
        .iter()
        .any(|container| container.state.is_alive())
    {
        return true;
    }

    let not_before = actual.restart_time(trigger, now);
    let reason = if now < not_before {
        "CrashLoopBackOff"
    } else {
        "RestartingAllContainers"
    }
    .to_owned();
    let waiting = Waiting {
        reason,
        message,
        not_before,
    };
    for container in &mut actual.containers[..count] {
        if let State::Terminated(ended) = &container.state {
            container.last = Some(ended.clone());
            container.state = State::Waiting(waiting.clone());
        }
    }

    actual.initialized = false;
    false
}
