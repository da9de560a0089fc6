//! The object that an autoscaler scales, and its pods.
use crate::{AUTOSCALERS, formats::Scale};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Query, Snapshot},
    serde_json::json,
    views::{HorizontalPodAutoscalerSpec, LabelSelector, ReplicaSetSpec},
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
    "spec.resources",
    "status.phase",
    "status.startTime",
    "status.conditions",
];

pub struct Target<'a> {
    pub object: Object,
    /// The wanted replicas.
    pub replicas: i64,
    /// The field that has them, as in `.spec.replicas`.
    replicas_path: String,
    selector: Value,
    snapshot: &'a dyn Snapshot,
}

impl<'a> Target<'a> {
    /// Returns the target of an autoscaler, or why it cannot be scaled.
    pub fn of(autoscaler: &Object, snapshot: &'a dyn Snapshot) -> Result<Self, String> {
        let reference = HorizontalPodAutoscalerSpec::new(autoscaler.spec()).scale_target_ref();
        let name = reference.name();
        // The groups of the built-in workloads have no dot.
        if reference.api_version().contains('.') {
            return Self::of_custom(autoscaler, name, snapshot);
        }

        let resource = match reference.kind() {
            "Deployment" => DEPLOYMENTS,
            "ReplicaSet" => REPLICA_SETS,
            "StatefulSet" => STATEFUL_SETS,
            "ReplicationController" => CONTROLLERS,
            other => return Err(format!("a {other} has no replicas: correct spec.scaleTargetRef")),
        };
        let object = snapshot.get(&Key::new(resource, &autoscaler.key.namespace, name));
        let object = object
            .ok_or_else(|| format!("{resource} \"{name}\" not found: create it, or correct spec.scaleTargetRef"))?;

        // All these kinds have both fields.
        let spec = ReplicaSetSpec::new(object.spec());
        let replicas = spec.replicas();
        let mut selector = spec.selector().json().clone();
        if resource == CONTROLLERS {
            selector = json!({"matchLabels": selector});
        }
        Ok(Target {
            object,
            replicas,
            replicas_path: ".spec.replicas".to_owned(),
            selector,
            snapshot,
        })
    }

    /// Returns a custom object, by the server's description of its subresource `scale`. `docs/internals/autoscaling.md` has the format.
    fn of_custom(autoscaler: &Object, name: &str, snapshot: &'a dyn Snapshot) -> Result<Self, String> {
        let namespace = &autoscaler.key.namespace;
        let described = snapshot.get(&Key::new(
            AUTOSCALERS,
            namespace,
            &format!("{}/scale", autoscaler.name()),
        ));
        let mut json = described
            .ok_or("the servers cannot scale custom objects: upgrade them")?
            .json["scale"]
            .take();
        let scale = Scale::new(&json);
        if let Some(problem) = scale.problem() {
            return Err(problem.to_owned());
        }

        let resource = scale.resource();
        let replicas_path = scale.replicas_path().to_owned();
        let object = snapshot.get(&Key::new(resource, namespace, name));
        let object = object.ok_or_else(|| format!("{resource} \"{name}\" cannot be read"))?;
        let replicas = object
            .json
            .pointer(&replicas_path.replace('.', "/"))
            .and_then(Value::as_i64);
        Ok(Target {
            object,
            replicas: replicas.unwrap_or(0),
            replicas_path,
            selector: json["selector"].take(),
            snapshot,
        })
    }

    /// Returns the patch that sets the replicas.
    pub fn patch(&self, replicas: i64) -> Value {
        let names = self.replicas_path.rsplit('.').filter(|name| !name.is_empty());
        names.fold(json!(replicas), |value, name| json!({name: value}))
    }

    /// Returns the selected pods that are neither terminating nor ended.
    pub fn pods(&self) -> Vec<Object> {
        let selector = &self.selector;
        let query = Query::in_namespace("pods", &self.object.key.namespace);
        let mut pods = self.snapshot.list(
            &query
                .matching_labels(LabelSelector::new(selector).match_labels().json())
                .only(POD),
        );
        pods.retain(|pod| pod.matches(selector) && !pod.is_deleting() && !pod.is_finished());
        pods
    }
}
