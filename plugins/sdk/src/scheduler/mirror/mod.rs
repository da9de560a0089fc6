//! A mirror of the cluster, as far as the kernel sends it: nodes, classes, pods, namespaces, budgets.
//!
//! ```
//! use sampan_sdk::scheduler::{mirror::{Class, Mirror, Node}, names::Names};
//! use sampan_sdk::testing::{node, placing::Kernel, pod};
//!
//! let mut kernel = Kernel::default();
//! let (a, web) = (kernel.put_node(&node("a")), kernel.class(&pod().milli_cpu(3000)));
//! let mut mirror = Mirror::new(Names::all());
//! mirror.put_node(Node::new(kernel.nodes[&a].clone()));
//! mirror.put_class(Class::new(kernel.classes[&web].clone()));
//! mirror.add_pod(1, a, web, 0);
//!
//! let (room, demand) = (&mirror.node(a).unwrap().room, &mirror.class_of(1).unwrap().demand);
//! assert!(!room.fits(demand) && room.could_ever_fit(demand));
//! ```
mod class;
mod journal;
mod node;
mod resources;

pub use class::{Class, PodSelector, Term};
pub use journal::{Journal, Touched};
pub use node::Node;
pub use resources::{Demand, NodeResources};

use crate::scheduler::types::{Budget, Label, Nomination};
use crate::scheduler::{hashing::Map, names::Names};
use std::collections::BTreeMap;

/// A bound pod. `node` is 0 if the number is unused.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pod {
    pub node: u32,
    pub class: u32,
    pub start: u32,
    pub ending: bool,
    /// Its positions in the lists of its node and of its class.
    on_node: u32,
    in_class: u32,
}

/// The mirror of the cluster.
///
/// `count`, `images`, `budgets_in` and `priorities` are derived from `nodes`, `budgets` and `pods`. A bound pod is in the `pods`
/// of its node at `on_node` and in those of its class at `in_class`, and the node's `room` includes its requests.
#[derive(Debug, Default)]
pub struct Mirror {
    pub names: Names,
    namespaces: Map<u32, Vec<Label>>,
    nodes: Vec<Option<Box<Node>>>,
    count: usize,
    classes: Vec<Option<Box<Class>>>,
    pods: Vec<Pod>,
    pub nominations: BTreeMap<u32, Nomination>,
    budgets: BTreeMap<u32, Budget>,
    /// Budget numbers by namespace, in ascending order.
    budgets_in: Map<u32, Vec<u32>>,
    pub journal: Journal,
    /// The number of nodes that have an image.
    images: Map<u32, u32>,
    /// Rises when images or the number of nodes change.
    pub image_version: u64,
    /// The number of bound pods of each priority.
    priorities: BTreeMap<i32, u32>,
}

impl Mirror {
    pub fn new(names: Names) -> Self {
        Mirror {
            names,
            ..Mirror::default()
        }
    }

    pub fn node(&self, id: u32) -> Option<&Node> {
        self.nodes.get(id as usize)?.as_deref()
    }

    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten().map(|node| &**node)
    }

    /// Returns the number of nodes.
    pub fn node_count(&self) -> usize {
        self.count
    }

    /// Returns one more than the highest node number so far.
    pub fn node_numbers(&self) -> usize {
        self.nodes.len()
    }

    pub fn class(&self, id: u32) -> Option<&Class> {
        self.classes.get(id as usize)?.as_deref()
    }

    pub fn classes(&self) -> impl Iterator<Item = &Class> {
        self.classes.iter().flatten().map(|class| &**class)
    }

    /// Returns a bound pod.
    pub fn pod(&self, id: u32) -> Option<&Pod> {
        self.pods.get(id as usize).filter(|pod| pod.node != 0)
    }

    /// Returns the class of a bound pod.
    pub fn class_of(&self, pod: u32) -> Option<&Class> {
        self.class(self.pod(pod)?.class)
    }

    pub fn priority_of(&self, pod: u32) -> i32 {
        self.class_of(pod).map_or(0, |class| class.said.priority)
    }

    pub fn namespace(&self, name: u32) -> &[Label] {
        self.namespaces.get(&name).map_or(&[], Vec::as_slice)
    }

    /// Returns the number of nodes that have an image.
    pub fn nodes_with(&self, image: u32) -> u32 {
        self.images.get(&image).copied().unwrap_or(0)
    }

    /// Returns whether any bound pod has a lower priority.
    pub fn any_below(&self, priority: i32) -> bool {
        self.priorities
            .first_key_value()
            .is_some_and(|(lowest, _)| *lowest < priority)
    }

    /// Sets the labels of a namespace. Returns whether they changed.
    pub fn set_namespace(&mut self, name: u32, mut labels: Vec<Label>) -> bool {
        labels.sort_unstable();
        let changed = self.namespace(name) != labels;
        self.namespaces.insert(name, labels);
        changed
    }

    pub fn remove_namespace(&mut self, name: u32) -> bool {
        self.namespaces.remove(&name).is_some_and(|labels| !labels.is_empty())
    }

    /// Returns the budgets of a namespace, ordered by number.
    pub fn budgets_in(&self, namespace: u32) -> impl Iterator<Item = &Budget> {
        let ids = self.budgets_in.get(&namespace).into_iter().flatten();
        ids.filter_map(|id| self.budgets.get(id))
    }

    /// Adds or replaces a budget. Returns the former one.
    pub fn put_budget(&mut self, budget: Budget) -> Option<Budget> {
        let old = self.take_budget(budget.id);
        let ids = self.budgets_in.entry(budget.namespace).or_default();
        let place = ids.partition_point(|id| *id < budget.id);
        ids.insert(place, budget.id);
        self.budgets.insert(budget.id, budget);
        old
    }

    pub fn take_budget(&mut self, id: u32) -> Option<Budget> {
        let budget = self.budgets.remove(&id)?;
        if let Some(ids) = self.budgets_in.get_mut(&budget.namespace) {
            ids.retain(|known| *known != id);
        }
        Some(budget)
    }

    /// Returns whether a namespace has a class.
    pub fn has_class_in(&self, namespace: u32) -> bool {
        self.classes().any(|class| class.said.namespace == namespace)
    }

    /// Adds a class without pods.
    pub fn put_class(&mut self, class: Class) {
        let place = class.said.id as usize;
        if self.classes.len() <= place {
            self.classes.resize_with(place + 1, || None);
        }
        self.classes[place] = Some(Box::new(class));
    }

    pub fn remove_class(&mut self, id: u32) {
        if let Some(class) = self.classes.get_mut(id as usize) {
            *class = None;
        }
    }

    /// Adds a node without pods.
    pub fn put_node(&mut self, node: Node) {
        let id = node.id;
        let place = node.id as usize;
        if self.nodes.len() <= place {
            self.nodes.resize_with(place + 1, || None);
        }
        for image in &node.images {
            *self.images.entry(image.name).or_default() += 1;
        }
        self.image_version += 1;
        self.count += 1;
        self.nodes[place] = Some(Box::new(node));
        self.touch(id, true);
    }

    /// Removes a node that has no pods.
    pub fn remove_node(&mut self, id: u32) -> Option<Box<Node>> {
        let node = self.nodes.get_mut(id as usize)?.take()?;
        for image in &node.images {
            if let Some(count) = self.images.get_mut(&image.name) {
                *count -= 1;
            }
        }
        self.image_version += 1;
        self.count -= 1;
        self.touch(id, true);
        Some(node)
    }

    /// Records that a node has changed.
    pub fn touch(&mut self, node: u32, shape: bool) {
        self.journal.touch(node, shape, self.count);
    }

    /// Adds a pod to a node. The node and the class must exist, and the pod must not be bound.
    pub fn add_pod(&mut self, id: u32, node_id: u32, class_id: u32, start: u32) {
        let (Some(Some(node)), Some(Some(class))) = (
            self.nodes.get_mut(node_id as usize),
            self.classes.get_mut(class_id as usize),
        ) else {
            return;
        };
        let place = id as usize;
        if self.pods.len() <= place {
            self.pods.resize(place + 1, Pod::default());
        }
        self.pods[place] = Pod {
            node: node_id,
            class: class_id,
            start,
            ending: false,
            on_node: node.pods.len() as u32,
            in_class: class.pods.len() as u32,
        };
        node.pods.push(id);
        class.pods.push(id);
        node.room.add_pod(&class.demand);
        *self.priorities.entry(class.said.priority).or_default() += 1;
        self.touch(node_id, false);
    }

    /// Removes a pod from its node.
    pub fn remove_pod(&mut self, id: u32) {
        let Some(slot) = self.pods.get_mut(id as usize) else {
            return;
        };
        let pod = std::mem::take(slot);
        let (Some(Some(node)), Some(Some(class))) = (
            self.nodes.get_mut(pod.node as usize),
            self.classes.get_mut(pod.class as usize),
        ) else {
            return;
        };
        node.pods.swap_remove(pod.on_node as usize);
        if let Some(moved) = node.pods.get(pod.on_node as usize) {
            self.pods[*moved as usize].on_node = pod.on_node;
        }
        class.pods.swap_remove(pod.in_class as usize);
        if let Some(moved) = class.pods.get(pod.in_class as usize) {
            self.pods[*moved as usize].in_class = pod.in_class;
        }
        node.room.remove_pod(&class.demand);
        let priority = class.said.priority;
        if let Some(count) = self.priorities.get_mut(&priority) {
            *count -= 1;
            if *count == 0 {
                self.priorities.remove(&priority);
            }
        }
        self.touch(pod.node, false);
    }

    pub fn set_ending(&mut self, id: u32, ending: bool) {
        if let Some(pod) = self.pods.get_mut(id as usize) {
            pod.ending = ending;
            let node = pod.node;
            self.touch(node, false);
        }
    }

    /// Nominates a pod to a node.
    pub fn nominate(&mut self, nomination: Nomination) {
        self.drop_nomination(nomination.pod);
        if let Some(Some(node)) = self.nodes.get_mut(nomination.node as usize) {
            node.nominated.push(nomination.pod);
            node.nominated.sort_unstable();
            self.nominations.insert(nomination.pod, nomination);
            self.touch(nomination.node, false);
        }
    }

    pub fn drop_nomination(&mut self, pod: u32) -> Option<Nomination> {
        let nomination = self.nominations.remove(&pod)?;
        if let Some(Some(node)) = self.nodes.get_mut(nomination.node as usize) {
            node.nominated.retain(|nominated| *nominated != pod);
        }
        self.touch(nomination.node, false);
        Some(nomination)
    }

    /// Returns the classes of the pods that are nominated to a node and have at least this priority.
    pub fn nominated_classes(&self, node: &Node, priority: i32) -> impl Iterator<Item = &Class> {
        let class = |pod: &u32| self.class(self.nominations.get(pod)?.class);
        let nominated = node.nominated.iter().filter_map(class);
        nominated.filter(move |class| class.said.priority >= priority)
    }
}
