//! The columns of pods. STATUS follows kubectl's rules.
use crate::FieldValue;
use sampan_api::pod_model::{containers::is_json_sidecar, is_finished};
use sampan_printers::{
    Moment,
    columns::{AGE, Column, Fields, NAME, WHOLE, or_none, standard, wide},
    json::{condition, is_true},
};
use serde_json::Value;

pub const COLUMNS: &[Column] = &[
    NAME,
    standard("READY", |o, _| ready(o)),
    standard("STATUS", |o, _| status(o)),
    standard("RESTARTS", restarts),
    AGE,
    wide("IP", |o, _| or_none(o["status"]["podIP"].text())),
    wide("NODE", |o, _| or_none(o["spec"]["nodeName"].text())),
    wide("NOMINATED NODE", |o, _| {
        or_none(o["status"]["nominatedNodeName"].text())
    }),
    wide("READINESS GATES", |o, _| gates(o)),
];

/// The fields that [`COLUMNS`] read. Pods are large, and their lists are the longest.
pub const COLUMN_FIELDS: Fields = Fields(&[("metadata", METADATA), ("spec", SPEC), ("status", STATUS)]);

const METADATA: Fields = Fields(&[
    ("name", WHOLE),
    ("creationTimestamp", WHOLE),
    ("deletionTimestamp", WHOLE),
]);

const SPEC: Fields = Fields(&[
    // Containers are only counted.
    ("containers", Fields(&[("restartPolicy", WHOLE)])),
    ("initContainers", Fields(&[("name", WHOLE), ("restartPolicy", WHOLE)])),
    ("nodeName", WHOLE),
    ("readinessGates", WHOLE),
]);

const STATUS: Fields = Fields(&[
    ("conditions", CONDITION),
    ("containerStatuses", CONTAINER_STATUS),
    ("initContainerStatuses", CONTAINER_STATUS),
    ("nominatedNodeName", WHOLE),
    ("phase", WHOLE),
    ("podIP", WHOLE),
    ("reason", WHOLE),
]);

const CONDITION: Fields = Fields(&[("type", WHOLE), ("status", WHOLE), ("reason", WHOLE)]);

const CONTAINER_STATUS: Fields = Fields(&[
    ("lastState", WHOLE),
    ("name", WHOLE),
    ("ready", WHOLE),
    ("restartCount", WHOLE),
    ("started", WHOLE),
    ("state", WHOLE),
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
fn ready(pod: &Value) -> String {
    let sidecars = pod["spec"]["initContainers"]
        .items()
        .iter()
        .filter(|container| is_json_sidecar(container))
        .count();
    let statuses = pod["spec"]["containers"].items().len() + sidecars;
    format!("{}/{statuses}", summary(pod).ready)
}

/// Returns the status of a pod: `Running`, `CrashLoopBackOff`, `Init:0/1`, `Terminating`, …
fn status(pod: &Value) -> String {
    let going = !pod["metadata"]["deletionTimestamp"].is_null();
    let phase = pod["status"]["phase"].text();
    if going && pod["status"]["reason"].text() == "NodeLost" {
        return "Unknown".to_owned();
    }
    if going && !is_finished(phase) {
        return "Terminating".to_owned();
    }
    summary(pod).reason
}

/// Returns the number of restarts and the age of the last one: `3 (2m ago)`.
fn restarts(pod: &Value, now: Moment) -> String {
    let summary = summary(pod);
    if summary.restarts == 0 || summary.last_restart.is_empty() {
        return summary.restarts.to_string();
    }
    format!("{} ({} ago)", summary.restarts, now.since(&summary.last_restart))
}

/// Returns the number of passed readiness gates and of all: `1/2`, or `<none>`.
fn gates(pod: &Value) -> String {
    let gates = pod["spec"]["readinessGates"].items();
    if gates.is_empty() {
        return "<none>".to_owned();
    }
    let passed = gates
        .iter()
        .filter(|gate| is_true(pod, gate["conditionType"].text()))
        .count();
    format!("{passed}/{}", gates.len())
}

fn summary(pod: &Value) -> Summary {
    let phase = pod["status"]["phase"].text();
    let reason = match pod["status"]["reason"].text() {
        "" if phase.is_empty() => "Pending",
        "" => phase,
        reason => reason,
    };
    let mut summary = Summary {
        reason: reason.to_owned(),
        ..Summary::default()
    };
    let scheduled = condition(pod, "PodScheduled");
    if scheduled["reason"] == "SchedulingGated" {
        "SchedulingGated".clone_into(&mut summary.reason);
    }
    let initializing = init_containers(pod, &mut summary);
    if !initializing || is_true(pod, "Initialized") {
        containers(pod, &mut summary);
    }
    summary
}

/// Summarizes the init containers. Returns whether one is not finished yet, which then determines the reason.
fn init_containers(pod: &Value, summary: &mut Summary) -> bool {
    let specs = pod["spec"]["initContainers"].items();
    let mut sidecar_restarts = 0;
    for (index, status) in pod["status"]["initContainerStatuses"].indexed() {
        let name = status["name"].text();
        let sidecar = specs
            .iter()
            .find(|container| container["name"].text() == name)
            .is_some_and(is_json_sidecar);
        summary.restarts += status["restartCount"].number();
        note_restart(status, summary);
        let terminated = &status["state"]["terminated"];
        if sidecar && status["started"] == true {
            sidecar_restarts += status["restartCount"].number();
            summary.ready += usize::from(status["ready"] == true);
            continue;
        }
        if !terminated.is_null() && terminated["exitCode"].number() == 0 {
            continue;
        }
        let waiting = status["state"]["waiting"]["reason"].text();
        summary.reason = if !terminated.is_null() {
            format!("Init:{}", ending(terminated))
        } else if !waiting.is_empty() && waiting != "PodInitializing" {
            format!("Init:{waiting}")
        } else {
            format!("Init:{index}/{}", specs.len())
        };
        return true;
    }
    // Restarts of finished init containers no longer count.
    summary.restarts = sidecar_restarts;
    false
}

fn containers(pod: &Value, summary: &mut Summary) {
    let mut running = false;
    for status in pod["status"]["containerStatuses"].items().iter().rev() {
        summary.restarts += status["restartCount"].number();
        note_restart(status, summary);
        let terminated = &status["state"]["terminated"];
        let waiting = status["state"]["waiting"]["reason"].text();
        if !waiting.is_empty() {
            waiting.clone_into(&mut summary.reason);
        } else if !terminated.is_null() {
            summary.reason = ending(terminated);
        } else if status["ready"] == true && !status["state"]["running"].is_null() {
            running = true;
            summary.ready += 1;
        }
    }
    if summary.reason == "Completed" && running {
        let word = if is_true(pod, "Ready") { "Running" } else { "NotReady" };
        word.clone_into(&mut summary.reason);
    }
}

fn note_restart(status: &Value, summary: &mut Summary) {
    // RFC 3339 in UTC sorts as text.
    let finished = status["lastState"]["terminated"]["finishedAt"].text();
    if finished > summary.last_restart.as_str() {
        finished.clone_into(&mut summary.last_restart);
    }
}

/// Returns the reason why a container terminated.
fn ending(terminated: &Value) -> String {
    match (terminated["reason"].text(), terminated["signal"].number()) {
        ("", 0) => format!("ExitCode:{}", terminated["exitCode"].number()),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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
