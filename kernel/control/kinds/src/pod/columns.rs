//! The columns of pods. STATUS follows kubectl's rules.
use sampan_api::{
    pod_model::{containers::is_json_sidecar, is_finished},
    views::{Container, ContainerStateTerminated, ContainerStatus, ObjectMeta, Pod, PodCondition, PodSpec, PodStatus},
};
use sampan_printers::{
    Moment,
    columns::{AGE, Column, Fields, NAME, WHOLE, or_none, standard, wide},
    json::{condition, is_true},
};

pub const COLUMNS: &[Column] = &[
    NAME,
    standard("READY", |o, _| ready(Pod::new(o))),
    standard("STATUS", |o, _| status(Pod::new(o))),
    standard("RESTARTS", |o, now| restarts(Pod::new(o), now)),
    AGE,
    wide("IP", |o, _| or_none(Pod::new(o).status().pod_ip())),
    wide("NODE", |o, _| or_none(Pod::new(o).spec().node_name())),
    wide("NOMINATED NODE", |o, _| {
        or_none(Pod::new(o).status().nominated_node_name())
    }),
    wide("READINESS GATES", |o, _| gates(Pod::new(o))),
];

/// The fields that [`COLUMNS`] read. Pods are large, and their lists are the longest.
pub const COLUMN_FIELDS: Fields = Fields(&[
    (Pod::METADATA.name, METADATA),
    (Pod::SPEC.name, SPEC),
    (Pod::STATUS.name, STATUS),
]);

const METADATA: Fields = Fields(&[
    (ObjectMeta::NAME.name, WHOLE),
    (ObjectMeta::CREATION_TIMESTAMP.name, WHOLE),
    (ObjectMeta::DELETION_TIMESTAMP.name, WHOLE),
]);

const SPEC: Fields = Fields(&[
    // Containers are only counted.
    (
        PodSpec::CONTAINERS.name,
        Fields(&[(Container::RESTART_POLICY.name, WHOLE)]),
    ),
    (PodSpec::INIT_CONTAINERS.name, INIT_CONTAINER),
    (PodSpec::NODE_NAME.name, WHOLE),
    (PodSpec::READINESS_GATES.name, WHOLE),
]);

const INIT_CONTAINER: Fields = Fields(&[(Container::NAME.name, WHOLE), (Container::RESTART_POLICY.name, WHOLE)]);

const STATUS: Fields = Fields(&[
    (PodStatus::CONDITIONS.name, CONDITION),
    (PodStatus::CONTAINER_STATUSES.name, CONTAINER_STATUS),
    (PodStatus::INIT_CONTAINER_STATUSES.name, CONTAINER_STATUS),
    (PodStatus::NOMINATED_NODE_NAME.name, WHOLE),
    (PodStatus::PHASE.name, WHOLE),
    (PodStatus::POD_IP.name, WHOLE),
    (PodStatus::REASON.name, WHOLE),
]);

const CONDITION: Fields = Fields(&[
    (PodCondition::TYPE.name, WHOLE),
    (PodCondition::STATUS.name, WHOLE),
    (PodCondition::REASON.name, WHOLE),
]);

const CONTAINER_STATUS: Fields = Fields(&[
    (ContainerStatus::LAST_STATE.name, WHOLE),
    (ContainerStatus::NAME.name, WHOLE),
    (ContainerStatus::READY.name, WHOLE),
    (ContainerStatus::RESTART_COUNT.name, WHOLE),
    (ContainerStatus::STARTED.name, WHOLE),
    (ContainerStatus::STATE.name, WHOLE),
]);

/// Summary of the states of all containers.
#[derive(Default)]
struct Summary {
    reason: String,
    ready: usize,
    restarts: i64,
    /// Time of the last restart, in RFC 3339.
    last_restart: String,
}

/// Returns the number of ready containers and of all: `1/2`.
fn ready(pod: Pod<'_>) -> String {
    let spec = pod.spec();
    let sidecars = spec
        .init_containers()
        .iter()
        .filter(|init| is_json_sidecar(init.json()));
    let all = spec.containers().len() + sidecars.count();
    format!("{}/{all}", summary(pod).ready)
}

/// Returns the status of a pod: `Running`, `CrashLoopBackOff`, `Init:0/1`, `Terminating`, …
fn status(pod: Pod<'_>) -> String {
    let is_deleting = pod.metadata().has(ObjectMeta::DELETION_TIMESTAMP);
    if is_deleting && pod.status().reason() == "NodeLost" {
        return "Unknown".to_owned();
    }
    if is_deleting && !is_finished(pod.status().phase()) {
        return "Terminating".to_owned();
    }
    summary(pod).reason
}

/// Returns the number of restarts and the age of the last one: `3 (2m ago)`.
fn restarts(pod: Pod<'_>, now: Moment) -> String {
    let summary = summary(pod);
    if summary.restarts == 0 || summary.last_restart.is_empty() {
        return summary.restarts.to_string();
    }
    format!("{} ({} ago)", summary.restarts, now.since(&summary.last_restart))
}

/// Returns the number of passed readiness gates and of all: `1/2`, or `<none>`.
fn gates(pod: Pod<'_>) -> String {
    let gates = pod.spec().readiness_gates();
    if gates.is_empty() {
        return "<none>".to_owned();
    }

    let passed = gates.iter().filter(|gate| is_true(pod.json(), gate.condition_type()));
    format!("{}/{}", passed.count(), gates.len())
}

fn summary(pod: Pod<'_>) -> Summary {
    let status = pod.status();
    let scheduled = PodCondition::new(condition(pod.json(), "PodScheduled"));
    let reason = match (status.reason(), status.phase()) {
        _ if scheduled.reason() == "SchedulingGated" => "SchedulingGated",
        ("", "") => "Pending",
        ("", phase) => phase,
        (reason, _) => reason,
    };
    let mut summary = Summary {
        reason: reason.to_owned(),
        ..Summary::default()
    };

    let is_initializing = init_containers(pod, &mut summary);
    if !is_initializing || is_true(pod.json(), "Initialized") {
        containers(pod, &mut summary);
    }
    summary
}

/// Summarizes the init containers. Returns whether one is not finished yet, which then determines the reason.
fn init_containers(pod: Pod<'_>, summary: &mut Summary) -> bool {
    let specs = pod.spec().init_containers();
    let mut sidecar_restarts = 0;
    for (index, status) in pod.status().init_container_statuses().iter().enumerate() {
        note_restarts(status, summary);

        let spec = specs.iter().find(|init| init.name() == status.name());
        let is_sidecar = spec.is_some_and(|init| is_json_sidecar(init.json()));
        if is_sidecar && status.started() == Some(true) {
            sidecar_restarts += status.restart_count();
            summary.ready += usize::from(status.ready());
            continue;
        }

        let terminated = status.state().terminated();
        if terminated.is_set() && terminated.exit_code() == 0 {
            continue;
        }

        summary.reason = match status.state().waiting().reason() {
            _ if terminated.is_set() => format!("Init:{}", ending(terminated)),
            "" | "PodInitializing" => format!("Init:{index}/{}", specs.len()),
            waiting => format!("Init:{waiting}"),
        };
        return true;
    }

    // Restarts of finished init containers no longer count.
    summary.restarts = sidecar_restarts;
    false
}

fn containers(pod: Pod<'_>, summary: &mut Summary) {
    let mut is_running = false;
    let mut failure = None;
    for status in pod.status().container_statuses().iter().rev() {
        note_restarts(status, summary);

        let state = status.state();
        let waiting = state.waiting().reason();
        if !waiting.is_empty() {
            waiting.clone_into(&mut summary.reason);
        } else if state.terminated().is_set() {
            summary.reason = ending(state.terminated());
            if state.terminated().exit_code() != 0 {
                failure = Some(summary.reason.clone());
            }
        } else if status.ready() && state.running().is_set() {
            is_running = true;
            summary.ready += 1;
        }
    }

    // The reason is that of the first container, whose success says nothing of the others.
    if summary.reason == "Completed" {
        summary.reason = match failure {
            _ if is_running && is_true(pod.json(), "Ready") => "Running".to_owned(),
            Some(failure) => failure,
            None if is_running => "NotReady".to_owned(),
            None => return,
        };
    }
}

fn note_restarts(status: ContainerStatus<'_>, summary: &mut Summary) {
    summary.restarts += status.restart_count();

    // RFC 3339 in UTC sorts as text.
    let finished = status.last_state().terminated().finished_at().unwrap_or_default();
    if finished > summary.last_restart.as_str() {
        finished.clone_into(&mut summary.last_restart);
    }
}

/// Returns the reason why a container terminated.
fn ending(terminated: ContainerStateTerminated<'_>) -> String {
    match (terminated.reason(), terminated.signal()) {
        ("", 0) => format!("ExitCode:{}", terminated.exit_code()),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_container_that_has_completed_hides_no_failure_of_a_later_one() {
        let ended = |reason: &str, code: i32| json!({"state": {"terminated": {"reason": reason, "exitCode": code}}});
        let running = json!({"ready": true, "state": {"running": {}}});
        let column = COLUMNS.iter().find(|column| column.name == "STATUS").unwrap();
        for (others, expected) in [
            (vec![ended("Completed", 0)], "Completed"),
            (vec![ended("OOMKilled", 137), ended("Error", 1)], "OOMKilled"),
            (vec![running.clone(), ended("Error", 1)], "Error"),
            (vec![running], "NotReady"),
        ] {
            let statuses = [vec![ended("Completed", 0)], others].concat();
            let pod = json!({"status": {"containerStatuses": statuses}});
            assert_eq!((column.cell)(&pod, Moment::now()), expected);
        }
    }

    #[test]
    fn the_chosen_fields_give_the_cells_of_the_whole_pod() {
        let (time, running) = ("2020-03-01T11:57:57Z", json!({"running": {}}));
        let spec = json!({"nodeName": "n", "containers": [{"name": "a"}, {"name": "b"}],
            "initContainers": [{"name": "s", "restartPolicy": "Always"}], "readinessGates": [{"conditionType": "G"}]});
        let sidecar = json!({"name": "s", "started": true, "ready": true, "restartCount": 1, "state": running});
        let restarted = json!({"name": "a", "ready": true, "restartCount": 2, "state": running,
            "lastState": {"terminated": {"finishedAt": time}}});
        let statuses = [
            json!({"phase": "Running", "podIP": "10.0.0.1", "conditions": [{"type": "G", "status": "True"}],
                "initContainerStatuses": [sidecar], "containerStatuses": [restarted]}),
            json!({"conditions": [{"type": "PodScheduled", "reason": "SchedulingGated"}], "nominatedNodeName": "m"}),
            json!({"phase": "Failed", "reason": "NodeLost"}),
        ];
        let now = Moment::now();
        let cells = |pod: &Value| Vec::from_iter(COLUMNS.iter().map(|column| (column.cell)(pod, now)));
        for status in statuses {
            for deleted in [None, Some(time)] {
                let metadata = json!({"name": "p", "creationTimestamp": time, "deletionTimestamp": deleted});
                let pod = json!({"metadata": metadata, "spec": spec, "status": status});
                let json = pod.to_string();
                assert_eq!(cells(&COLUMN_FIELDS.read(json.as_bytes()).unwrap().object), cells(&pod));
            }
        }
    }
}
