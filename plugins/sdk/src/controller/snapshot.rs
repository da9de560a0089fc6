//! The state at one revision: the kernel's snapshot, or one in memory for tests.
use super::{Key, LabelRequirement, Object, Operation, Plan, label_selector, plan::merge, read};
use crate::metadata_of;
use object_views::{AnyObject, ObjectMeta, OwnerReference, PodSpec};
use serde_json::{Value, json};

/// A filter for objects. An object must match every field that is set.
///
/// ```
/// use sampan_sdk::{controller::{FakeSnapshot, Query, Snapshot}, serde_json::json};
///
/// let pod = |app, node| json!({
///     "kind": "Pod", "metadata": {"namespace": "shop", "name": app, "labels": {"app": app}}, "spec": {"nodeName": node},
/// });
/// let snapshot = FakeSnapshot::from_json(&json!([pod("web", "a"), pod("db", "b")]));
/// assert_eq!(snapshot.count(&Query::in_namespace("pods", "shop")), 2);
/// assert_eq!(snapshot.count(&Query::all("pods").matching_selector("app in (web,api)").unwrap()), 1);
/// assert_eq!(snapshot.list(&Query::on_node("b").only(&["metadata.name"]))[0].json, json!({"metadata": {"name": "db"}}));
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Query {
    /// `*` matches every resource.
    pub resource: String,
    /// All namespaces if absent.
    pub namespace: Option<String>,
    /// The uid of an owner.
    pub owner: Option<String>,
    /// The node that a pod is bound to.
    pub on_node: Option<String>,
    /// Labels that the object must have.
    pub labels: Vec<(String, String)>,
    /// Further conditions on the labels; [`Query::matching_selector`] adds them.
    pub requirements: Vec<LabelRequirement>,
    /// The fields to read of each object, as in `status.phase`; the others are missing from its JSON. All fields if
    /// empty.
    pub fields: &'static [&'static str],
}

impl Query {
    pub fn all(resource: &str) -> Self {
        Query {
            resource: resource.to_owned(),
            ..Query::default()
        }
    }

    /// Selects the objects of a resource in a namespace.
    pub fn in_namespace(resource: &str, namespace: &str) -> Self {
        Query {
            namespace: Some(namespace.to_owned()),
            ..Query::all(resource)
        }
    }

    /// Selects the objects of a resource that an owner owns.
    pub fn owned(resource: &str, owner: &Object) -> Self {
        Query {
            owner: Some(owner.uid().to_owned()),
            ..Query::all(resource)
        }
    }

    /// Selects the pods that are bound to a node.
    pub fn on_node(node: &str) -> Self {
        Query {
            on_node: Some(node.to_owned()),
            ..Query::all("pods")
        }
    }

    /// Selects only objects with these labels; takes a manifest's `matchLabels`.
    #[must_use]
    pub fn matching_labels(self, labels: &Value) -> Self {
        let label = |(name, value): (&String, &Value)| (name.clone(), value.as_str().unwrap_or_default().to_owned());
        Query {
            labels: labels.as_object().into_iter().flatten().map(label).collect(),
            ..self
        }
    }

    /// Selects only objects whose labels match a selector. It is written as on command lines: `app in (web,api),!canary`,
    /// or `example.com/mirror` for all objects that have this label.
    ///
    /// # Errors
    /// Returns the part of the selector that is malformed.
    pub fn matching_selector(mut self, selector: &str) -> Result<Self, String> {
        self.requirements.extend(label_selector::parse(selector)?);
        Ok(self)
    }

    /// Selects only objects with this value in a field, through an index. Call it after [`Query::matching_labels`].
    ///
    /// A list on the path stands for its items, and a missing field has the empty value. Of the metadata, `uid`,
    /// `deletionTimestamp` and `annotations.NAME` can be named. The condition is sent as a label whose name is the path
    /// after a dot, so a server that does not know such conditions finds nothing.
    ///
    /// ```
    /// use sampan_sdk::{controller::{FakeSnapshot, Query, Snapshot}, serde_json::json, testing::object};
    ///
    /// let pod = object("pods", "web", json!({"containers": [{"image": "nginx"}, {"image": "envoy"}]}));
    /// let snapshot = FakeSnapshot::new(vec![pod]);
    /// assert_eq!(snapshot.count(&Query::all("pods").with_field("spec.containers.image", "envoy")), 1);
    /// assert_eq!(snapshot.count(&Query::all("pods").with_field("spec.nodeName", "")), 1);
    /// assert_eq!(snapshot.count(&Query::all("pods").having_field("spec.nodeName")), 0);
    /// ```
    #[must_use]
    pub fn with_field(mut self, path: &str, value: &str) -> Self {
        self.labels.push((format!(".{path}"), value.to_owned()));
        self
    }

    /// Selects only objects with any value in a field; see [`Query::with_field`].
    #[must_use]
    pub fn having_field(mut self, path: &str) -> Self {
        self.requirements.push(LabelRequirement::Exists(format!(".{path}")));
        self
    }

    /// Reads only these fields of each object. This is much faster for thousands of objects.
    #[must_use]
    pub fn only(self, fields: &'static [&'static str]) -> Self {
        Query { fields, ..self }
    }
}

/// Reads objects at one revision.
///
/// ```
/// use sampan_sdk::{controller::{FakeSnapshot, Key, Query, Snapshot}, serde_json::json, testing::object};
///
/// let snapshot: &dyn Snapshot = &FakeSnapshot::new(vec![object("pods", "web", json!({}))]);
/// assert!(snapshot.get(&Key::new("pods", "default", "web")).is_some());
/// assert!(snapshot.list(&Query::all("services")).is_empty());
/// ```
pub trait Snapshot {
    fn get(&self, key: &Key) -> Option<Object>;
    fn list(&self, query: &Query) -> Vec<Object>;
    fn count(&self, query: &Query) -> usize;
}

/// A snapshot in memory, for tests. Plans can be applied to it.
///
/// ```
/// use sampan_sdk::{controller::{FakeSnapshot, Plan, Query, Snapshot}, serde_json::json};
///
/// let (mut snapshot, mut plan) = (FakeSnapshot::default(), Plan::default());
/// plan.create("pods", "shop", json!({"metadata": {"generateName": "web-"}}));
/// snapshot.apply(&plan);
/// assert_eq!(snapshot.list(&Query::all("pods"))[0].name(), "web-00001");
/// ```
#[derive(Clone, Debug, Default)]
pub struct FakeSnapshot {
    objects: Vec<Object>,
    given: u64,
}

/// The resources of the kinds that tests use.
const RESOURCES: &[(&str, &str)] = &[
    ("Pod", "pods"),
    ("Node", "nodes"),
    ("Namespace", "namespaces"),
    ("ConfigMap", "configmaps"),
    ("Secret", "secrets"),
    ("Deployment", "deployments.apps"),
    ("ReplicaSet", "replicasets.apps"),
    ("ReplicationController", "replicationcontrollers"),
    ("StatefulSet", "statefulsets.apps"),
    ("DaemonSet", "daemonsets.apps"),
    ("ControllerRevision", "controllerrevisions.apps"),
    ("CronJob", "cronjobs.batch"),
    ("Job", "jobs.batch"),
    ("Service", "services"),
    ("Endpoints", "endpoints"),
    ("EndpointSlice", "endpointslices.discovery.k8s.io"),
    ("Ingress", "ingresses.networking.k8s.io"),
    ("PodDisruptionBudget", "poddisruptionbudgets.policy"),
    ("IngressClass", "ingressclasses.networking.k8s.io"),
    ("Cluster", "clusters.sampan.dev"),
    ("EvictionConfiguration", "evictionconfigurations.sampan.dev"),
    ("HorizontalPodAutoscaler", "horizontalpodautoscalers.autoscaling"),
    ("Plugin", "plugins.sampan.dev"),
    ("Maintenance", "maintenances.sampan.dev"),
    ("Member", "members.sampan.dev"),
    ("PersistentVolume", "persistentvolumes"),
    ("PersistentVolumeClaim", "persistentvolumeclaims"),
    ("StorageClass", "storageclasses.storage.k8s.io"),
    ("VolumeAttributesClass", "volumeattributesclasses.storage.k8s.io"),
    ("VolumeSnapshot", "volumesnapshots.snapshot.storage.k8s.io"),
    ("VolumeAttachment", "volumeattachments.storage.k8s.io"),
    ("CSIDriver", "csidrivers.storage.k8s.io"),
];

impl FakeSnapshot {
    pub fn new(objects: Vec<Object>) -> Self {
        FakeSnapshot { objects, given: 0 }
    }

    /// Creates a snapshot from a JSON list of objects.
    pub fn from_json(objects: &Value) -> Self {
        let read = |json: &Value| {
            let kind = AnyObject::new(json).kind();
            let resource = RESOURCES
                .iter()
                .find(|(known, _)| *known == kind)
                .map_or(kind, |(_, resource)| *resource);
            let metadata = metadata_of(json);
            let revision = metadata.resource_version().parse().unwrap_or(1);
            Object::new(
                Key::new(resource, metadata.namespace(), metadata.name()),
                revision,
                json.clone(),
            )
        };
        FakeSnapshot::new(objects.as_array().into_iter().flatten().map(read).collect())
    }

    /// Applies a plan, approximately as the kernel would.
    pub fn apply(&mut self, plan: &Plan) {
        for write in &plan.writes {
            match &write.operation {
                Operation::Create(json) => self.create(&write.key, json),
                Operation::Patch(patch) | Operation::PatchStatus(patch) => {
                    if let Some(object) = self.objects.iter_mut().find(|object| object.key == write.key) {
                        merge(&mut object.json, patch);
                        object.revision += 1;
                        if patch.get("spec").is_some() {
                            object.json[AnyObject::METADATA][ObjectMeta::GENERATION] = json!(object.generation() + 1);
                        }
                        let gone = object.is_deleting() && object.finalizers().is_empty();
                        if gone && object.key.resource != "pods" {
                            self.objects.retain(|object| object.key != write.key);
                        }
                    }
                }
                Operation::Delete => self.objects.retain_mut(|object| {
                    let deleted = object.key == write.key;
                    if deleted && !object.finalizers().is_empty() {
                        object.json[AnyObject::METADATA][ObjectMeta::DELETION_TIMESTAMP] =
                            json!("2026-03-01T12:00:00Z");
                        return true;
                    }
                    !deleted
                }),
            }
        }
    }

    fn create(&mut self, key: &Key, json: &Value) {
        self.given += 1;
        let mut key = key.clone();
        let mut json = json.clone();
        if key.name.is_empty() {
            key.name = format!("{}{:05}", metadata_of(&json).generate_name(), self.given);
        }

        let metadata = json!({"name": key.name, "namespace": key.namespace, "uid": format!("given-{}", self.given),
            "generation": 1, "creationTimestamp": "2026-03-01T12:00:00Z"});
        merge(&mut json[AnyObject::METADATA], &metadata);
        self.objects.push(Object::new(key, 1, json));
    }
}

/// Returns the values at a path, as the kernel reads them for [`Query::with_field`].
fn values_at(json: &Value, path: &str) -> Vec<String> {
    match json {
        Value::Null => Vec::new(),
        Value::Array(items) => items.iter().flat_map(|item| values_at(item, path)).collect(),
        Value::String(text) if path.is_empty() => vec![text.clone()],
        other if path.is_empty() => vec![other.to_string()],
        other => {
            // The name of an annotation may have dots.
            let split = path.split_once('.').filter(|_| other.get(path).is_none());
            let (field, rest) = split.unwrap_or((path, ""));
            values_at(&other[field], rest)
        }
    }
}

/// Returns whether an object meets the conditions of a query on labels and fields.
fn meets(object: &Object, query: &Query) -> bool {
    let has = |(name, value): &(String, String)| match name.strip_prefix('.') {
        Some(path) => {
            let values = values_at(&object.json, path);
            values.contains(value) || (values.is_empty() && value.is_empty())
        }
        None => object.labels().get(name).is_some_and(|label| label == value),
    };
    let is_met = |requirement: &LabelRequirement| match requirement {
        LabelRequirement::Exists(name) if name.starts_with('.') => values_at(&object.json, &name[1..])
            .iter()
            .any(|value| !value.is_empty()),
        other => label_selector::is_met(other, object.labels()),
    };
    query.labels.iter().all(has) && query.requirements.iter().all(is_met)
}

impl Snapshot for FakeSnapshot {
    fn get(&self, key: &Key) -> Option<Object> {
        self.objects.iter().find(|object| object.key == *key).cloned()
    }

    fn list(&self, query: &Query) -> Vec<Object> {
        let owned = |object: &&Object| {
            query.owner.as_ref().is_none_or(|uid| {
                object
                    .owners()
                    .iter()
                    .any(|owner| owner[OwnerReference::UID] == uid.as_str())
            })
        };

        let mut found: Vec<Object> = self
            .objects
            .iter()
            .filter(|object| query.resource == "*" || object.key.resource == query.resource)
            .filter(|object| {
                query
                    .namespace
                    .as_ref()
                    .is_none_or(|namespace| object.key.namespace == *namespace)
            })
            .filter(owned)
            .filter(|object| {
                query.on_node.as_ref().is_none_or(|node| {
                    object.key.resource == "pods" && object.spec()[PodSpec::NODE_NAME] == node.as_str()
                })
            })
            .filter(|object| meets(object, query))
            .map(|object| {
                Object::new(
                    object.key.clone(),
                    object.revision,
                    read::prune(&object.json, query.fields),
                )
            })
            .collect();
        found.sort_by(|a, b| a.key.cmp(&b.key));
        found
    }

    fn count(&self, query: &Query) -> usize {
        self.list(query).len()
    }
}
