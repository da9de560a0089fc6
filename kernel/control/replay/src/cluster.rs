//! A model of a cluster in the types of the scheduler contract: changes are applied to it, and created from it.
use cluster_model::{Placed, PodChange, Pods, PodsByNode};
use sampan_api::pod_model::well_known::ZONE;
use sampan_sandbox::scheduler::{Bound, Budget, Changes, Effect, Namespace, Node, Nomination, PodClass, PodId};
use sampan_scheduling::{
    Demand,
    delta::{ChangeBatches, DirtySet},
};
use std::collections::BTreeMap;

/// A cluster; its objects have ids, and its strings symbols.
#[derive(Clone, Debug, Default)]
pub struct Cluster {
    symbols: BTreeMap<u32, String>,
    namespaces: BTreeMap<u32, Namespace>,
    budgets: BTreeMap<u32, Budget>,
    nodes: BTreeMap<u32, Node>,
    classes: BTreeMap<u32, PodClass>,
    pods: Pods,
    by_node: PodsByNode,
    /// By pod.
    nominations: BTreeMap<u32, Nomination>,
    /// The requests on each node, updated with the bound pods.
    asked: BTreeMap<u32, Demand>,
}

impl Cluster {
    /// Applies changes in the order of the contract.
    pub fn apply(&mut self, changes: &Changes) {
        let named = changes.symbols.iter();
        self.symbols.extend(named.map(|one| (one.symbol, one.text.clone())));

        let named = changes.namespaces.iter();
        self.namespaces.extend(named.map(|one| (one.name, one.clone())));
        for name in &changes.namespaces_gone {
            self.namespaces.remove(name);
        }

        self.budgets
            .extend(changes.budgets.iter().map(|one| (one.id, one.clone())));
        changes.budgets_gone.iter().for_each(|id| drop(self.budgets.remove(id)));

        let classes = changes.classes.iter();
        self.classes.extend(classes.map(|one| (one.id, one.clone())));

        for id in &changes.nodes_gone {
            self.nodes.remove(id);
            self.by_node.release_all(&mut self.pods, *id);
            self.asked.remove(id);
        }
        let nodes = changes.nodes.iter();
        self.nodes.extend(nodes.map(|one| (one.id, one.clone())));

        changes.released.iter().for_each(|pod| self.release(*pod));
        for one in &changes.bound {
            let counted = Placed {
                node: one.node,
                class: one.class,
                start: one.start,
                ending: false,
            };
            self.bind(one.pod, counted);
        }
        for pod in &changes.ending {
            cluster_model::end(&mut self.pods, *pod);
        }

        for one in &changes.nominated {
            self.nominations.insert(one.pod, *one);
        }
        for pod in &changes.nominated_no_more {
            self.end_nomination(*pod);
        }

        for id in &changes.classes_gone {
            self.classes.remove(id);
        }
    }

    /// Binds a pod to a node.
    pub fn bind(&mut self, pod: u32, counted: Placed) {
        self.release(pod);
        if let Some(class) = self.classes.get(&counted.class) {
            self.asked.entry(counted.node).or_default().count(class, true);
        }
        self.by_node.bind(&mut self.pods, pod, counted);
    }

    /// Removes a pod from its node.
    pub fn release(&mut self, pod: u32) {
        let Some(counted) = self.by_node.release(&mut self.pods, pod) else {
            return;
        };
        if let Some(class) = self.classes.get(&counted.class)
            && let Some(asked) = self.asked.get_mut(&counted.node)
        {
            asked.count(class, false);
        }
    }

    /// Nominates a pod for a node. Returns the pods whose nominations that ends.
    pub fn preempt(&mut self, nomination: Nomination) -> Vec<u32> {
        cluster_model::preempt(&mut self.nominations, nomination.pod, nomination, |one| {
            (one.node, self.classes.get(&one.class).map_or(0, |class| class.priority))
        })
    }

    pub fn end_nomination(&mut self, pod: u32) {
        self.nominations.remove(&pod);
    }

    pub fn bound(&self, pod: u32) -> Option<&Placed> {
        self.pods.get(&pod)
    }

    pub fn count_bound(&self) -> usize {
        self.pods.len()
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
        for one in self.namespaces.values() {
            batches.next_change().namespaces.push(one.clone());
        }
        for one in self.budgets.values() {
            batches.next_change().budgets.push(one.clone());
        }
        for one in self.classes.values() {
            batches.next_change().classes.push(one.clone());
        }
        for one in self.nodes.values() {
            batches.next_change().nodes.push(one.clone());
        }
        let dirty = DirtySet {
            pods: self.pods.keys().copied().map(PodId).collect(),
            nominations: self.nominations.keys().copied().map(PodId).collect(),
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
    pub fn uncertain(&self, pods: impl IntoIterator<Item = PodId>, with_nominations: bool) -> DirtySet {
        let mut dirty = DirtySet {
            pods: pods.into_iter().collect(),
            ..DirtySet::default()
        };
        if with_nominations {
            dirty.nominations.clone_from(&dirty.pods);
            dirty.nominations.extend(self.nominations.keys().copied().map(PodId));
            dirty.budgets.extend(self.budgets.keys());
        }
        dirty
    }

    fn pods(&self, dirty: &DirtySet, batches: &mut ChangeBatches) {
        let pods = dirty.pods.iter().map(|id| id.0);
        let nominees = dirty.nominations.iter().map(|id| id.0);
        for change in cluster_model::pod_changes(&self.pods, pods, &self.nominations, nominees) {
            let changes = batches.next_change();
            match change {
                PodChange::Released(pod) => changes.released.push(pod),
                PodChange::Bound(pod, Placed { node, class, start, .. }) => changes.bound.push(Bound {
                    pod,
                    node,
                    class,
                    start,
                }),
                PodChange::Ending(pod) => changes.ending.push(pod),
                PodChange::Nominated(nomination) => changes.nominated.push(nomination),
                PodChange::NominatedNoMore(pod) => changes.nominated_no_more.push(pod),
            }
        }
    }
}
