//! A model of a cluster in the types of the scheduler contract: changes are applied to it, and created from it.
use sampan_sandbox::scheduler::{Bound, Budget, Changes, Effect, Namespace, Node, Nomination, PodClass};
use sampan_scheduling::{
    Demand,
    delta::{ChangeBatches, DirtySet},
};
use std::collections::BTreeMap;

/// The label with a node's zone.
const ZONE: &str = "topology.kubernetes.io/zone";

/// A pod that is bound to a node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BoundPod {
    pub node: u32,
    pub class: u32,
    pub start: u32,
    pub ending: bool,
}

/// A cluster; its objects have ids, and its strings symbols.
#[derive(Clone, Debug, Default)]
pub struct ClusterModel {
    symbols: BTreeMap<u32, String>,
    namespaces: BTreeMap<u32, Namespace>,
    budgets: BTreeMap<u32, Budget>,
    classes: BTreeMap<u32, PodClass>,
    nodes: BTreeMap<u32, Node>,
    bound: BTreeMap<u32, BoundPod>,
    nominated: BTreeMap<u32, Nomination>,
    /// The requests on each node, updated with the bound pods.
    asked: BTreeMap<u32, Demand>,
}

impl ClusterModel {
    /// Applies changes in the order of the contract.
    pub fn apply(&mut self, changes: &Changes) {
        let named = changes.symbols.iter();
        self.symbols.extend(named.map(|one| (one.symbol, one.text.clone())));
        let named = changes.namespaces.iter();
        self.namespaces.extend(named.map(|one| (one.name, one.clone())));
        changes
            .namespaces_gone
            .iter()
            .for_each(|name| drop(self.namespaces.remove(name)));
        self.budgets
            .extend(changes.budgets.iter().map(|one| (one.id, one.clone())));
        changes.budgets_gone.iter().for_each(|id| drop(self.budgets.remove(id)));
        self.classes
            .extend(changes.classes.iter().map(|one| (one.id, one.clone())));
        for id in &changes.nodes_gone {
            self.nodes.remove(id);
            let there = self.bound.iter().filter(|(_, pod)| pod.node == *id);
            let there: Vec<u32> = there.map(|(pod, _)| *pod).collect();
            there.into_iter().for_each(|pod| self.release(pod));
            self.asked.remove(id);
        }
        self.nodes.extend(changes.nodes.iter().map(|one| (one.id, one.clone())));
        changes.released.iter().for_each(|pod| self.release(*pod));
        for one in &changes.bound {
            let counted = BoundPod {
                node: one.node,
                class: one.class,
                start: one.start,
                ending: false,
            };
            self.bind(one.pod, counted);
        }
        for pod in &changes.ending {
            if let Some(counted) = self.bound.get_mut(pod) {
                counted.ending = true;
            }
        }
        self.nominated
            .extend(changes.nominated.iter().map(|one| (one.pod, *one)));
        changes
            .nominated_no_more
            .iter()
            .for_each(|pod| self.nominate(*pod, None));
        changes.classes_gone.iter().for_each(|id| drop(self.classes.remove(id)));
    }

    /// Binds a pod to a node.
    pub fn bind(&mut self, pod: u32, counted: BoundPod) {
        self.release(pod);
        if let Some(class) = self.classes.get(&counted.class) {
            self.asked.entry(counted.node).or_default().count(class, true);
        }
        self.bound.insert(pod, counted);
    }

    /// Removes a pod from its node.
    pub fn release(&mut self, pod: u32) {
        let Some(counted) = self.bound.remove(&pod) else { return };
        if let (Some(class), Some(asked)) = (self.classes.get(&counted.class), self.asked.get_mut(&counted.node)) {
            asked.count(class, false);
        }
    }

    /// Nominates a pod for a node, or ends its nomination.
    pub fn nominate(&mut self, pod: u32, nomination: Option<Nomination>) {
        self.nominated.remove(&pod);
        self.nominated.extend(nomination.map(|nomination| (pod, nomination)));
    }

    pub fn bound(&self, pod: u32) -> Option<&BoundPod> {
        self.bound.get(&pod)
    }

    pub fn count_bound(&self) -> usize {
        self.bound.len()
    }

    pub fn nominations(&self) -> impl Iterator<Item = &Nomination> {
        self.nominated.values()
    }

    pub fn class(&self, id: u32) -> Option<&PodClass> {
        self.classes.get(&id)
    }

    pub fn node(&self, id: u32) -> Option<&Node> {
        self.nodes.get(&id)
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    /// Returns the sum of the requests on a node.
    pub fn asked_of(&self, node: u32) -> Demand {
        self.asked.get(&node).cloned().unwrap_or_default()
    }

    pub fn text(&self, symbol: u32) -> &str {
        self.symbols.get(&symbol).map_or("", String::as_str)
    }

    /// Returns the symbol of a string, if it has one.
    pub fn symbol(&self, text: &str) -> Option<u32> {
        self.symbols
            .iter()
            .find(|(_, known)| *known == text)
            .map(|(symbol, _)| *symbol)
    }

    /// Returns a node's name; empty if the node does not exist.
    pub fn node_name(&self, id: u32) -> &str {
        self.nodes.get(&id).map_or("", |node| self.text(node.name))
    }

    /// Returns the ids of the nodes, by name.
    pub fn by_name(&self) -> BTreeMap<&str, u32> {
        self.nodes
            .values()
            .map(|node| (self.text(node.name), node.id))
            .collect()
    }

    /// Returns the zone in a node's labels.
    pub fn zone(&self, node: &Node) -> Option<&str> {
        let label = node.labels.iter().find(|label| self.text(label.key) == ZONE)?;
        Some(self.text(label.value))
    }

    /// Returns whether a node accepts pods without tolerations: it is ready, and neither cordoned nor tainted.
    pub fn takes_pods(node: &Node) -> bool {
        let forbids = |taint: &sampan_sandbox::scheduler::Taint| taint.effect != Effect::PreferNoSchedule;
        node.ready && !node.unschedulable && !node.taints.iter().any(forbids)
    }

    /// Returns everything, for a new instance.
    pub fn everything(&self) -> Vec<Changes> {
        let mut batches = ChangeBatches::default();
        for (symbol, text) in &self.symbols {
            batches.next_change().symbols.push(sampan_sandbox::scheduler::Named {
                symbol: *symbol,
                text: text.clone(),
            });
        }
        self.namespaces
            .values()
            .for_each(|one| batches.next_change().namespaces.push(one.clone()));
        self.budgets
            .values()
            .for_each(|one| batches.next_change().budgets.push(one.clone()));
        self.classes
            .values()
            .for_each(|one| batches.next_change().classes.push(one.clone()));
        self.nodes
            .values()
            .for_each(|one| batches.next_change().nodes.push(one.clone()));
        let dirty = DirtySet {
            pods: self.bound.keys().copied().collect(),
            nominations: self.nominated.keys().copied().collect(),
            ..DirtySet::default()
        };
        self.pods(&dirty, &mut batches);
        batches.calls()
    }

    /// Returns the changes that correct a plugin's view of these pods, nominations and budgets.
    pub fn anew(&self, dirty: &DirtySet) -> Vec<Changes> {
        let mut batches = ChangeBatches::default();
        for id in &dirty.budgets {
            if let Some(budget) = self.budgets.get(id) {
                batches.next_change().budgets.push(budget.clone());
            }
        }
        self.pods(dirty, &mut batches);
        batches.calls()
    }

    /// Returns what a plugin may have a wrong view of after a call with these pods: the pods and, if `with_nominations` is set,
    /// nominations and budgets.
    pub fn uncertain(&self, pods: impl IntoIterator<Item = u32>, with_nominations: bool) -> DirtySet {
        let mut dirty = DirtySet {
            pods: pods.into_iter().collect(),
            ..DirtySet::default()
        };
        if with_nominations {
            dirty.nominations.clone_from(&dirty.pods);
            dirty.nominations.extend(self.nominated.keys());
            dirty.budgets.extend(self.budgets.keys());
        }
        dirty
    }

    fn pods(&self, dirty: &DirtySet, batches: &mut ChangeBatches) {
        for pod in &dirty.pods {
            let Some(counted) = self.bound.get(pod).filter(|pod| self.nodes.contains_key(&pod.node)) else {
                batches.next_change().released.push(*pod);
                continue;
            };
            batches.next_change().bound.push(Bound {
                pod: *pod,
                node: counted.node,
                class: counted.class,
                start: counted.start,
            });
            if counted.ending {
                batches.next_change().ending.push(*pod);
            }
        }
        for pod in &dirty.nominations {
            match self.nominated.get(pod) {
                Some(nomination) => batches.next_change().nominated.push(*nomination),
                None => batches.next_change().nominated_no_more.push(*pod),
            }
        }
    }
}
