//! The mirror together with state that is derived from it. All changes go through [`Cluster`], which keeps both
//! consistent.
//!
//! ```
//! use sampan_sdk::scheduler::{cluster::Cluster, names::Names, no_changes, types::Changes};
//! use sampan_sdk::testing::{node, placing::Kernel, pod};
//!
//! let mut kernel = Kernel::default();
//! let (a, web) = (kernel.put_node(&node("a")), kernel.class(&pod().milli_cpu(250)));
//! let changes = Changes { nodes: vec![kernel.nodes[&a].clone()], classes: vec![kernel.classes[&web].clone()], ..no_changes() };
//!
//! // `()` is the `EventHandler` without derived state.
//! let mut cluster = Cluster::new(Names::all(), ());
//! cluster.apply(changes).unwrap();
//! cluster.bind(1, a, web, 0);
//! assert_eq!(cluster.mirror.node(a).unwrap().room.requested.milli_cpu, 250);
//! cluster.release(1);
//! assert!(cluster.mirror.pod(1).is_none());
//! ```
use super::{
    mirror::{Class, Mirror, Node},
    names::Names,
    select,
    types::{self as wire, Budget, Changes, Nomination, PodClass},
};

/// Limits of the contract, since plugins use these numbers as table indexes.
const NODES: u32 = 1 << 20;
pub const PODS: u32 = 1 << 23;
const CLASSES: u32 = 1 << 18;

/// State that is derived from the mirror, updated by an event for each change. It is updated after the mirror, except
/// when a pod or a node is removed: then it is updated first.
pub trait EventHandler {
    /// Adds a class, which has no pods yet.
    fn class_added(&mut self, mirror: &Mirror, class: &Class);
    fn class_removed(&mut self, id: u32);
    /// Adds a node without pods.
    fn node_added(&mut self, node: &Node, mirror: &Mirror);
    fn node_removed(&mut self, node: &Node);
    /// Adds pods of a class to a node (`times` is 1), or removes them (-1).
    fn pod(&mut self, class: u32, node: u32, ending: bool, times: i32);
    /// Marks a pod as ending, or as no longer ending.
    fn pod_ending(&mut self, class: u32, node: u32, ending: bool);
    /// Returns whether so much state has accumulated that it should be rebuilt.
    fn crowded(&self) -> bool;
    /// Discards the derived state. It is rebuilt on demand.
    fn start_anew(&mut self, mirror: &Mirror);
}

/// The mirror and the state that is derived from it.
#[derive(Debug, Default)]
pub struct Cluster<C> {
    pub mirror: Mirror,
    pub counts: C,
}

impl<C: EventHandler> Cluster<C> {
    /// Creates an empty cluster. `names` determines which texts are kept.
    pub fn new(names: Names, counts: C) -> Self {
        Cluster {
            mirror: Mirror::new(names),
            counts,
        }
    }

    /// Applies changes.
    ///
    /// # Errors
    /// Fails if a change refers to something unknown, since the mirror then differs from the kernel's state.
    pub fn apply(&mut self, changes: Changes) -> Result<(), String> {
        let mut relabelled = false;
        for named in changes.symbols {
            relabelled |= self.mirror.names.define(named.symbol, &named.text);
        }
        for namespace in changes.namespaces {
            let changed = self.mirror.set_namespace(namespace.name, namespace.labels);
            relabelled |= changed && self.mirror.has_class_in(namespace.name);
        }
        for name in changes.namespaces_gone {
            let changed = self.mirror.remove_namespace(name);
            relabelled |= changed && self.mirror.has_class_in(name);
        }
        if relabelled || self.counts.crowded() {
            self.start_anew();
        }

        for budget in changes.budgets {
            self.put_budget(budget);
        }
        for id in changes.budgets_gone {
            if let Some(budget) = self.mirror.take_budget(id) {
                self.touch_disrupted(&budget);
            }
        }

        for class in changes.classes {
            self.put_class(class)?;
        }
        for id in changes.nodes_gone {
            self.remove_node(id);
        }
        for node in changes.nodes {
            self.put_node(node)?;
        }

        for pod in changes.released {
            self.release(pod);
        }
        for bound in changes.bound {
            self.bound(bound)?;
        }
        for pod in changes.ending {
            self.set_ending(pod, true);
        }

        for nomination in changes.nominated {
            self.check_nomination(&nomination)?;
            self.mirror.nominate(nomination);
        }
        for pod in changes.nominated_no_more {
            self.mirror.drop_nomination(pod);
        }

        changes
            .classes_gone
            .into_iter()
            .try_for_each(|id| self.remove_class(id))
    }

    /// Discards the derived state. It is rebuilt on demand.
    pub fn start_anew(&mut self) {
        self.counts.start_anew(&self.mirror);
    }

    fn put_class(&mut self, said: PodClass) -> Result<(), String> {
        let id = said.id;
        if id == 0 || id >= CLASSES {
            return Err(format!("class {id}: numbers go from 1 to {}", CLASSES - 1));
        }

        // The pods of the class are removed and added again with the new properties.
        let pods = self
            .mirror
            .class(id)
            .map(|class| class.pods.clone())
            .unwrap_or_default();
        let known = |pod: &u32| self.mirror.pod(*pod).map(|slot| (*pod, *slot));
        let pods: Vec<_> = pods.iter().filter_map(known).collect();
        pods.iter().for_each(|(pod, _)| self.release(*pod));

        self.counts.class_removed(id);
        self.mirror.put_class(Class::new(said));
        if let Some(class) = self.mirror.class(id) {
            self.counts.class_added(&self.mirror, class);
        }

        for (pod, slot) in pods {
            self.bind(pod, slot.node, id, slot.start);
            if slot.ending {
                self.set_ending(pod, true);
            }
        }

        let awaited = self
            .mirror
            .nominations
            .values()
            .filter(|nomination| nomination.class == id);
        let nodes: Vec<u32> = awaited.map(|nomination| nomination.node).collect();
        nodes.into_iter().for_each(|node| self.mirror.touch(node, false));
        Ok(())
    }

    fn remove_class(&mut self, id: u32) -> Result<(), String> {
        if self.mirror.class(id).is_some_and(|class| !class.pods.is_empty()) {
            return Err(format!("class {id} cannot be removed: it still has pods"));
        }
        self.mirror.remove_class(id);
        self.counts.class_removed(id);
        Ok(())
    }

    fn put_node(&mut self, said: wire::Node) -> Result<(), String> {
        let id = said.id;
        if id == 0 || id >= NODES {
            return Err(format!("node {id}: numbers go from 1 to {}", NODES - 1));
        }

        let mut node = Node::new(said);
        let Some(old) = self.mirror.node(id) else {
            self.mirror.put_node(node);
            self.arrived(id);
            return Ok(());
        };

        let pods = old.pods.clone();
        let nominated = old.nominated.clone();
        if old.labels == node.labels
            && old.taints == node.taints
            && old.ready == node.ready
            && old.unschedulable == node.unschedulable
        {
            // Only amounts, images or the name have changed, so the pods stay counted.
            for pod in &pods {
                if let Some(class) = self.mirror.class_of(*pod) {
                    node.room.add_pod(&class.demand);
                }
            }
            (node.pods, node.nominated) = (pods, nominated);
            self.mirror.remove_node(id);
            self.mirror.put_node(node);
            return Ok(());
        }

        let known = |pod: &u32| self.mirror.pod(*pod).map(|slot| (*pod, *slot));
        let slots: Vec<_> = pods.iter().filter_map(known).collect();
        slots.iter().for_each(|(pod, _)| self.release(*pod));
        self.departed(id);
        node.nominated = nominated;
        self.mirror.put_node(node);
        self.arrived(id);

        for (pod, slot) in slots {
            self.bind(pod, id, slot.class, slot.start);
            if slot.ending {
                self.set_ending(pod, true);
            }
        }
        Ok(())
    }

    fn remove_node(&mut self, id: u32) {
        let Some(node) = self.mirror.node(id) else { return };
        let pods = node.pods.clone();
        let nominated = node.nominated.clone();
        pods.into_iter().for_each(|pod| self.release(pod));
        for pod in nominated {
            self.mirror.drop_nomination(pod);
        }
        self.departed(id);
    }

    fn arrived(&mut self, id: u32) {
        if let Some(node) = self.mirror.node(id) {
            self.counts.node_added(node, &self.mirror);
        }
    }

    fn departed(&mut self, id: u32) {
        if let Some(node) = self.mirror.remove_node(id) {
            self.counts.node_removed(&node);
        }
    }

    fn bound(&mut self, bound: wire::Bound) -> Result<(), String> {
        let wire::Bound {
            pod,
            node,
            class,
            start,
        } = bound;
        if pod == 0 || pod >= PODS {
            return Err(format!("pod {pod}: numbers go from 1 to {}", PODS - 1));
        }
        if self.mirror.node(node).is_none() || self.mirror.class(class).is_none() {
            return Err(format!(
                "pod {pod} is bound to node {node} with class {class}, but one of these is unknown"
            ));
        }
        if self
            .mirror
            .pod(pod)
            .is_some_and(|slot| slot.node == node && slot.class == class && slot.start == start)
        {
            self.set_ending(pod, false);
            return Ok(());
        }
        self.release(pod);
        self.mirror.drop_nomination(pod);
        self.bind(pod, node, class, start);
        Ok(())
    }

    fn check_nomination(&self, nomination: &Nomination) -> Result<(), String> {
        let Nomination { pod, node, class } = *nomination;
        if self.mirror.node(node).is_none() || self.mirror.class(class).is_none() {
            return Err(format!(
                "pod {pod} is nominated to node {node} with class {class}, but one of these is unknown"
            ));
        }
        Ok(())
    }

    /// Adds a pod that is not counted anywhere to a node. The node and the class must exist.
    pub fn bind(&mut self, pod: u32, node: u32, class: u32, start: u32) {
        self.mirror.add_pod(pod, node, class, start);
        self.counts.pod(class, node, false, 1);
    }

    /// Removes a pod from its node.
    pub fn release(&mut self, pod: u32) {
        if let Some(slot) = self.mirror.pod(pod).copied() {
            self.counts.pod(slot.class, slot.node, slot.ending, -1);
            self.mirror.remove_pod(pod);
        }
    }

    /// Marks a pod as ending, or as no longer ending.
    pub fn set_ending(&mut self, pod: u32, ending: bool) {
        if let Some(slot) = self.mirror.pod(pod).copied()
            && slot.ending != ending
        {
            self.counts.pod_ending(slot.class, slot.node, ending);
            self.mirror.set_ending(pod, ending);
        }
    }

    pub fn put_budget(&mut self, mut budget: Budget) {
        budget.disrupted.sort_unstable();
        let old = self.mirror.put_budget(budget.clone());
        if old.as_ref() == Some(&budget) {
            return;
        }
        if let Some(old) = old {
            self.touch_disrupted(&old);
        }
        self.touch_disrupted(&budget);
    }

    /// Marks the nodes of a budget's pods as changed, since the budget affects preemption there.
    fn touch_disrupted(&mut self, budget: &Budget) {
        let covered = self
            .mirror
            .classes()
            .filter(|class| covers(budget, class, &self.mirror.names));
        let pods = covered.flat_map(|class| &class.pods);
        let mut nodes: Vec<u32> = pods.filter_map(|pod| Some(self.mirror.pod(*pod)?.node)).collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes.into_iter().for_each(|node| self.mirror.touch(node, false));
    }
}

/// Returns whether a budget selects the pods of a class.
pub fn covers(budget: &Budget, class: &Class, names: &Names) -> bool {
    let selected = |selector: &Vec<wire::Requirement>| select::selects(selector, &class.labels, names);
    budget.namespace == class.said.namespace && budget.selector.as_ref().is_some_and(selected)
}
