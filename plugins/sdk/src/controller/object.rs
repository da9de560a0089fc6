//! Keys and objects as a controller reads them.
use label_selector::Operator;
use object_views::{AnyObject, Condition, LabelSelector, ObjectMeta, OwnerReference, PodStatus};
use serde_json::{Map, Value, json};
use std::sync::LazyLock;

/// The key of an object.
///
/// ```
/// use sampan_sdk::{controller::Key, serde_json::json};
///
/// assert_eq!(Key::from_json(&json!({"resource": "nodes", "name": "a"})), Key::new("nodes", "", "a"));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// The plural with its group: `pods`, `deployments.apps`.
    pub resource: String,
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    pub name: String,
}

impl Key {
    pub fn new(resource: &str, namespace: &str, name: &str) -> Self {
        Key {
            resource: resource.into(),
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// Reads a key from `{"resource", "namespace", "name"}`.
    pub fn from_json(json: &Value) -> Self {
        let text = |field: &str| json[field].as_str().unwrap_or_default().to_owned();
        Key {
            resource: text("resource"),
            namespace: text("namespace"),
            name: text("name"),
        }
    }
}

/// An object of the snapshot: Kubernetes' JSON, with accessors for the fields that controllers read most.
///
/// ```
/// use sampan_sdk::{controller::{Key, Object}, serde_json::json, views::PodSpec};
///
/// let pod = Object::new(Key::new("pods", "shop", "web"), 7, json!({
///     "metadata": {"labels": {"app": "web"}, "ownerReferences": [{"uid": "u1", "controller": true}]},
///     "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]},
/// }));
/// assert_eq!((pod.name(), pod.controller()), ("web", Some("u1")));
/// assert_eq!(PodSpec::new(pod.spec()).restart_policy(), "Always");
/// assert!(pod.has_condition("Ready", "True") && !pod.is_finished());
/// assert!(pod.matches(&json!({"matchLabels": {"app": "web"}})));
/// assert!(!pod.matches(&json!({})));
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    pub key: Key,
    pub revision: u64,
    pub json: Value,
}

static EMPTY: LazyLock<Map<String, Value>> = LazyLock::new(Map::new);

impl Object {
    pub fn new(key: Key, revision: u64, json: Value) -> Self {
        Object { key, revision, json }
    }

    pub fn metadata(&self) -> ObjectMeta<'_> {
        crate::metadata_of(&self.json)
    }

    pub fn name(&self) -> &str {
        &self.key.name
    }

    pub fn uid(&self) -> &str {
        self.metadata().uid()
    }

    pub fn generation(&self) -> i64 {
        self.metadata().generation()
    }

    /// Returns the creation time in milliseconds of Unix time.
    pub fn created_ms(&self) -> u64 {
        let created = self.metadata().creation_timestamp();
        created.and_then(crate::time::parse).unwrap_or_default()
    }

    pub fn is_deleting(&self) -> bool {
        self.metadata().has(ObjectMeta::DELETION_TIMESTAMP)
    }

    pub fn labels(&self) -> &Map<String, Value> {
        self.metadata().labels().json().as_object().unwrap_or(&EMPTY)
    }

    pub fn annotation(&self, name: &str) -> Option<&str> {
        self.metadata().annotations().get(name)
    }

    pub fn finalizers(&self) -> Vec<&str> {
        self.metadata().finalizers().to_vec()
    }

    pub fn owners(&self) -> &[Value] {
        self.metadata().owner_references().as_slice()
    }

    /// Returns the uid of the controlling owner.
    pub fn controller(&self) -> Option<&str> {
        self.controller_ref().map(OwnerReference::uid)
    }

    /// Returns the reference to the controlling owner.
    pub fn controller_ref(&self) -> Option<OwnerReference<'_>> {
        let mut owners = self.metadata().owner_references().iter();
        owners.find(|owner| owner.controller() == Some(true))
    }

    pub fn spec(&self) -> &Value {
        &self.json[AnyObject::SPEC]
    }

    pub fn status(&self) -> &Value {
        &self.json[AnyObject::STATUS]
    }

    /// Returns an owner reference to this object, with `controller: true`.
    pub fn controller_owner_ref(&self) -> Value {
        json!({
            "apiVersion": self.json["apiVersion"], "kind": self.json["kind"], "name": self.name(), "uid": self.uid(),
            "controller": true, "blockOwnerDeletion": true,
        })
    }

    /// Returns a manifest with this object as its controlling owner, so that it is deleted with this object. It gets this
    /// object's name and namespace unless it has its own.
    pub fn owning(&self, mut manifest: Value) -> Value {
        let metadata = &mut manifest[AnyObject::METADATA];
        for (field, own) in [
            (ObjectMeta::NAME, &self.key.name),
            (ObjectMeta::NAMESPACE, &self.key.namespace),
        ] {
            if metadata[field].is_null() {
                metadata[field] = own.as_str().into();
            }
        }

        let mut owners = ObjectMeta::new(metadata).owner_references().as_slice().to_vec();
        owners.push(self.controller_owner_ref());
        metadata[ObjectMeta::OWNER_REFERENCES] = owners.into();
        manifest
    }

    /// Returns whether a condition of the status has the given status.
    pub fn has_condition(&self, kind: &str, status: &str) -> bool {
        self.condition(kind)
            .is_some_and(|condition| Condition::new(condition).status() == status)
    }

    pub fn condition(&self, kind: &str) -> Option<&Value> {
        pod_model::conditions::find(self.status(), kind)
    }

    /// Returns the phase of a pod; `Pending` if it has none yet.
    pub fn phase(&self) -> &str {
        self.status()[PodStatus::PHASE].as_str().unwrap_or("Pending")
    }

    /// Returns whether a pod has succeeded or failed.
    pub fn is_finished(&self) -> bool {
        pod_model::is_finished(self.phase())
    }

    /// Returns whether a label selector (`matchLabels`, `matchExpressions`) matches the object. An empty one matches
    /// nothing.
    pub fn matches(&self, selector: &Value) -> bool {
        let labels = self.labels();
        let selector = LabelSelector::new(selector);
        let equal = selector.match_labels().json().as_object().unwrap_or(&EMPTY);
        let expressions = selector.match_expressions();
        if equal.is_empty() && expressions.is_empty() {
            return false;
        }

        equal.iter().all(|(name, value)| labels.get(name) == Some(value))
            && expressions.iter().all(|expression| {
                let value = labels.get(expression.key());
                let is_listed = |value| expression.values().as_slice().contains(value);
                let operator = Operator::from_name(expression.operator());
                operator.is_some_and(|operator| operator.holds(value, is_listed))
            })
    }
}
