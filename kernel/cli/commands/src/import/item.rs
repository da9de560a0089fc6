//! One object of an import, and its fate.
use crate::any_object::{
    METADATA, SPEC, STATUS, api_version_of, below_mut, controller_of, kind_of, metadata_of, to_text_map,
};
use sampan_api::{
    definition,
    views::{
        ConfigMap, Container, CronJobSpec, DeploymentSpec, ObjectMeta, OwnerReference, Pod, PodTemplateSpec,
        ServiceSpec, Shape, WrongType,
    },
};
use sampan_manifests::doc::at;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The paths of an object's labels and annotations, for [`Item::set`] and its like.
pub const LABELS: &[&str] = &[METADATA, ObjectMeta::LABELS.name];
pub const ANNOTATIONS: &[&str] = &[METADATA, ObjectMeta::ANNOTATIONS.name];

const WORKLOADS: [&str; 8] = [
    "Pod",
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "ReplicaSet",
    "ReplicationController",
    "Job",
    "CronJob",
];

/// The kinds whose objects keep somebody from doing something.
const RESTRICTING: [&str; 11] = [
    "Namespace",
    "NetworkPolicy",
    "ResourceQuota",
    "LimitRange",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "ValidatingWebhookConfiguration",
    "MutatingWebhookConfiguration",
    "ServiceAccount",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Unchanged,
    Translated,
    /// The object belongs to this part of the old system.
    Replaced(&'static str),
    /// A controller creates the object again, or it is only a record.
    Derived,
    /// A finding says why the object is not copied.
    Fails,
    /// The object is invalid in Sampan.
    Refused,
}

/// The way in which an object is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Create,
    /// The cluster may have made the object by itself. It then gets the fields that it lacks.
    Complete,
    /// The object is a merge patch of one that must exist.
    Patch,
    /// The object is created only while its controller is missing, which then takes it over.
    BeforeOwner,
}

/// What a run with `--apply` has done with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Created,
    Changed,
    Existed,
    /// It exists with other content.
    Differs,
    /// `--hold` keeps it for a later run.
    Waits,
    Failed,
}

#[derive(Clone, Debug)]
pub struct Item {
    /// The name in reports and for `--accept`, as in `deployment/shop/web`.
    pub id: String,
    /// The object after its translation, still with the old cluster's uid, owners, field managers and status.
    pub object: Value,
    pub fate: Fate,
    pub mode: Mode,
    /// Whether the import has made the object up.
    pub is_added: bool,
    /// The causes because of which it is held back.
    pub held_by: BTreeSet<String>,
    pub outcome: Option<Outcome>,
}

impl Item {
    pub fn new(object: Value) -> Self {
        let metadata = metadata_of(&object);
        let parts = [kind_of(&object), metadata.namespace(), metadata.name()];
        let id = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("/");
        Item {
            id: id.to_lowercase(),
            object,
            fate: Fate::Unchanged,
            mode: Mode::Create,
            is_added: false,
            held_by: BTreeSet::new(),
            outcome: None,
        }
    }

    /// Returns the name of one setting of an object, as a cause of a hold: `deployment/kube-system/traefik:configfile`.
    pub fn setting_of(id: &str, setting: &str) -> String {
        let is_odd = |sign: char| !sign.is_ascii_alphanumeric() && !"./_-".contains(sign);
        format!("{id}:{}", setting.to_lowercase().replace(is_odd, "-"))
    }

    pub fn setting(&self, setting: &str) -> String {
        Item::setting_of(&self.id, setting)
    }

    /// Returns the value at a JSON pointer, or null. Pointers are for custom kinds, which have no views.
    pub fn at(&self, pointer: &str) -> &Value {
        at(&self.object, pointer)
    }

    #[cfg(test)]
    pub fn text(&self, pointer: &str) -> &str {
        sampan_manifests::doc::text(&self.object, pointer)
    }

    pub fn metadata(&self) -> ObjectMeta<'_> {
        metadata_of(&self.object)
    }

    pub fn spec(&self) -> &Value {
        &self.object[SPEC]
    }

    pub fn name(&self) -> &str {
        self.metadata().name()
    }

    pub fn namespace(&self) -> &str {
        self.metadata().namespace()
    }

    pub fn api_version(&self) -> &str {
        api_version_of(&self.object)
    }

    /// Returns the name of the kind, be it custom or not.
    pub fn any_kind(&self) -> &str {
        kind_of(&self.object)
    }

    pub fn group(&self) -> &str {
        definition::group_of(self.api_version())
    }

    pub fn is_custom(&self) -> bool {
        definition::is_custom_kind(self.api_version(), self.any_kind())
    }

    /// Returns the name of a kind of Kubernetes. It is empty for a custom kind, which may have the same name.
    pub fn kind(&self) -> &str {
        if self.is_custom() { "" } else { self.any_kind() }
    }

    /// Returns whether the object is of a custom kind.
    pub fn is(&self, group: &str, kind: &str) -> bool {
        self.any_kind() == kind && self.group() == group
    }

    pub fn label(&self, key: &str) -> &str {
        self.metadata().labels().get(key).unwrap_or_default()
    }

    pub fn annotation(&self, key: &str) -> &str {
        self.metadata().annotations().get(key).unwrap_or_default()
    }

    pub fn annotate(&mut self, key: &str, value: &str) {
        self.object[METADATA][ObjectMeta::ANNOTATIONS][key] = value.into();
    }

    /// Removes the field at a path.
    pub fn remove(&mut self, path: &[&str]) {
        if let Some((field, parent)) = path.split_last() {
            self.remove_where(parent, |name| name == *field);
        }
    }

    /// Removes some fields from the map at a path.
    pub fn remove_where(&mut self, path: &[&str], is_removed: impl Fn(&str) -> bool) {
        if let Some(Value::Object(fields)) = below_mut(&mut self.object, path) {
            fields.retain(|name, _| !is_removed(name));
        }
    }

    /// Returns the settings in a ConfigMap.
    ///
    /// # Errors
    /// If its data is no map.
    pub fn settings(&self) -> Result<BTreeMap<String, String>, WrongType> {
        let data = ConfigMap::new(&self.object).data();
        Shape::Map(&Shape::Any)
            .check(data.json())
            .map_err(|wrong| wrong.within(ConfigMap::DATA))?;
        Ok(to_text_map(data))
    }

    pub fn controller(&self) -> Option<OwnerReference<'_>> {
        controller_of(&self.object)
    }

    /// Returns the namespace and the name of the Helm release that the object is a part or a record of.
    pub fn release(&self) -> Option<(&str, &str)> {
        if self.label("owner") == "helm" && self.name().starts_with("sh.helm.release.") {
            return Some((self.namespace(), self.label("name")));
        }
        let name = self.annotation("meta.helm.sh/release-name");
        (!name.is_empty()).then(|| (self.annotation("meta.helm.sh/release-namespace"), name))
    }

    pub fn moves(&self) -> bool {
        matches!(self.fate, Fate::Unchanged | Fate::Translated)
    }

    pub fn is_finished(&self) -> bool {
        let is_true = |name| sampan_manifests::doc::is_true(&self.object, name);
        match self.kind() {
            "Job" => ["Complete", "Failed", "SuccessCriteriaMet", "FailureTarget"]
                .into_iter()
                .any(is_true),
            "Pod" => sampan_api::pod_model::is_finished(Pod::new(&self.object).status().phase()),
            _ => false,
        }
    }

    /// Returns whether the object runs pods once it exists.
    pub fn is_workload(&self) -> bool {
        WORKLOADS.contains(&self.kind()) && !self.is_finished()
    }

    pub fn is_restriction(&self) -> bool {
        RESTRICTING.contains(&self.kind())
    }

    /// Returns the metadata and the spec of a workload's pods.
    pub fn pod(&self) -> PodTemplateSpec<'_> {
        match self.kind() {
            "Pod" => PodTemplateSpec::new(&self.object),
            "CronJob" => CronJobSpec::new(self.spec()).job_template().spec().template(),
            // The other workloads have their template where a Deployment has it.
            _ if self.is_workload() => DeploymentSpec::new(self.spec()).template(),
            _ => PodTemplateSpec::new(&Value::Null),
        }
    }

    /// Returns whether this Service leads to the pods of a workload.
    pub fn selects(&self, workload: &Item) -> bool {
        let selector = ServiceSpec::new(self.spec()).selector();
        let has = |key: &str| workload.pod().metadata().labels().json()[key] == selector.json()[key];
        self.namespace() == workload.namespace() && !selector.is_empty() && selector.keys().all(has)
    }

    /// Sets the field at a path, and makes maps of what is in the way.
    pub fn set(&mut self, path: &[&str], value: impl Into<Value>) {
        let mut place = &mut self.object;
        for name in path {
            if !place.is_object() {
                *place = json!({});
            }
            place = &mut place[name];
        }
        *place = value.into();
    }

    pub fn containers(&self) -> impl Iterator<Item = Container<'_>> {
        let spec = self.pod().spec();
        spec.containers().iter().chain(spec.init_containers())
    }

    /// Returns the object without what only the old cluster can have set.
    pub fn manifest(&self) -> Value {
        let fields = self.object.as_object().into_iter().flatten();
        let own = fields.filter(|(name, _)| ![METADATA, STATUS].contains(&name.as_str()));
        let mut manifest: Value = own.map(|(name, value)| (name, value.clone())).collect();

        for field in [
            ObjectMeta::NAME.name,
            ObjectMeta::NAMESPACE.name,
            ObjectMeta::LABELS.name,
            ObjectMeta::ANNOTATIONS.name,
        ] {
            let value = &self.object[METADATA][field];
            if !value.is_null() && *value != json!({}) {
                manifest[METADATA][field] = value.clone();
            }
        }
        manifest
    }
}
