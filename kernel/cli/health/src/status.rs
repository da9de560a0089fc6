//! The problem that an object's own status shows.
mod custom;
mod pod;
pub mod trial;
mod workload;

pub use pod::last_line;
pub use workload::{BLOCKED_BY_JOB, wanted_pods};

use super::{Problem, Severity, TERMINATING, restrictions, versions};
use sampan_api::{
    plugin::ROLLED_BACK,
    views::{
        AcmeConfiguration, AuthorityRotation, Cluster, Event, Maintenance, MaintenanceStatus, Member, PersistentVolume,
        PersistentVolumeClaim, Plugin, Service, ServiceSpec, VolumeAttachment, VolumeError, VolumeSnapshot,
        VolumeSnapshotError,
    },
};
use sampan_kinds::event::last_seen;
use sampan_manifests::doc::{AnyObject, Doc};
use serde_json::Value;

/// The condition of a namespace that names the finalizers of its objects.
const HELD_CONTENT: &str = "NamespaceFinalizersRemaining";

/// Returns an object's most important problem.
pub fn of(doc: &Doc) -> Option<Problem> {
    deletion(doc.object())
        .or_else(|| of_kind(doc))
        .or_else(|| restrictions::failing_open(doc))
        .or_else(|| versions::outdated(doc))
}

/// Returns the problem of a custom object.
pub fn of_custom(value: &Value) -> Option<Problem> {
    let object = AnyObject::new(value);
    deletion(object).or_else(|| custom::of(object))
}

/// - Problem of workloads: The workload or a metric of an autoscaler is missing.
/// - Problem of extensions of the API: An APIService is not available, or the names of a CustomResourceDefinition are refused.
fn of_kind(doc: &Doc) -> Option<Problem> {
    let value = &doc.value;
    match doc.built_in_kind() {
        "Pod" => pod::of(doc),
        "Node" => node(doc),
        "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" | "DaemonSet" => workload::of(doc),
        "Job" => workload::job(doc),
        "CronJob" => workload::cron_job(doc),
        "HorizontalPodAutoscaler" => Problem::with_status(doc, &["AbleToScale", "ScalingActive"], "False")
            .filter(|problem| problem.reason != "ScalingDisabled"),
        "Service" => service(doc),
        "PersistentVolumeClaim" => claim(doc),
        "PersistentVolume" => volume(PersistentVolume::new(value)),
        "VolumeAttachment" => attachment(VolumeAttachment::new(value)),
        "VolumeSnapshot" => snapshot(VolumeSnapshot::new(value)),
        "APIService" => Problem::with_status(doc, &["Available"], "False"),
        "CustomResourceDefinition" => Problem::with_status(doc, &["NamesAccepted", "Established"], "False"),
        "Plugin" => plugin(doc),
        "AcmeConfiguration" => acme_account(doc),
        "Cluster" => rotation(Cluster::new(value)),
        "Maintenance" => maintenance(Maintenance::new(value)),
        "Member" => member(Member::new(value)),
        "Event" => warning(Event::new(value)),
        "" => custom::of(doc.object()),
        _ => None,
    }
}

/// - Problem of any object: The object still exists two minutes after its `deletionTimestamp` (`Terminating`).
fn deletion(object: AnyObject<'_>) -> Option<Problem> {
    let deadline = object.metadata().deletion_timestamp()?;
    let finalizers = object.metadata().finalizers();
    let held = object.condition(HELD_CONTENT);

    let message = if !finalizers.is_empty() {
        format!("its deletion waits for {}", finalizers.join(","))
    } else if held.status() == "True" {
        held.message().to_owned()
    } else if let Some(seconds @ 1..) = object.metadata().deletion_grace_period_seconds() {
        format!("its containers are stopping, with a grace period of {seconds} s")
    } else {
        "it is being deleted".to_owned()
    };
    Some(Problem::new(Severity::Waiting, TERMINATING, &message, deadline))
}

fn warning(event: Event<'_>) -> Option<Problem> {
    let is_warning = event.type_() == "Warning";
    is_warning.then(|| {
        Problem::new(
            Severity::Wrong,
            event.reason(),
            event.message(),
            last_seen(event.json()),
        )
    })
}

/// - Problem of servers: The server cannot change its encryption key (`EncryptionFailed`), or cannot write its audit log
///   (`AuditLogFailed`).
fn member(member: Member<'_>) -> Option<Problem> {
    let status = member.status();
    let problem = |reason: &str, why: &str| (!why.is_empty()).then(|| Problem::wrong(reason, why));
    problem("EncryptionFailed", status.encryption().problem())
        .or_else(|| problem("AuditLogFailed", status.audit_problem()))
}

/// - Problem of nodes: `sampan maintain` or `sampan upgrade` has stopped at a failure (`MaintenanceFailed`). See
///   docs/operations/patching.md.
fn maintenance(maintenance: Maintenance<'_>) -> Option<Problem> {
    let status = maintenance.status();
    let is_upgrade = !maintenance.spec().task().files().is_empty();
    let command = if is_upgrade { "upgrade" } else { "maintain" };
    let message = if maintenance.spec().cancelled() == Some(true) {
        status.message().to_owned()
    } else {
        format!("{}: run `sampan {command}` with --resume or --cancel", status.message())
    };
    (status.phase() == MaintenanceStatus::PHASE_FAILED).then(|| Problem::wrong("MaintenanceFailed", &message))
}

/// - Problem of servers: A rotation of the authority is unfinished (`RotationUnfinished`). See docs/operations/authority.md.
fn rotation(cluster: Cluster<'_>) -> Option<Problem> {
    let rotation = cluster.status().authority();
    let step = rotation.step();
    if !rotation.has(AuthorityRotation::STEP) || step == "Done" {
        return None;
    }

    let message = format!(
        "the rotation of the authority is at the step {step}. Until `sampan certificate rotate-authority` completes it, the old \
         key gives access, and no server can join"
    );
    Some(Problem::wrong("RotationUnfinished", &message))
}

/// - Problem of nodes: The node is `NotReady`, is under pressure, or has no network.
fn node(node: &Doc) -> Option<Problem> {
    let ready = node.object().condition("Ready");
    if ready.status() != "True" {
        let since = ready.last_transition_time().unwrap_or_default();
        return Some(Problem::new(Severity::Wrong, "NotReady", ready.message(), since));
    }

    let types = [
        "MemoryPressure",
        "DiskPressure",
        "PIDPressure",
        "NetworkUnavailable",
        "NetworkDegraded",
    ];
    Problem::with_status(node, &types, "True")
}

fn pending(doc: &Doc, message: &str) -> Problem {
    Problem::new(Severity::Waiting, "Pending", message, doc.object().created())
}

/// - Problem of the network: The load balancer of a Service gets no address (`Pending`).
fn service(doc: &Doc) -> Option<Problem> {
    let service = Service::new(&doc.value);
    let is_balancer = service.spec().type_() == ServiceSpec::TYPE_LOAD_BALANCER;
    let waits = is_balancer && service.status().load_balancer().ingress().is_empty();
    waits.then(|| pending(doc, "the load balancer has no address"))
}

/// - Problem of the network: ACME is enabled, but the cluster cannot register at the authority (`RegistrationFailed`).
fn acme_account(doc: &Doc) -> Option<Problem> {
    let message = AcmeConfiguration::new(&doc.value).status().message();
    (!message.is_empty()).then(|| Problem::wrong("RegistrationFailed", message))
}

/// - Problem of storage: The volume of a claim is `Lost`, cannot be expanded, or cannot be modified (`Infeasible`).
/// - Problem of storage: A claim stays `Pending`. One that waits for its first pod (`WaitForFirstConsumer`) is no problem.
fn claim(doc: &Doc) -> Option<Problem> {
    let status = PersistentVolumeClaim::new(&doc.value).status();
    let errors = ["ControllerResizeError", "NodeResizeError", "ModifyVolumeError"];
    match status.phase() {
        "Lost" => Some(Problem::wrong("Lost", "the claim's volume is gone")),
        "Pending" => Some(pending(doc, "the claim has no volume yet")),
        _ if status.modify_volume_status()["status"] == "Infeasible" => Some(Problem::wrong(
            "Infeasible",
            "the volume cannot get the attributes that the claim asks for",
        )),
        _ => Problem::with_status(doc, &errors, "True"),
    }
}

/// - Problem of storage: A volume, its attachment or a snapshot of it has `Failed`.
fn volume(volume: PersistentVolume<'_>) -> Option<Problem> {
    let status = volume.status();
    (status.phase() == "Failed").then(|| Problem::wrong("Failed", status.message()))
}

fn failed_at(time: Option<&str>, message: &str) -> Problem {
    Problem::new(Severity::Wrong, "Failed", message, time.unwrap_or_default())
}

fn attachment(attachment: VolumeAttachment<'_>) -> Option<Problem> {
    let error = attachment.status().attach_error();
    error
        .has(VolumeError::MESSAGE)
        .then(|| failed_at(error.time(), error.message()))
}

fn snapshot(snapshot: VolumeSnapshot<'_>) -> Option<Problem> {
    if snapshot.status().ready_to_use() == Some(true) {
        return None;
    }

    let error = snapshot.status().error();
    if error.has(VolumeSnapshotError::MESSAGE) {
        return Some(failed_at(error.time(), error.message()));
    }

    // The copy of a large volume may take any time.
    Some(Problem::new(
        Severity::Waiting,
        "Pending",
        "the snapshot is not ready to use",
        "",
    ))
}

/// - Problem of plugins: The plugin has `Failed`, or cannot be pulled (`PullFailed`), loaded or activated.
/// - Problem of plugins: A controller tries a read or write that its grants do not allow (`AccessDenied`).
/// - Problem of plugins: A controller writes too much (`Throttled`).
/// - Problem of plugins: A controller skips objects after repeated failures (`ObjectsSetAside`).
/// - Problem of plugins: The plugin was rolled back, although its manifest says that it should be active.
fn plugin(doc: &Doc) -> Option<Problem> {
    let plugin = Plugin::new(&doc.value);
    if plugin.status().phase() == "Failed" {
        return Some(Problem::wrong("Failed", plugin.status().message()));
    }

    // Without `spec.rolledBack`, a rollback has changed the mode, so the plugin is no longer wanted.
    let spec = plugin.spec();
    let rolled_back = Problem::with_status(doc, &[ROLLED_BACK], "True").filter(|_| spec.rolled_back() == Some(true));
    let activating = Problem::with_status(doc, &["Active"], "False").filter(|_| spec.mode() == "Active");

    let problems = ["PullFailed", "AccessDenied", "Throttled", "ObjectsSetAside"];
    Problem::with_status(doc, &problems, "True")
        .or(rolled_back)
        .or(activating.map(|problem| problem.at(Severity::Waiting)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of_pod(status: Value) -> Option<(Severity, String)> {
        let pod = Doc::new(json!({"apiVersion": "v1", "kind": "Pod", "status": status})).unwrap();
        of(&pod).map(|problem| (problem.severity, format!("{}: {}", problem.reason, problem.message)))
    }

    #[test]
    fn a_start_is_not_wrong_but_a_crash_is() {
        let waiting = |reason: &str| {
            of_pod(
                json!({"phase": "Pending", "containerStatuses": [{"name": "c", "state": {"waiting": {"reason": reason}},
                "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}}}]}),
            )
        };
        assert_eq!(waiting("ContainerCreating").unwrap().0, Severity::Waiting);
        let crash = "CrashLoopBackOff: container c exited with code 137 (OOMKilled)";
        assert_eq!(waiting("CrashLoopBackOff"), Some((Severity::Wrong, crash.to_owned())));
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
        assert_eq!(of_pod(evicted), Some((Severity::Past, "Evicted: no memory".to_owned())));
    }
}
