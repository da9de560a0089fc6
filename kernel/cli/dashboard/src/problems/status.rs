//! The problem that an object's own status shows. `page/problems.js` joins those of workloads, pods and events.
use sampan_kinds::event::last_seen;
use sampan_manifests::doc::{Doc, list, number, text};
use serde::Serialize;
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Level {
    /// Somebody has to act.
    Wrong,
    /// Usual for a while, as during a start. It is wrong if a warning explains it, or if it lasts.
    Waiting,
    /// A pod has failed. It matters only while its controller has a problem too.
    Past,
}

#[derive(Debug, Serialize)]
pub struct Problem {
    level: Level,
    reason: String,
    message: String,
    /// RFC 3339; empty if it is not known.
    since: String,
}

impl Problem {
    fn new(level: Level, reason: &str, message: &str, since: &str) -> Self {
        Problem {
            level,
            reason: reason.to_owned(),
            message: message.to_owned(),
            since: since.to_owned(),
        }
    }

    fn of_condition(condition: &Value) -> Self {
        let field = |pointer: &str| text(condition, pointer);
        let reason = condition["reason"].as_str().unwrap_or(field("/type"));
        Problem::new(Level::Wrong, reason, field("/message"), field("/lastTransitionTime"))
    }
}

/// Returns an object's most important problem.
pub fn of(doc: &Doc) -> Option<Problem> {
    match doc.built_in_kind() {
        "Pod" => pod(doc),
        "Node" => node(doc),
        "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" => workload(doc),
        "Job" => with_status(doc, &["Failed"], "True"),
        "PersistentVolumeClaim" => claim(doc),
        "Plugin" => plugin(doc),
        "Event" if doc.text("/type") == "Warning" => {
            let (reason, message) = (doc.text("/reason"), doc.text("/message"));
            Some(Problem::new(Level::Wrong, reason, message, last_seen(&doc.value)))
        }
        _ => None,
    }
}

/// Returns the first of these conditions that has the status.
fn with_status(doc: &Doc, types: &[&str], status: &str) -> Option<Problem> {
    let mut conditions = types.iter().map(|name| doc.condition(name));
    let found = conditions.find(|condition| condition["status"] == status);
    found.map(Problem::of_condition)
}

fn pod(pod: &Doc) -> Option<Problem> {
    let deadline = pod.text("/metadata/deletionTimestamp");
    if !deadline.is_empty() {
        let message = "the pod is being deleted";
        return Some(Problem::new(Level::Waiting, "Terminating", message, deadline));
    }
    let ready = pod.condition("Ready");
    let phase = pod.text("/status/phase");
    if phase == "Succeeded" || ready["status"] == "True" {
        return None;
    }
    let since = ready["lastTransitionTime"].as_str();
    let since = since.unwrap_or(pod.text("/metadata/creationTimestamp"));
    let mut containers = ["/status/initContainerStatuses", "/status/containerStatuses"]
        .into_iter()
        .flat_map(|field| list(&pod.value, field));
    let own = containers.find_map(|status| container(status, since));
    if phase == "Failed" {
        let reason = pod.at("/status/reason").as_str();
        let of_pod = Problem::new(Level::Past, reason.unwrap_or(phase), pod.text("/status/message"), since);
        let found = own.filter(|_| reason.is_none()).unwrap_or(of_pod);
        return Some(Problem {
            level: Level::Past,
            ..found
        });
    }
    let unscheduled = with_status(pod, &["PodScheduled"], "False");
    let reason = if phase == "Running" { "NotReady" } else { "Pending" };
    let waiting = || Problem::new(Level::Waiting, reason, text(ready, "/message"), since);
    Some(unscheduled.or(own).unwrap_or_else(waiting))
}

/// Returns why a container does not run, unless it is starting or has completed.
fn container(status: &Value, since: &str) -> Option<Problem> {
    let name = text(status, "/name");
    let exit = |state: &str| {
        let end = &status[state]["terminated"];
        let code = end["exitCode"].as_i64()?;
        Some(format!(
            "container {name} exited with code {code} ({})",
            text(end, "/reason")
        ))
    };
    let (reason, message) = match text(status, "/state/waiting/reason") {
        "" if number(status, "/state/terminated/exitCode") != 0 => {
            (text(status, "/state/terminated/reason"), exit("state")?)
        }
        "" | "ContainerCreating" | "PodInitializing" => return None,
        reason => {
            let last = exit("lastState").filter(|_| reason == "CrashLoopBackOff");
            let (image, why) = (text(status, "/image"), text(status, "/state/waiting/message"));
            (
                reason,
                last.unwrap_or_else(|| format!("container {name} ({image}): {why}")),
            )
        }
    };
    Some(Problem::new(Level::Wrong, reason, &message, since))
}

fn node(node: &Doc) -> Option<Problem> {
    let ready = node.condition("Ready");
    if ready["status"] != "True" {
        let (message, since) = (text(ready, "/message"), text(ready, "/lastTransitionTime"));
        return Some(Problem::new(Level::Wrong, "NotReady", message, since));
    }
    let types = ["MemoryPressure", "DiskPressure", "PIDPressure", "NetworkUnavailable"];
    with_status(node, &types, "True")
}

fn workload(doc: &Doc) -> Option<Problem> {
    let (wanted, ready) = match doc.built_in_kind() {
        "DaemonSet" => ("/status/desiredNumberScheduled", "/status/numberReady"),
        _ => ("/spec/replicas", "/status/readyReplicas"),
    };
    let (wanted, ready) = (number(&doc.value, wanted), number(&doc.value, ready));
    let failure = with_status(doc, &["ReplicaFailure"], "True");
    failure
        .or_else(|| with_status(doc, &["Progressing"], "False"))
        .or_else(|| {
            let message = format!("{ready} of {wanted} pods are ready");
            (ready < wanted).then(|| Problem::new(Level::Waiting, "Unavailable", &message, ""))
        })
}

fn claim(claim: &Doc) -> Option<Problem> {
    match claim.text("/status/phase") {
        "Lost" => Some(Problem::new(Level::Wrong, "Lost", "the claim's volume is gone", "")),
        // A claim may wait for its first pod for any time.
        "Pending" => Some(Problem::new(
            Level::Waiting,
            "Pending",
            "the claim has no volume yet",
            "",
        )),
        _ => None,
    }
}

fn plugin(plugin: &Doc) -> Option<Problem> {
    if plugin.text("/status/phase") == "Failed" {
        return Some(Problem::new(Level::Wrong, "Failed", plugin.text("/status/message"), ""));
    }
    with_status(plugin, &["PullFailed", "Throttled", "ObjectsSetAside"], "True")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of_pod(status: Value) -> Option<(Level, String)> {
        let pod = Doc::new(json!({"apiVersion": "v1", "kind": "Pod", "status": status})).unwrap();
        of(&pod).map(|problem| (problem.level, format!("{}: {}", problem.reason, problem.message)))
    }

    #[test]
    fn a_start_is_not_wrong_but_a_crash_is() {
        let waiting = |reason: &str| {
            of_pod(
                json!({"phase": "Pending", "containerStatuses": [{"name": "c", "state": {"waiting": {"reason": reason}},
                "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}}]}),
            )
        };
        assert_eq!(waiting("ContainerCreating").unwrap().0, Level::Waiting);
        let crash = "CrashLoopBackOff: container c exited with code 137 (OOMKilled)";
        assert_eq!(waiting("CrashLoopBackOff"), Some((Level::Wrong, crash.to_owned())));
    }

    #[test]
    fn pods_that_are_ready_or_complete_have_no_problem() {
        assert_eq!(of_pod(json!({"phase": "Succeeded"})), None);
        let ready = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
        assert_eq!(of_pod(ready), None);
        let evicted = json!({"phase": "Failed", "reason": "Evicted", "message": "no memory"});
        assert_eq!(of_pod(evicted), Some((Level::Past, "Evicted: no memory".to_owned())));
    }
}
