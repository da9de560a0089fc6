//! Restores the actual state of a pod when the agent starts, from the last status in Kubernetes' format.
use super::{
    Actual, Container, Desired, Exit, Image, Millis, Sandbox, State, StopCause, Terminated, Waiting,
    actual::{Stop, Terminal},
    apply_report, probe, restart_rules,
    size::{DEFERRED, Resize, Size},
};
use k8s_openapi::{api::core::v1 as core, apimachinery::pkg::apis::meta::v1::Time};
use sampan_api::pod_model::is_finished;
use sampan_client::TERMINATED_BY_NODE;

/// A container that the pod's shim knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredContainer {
    pub index: usize,
    pub attempt: u32,
    pub container_id: String,
    /// Start of the run, in milliseconds of Unix time.
    pub started_at: Millis,
    /// Result of the run. `None` if it still runs.
    pub exit: Option<Exit>,
}

/// Returns the actual state of a pod, from its last status and what its shim reports or left on disk. If the shim is
/// gone, all containers have ended.
pub fn restore(
    desired: &Desired,
    status: &core::PodStatus,
    survivors: Vec<RestoredContainer>,
    shim_lives: bool,
    now: Millis,
) -> Actual {
    let mut actual = Actual::new(desired, now);
    actual.start_time = status
        .start_time
        .as_ref()
        .map(|at| millis(at, now))
        .or(actual.start_time);
    actual.ips = addresses(status);
    conditions(&mut actual, status, now);
    actual.initialized = actual.conditions.get("Initialized").is_some_and(|(holds, _)| *holds);

    // Earlier versions report no sums of a pod.
    let reported = status.resources.as_ref().map(|resources| Size::of(Some(resources)));
    actual.resize = Resize::new(reported.unwrap_or_else(|| desired.size.clone()));
    let statuses = status
        .init_container_statuses
        .iter()
        .flatten()
        .chain(status.container_statuses.iter().flatten())
        .chain(status.ephemeral_container_statuses.iter().flatten());
    for seen in statuses {
        if let Some(index) = desired.index_of(&seen.name) {
            actual.containers[index] = container(desired, index, seen, actual.resize.applied(), now);
        }
    }

    actual.sandbox = if shim_lives { Sandbox::Ready } else { Sandbox::Lost };
    adopt(desired, &mut actual, survivors, now);

    let phase = status.phase.as_deref();
    let has_finished = phase.is_some_and(is_finished);
    if !shim_lives {
        let had_run = actual.containers.iter().any(|container| container.ran);
        let supervisor = desired.supervisor();
        let message =
            format!("the container ended because the node was restarted or the pod's {supervisor} was killed");
        apply_report::end_all(&mut actual, now, &message);
        if had_run && !has_finished {
            apply_report::reset_init_containers(desired, &mut actual);
        }
    }

    if has_finished {
        actual.terminal = Some(Terminal {
            succeeded: phase == Some("Succeeded"),
            reason: status.reason.clone(),
            message: status.message.clone(),
        });
        actual.stop = Some(Stop::new(StopCause::Finished, now, 0));
    }
    actual
}

fn addresses(status: &core::PodStatus) -> Vec<String> {
    let mut all = Vec::from_iter(status.pod_ips.iter().flatten().map(|one| one.ip.clone()));
    if all.is_empty() {
        all.extend(status.pod_ip.clone().filter(|ip| !ip.is_empty()));
    }
    all
}

fn conditions(actual: &mut Actual, status: &core::PodStatus, now: Millis) {
    for condition in status.conditions.iter().flatten() {
        let since = condition
            .last_transition_time
            .as_ref()
            .map_or(now, |at| millis(at, now));
        actual
            .conditions
            .insert(condition.type_.clone(), (condition.status == "True", since));
        if condition.reason.as_deref() == Some(DEFERRED) {
            actual.deferral.clone_from(&condition.message);
        }
        // The servers may not have received this status.
        if condition.reason.as_deref() == Some(TERMINATED_BY_NODE) {
            actual.disruption.clone_from(&condition.message);
        }
    }
}

fn adopt(desired: &Desired, actual: &mut Actual, survivors: Vec<RestoredContainer>, now: Millis) {
    let known: Vec<_> = survivors
        .iter()
        .map(|survivor| (survivor.index, survivor.attempt))
        .collect();
    for survivor in survivors {
        let Some(container) = actual.containers.get_mut(survivor.index) else {
            continue;
        };

        // A restart of all containers has dealt with this run, whatever its exit code.
        if restart_rules::may_restart_all(desired)
            && container
                .last
                .as_ref()
                .is_some_and(|last| last.container_id == survivor.container_id)
        {
            continue;
        }

        // Only the latest run counts.
        if survivor.attempt < container.attempt
            || (survivor.attempt == container.attempt && container.state.ended().is_some())
        {
            continue;
        }

        container.attempt = survivor.attempt;
        container.container_id = survivor.container_id;
        container.ran = true;
        if !container.state.is_running() {
            container.state = State::Running {
                since: survivor.started_at.min(now),
            };
            probe::begin(&desired.containers[survivor.index], container, now);
        }

        if let Some(exit) = survivor.exit {
            apply_report::exited(actual, survivor.index, survivor.attempt, exit, now);
        }
    }

    // Running according to the status, but unknown to the shim.
    let lost = |index: usize, container: &Container| {
        container.state.is_running() && !known.contains(&(index, container.attempt))
    };
    if actual.sandbox != Sandbox::Ready {
        return;
    }
    for index in 0..actual.containers.len() {
        if lost(index, &actual.containers[index]) {
            let exit = Exit {
                code: 137,
                finished_at: now,
                ..Exit::default()
            };
            let attempt = actual.containers[index].attempt;
            apply_report::exited(actual, index, attempt, exit, now);
        }
    }
}

fn container(desired: &Desired, index: usize, seen: &core::ContainerStatus, pod: &Size, now: Millis) -> Container {
    // An agent that could not resize containers has reported no resources.
    let reported = seen
        .resources
        .as_ref()
        .map(|resources| Size::of(Some(resources)).within(pod));
    let mut container = Container {
        resize: Resize::new(reported.unwrap_or_else(|| desired.containers[index].size.clone())),
        attempt: u32::try_from(seen.restart_count).unwrap_or(0),
        container_id: seen.container_id.clone().unwrap_or_default(),
        user: user(seen),
        image: Image {
            name: seen.image.clone(),
            id: seen.image_id.clone(),
        },
        last: seen
            .last_state
            .as_ref()
            .and_then(|state| state.terminated.as_ref())
            .map(|last| ended(last, now)),
        ..Container::default()
    };
    container.ran = container.last.is_some();

    let state = seen.state.clone().unwrap_or_default();
    if let Some(running) = state.running {
        container.state = State::Running {
            since: running.started_at.as_ref().map_or(now, |at| millis(at, now)),
        };
        container.ran = true;
        probe::begin(&desired.containers[index], &mut container, now);
        if seen.started == Some(true) {
            container.started = true;
            container.ready = seen.ready;
        }
    } else if let Some(terminated) = state.terminated {
        container.state = State::Terminated(ended(&terminated, now));
        container.ran = true;
    } else {
        container.state = State::Waiting(Waiting::default());
    }

    container
}

fn user(seen: &core::ContainerStatus) -> Option<sampan_shim::User> {
    let user = seen.user.as_ref()?.linux.as_ref()?;
    let id = |id: &i64| u32::try_from(*id).ok();
    Some(sampan_shim::User {
        uid: id(&user.uid)?,
        gid: id(&user.gid)?,
        additional_gids: user.supplemental_groups.iter().flatten().filter_map(id).collect(),
    })
}

fn ended(terminated: &core::ContainerStateTerminated, now: Millis) -> Terminated {
    Terminated {
        code: terminated.exit_code,
        signal: terminated.signal.unwrap_or(0),
        reason: terminated.reason.clone().unwrap_or_default(),
        message: terminated.message.clone().unwrap_or_default(),
        started_at: terminated.started_at.as_ref().map_or(0, |at| millis(at, now)),
        finished_at: terminated.finished_at.as_ref().map_or(0, |at| millis(at, now)),
        container_id: terminated.container_id.clone().unwrap_or_default(),
    }
}

/// Converts a time, to at most `now`: a clock that was ahead must not delay restarts, or the availability of the pod.
fn millis(time: &Time, now: Millis) -> Millis {
    u64::try_from(time.0.as_millisecond()).unwrap_or(0).min(now)
}
