//! The problem that an object's own status shows.
use super::{Level, Problem, TERMINATING, UNAVAILABLE};
use sampan_api::{plugin::ROLLED_BACK, rpc};
use sampan_kinds::{client_rules::of_cni_policy, event::last_seen};
use sampan_manifests::doc::{Doc, condition, is_true, list, number, text, texts};
use serde_json::Value;

/// The condition of a namespace that names the finalizers of its objects.
const HELD_CONTENT: &str = "NamespaceFinalizersRemaining";

/// The characters that are shown of the last line of a container's termination message or log.
const MAX_LAST_WORDS: usize = 300;

/// Returns an object's most important problem.
pub fn of(doc: &Doc) -> Option<Problem> {
    deletion(&doc.value)
        .or_else(|| match doc.built_in_kind() {
            "Pod" => pod(doc),
            "Node" => node(doc),
            "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" => workload(doc),
            "Job" => job(doc),
            "CronJob" => cron_job(doc),
            "HorizontalPodAutoscaler" => with_status(doc, &["AbleToScale", "ScalingActive"], "False")
                .filter(|problem| problem.reason != "ScalingDisabled"),
            "Service" => service(doc),
            "PersistentVolumeClaim" => claim(doc),
            "PersistentVolume" => failed(doc),
            "VolumeAttachment" => error(doc, "/status/attachError"),
            "VolumeSnapshot" if doc.at("/status/readyToUse") != true => {
                // The copy of a large volume may take any time.
                let waiting = Problem::new(Level::Waiting, "Pending", "the snapshot is not ready to use", "");
                error(doc, "/status/error").or(Some(waiting))
            }
            "APIService" => with_status(doc, &["Available"], "False"),
            "CustomResourceDefinition" => with_status(doc, &["NamesAccepted", "Established"], "False"),
            "Plugin" => plugin(doc),
            "Cluster" => rotation(doc),
            "Member" => member(doc),
            "Event" if doc.text("/type") == "Warning" => {
                let (reason, message) = (doc.text("/reason"), doc.text("/message"));
                Some(Problem::new(Level::Wrong, reason, message, last_seen(&doc.value)))
            }
            "" => of_custom(&doc.value),
            _ => None,
        })
        .or_else(|| super::restrictions::failing_open(doc))
        .or_else(|| super::versions::outdated(doc))
}

/// Returns the problem of a custom object, by the conditions that are usual among operators.
pub fn of_custom(object: &Value) -> Option<Problem> {
    let all = |names: &'static [&str]| names.iter().map(|name| condition(object, name));
    let failure = all(&["Stalled", "Degraded", "Failed"]).find(|found| found["status"] == "True");
    let unmet = all(&["Ready", "Available"]).find(|found| found.is_object() && found["status"] != "True");
    let refusal = all(&["Accepted", "Programmed", "Synced", "Healthy"]).find(|found| found["status"] == "False");
    // The Gateway API has the conditions of a route under each of its Gateways, and those of a Gateway also under each listener.
    let parts = ["/status/parents", "/status/ancestors", "/status/listeners"].map(|field| list(object, field));
    let mut of_parts = parts.into_iter().flatten().flat_map(|part| list(part, "/conditions"));
    let of_part = of_parts
        .find(|found| ["Accepted", "ResolvedRefs"].contains(&text(found, "/type")) && found["status"] == "False");
    let found = failure.or(unmet).or(refusal).or(of_part);
    let certificate = all(&["sampan.dev/CertificateProblem"]).find(|found| found["status"] == "True");
    let unenforced = of_cni_policy(text(object, "/apiVersion"), text(object, "/kind"));
    deletion(object)
        .or_else(|| unenforced.map(|why| Problem::wrong("NotEnforced", &why)))
        .or_else(|| super::volume_backups::failure(object))
        .or_else(|| certificate.map(Problem::of_condition))
        .or_else(|| found.map(|found| Problem::of_condition(found).at(Level::Waiting)))
        .or_else(|| unserved(object))
}

/// Returns a problem for a Gateway or a route that no controller has taken up.
fn unserved(object: &Value) -> Option<Problem> {
    text(object, "/apiVersion").strip_prefix("gateway.networking.k8s.io/")?;
    let message = match text(object, "/kind") {
        "Gateway" if condition(object, "Accepted")["status"] != "True" => {
            "no controller has accepted it: check its gatewayClassName"
        }
        kind if kind.ends_with("Route") && list(object, "/status/parents").is_empty() => {
            "no Gateway serves it: check its parentRefs"
        }
        _ => return None,
    };
    Some(Problem::new(
        Level::Waiting,
        "NotServed",
        message,
        text(object, "/metadata/creationTimestamp"),
    ))
}

fn member(member: &Doc) -> Option<Problem> {
    let problem = |field: &str, reason: &str| {
        let why = member.text(field);
        (!why.is_empty()).then(|| Problem::wrong(reason, why))
    };
    problem("/status/encryption/problem", "EncryptionFailed")
        .or_else(|| problem("/status/auditProblem", "AuditLogFailed"))
}

fn rotation(cluster: &Doc) -> Option<Problem> {
    let step = cluster.at("/status/authority/step").as_str()?;
    let message = format!(
        "the rotation of the authority is at the step {step}. Until `sampan certificate rotate-authority` completes it, the old \
         key gives access, and no server can join"
    );
    (step != "Done").then(|| Problem::wrong("RotationUnfinished", &message))
}

fn deletion(object: &Value) -> Option<Problem> {
    let deadline = object["metadata"]["deletionTimestamp"].as_str()?;
    let message = match list(object, "/metadata/finalizers") {
        [] if is_true(object, HELD_CONTENT) => text(condition(object, HELD_CONTENT), "/message").to_owned(),
        [] => "it is being deleted".to_owned(),
        _ => format!("its deletion waits for {}", texts(object, "/metadata/finalizers")),
    };
    Some(Problem::new(Level::Waiting, TERMINATING, &message, deadline))
}

fn failed(doc: &Doc) -> Option<Problem> {
    (doc.text("/status/phase") == "Failed").then(|| Problem::wrong("Failed", doc.text("/status/message")))
}

fn error(doc: &Doc, field: &str) -> Option<Problem> {
    let error = doc.at(field);
    Some(Problem::new(
        Level::Wrong,
        "Failed",
        error["message"].as_str()?,
        text(error, "/time"),
    ))
}

fn pending(doc: &Doc, message: &str) -> Problem {
    Problem::new(
        Level::Waiting,
        "Pending",
        message,
        doc.text("/metadata/creationTimestamp"),
    )
}

/// Returns the first of these conditions that has the status.
fn with_status(doc: &Doc, types: &[&str], status: &str) -> Option<Problem> {
    let mut conditions = types.iter().map(|name| doc.condition(name));
    let found = conditions.find(|condition| condition["status"] == status);
    found.map(Problem::of_condition)
}

fn pod(pod: &Doc) -> Option<Problem> {
    let ready = pod.condition("Ready");
    let phase = pod.text("/status/phase");
    if phase == "Succeeded" {
        return None;
    }
    if ready["status"] == "True" {
        return with_status(pod, &["PodResizePending"], "True");
    }
    let since = ready["lastTransitionTime"].as_str();
    let since = since.unwrap_or(pod.text("/metadata/creationTimestamp"));
    let mut containers = ["/status/initContainerStatuses", "/status/containerStatuses"]
        .into_iter()
        .flat_map(|field| list(&pod.value, field));
    let own = containers.find_map(|status| container(pod, status, since));
    if phase == "Failed" {
        let reason = pod.at("/status/reason").as_str();
        let of_pod = Problem::new(Level::Past, reason.unwrap_or(phase), pod.text("/status/message"), since);
        let found = own.filter(|_| reason.is_none()).unwrap_or(of_pod);
        return Some(found.at(Level::Past));
    }
    let unscheduled = with_status(pod, &["PodScheduled"], "False");
    let reason = if phase == "Running" { "NotReady" } else { "Pending" };
    let waiting = || Problem::new(Level::Waiting, reason, text(ready, "/message"), since);
    Some(unscheduled.or(own).unwrap_or_else(waiting))
}

/// Returns the last line of a text that a container has written, fit for a terminal.
pub fn last_line(text: &str) -> Option<String> {
    let line = text.lines().rfind(|line| !line.trim().is_empty())?;
    Some(line.chars().filter(|c| !c.is_control()).take(MAX_LAST_WORDS).collect())
}

/// Returns why a container does not run, unless it is starting or has completed.
fn container(pod: &Doc, status: &Value, since: &str) -> Option<Problem> {
    let name = text(status, "/name");
    let exit = |reason: &str, state: &str| {
        let end = &status[state]["terminated"];
        let message = format!(
            "container {name} exited with code {} ({})",
            end["exitCode"].as_i64()?,
            text(end, "/reason")
        );
        let mut problem = Problem::new(Level::Wrong, reason, &message, since);
        match last_line(text(end, "/message")) {
            Some(words) => problem.message = format!("{message}: {words}"),
            None if end["reason"] == "OOMKilled" => {}
            None => {
                problem.log = Some(Box::new(rpc::LogsRequest {
                    namespace: pod.namespace().to_owned(),
                    pod: pod.name().to_owned(),
                    container: name.to_owned(),
                    container_id: text(end, "/containerID").to_owned(),
                    tail: Some(3),
                    ..rpc::LogsRequest::default()
                }));
            }
        }
        Some(problem)
    };
    match text(status, "/state/waiting/reason") {
        "" if number(status, "/state/terminated/exitCode") != 0 => {
            exit(text(status, "/state/terminated/reason"), "state")
        }
        "" | "ContainerCreating" | "PodInitializing" => None,
        reason => exit(reason, "lastState")
            .filter(|_| reason == "CrashLoopBackOff")
            .or_else(|| {
                let (image, why) = (text(status, "/image"), text(status, "/state/waiting/message"));
                Some(Problem::new(
                    Level::Wrong,
                    reason,
                    &format!("container {name} ({image}): {why}"),
                    since,
                ))
            }),
    }
}

fn node(node: &Doc) -> Option<Problem> {
    let ready = node.condition("Ready");
    if ready["status"] != "True" {
        let (message, since) = (text(ready, "/message"), text(ready, "/lastTransitionTime"));
        return Some(Problem::new(Level::Wrong, "NotReady", message, since));
    }
    let types = [
        "MemoryPressure",
        "DiskPressure",
        "PIDPressure",
        "NetworkUnavailable",
        "NetworkDegraded",
    ];
    with_status(node, &types, "True")
}

/// Returns the number of pods that a workload wants now.
pub fn wanted_pods(doc: &Doc) -> i64 {
    let count = |field| number(&doc.value, field);
    let is_over = || {
        ["Complete", "SuccessCriteriaMet", "Failed"]
            .iter()
            .any(|name| is_true(&doc.value, name))
    };
    match doc.built_in_kind() {
        "DaemonSet" => count("/status/desiredNumberScheduled"),
        "Job" if doc.at("/spec/suspend") == true || is_over() => 0,
        "Job" => match doc.at("/spec/completions").as_i64() {
            Some(all) => count("/spec/parallelism").min(all.saturating_sub(count("/status/succeeded"))),
            None if count("/status/succeeded") > 0 => 0,
            None => count("/spec/parallelism"),
        },
        _ => count("/spec/replicas"),
    }
}

/// Returns a problem if a field of the status counts fewer pods than are wanted.
fn too_few(doc: &Doc, field: &str, state: &str) -> Option<Problem> {
    let (count, wanted) = (doc.value["status"][field].as_i64().unwrap_or(0), wanted_pods(doc));
    (count < wanted).then(|| {
        Problem::new(
            Level::Waiting,
            UNAVAILABLE,
            &format!("{count} of {wanted} pods are {state}"),
            "",
        )
    })
}

fn workload(doc: &Doc) -> Option<Problem> {
    let failure = with_status(doc, &["ReplicaFailure"], "True").or_else(|| with_status(doc, &["Progressing"], "False"));
    let (ready, updated) = match doc.built_in_kind() {
        "DaemonSet" if doc.text("/spec/updateStrategy/type") == "OnDelete" => ("numberReady", None),
        "DaemonSet" => ("numberReady", Some("updatedNumberScheduled")),
        "Deployment" if doc.at("/spec/paused") != true => ("readyReplicas", Some("updatedReplicas")),
        "StatefulSet" if rolls_all_pods(doc) => ("readyReplicas", Some("updatedReplicas")),
        _ => ("readyReplicas", None),
    };
    failure
        .or_else(|| too_few(doc, ready, "ready"))
        .or_else(|| too_few(doc, updated?, "up to date"))
        .or_else(|| unobserved(doc))
}

/// Returns whether a StatefulSet is amid a rollout that is to reach all its pods.
fn rolls_all_pods(set: &Doc) -> bool {
    set.text("/spec/updateStrategy/type") != "OnDelete"
        && number(&set.value, "/spec/updateStrategy/rollingUpdate/partition") == 0
        && set.at("/status/currentRevision") != set.at("/status/updateRevision")
}

/// Returns a problem while the counts in a workload's status are about an earlier spec.
fn unobserved(doc: &Doc) -> Option<Problem> {
    let is_behind = number(&doc.value, "/status/observedGeneration") < number(&doc.value, "/metadata/generation");
    is_behind.then(|| {
        Problem::new(
            Level::Waiting,
            UNAVAILABLE,
            "its controller has not seen the latest change",
            "",
        )
    })
}

fn job(job: &Doc) -> Option<Problem> {
    // `active` also counts pods whose creation was refused.
    with_status(job, &["Failed", "FailureTarget"], "True").or_else(|| too_few(job, "ready", "ready"))
}

fn cron_job(cron: &Doc) -> Option<Problem> {
    let (reason, time) = (
        cron.text("/status/lastSkipped/reason"),
        cron.text("/status/lastSkipped/time"),
    );
    let is_missed = reason == "MissSchedule" && cron.at("/spec/suspend") != true;
    is_missed.then(|| Problem::new(Level::Wrong, reason, "the latest Job was not started in time", time))
}

fn service(service: &Doc) -> Option<Problem> {
    let waits =
        service.text("/spec/type") == "LoadBalancer" && list(&service.value, "/status/loadBalancer/ingress").is_empty();
    waits.then(|| pending(service, "the load balancer has no address"))
}

fn claim(claim: &Doc) -> Option<Problem> {
    match claim.text("/status/phase") {
        "Lost" => Some(Problem::wrong("Lost", "the claim's volume is gone")),
        "Pending" => Some(pending(claim, "the claim has no volume yet")),
        _ if claim.text("/status/modifyVolumeStatus/status") == "Infeasible" => Some(Problem::wrong(
            "Infeasible",
            "the volume cannot get the attributes that the claim asks for",
        )),
        _ => with_status(
            claim,
            &["ControllerResizeError", "NodeResizeError", "ModifyVolumeError"],
            "True",
        ),
    }
}

fn plugin(plugin: &Doc) -> Option<Problem> {
    // Without `spec.rolledBack`, a rollback has changed the mode, so the plugin is no longer wanted.
    let rolled_back = with_status(plugin, &[ROLLED_BACK], "True").filter(|_| plugin.at("/spec/rolledBack") == true);
    let activating = with_status(plugin, &["Active"], "False").filter(|_| plugin.text("/spec/mode") == "Active");
    let problems = ["PullFailed", "AccessDenied", "Throttled", "ObjectsSetAside"];
    failed(plugin)
        .or_else(|| with_status(plugin, &problems, "True"))
        .or(rolled_back)
        .or(activating.map(|problem| problem.at(Level::Waiting)))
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
    fn a_crash_has_the_last_line_of_the_termination_message() {
        let end = json!({"exitCode": 128, "reason": "StartError", "message": "first\nno such \u{1b}file\n"});
        let found = of_pod(json!({"containerStatuses": [{"name": "c", "state": {"terminated": end}}]}));
        assert!(found.unwrap().1.ends_with("code 128 (StartError): no such file"));
    }

    #[test]
    fn a_route_has_the_problem_of_any_of_its_gateways() {
        for (status, reason) in [("False", Some("BackendNotFound")), ("True", None)] {
            let condition = json!({"type": "ResolvedRefs", "status": status, "reason": "BackendNotFound"});
            let route = json!({"status": {"parents": [{"conditions": []}, {"conditions": [condition]}]}});
            assert_eq!(of_custom(&route).map(|problem| problem.reason).as_deref(), reason);
        }
    }

    #[test]
    fn a_ready_node_whose_ingress_is_closed_has_a_problem() {
        let conditions = json!([{"type": "Ready", "status": "True"},
            {"type": "NetworkDegraded", "status": "True", "reason": "IngressUnavailable"}]);
        let node = Doc::new(json!({"apiVersion": "v1", "kind": "Node", "status": {"conditions": conditions}}));
        assert_eq!(of(&node.unwrap()).unwrap().reason, "IngressUnavailable");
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
