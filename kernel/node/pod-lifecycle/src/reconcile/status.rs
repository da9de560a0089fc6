//! Builds a pod's status as Kubernetes defines it.
mod conditions;

use super::{
    Actual, Container, ContainerSpec, Desired, Millis, Role, State, StopCause, Terminated, Waiting, restart_rules, size,
};
use crate::pod::priority::qos_class;
use conditions::conditions;
use k8s_openapi::{api::core::v1 as core, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

/// Longest termination messages of all containers of a pod, in bytes. Each container has an equal share.
const MAX_POD_MESSAGES: usize = 12 << 10;

/// Returns the pod's current status, and records the transition times of its conditions in `actual`. `host_ips` are the
/// node's addresses, the primary one first.
pub fn status(desired: &Desired, actual: &mut Actual, host_ips: &[String], now: Millis) -> core::PodStatus {
    let statuses = |is_listed: fn(Role) -> bool| {
        let pairs = desired.containers.iter().zip(&actual.containers);
        let of_kind = pairs.filter(|(spec, _)| is_listed(spec.role));
        let list: Vec<_> = of_kind
            .map(|(spec, container)| container_status(desired, actual, spec, container))
            .collect();
        (!list.is_empty() && !actual.never_began()).then_some(list)
    };
    let init = statuses(Role::is_init);
    let main = statuses(|role| role == Role::Main);
    let ephemeral = statuses(|role| role == Role::Ephemeral);

    let phase = phase(desired, actual);
    let conditions = conditions(desired, actual, phase, now);
    let terminal = actual.terminal.as_ref();
    let size = if actual.is_alive() {
        actual.resize.applied()
    } else {
        &desired.size
    };

    core::PodStatus {
        resources: (*size != size::Size::default()).then(|| size.resources()),
        allocated_resources: desired.size.resources().requests,
        phase: Some(phase.to_owned()),
        reason: terminal.and_then(|t| t.reason.clone()),
        message: terminal.and_then(|t| t.message.clone()),
        conditions: Some(conditions),
        init_container_statuses: init,
        container_statuses: main,
        ephemeral_container_statuses: ephemeral,
        host_ip: host_ips.first().cloned(),
        host_ips: Some(host_ips.iter().map(|ip| core::HostIP { ip: ip.clone() }).collect()),
        pod_ip: actual.ips.first().cloned(),
        pod_ips: (!actual.ips.is_empty()).then(|| actual.ips.iter().map(|ip| core::PodIP { ip: ip.clone() }).collect()),
        start_time: actual.start_time.map(|at| time(actual.wall.of(at))),
        qos_class: Some(qos_class(&desired.pod).as_str().to_owned()),
        observed_generation: desired.pod.metadata.generation,
        ..core::PodStatus::default()
    }
}

/// Converts a time to Kubernetes' type.
pub(super) fn time(millis: Millis) -> Time {
    let millis = i64::try_from(millis).unwrap_or(i64::MAX);
    Time(Timestamp::from_millisecond(millis).unwrap_or(Timestamp::UNIX_EPOCH))
}

fn container_status(
    desired: &Desired,
    actual: &Actual,
    spec: &ContainerSpec,
    container: &Container,
) -> core::ContainerStatus {
    let mut state = core::ContainerState::default();
    match &container.state {
        State::Running { since } => {
            state.running = Some(core::ContainerStateRunning {
                started_at: Some(time(actual.wall.of(*since))),
            });
        }
        State::Terminated(ended) => state.terminated = Some(terminated(desired, actual, ended)),
        State::Starting(reason) | State::Waiting(reason) => {
            let waiting = waiting(desired, actual, spec, reason);
            state.terminated = abandoned(actual, spec, &waiting);
            state.waiting = state.terminated.is_none().then_some(waiting);
        }
    }

    // An init container is ready when it has succeeded.
    let mut started = container.started;
    let mut ready = container.ready && spec.role != Role::Ephemeral;
    if spec.role == Role::Init {
        ready = container.state.ended().is_some_and(Terminated::has_succeeded);
        started = container.state.is_running();
    }

    let image = if container.image.name.is_empty() {
        &spec.image
    } else {
        &container.image.name
    };
    let size = if container.state.is_alive() {
        container.resize.applied()
    } else {
        &spec.size
    };

    core::ContainerStatus {
        resources: Some(size.resources()),
        allocated_resources: spec.size.resources().requests,
        name: spec.name.clone(),
        image: image.clone(),
        image_id: container.image.id.clone(),
        container_id: (!container.container_id.is_empty()).then(|| container.container_id.clone()),
        restart_count: i32::try_from(container.attempt).unwrap_or(i32::MAX),
        ready,
        started: Some(started),
        // Before the first run it would cost a write of its own.
        user: container
            .user
            .as_ref()
            .filter(|_| !container.container_id.is_empty())
            .map(user),
        volume_mounts: volume_mounts(desired, &spec.name),
        state: Some(state),
        last_state: container.last.as_ref().map(|ended| core::ContainerState {
            terminated: Some(terminated(desired, actual, ended)),
            ..Default::default()
        }),
        ..core::ContainerStatus::default()
    }
}

fn user(user: &sampan_shim::User) -> core::ContainerUser {
    let linux = core::LinuxContainerUser {
        uid: user.uid.into(),
        gid: user.gid.into(),
        supplemental_groups: Some(user.additional_gids.iter().copied().map(i64::from).collect()),
    };
    core::ContainerUser { linux: Some(linux) }
}

fn volume_mounts(desired: &Desired, container: &str) -> Option<Vec<core::VolumeMountStatus>> {
    let mounts = desired
        .container(desired.index_of(container)?)?
        .volume_mounts
        .as_ref()?;
    let status = |mount: &core::VolumeMount| {
        let read_only = mount.read_only.filter(|is_set| *is_set);
        let recursive = match mount.recursive_read_only.as_deref() {
            Some("Enabled" | "IfPossible") => "Enabled",
            _ => "Disabled",
        };
        core::VolumeMountStatus {
            name: mount.name.clone(),
            mount_path: mount.mount_path.clone(),
            read_only,
            recursive_read_only: read_only.map(|_| recursive.to_owned()),
            ..core::VolumeMountStatus::default()
        }
    };
    (!mounts.is_empty()).then(|| mounts.iter().map(status).collect())
}

fn waiting(desired: &Desired, actual: &Actual, spec: &ContainerSpec, waiting: &Waiting) -> core::ContainerStateWaiting {
    if let Some(hold) = &actual.hold {
        return core::ContainerStateWaiting {
            reason: Some(hold.reason().to_owned()),
            message: Some(hold.message()),
        };
    }

    let has_init = desired.containers.iter().any(|c| c.role.is_init());
    let (reason, message) = match waiting.reason.as_str() {
        "" if spec.role == Role::Main && has_init && !actual.initialized => ("PodInitializing", actual.trouble.clone()),
        "" if spec.role.is_init() => ("PodInitializing", actual.trouble.clone()),
        "" => ("ContainerCreating", actual.trouble.clone()),
        reason => (
            reason,
            Some(waiting.message.clone()).filter(|message| !message.is_empty()),
        ),
    };
    core::ContainerStateWaiting {
        reason: Some(reason.to_owned()),
        message,
    }
}

/// Returns the end of a container that still waited when the node failed its pod. As with the kubelet, it counts as killed,
/// unless it was behind an init container: controllers read the ends of containers to learn that a pod is over.
fn abandoned(
    actual: &Actual,
    spec: &ContainerSpec,
    waiting: &core::ContainerStateWaiting,
) -> Option<core::ContainerStateTerminated> {
    let is_over = actual.terminal.as_ref()?.reason.is_some() && !actual.is_alive();
    let reason = waiting.reason.as_deref()?;
    if !is_over || spec.role == Role::Ephemeral || reason == "PodInitializing" {
        return None;
    }

    let detail = waiting.message.as_ref().map(|message| format!(": {message}"));
    Some(core::ContainerStateTerminated {
        exit_code: 137,
        reason: Some("ContainerStatusUnknown".to_owned()),
        message: Some(format!(
            "the pod ended while the container waited with {reason}{}",
            detail.unwrap_or_default()
        )),
        ..Default::default()
    })
}

fn terminated(desired: &Desired, actual: &Actual, ended: &Terminated) -> core::ContainerStateTerminated {
    let share = MAX_POD_MESSAGES / desired.containers.len().max(1);
    let message = &ended.message[..ended.message.floor_char_boundary(share)];
    core::ContainerStateTerminated {
        exit_code: ended.code,
        signal: (ended.signal != 0).then_some(ended.signal),
        reason: Some(ended.reason.clone()),
        message: (!message.is_empty()).then(|| message.to_owned()),
        started_at: Some(time(actual.wall.of(ended.started_at))),
        finished_at: Some(time(actual.wall.of(ended.finished_at))),
        container_id: Some(ended.container_id.clone()).filter(|id| !id.is_empty()),
    }
}

/// Returns the phase by Kubernetes' rules.
pub(super) fn phase(desired: &Desired, actual: &Actual) -> &'static str {
    let outcome = |succeeded: bool| if succeeded { "Succeeded" } else { "Failed" };
    if let Some(terminal) = &actual.terminal {
        // A pod that has failed but still has running containers keeps the phase `Running` until they have ended.
        let running = actual.is_alive() && terminal.reason.is_none();
        return if running {
            "Running"
        } else {
            outcome(terminal.succeeded)
        };
    }

    let mains = || {
        desired
            .containers
            .iter()
            .zip(&actual.containers)
            .filter(|(spec, _)| spec.role == Role::Main)
    };

    let deleted = actual
        .stop
        .as_ref()
        .is_some_and(|stop| stop.cause == StopCause::Deleted);
    if deleted && !actual.is_alive() && mains().any(|(_, container)| container.state.ended().is_some()) {
        return outcome(mains().all(|(_, container)| container.state.ended().is_some_and(Terminated::has_succeeded)));
    }

    if !actual.initialized && !restart_rules::may_restart_all(desired) {
        return "Pending";
    }

    let began = |container: &Container| match &container.state {
        State::Running { .. } | State::Terminated(_) => true,
        State::Starting(_) | State::Waiting(_) => container.last.is_some(),
    };
    if mains().all(|(_, container)| began(container)) {
        "Running"
    } else {
        "Pending"
    }
}
