//! Finds the objects that a policy selects and those that they depend on, and removes from them what belongs to the hub.
use crate::{
    POLICIES, POLL_MS,
    dependencies::{self, is_portable},
    policy::Policy,
    problem::Problem,
    works::Role,
};
use federation_model::{
    RESOURCES, TEMPLATE, is_workload, object_id, replicas, resource_of,
    views::{PropagationPolicySpec, ResourceSelector},
};
use network_annotations::hosts::HELD_SINCE;
use sampan_sdk::{
    controller::{Key, Object, Plan, Query, Snapshot},
    metadata_of,
    pod_model::well_known,
    views::{
        AnyObject, Container, CronJob, CronJobSpec, EnvVar, Job, JobSpec, LabelSelector, ObjectMeta, PodSpec,
        PodTemplateSpec, Service, ServicePort, ServiceSpec, api_version_of, kind_of,
    },
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Annotations that describe the hub's copy.
const LOCAL_ANNOTATIONS: [&str; 3] = [well_known::LAST_APPLIED, well_known::REVISION, HELD_SINCE];

/// An object of the hub that members get.
pub struct Template {
    pub id: String,
    pub role: Role,
    pub object: Object,
    /// The object as it is applied to a member, before overrides.
    pub manifest: Value,
}

impl Template {
    pub fn new(object: Object, role: Role) -> Self {
        Template {
            id: object_id(&object.json),
            role,
            manifest: manifest(&object),
            object,
        }
    }

    /// Returns the replicas of a Deployment or StatefulSet.
    pub fn replicas(&self) -> Option<u64> {
        let is_scaled = matches!(&*self.object.key.resource, "deployments.apps" | "statefulsets.apps");
        is_scaled.then(|| replicas(&self.object.json).unwrap_or(1))
    }
}

/// Returns the templates of a policy.
pub fn select(policy: &Policy, snapshot: &dyn Snapshot, problems: &mut Vec<Problem>, plan: &mut Plan) -> Vec<Template> {
    let namespace = &policy.key.namespace;
    let mut found = BTreeMap::new();
    for selector in policy.spec.resource_selectors.iter().map(ResourceSelector::new) {
        let version = selector.api_version();
        let kind = selector.kind();
        let resource = resource(version, kind, snapshot);
        if !resource
            .as_deref()
            .is_some_and(|resource| RESOURCES.contains(&resource))
        {
            plan.requeue_after(&policy.key, POLL_MS);
        }

        let mut objects = match (&resource, selector.name()) {
            (None, _) => Vec::new(),
            (Some(resource), Some(name)) => Vec::from_iter(snapshot.get(&Key::new(resource, namespace, name))),
            (Some(resource), None) => snapshot.list(&Query::in_namespace(resource, namespace)),
        };
        objects.retain(|object| selects(selector, object));

        if resource.is_none() {
            let message = format!("the hub has no namespaced kind {kind} in {version}");
            problems.push(Problem::new("KindMissing", &message));
        } else if objects.is_empty() {
            problems.push(Problem::new(
                "NothingSelected",
                &format!("no {kind} matches {}", selector.json()),
            ));
        }
        found.extend(objects.into_iter().map(|object| (object.key.clone(), object)));
    }

    leave_to_older_policies(policy, &mut found, snapshot, problems);
    let selected = found.into_values().filter(is_portable);
    let mut all: Vec<(Object, Role)> = selected.map(|object| (object, Role::Selected)).collect();
    if policy.spec.propagate_deps != Some(false) {
        let needed: Vec<_> = all
            .iter()
            .flat_map(|(one, _)| dependencies::read(&one.json, snapshot))
            .collect();
        all.extend(needed);
    }

    all.sort_by_cached_key(|(object, role)| (object.key.clone(), *role));
    all.dedup_by(|(one, _), (other, _)| one.key == other.key);
    all.into_iter()
        .map(|(object, role)| Template::new(object, role))
        .collect()
}

/// Returns the hub's object for a manifest.
pub fn original(manifest: &Value, snapshot: &dyn Snapshot) -> Option<Object> {
    let resource = resource(api_version_of(manifest), kind_of(manifest), snapshot)?;
    let metadata = metadata_of(manifest);
    snapshot.get(&Key::new(&resource, metadata.namespace(), metadata.name()))
}

/// Returns the metadata and the selectors of the policies of a namespace that are not being deleted, oldest first.
pub fn policies(namespace: &str, snapshot: &dyn Snapshot) -> Vec<Object> {
    let mut all =
        snapshot.list(&Query::in_namespace(POLICIES, namespace).only(&["metadata", "spec.resourceSelectors"]));
    all.retain(|policy| !policy.is_deleting());
    all.sort_by_cached_key(|policy| (policy.created_ms(), policy.key.name.clone()));
    all
}

pub fn is_selected_by(policy: &Object, object: &Object) -> bool {
    let selectors = PropagationPolicySpec::new(policy.spec()).resource_selectors();
    selectors.iter().any(|selector| selects(selector, object))
}

/// Returns whether an entry of `resourceSelectors` matches an object.
pub fn selects(selector: ResourceSelector<'_>, object: &Object) -> bool {
    selector.kind() == kind_of(&object.json)
        && group_of(selector.api_version()) == group_of(api_version_of(&object.json))
        && selector.name().is_none_or(|name| name == object.name())
        && has_labels(object, selector.label_selector())
}

/// Returns the group of an `apiVersion`; `None` for the core group.
fn group_of(version: &str) -> Option<&str> {
    version.split_once('/').map(|(group, _)| group)
}

/// As [`Object::matches`], but a missing or empty selector matches everything.
pub fn has_labels(object: &Object, selector: &Value) -> bool {
    let parts = LabelSelector::new(selector);
    let is_empty = parts.match_labels().is_empty() && parts.match_expressions().is_empty();
    is_empty || object.matches(selector)
}

/// Returns the resource of a kind, if the hub has it and it is namespaced.
fn resource(version: &str, kind: &str, snapshot: &dyn Snapshot) -> Option<String> {
    let list = snapshot.get(&Key::new("APIResourceList", "", version))?;
    let plural = resource_of(&list.json, kind).filter(|entry| entry.namespaced())?.name();
    Some(match group_of(version) {
        Some(group) => format!("{plural}.{group}"),
        None => plural.to_owned(),
    })
}

/// Removes the workloads that an older policy selects: each has one placement and one status.
fn leave_to_older_policies(
    policy: &Object,
    found: &mut BTreeMap<Key, Object>,
    snapshot: &dyn Snapshot,
    problems: &mut Vec<Problem>,
) {
    let all = policies(&policy.key.namespace, snapshot);
    found.retain(|_, object| {
        let mut older = all.iter().take_while(|other| other.key != policy.key);
        let Some(other) = older.find(|other| is_workload(&object.json) && is_selected_by(other, object)) else {
            return true;
        };
        let kind = kind_of(&object.json);
        let name = object.name();
        let message = format!("{kind} {name} belongs to the policy {}", other.name());
        problems.push(Problem::new("PolicyConflict", &message));
        false
    });
}

/// Removes the variables of containers that a later one of the same name hides, since server-side apply refuses such lists.
pub fn remove_hidden_variables(manifest: &mut Value) {
    let Some(pod) = pod_spec_mut(manifest) else { return };
    for list in [PodSpec::CONTAINERS, PodSpec::INIT_CONTAINERS] {
        let containers = pod
            .get_mut(list.name)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten();
        let lists = containers.filter_map(|one| one.get_mut(Container::ENV.name)?.as_array_mut());
        lists.for_each(remove_hidden);
    }
}

fn pod_spec_mut(manifest: &mut Value) -> Option<&mut Value> {
    let workload = if kind_of(manifest) == "CronJob" {
        manifest
            .get_mut(CronJob::SPEC.name)?
            .get_mut(CronJobSpec::JOB_TEMPLATE.name)?
    } else {
        manifest
    };
    let template = workload.get_mut(Job::SPEC.name)?.get_mut(JobSpec::TEMPLATE.name)?;
    template.get_mut(PodTemplateSpec::SPEC.name)
}

fn remove_hidden(env: &mut Vec<Value>) {
    for at in (0..env.len()).rev() {
        let name = EnvVar::new(&env[at]).name();
        let later = &env[at + 1..];
        let uses_it = |other: &Value| EnvVar::new(other).value().contains(&format!("$({name})"));
        let next = later.iter().position(|other| EnvVar::new(other).name() == name);
        if next.is_some_and(|next| !later[..=next].iter().any(uses_it)) {
            env.remove(at);
        }
    }
}

fn manifest(object: &Object) -> Value {
    let remove = |from: Option<&mut Value>, names: &[&str]| {
        if let Some(Value::Object(fields)) = from {
            fields.retain(|name, _| !names.contains(&name.as_str()));
        }
    };

    let mut manifest = object.json.clone();
    remove(Some(&mut manifest), &[AnyObject::STATUS]);
    let mut annotations = object
        .metadata()
        .annotations()
        .json()
        .as_object()
        .cloned()
        .unwrap_or_default();
    annotations.retain(|name, _| !LOCAL_ANNOTATIONS.contains(&name.as_str()));
    manifest[AnyObject::METADATA] = json!({
        "name": object.name(), "namespace": object.key.namespace, "labels": object.labels(), "annotations": annotations,
    });
    remove(
        manifest[AnyObject::METADATA].get_mut(ObjectMeta::LABELS.name),
        &[TEMPLATE],
    );

    if object.key.resource == "services"
        && let Some(spec) = manifest.get_mut(Service::SPEC.name)
    {
        // Each member assigns addresses and ports itself.
        let assigned = [
            ServiceSpec::CLUSTER_IPS.name,
            ServiceSpec::IP_FAMILIES.name,
            ServiceSpec::HEALTH_CHECK_NODE_PORT.name,
        ];
        remove(Some(spec), &assigned);
        if ServiceSpec::new(spec).cluster_ip() != "None" {
            remove(Some(spec), &[ServiceSpec::CLUSTER_IP.name]);
        }
        let ports = spec.get_mut(ServiceSpec::PORTS.name).and_then(Value::as_array_mut);
        for port in ports.into_iter().flatten() {
            remove(Some(port), &[ServicePort::NODE_PORT.name]);
        }
    }
    manifest
}
