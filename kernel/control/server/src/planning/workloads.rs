//! Reads pods and their workloads for a plan: which workload a pod belongs to, and how many pods a workload wants.
use sampan_api::{
    Key, Object, OwnerReference, definition, kinds,
    pod_model::{conditions, is_finished},
    views::{DaemonSetStatus, DeploymentSpec, DeploymentStatus, JobStatus, PodStatus, StatefulSetStatus},
};
use sampan_state::Snapshot;
use serde_json::Value;

/// The built-in resources that keep a number of pods.
pub const RESOURCES: [&str; 6] = [
    "deployments.apps",
    "replicasets.apps",
    "replicationcontrollers",
    "statefulsets.apps",
    "daemonsets.apps",
    "jobs.batch",
];

/// Returns whether a pod counts for its workload: it is not terminating, and has not ended.
pub fn is_running(pod: &Object) -> bool {
    pod.metadata.deletion_timestamp.is_none() && !is_finished(PodStatus::new(&pod.field_value("status")).phase())
}

pub fn is_ready(pod: &Object) -> bool {
    pod.metadata.deletion_timestamp.is_none() && conditions::is_true(&pod.field_value("status"), "Ready")
}

/// Returns the number of pods that a workload wants; `None` for a kind that does not say so.
pub fn desired(workload: &Object) -> Option<i64> {
    match workload.kind.as_str() {
        // A DaemonSet does not say so before its controller has counted the nodes.
        "DaemonSet" => workload.field_value("status")[DaemonSetStatus::DESIRED_NUMBER_SCHEDULED].as_i64(),
        "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" => {
            Some(DeploymentSpec::new(&workload.field_value("spec")).replicas())
        }
        _ => None,
    }
}

/// Returns the number of pods that have the workload's latest template, if its kind has rollouts.
pub fn updated(workload: &Object) -> Option<i64> {
    let status = || workload.field_value("status");
    match workload.kind.as_str() {
        "DaemonSet" => Some(DaemonSetStatus::new(&status()).updated_number_scheduled()),
        "Deployment" => Some(DeploymentStatus::new(&status()).updated_replicas()),
        "StatefulSet" => Some(StatefulSetStatus::new(&status()).updated_replicas()),
        _ => None,
    }
}

/// Returns whether the controller of an object in [`RESOURCES`] has pods to create or to replace.
pub fn is_unfinished(workload: &Object) -> bool {
    let status = workload.field_value("status");
    let Some(desired) = desired(workload) else {
        let has_ended = ["Complete", "Failed"]
            .iter()
            .any(|kind| conditions::is_true(&status, kind));
        return !has_ended && JobStatus::new(&status).active() == 0;
    };
    count(&status) != desired || updated(workload).is_some_and(|updated| updated != desired)
}

/// Returns whether an object is a workload with fewer pods than it wants.
pub fn lacks_pods(object: &Object) -> bool {
    desired(object).is_some_and(|desired| count(&object.field_value("status")) < desired)
}

/// Returns the pods that the status of any kind of workload counts.
fn count(status: &Value) -> i64 {
    let counts = [
        &status[DeploymentStatus::REPLICAS],
        &status[DaemonSetStatus::CURRENT_NUMBER_SCHEDULED],
    ];
    counts.into_iter().find_map(Value::as_i64).unwrap_or(0)
}

/// Returns the key of an owner, if its kind is known.
pub fn key_of(owner: &OwnerReference, namespace: &str, state: &Snapshot) -> Option<Key> {
    let key =
        |resource: &str, is_namespaced| Key::new(resource, if is_namespaced { namespace } else { "" }, &owner.name);
    if let Ok(kind) = kinds::of_manifest(&owner.api_version, &owner.kind) {
        return Some(key(kind.resource, kind.namespaced));
    }
    let mut custom = state.custom_kinds_in(definition::group_of(&owner.api_version));
    let kind = custom.find(|kind| kind.definition.names.kind == owner.kind)?;
    Some(key(&kind.resource, kind.definition.is_namespaced()))
}

/// Returns the workload that an object belongs to, which for a pod without a controller is that pod. Users know a ReplicaSet by
/// its Deployment and a Job by its CronJob. Owners are looked up in each of `states` in turn, since they may be new or deleted.
pub fn of(key: &Key, object: &Object, states: [&Snapshot; 2]) -> Key {
    let is_part = matches!(&*key.resource, "pods" | "replicasets.apps" | "jobs.batch");
    let owner = object.metadata.controller().filter(|_| is_part);
    let owner = owner.filter(|owner| key.resource == "pods" || matches!(&*owner.kind, "Deployment" | "CronJob"));
    let Some(owner) = owner.and_then(|owner| states.iter().find_map(|state| key_of(owner, &key.namespace, state)))
    else {
        return key.clone();
    };
    match states.iter().find_map(|state| state.get(&owner)) {
        Some(object) if owner.resource != "pods" => of(&owner, &object, states),
        _ => owner,
    }
}
