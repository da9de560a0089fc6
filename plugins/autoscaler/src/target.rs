//! The object that an autoscaler scales, and its pods.
use crate::text;
use sampan_sdk::{
    controller::{Key, Object, Query, Snapshot},
    serde_json::json,
};

pub const DEPLOYMENTS: &str = "deployments.apps";
pub const REPLICA_SETS: &str = "replicasets.apps";
pub const STATEFUL_SETS: &str = "statefulsets.apps";
pub const CONTROLLERS: &str = "replicationcontrollers";

/// The fields to read of each pod.
const POD: &[&str] = &[
    "metadata",
    "spec.containers",
    "spec.initContainers",
    "status.phase",
    "status.startTime",
    "status.conditions",
];

pub struct Target<'a> {
    pub object: Object,
    /// `spec.replicas`
    pub replicas: i64,
    snapshot: &'a dyn Snapshot,
}

impl<'a> Target<'a> {
    /// Returns the target of an autoscaler, or why it cannot be scaled.
    pub fn of(autoscaler: &Object, snapshot: &'a dyn Snapshot) -> Result<Self, String> {
        let reference = &autoscaler.spec()["scaleTargetRef"];
        let name = text(&reference["name"]);
        let resource = match text(&reference["kind"]) {
            "Deployment" => DEPLOYMENTS,
            "ReplicaSet" => REPLICA_SETS,
            "StatefulSet" => STATEFUL_SETS,
            "ReplicationController" => CONTROLLERS,
            other => return Err(format!("a {other} has no replicas: correct spec.scaleTargetRef")),
        };
        let object = snapshot.get(&Key::new(resource, &autoscaler.key.namespace, name));
        let object = object
            .ok_or_else(|| format!("{resource} \"{name}\" not found: create it, or correct spec.scaleTargetRef"))?;
        let replicas = object.spec_number("/replicas", 1);
        Ok(Target {
            object,
            replicas,
            snapshot,
        })
    }

    /// Returns the selected pods that are neither terminating nor ended.
    pub fn pods(&self) -> Vec<Object> {
        let mut selector = self.object.spec()["selector"].clone();
        if self.object.key.resource == CONTROLLERS {
            selector = json!({"matchLabels": selector});
        }
        let query = Query::in_namespace("pods", &self.object.key.namespace);
        let mut pods = self
            .snapshot
            .list(&query.matching_labels(&selector["matchLabels"]).only(POD));
        pods.retain(|pod| {
            pod.matches(&selector) && !pod.is_deleting() && !matches!(pod.phase(), "Failed" | "Succeeded")
        });
        pods
    }
}
