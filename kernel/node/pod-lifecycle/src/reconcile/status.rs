//! Builds a pod's status as Kubernetes defines it.
use super::{
    Actual, Container, ContainerSpec, Desired, Millis, Role, Sandbox, State, StopCause, Terminated, Waiting, resize,
    restart_rules, size,
};
use crate::pod::priority::qos_class;
use k8s_openapi::{api::core::v1 as core, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use sampan_api::pod_model::is_finished;
use sampan_client::{NODE_CONDITIONS, TERMINATED_BY_NODE};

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
    let (init, main) = (statuses(Role::is_init), statuses(|role| role == Role::Main));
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
            state.waiting = Some(waiting(desired, actual, spec, reason))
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

fn conditions(desired: &Desired, actual: &mut Actual, phase: &str, now: Millis) -> Vec<core::PodCondition> {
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
