//! The lists that the rules need, and how far each has been read.
use super::{
    facts::{Facts, Reference},
    restrictions,
};
use sampan_api::{
    acme, definition, ingress_references::INGRESSES, kinds, plugin, pod_model::well_known::MAINTENANCES, rpc,
};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

pub const SLICES: &str = "endpointslices.discovery.k8s.io";
pub const CLASSES: &str = "storageclasses.storage.k8s.io";
pub const CLUSTERS: &str = "clusters.sampan.dev";
pub const CRON_JOBS: &str = "cronjobs.batch";

/// The names of lists that are not those of resources.
pub const WARNINGS: &str = "warnings";
pub const RESOLUTIONS: &str = "resolutions";
pub const CUSTOM: &str = "custom kinds";
pub const SERVERS: &str = "servers";

#[rustfmt::skip]
const RESOURCES: &[&str] = &[
    "nodes", "namespaces", plugin::RESOURCE, CLUSTERS, "members.sampan.dev", MAINTENANCES,
    "pods", "deployments.apps", "replicasets.apps", "replicationcontrollers", "statefulsets.apps", "daemonsets.apps",
    "jobs.batch", CRON_JOBS, "horizontalpodautoscalers.autoscaling",
    "services", SLICES, INGRESSES, acme::CONFIGURATIONS,
    "persistentvolumeclaims", "persistentvolumes", CLASSES, "volumeattachments.storage.k8s.io",
    "volumesnapshots.snapshot.storage.k8s.io",
    "apiservices.apiregistration.k8s.io", definition::RESOURCE,
    "mutatingwebhookconfigurations.admissionregistration.k8s.io",
    "validatingwebhookconfigurations.admissionregistration.k8s.io",
];

/// The part of a cluster that is checked.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Scope {
    /// Empty stands for all. Objects without a namespace are checked in any case.
    pub namespace: String,
    pub only: Option<Focus>,
}

/// One object, and the selectors of its pods.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Focus {
    pub resource: String,
    pub name: String,
    labels: String,
    fields: String,
}

impl Focus {
    fn is_of_kind(&self, kind: &str) -> bool {
        // Of the custom kinds, only that of the object is read.
        kinds::of_resource(&self.resource).map_or(kind != "Node", |own| own.kind == kind)
    }
}

impl Scope {
    /// Returns whether the problems in a list belong into the report. Other lists are read only to explain those.
    pub(crate) fn shows_list(&self, name: &str) -> bool {
        let is_wanted = |only: &Focus| [&only.resource, "pods", CUSTOM].contains(&name);
        self.only.as_ref().is_none_or(is_wanted) && ![WARNINGS, RESOLUTIONS].contains(&name)
    }

    /// Returns whether a check is incomplete without a kind that the user may not list. That of a namespace needs only its objects.
    pub(crate) fn needs(&self, is_namespaced: bool) -> bool {
        is_namespaced || self.namespace.is_empty()
    }

    pub(crate) fn shows(&self, object: &Reference) -> bool {
        let is_wanted = |only: &Focus| only.name == object.name && only.is_of_kind(&object.kind);
        self.only.as_ref().is_none_or(is_wanted)
    }

    /// Returns the built-in lists, by name.
    pub(crate) fn sources(&self) -> Vec<(&'static str, rpc::Selection)> {
        let events = |fields: &str| rpc::Selection::within("events", &self.namespace).with_fields(fields.to_owned());
        let objects = RESOURCES
            .iter()
            .chain(restrictions::RESOURCES)
            .filter_map(|resource| Some((*resource, self.selection(resource)?)));
        objects
            .chain([
                (WARNINGS, events("type=Warning")),
                (RESOLUTIONS, events("reason=Resolved")),
            ])
            .collect()
    }

    fn selection(&self, resource: &str) -> Option<rpc::Selection> {
        let is_namespaced = kinds::of_resource(resource).is_some_and(|kind| kind.namespaced);
        let all = rpc::Selection::within(resource, if is_namespaced { &self.namespace } else { "" });
        let named = |name: &str| Some(all.clone().with_fields(format!("metadata.name={name}")));
        match &self.only {
            None if resource == "namespaces" && !self.namespace.is_empty() => named(&self.namespace),
            None => Some(all),
            Some(only) if only.resource == resource => named(&only.name),
            Some(only) if resource == "pods" => {
                let has_pods = !only.labels.is_empty() || !only.fields.is_empty();
                has_pods.then(|| all.with_labels(only.labels.clone()).with_fields(only.fields.clone()))
            }
            // Nodes report the failures of these objects.
            Some(only) if resource == "nodes" => {
                let is_route = only.resource.ends_with("routes.gateway.networking.k8s.io");
                (is_route || ["services", INGRESSES, "persistentvolumeclaims"].contains(&&*only.resource))
                    .then_some(all)
            }
            // The rules for these kinds look at other objects.
            Some(only) => match only.resource.as_str() {
                "services" => is_namespaced && !restrictions::RESOURCES.contains(&resource),
                INGRESSES => ["services", plugin::RESOURCE].contains(&resource),
                "persistentvolumeclaims" => resource == CLASSES,
                "jobs.batch" => resource == CRON_JOBS,
                _ => false,
            }
            .then_some(all),
        }
    }
}

#[derive(Default, PartialEq, Eq)]
pub enum State {
    #[default]
    Loading,
    Read,
    /// Only some objects were asked for.
    Partial,
    Forbidden,
    Failed(String),
}

#[derive(Default)]
pub struct List {
    pub state: State,
    /// By namespace and UID.
    pub objects: BTreeMap<(String, String), Facts>,
}

impl List {
    pub fn empty(state: State) -> Self {
        List {
            state,
            objects: BTreeMap::new(),
        }
    }

    pub fn insert(&mut self, facts: Facts) {
        self.objects
            .insert((facts.object.namespace.clone(), facts.uid.clone()), facts);
    }

    pub fn within<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = &'a Facts> {
        let from_first = self.objects.range((namespace.to_owned(), String::new())..);
        from_first
            .map(|(_, facts)| facts)
            .take_while(move |facts| facts.object.namespace == namespace)
    }
}

#[derive(Default)]
pub struct Inventory {
    pub lists: BTreeMap<&'static str, List>,
    /// The cluster's time when the servers were last asked. This machine's clock may differ.
    pub time_ms: Option<u64>,
    /// The servers have reported another build than this program's.
    pub is_other_build: bool,
    /// A line for each server that takes snapshots.
    pub backups: Vec<String>,
    /// The nodes whose heartbeats the leader misses.
    pub silent_nodes: Vec<String>,
    /// The reason why the lists may be outdated.
    pub outage: Option<String>,
    /// The UIDs of the objects that a command waits for.
    pub awaited: BTreeSet<String>,
}

impl Inventory {
    /// Returns the objects of a list, be it complete or not.
    pub fn all(&self, name: &str) -> impl Iterator<Item = &Facts> {
        self.lists.get(name).into_iter().flat_map(|list| list.objects.values())
    }

    /// Returns a list if it is complete, so that the absence of an object means something.
    pub fn complete(&self, name: &str) -> Option<&List> {
        self.lists.get(name).filter(|list| list.state == State::Read)
    }
}
