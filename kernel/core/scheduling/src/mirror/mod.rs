//! The cluster state as scheduler plugins receive it: objects have ids, strings are symbols, and changes since the last
//! sync are tracked.
//!
//! Keeps the invariant P10 of `docs/internals/plugins.md`.
mod cluster_events;
pub mod delta;
mod node_labels;
pub mod nodes;
mod pod_labels;
mod pod_updates;
pub mod pods;
mod related;
#[cfg(test)]
mod tests;

pub use cluster_events::ClusterEvents;

use crate::{
    classes::{ClassEntry, Classes},
    pod_spec::{PodInfo, PodSpecCache},
    symbols::Symbols,
};
use delta::DirtySet;
use nodes::Nodes;
use pod_labels::{PodLabels, pod_terms};
use pods::{Place, Pods};
use related::{Budgets, DefaultSelectors, Namespaces, PodGroups};
use sampan_api::{Key, Object};
use sampan_sandbox::scheduler::PodId;
use std::{collections::BTreeSet, sync::Arc};

pub const POD_GROUPS: &str = "podgroups.scheduling.x-k8s.io";

/// The watched resources, in the order in which a resync reads them: what pods refer to comes before the pods.
pub const WATCHED_RESOURCES: [&str; 9] = [
    "namespaces",
    "services",
    "replicasets.apps",
    "replicationcontrollers",
    "statefulsets.apps",
    "nodes",
    POD_GROUPS,
    "pods",
    "poddisruptionbudgets.policy",
];

/// The mirrored cluster state.
#[derive(Debug, Default)]
pub struct Mirror {
    pub symbols: Symbols,
    pub nodes: Nodes,
    pub classes: Classes,
    pub pods: Pods,
    pub namespaces: Namespaces,
    pub budgets: Budgets,
    pub groups: PodGroups,
    siblings: DefaultSelectors,
    readings: PodSpecCache,
    /// The topology keys of all pod affinities since the last resync. Those of bound pods apply to every new pod.
    topology_keys: BTreeSet<u32>,
    pod_labels: PodLabels,
    dirty: DirtySet,
    pub cluster_events: ClusterEvents,
}

impl Mirror {
    /// Returns what has changed since the last call.
    pub fn take_dirty(&mut self) -> DirtySet {
        std::mem::take(&mut self.dirty)
    }

    pub fn take_cluster_events(&mut self) -> ClusterEvents {
        std::mem::take(&mut self.cluster_events)
    }

    /// Returns everything, for a new instance.
    pub fn everything(&self) -> DirtySet {
        let nominated = |id: &PodId| self.pods.get(*id).is_some_and(|pod| pod.nominated.is_some());
        let bound = |id: &PodId| self.pods.get(*id).is_some_and(|pod| pod.place != Place::Waiting);
        DirtySet {
            namespaces: self.namespaces.names().collect(),
            budgets: self.budgets.numbers().collect(),
            classes: self.classes.numbers().collect(),
            nodes: self.nodes.numbers().collect(),
            pods: self.pods.numbers().filter(bound).collect(),
            nominations: self.pods.numbers().filter(nominated).collect(),
        }
    }

    /// Notes that all plugins have received all changes: freed ids may be used again.
    pub fn recycle_ids(&mut self) {
        self.nodes.recycle_ids();
        self.classes.recycle_ids();
        self.pods.recycle_ids();
        self.budgets.recycle_ids();
    }

    /// Drops classes that have had no pods for a long time.
    pub fn sweep(&mut self) {
        for (id, class) in self.classes.sweep() {
            self.readings.forget(&class);
            self.pod_labels.over_limit.remove(&id);
            self.dirty.classes.insert(id);
        }
    }

    /// Returns what must be sent again to a plugin that may have a wrong view of these pods, because its decisions may not have
    /// been committed. `with_nominations` adds nominations and budgets, which preemption affects.
    pub fn uncertain(&self, pods: &BTreeSet<PodId>, with_nominations: bool) -> DirtySet {
        let mut uncertain = DirtySet {
            pods: pods.clone(),
            ..DirtySet::default()
        };
        if with_nominations {
            uncertain.nominations.clone_from(pods);
            uncertain.budgets.extend(self.budgets.numbers());
        }
        uncertain
    }

    /// Marks the result of [`Mirror::uncertain`] as dirty, so that all plugins receive it again.
    pub fn mark_uncertain(&mut self, pods: &BTreeSet<PodId>, with_nominations: bool) {
        let uncertain = self.uncertain(pods, with_nominations);
        self.dirty.add(&uncertain);
    }

    /// Returns whether a pod is nominated for a node.
    pub fn is_nominated(&self, pod: PodId) -> bool {
        self.pods.get(pod).is_some_and(|pod| pod.nominated.is_some())
    }

    /// Processes a created, changed or deleted object other than a pod.
    pub fn object(&mut self, key: &Key, object: &Object, gone: bool) {
        let there = (!gone).then_some(object);
        match &*key.resource {
            "nodes" => self.node(object, gone),
            "namespaces" => self.namespace(object, gone),
            "services" => self.service(key, there),
            POD_GROUPS => drop(self.groups.put(key, there)),
            "poddisruptionbudgets.policy" => self.budget(key, there),
            _ => self.owner(object, gone),
        }
    }

    /// Processes a created, changed or deleted node.
    pub fn node(&mut self, object: &Object, gone: bool) {
        if gone {
            let pods: Vec<PodId> = self.pods.nominated_for(&object.metadata.name).collect();
            if let Some(id) = self.nodes.remove(&object.metadata.name) {
                self.dirty.nodes.insert(id);
                self.dirty.nominations.extend(pods);
                self.cluster_events = self.cluster_events.and(ClusterEvents::POD_REMOVED);
            }
            return;
        }

        for text in [nodes::CORDON, nodes::NOT_READY] {
            self.symbols.number(text);
        }
        let (id, change) = self.nodes.put(object, &mut self.symbols);
        if change == nodes::Change::None {
            return;
        }

        self.dirty.nodes.insert(id);
        let name = &object.metadata.name;
        if change == nodes::Change::New {
            // Its pods may have been processed before it.
            let pods: Vec<PodId> = self.pods.on(name).collect();
            for pod in &pods {
                self.count(*pod, true);
            }
            self.dirty.pods.extend(pods);
            self.dirty.nominations.extend(self.pods.nominated_for(name));
        }

        self.cluster_events = self.cluster_events.and(match change {
            nodes::Change::New => ClusterEvents::NODE_ADDED,
            nodes::Change::Roomier => ClusterEvents::CAPACITY_FREED.and(ClusterEvents::NODE_CHANGED),
            nodes::Change::PodInfo => ClusterEvents::NODE_CHANGED,
            nodes::Change::Less | nodes::Change::None => ClusterEvents::NONE,
        });
    }

    pub fn namespace(&mut self, object: &Object, gone: bool) {
        let changed = if gone {
            self.namespaces.remove(&object.metadata.name, &mut self.symbols)
        } else {
            self.namespaces.put(object, &mut self.symbols)
        };
        if let Some(name) = changed {
            self.dirty.namespaces.insert(name);
            self.cluster_events = self
                .cluster_events
                .and(ClusterEvents::POD_BOUND)
                .and(ClusterEvents::POD_REMOVED);
        }
    }

    pub fn budget(&mut self, key: &Key, object: Option<&Object>) {
        let changed = match object {
            Some(object) => self.budgets.put(key, object, &mut self.symbols),
            None => self.budgets.remove(key),
        };
        self.dirty.budgets.extend(changed);
        let selector = changed.and_then(|id| self.budgets.get(id, &self.pods)?.selector);
        self.note_selector_keys(selector.into_iter().flatten().map(|one| one.key));
    }

    /// Processes a Service: classes in its namespace may have other siblings.
    pub fn service(&mut self, key: &Key, object: Option<&Object>) {
        for selector in self.siblings.service(key, object) {
            self.relate(|class| class.namespace == key.namespace && related::selects(&selector, &class.labels));
        }
    }

    /// Processes an owner of pods: its classes may have other siblings.
    pub fn owner(&mut self, object: &Object, gone: bool) {
        if self.siblings.owner(object, gone) {
            let uid = object.metadata.uid.as_str();
            self.relate(|class| class.owner.as_deref() == Some(uid));
        }
    }

    fn relate(&mut self, concerns: impl Fn(&ClassEntry) -> bool) {
        let siblings = &self.siblings;
        let symbols = &mut self.symbols;
        let mut changed = Vec::new();
        for (id, class) in self.classes.entries_mut().filter(|(_, class)| concerns(class)) {
            let found = siblings.of(&class.namespace, &class.labels, class.owner.as_deref(), symbols);
            if class.wire.siblings != found {
                class.wire.siblings = found;
                changed.push(id);
            }
        }
        for id in changed {
            self.dirty.classes.insert(id);
            self.note_class(id);
        }
    }

    /// Reads a pod's spec and labels, and adds its class to the mirror.
    pub fn read(&mut self, object: &Object) -> Arc<PodInfo> {
        let (info, new) = self.readings.read(object, &mut self.symbols, &mut self.classes);
        if let Some(id) = new {
            self.dirty.classes.insert(id);
            let siblings = &self.siblings;
            let symbols = &mut self.symbols;
            if let Some(class) = self.classes.get_mut(id) {
                class.wire.siblings = siblings.of(&class.namespace, &class.labels, class.owner.as_deref(), symbols);
                self.topology_keys
                    .extend(pod_terms(&class.wire).map(|term| term.topology_key));
            }
            self.note_class(id);
        }
        info
    }
}
