//! The bookkeeping of a simulated cluster under the scheduler contract: nodes, classes, bindings and nominations.
//!
//! The SDK's tests of schedulers and the kernel's replays both use it. Each has types of its own that are generated from
//! the contract, and names them in a [`Contract`].
use std::collections::{BTreeMap, BTreeSet};

/// The generated types of the scheduler contract, and the fields that the model reads.
pub trait Contract {
    type Node;
    type Class;
    type Nomination: Copy;

    fn priority(class: &Self::Class) -> i32;

    /// Returns the node and the class of a nomination.
    fn node_and_class(nomination: &Self::Nomination) -> (u32, u32);
}

/// A bound pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    pub node: u32,
    pub class: u32,
    pub start: u32,
    pub ending: bool,
}

/// An entry in the contract's list of the same name.
#[derive(Debug, PartialEq)]
pub enum PodChange<Nomination> {
    Released(u32),
    Bound(u32, Placed),
    Ending(u32),
    Nominated(Nomination),
    NominatedNoMore(u32),
}

/// A cluster's objects by their ids. `by_node` indexes `pods`, so pods are added and removed only through the methods.
#[derive(Clone, Debug)]
pub struct ClusterModel<C: Contract> {
    pub nodes: BTreeMap<u32, C::Node>,
    pub classes: BTreeMap<u32, C::Class>,
    pub pods: BTreeMap<u32, Placed>,
    by_node: BTreeMap<u32, BTreeSet<u32>>,
    /// By pod.
    pub nominations: BTreeMap<u32, C::Nomination>,
}

impl<C: Contract> Default for ClusterModel<C> {
    fn default() -> Self {
        ClusterModel {
            nodes: BTreeMap::new(),
            classes: BTreeMap::new(),
            pods: BTreeMap::new(),
            by_node: BTreeMap::new(),
            nominations: BTreeMap::new(),
        }
    }
}

impl<C: Contract> ClusterModel<C> {
    /// Binds a pod to a node, and returns its earlier binding.
    pub fn bind(&mut self, pod: u32, placed: Placed) -> Option<Placed> {
        let earlier = self.release(pod);
        self.pods.insert(pod, placed);
        self.by_node.entry(placed.node).or_default().insert(pod);
        earlier
    }

    /// Removes a pod from its node, and returns its binding.
    pub fn release(&mut self, pod: u32) -> Option<Placed> {
        let placed = self.pods.remove(&pod)?;
        self.by_node.entry(placed.node).or_default().remove(&pod);
        Some(placed)
    }

    /// Marks a pod as ending, and returns whether it is bound.
    pub fn end(&mut self, pod: u32) -> bool {
        self.pods.get_mut(&pod).map(|placed| placed.ending = true).is_some()
    }

    /// Removes a node and its pods, and returns these.
    pub fn remove_node(&mut self, node: u32) -> BTreeSet<u32> {
        self.nodes.remove(&node);
        let pods = self.by_node.remove(&node).unwrap_or_default();
        for pod in &pods {
            self.pods.remove(pod);
        }
        pods
    }

    /// Returns the pods that are bound to a node.
    pub fn pods_on(&self, node: u32) -> impl Iterator<Item = (u32, &Placed)> {
        let there = self.by_node.get(&node).into_iter().flatten();
        there.filter_map(|pod| Some((*pod, self.pods.get(pod)?)))
    }

    /// Returns the priority of a class; 0 if it does not exist.
    pub fn priority(&self, class: u32) -> i32 {
        self.classes.get(&class).map_or(0, C::priority)
    }

    /// Nominates a pod as the answer of a scheduler does: that ends the nominations of a lower priority for the same node.
    /// Returns their pods.
    pub fn preempt(&mut self, pod: u32, nomination: C::Nomination) -> Vec<u32> {
        let (node, class) = C::node_and_class(&nomination);
        let priority = self.priority(class);
        let lower = self.nominations.iter().filter(|(_, other)| {
            let (its_node, its_class) = C::node_and_class(other);
            its_node == node && self.priority(its_class) < priority
        });
        let ended: Vec<u32> = lower.map(|(other, _)| *other).collect();
        for other in &ended {
            self.nominations.remove(other);
        }
        self.nominations.insert(pod, nomination);
        ended
    }

    /// Returns the changes that tell a scheduler the bindings of `pods`, and the nominations of `nominees`.
    pub fn pod_changes(
        &self,
        pods: impl IntoIterator<Item = u32>,
        nominees: impl IntoIterator<Item = u32>,
    ) -> impl Iterator<Item = PodChange<C::Nomination>> {
        let bindings = pods.into_iter().flat_map(|pod| match self.pods.get(&pod) {
            Some(placed) => [
                Some(PodChange::Bound(pod, *placed)),
                placed.ending.then_some(PodChange::Ending(pod)),
            ],
            None => [Some(PodChange::Released(pod)), None],
        });
        let nominations = nominees.into_iter().map(|pod| match self.nominations.get(&pod) {
            Some(nomination) => PodChange::Nominated(*nomination),
            None => PodChange::NominatedNoMore(pod),
        });
        bindings.flatten().chain(nominations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A class is its priority, and a nomination its node and class.
    struct Plain;

    impl Contract for Plain {
        type Node = ();
        type Class = i32;
        type Nomination = (u32, u32);

        fn priority(class: &i32) -> i32 {
            *class
        }

        fn node_and_class(nomination: &(u32, u32)) -> (u32, u32) {
            *nomination
        }
    }

    fn on(node: u32, ending: bool) -> Placed {
        let (class, start) = (1, 0);
        Placed {
            node,
            class,
            start,
            ending,
        }
    }

    #[test]
    fn a_node_takes_along_only_the_pods_that_are_still_on_it() {
        let mut model = ClusterModel::<Plain>::default();
        assert_eq!([7, 8].map(|pod| model.bind(pod, on(1, false))), [None, None]);
        assert_eq!(model.bind(8, on(2, false)), Some(on(1, false)));
        assert_eq!(model.remove_node(1), BTreeSet::from([7]));
        assert_eq!([model.end(7), model.end(8)], [false, true]);
        assert_eq!(
            Vec::from_iter(model.pod_changes([7, 8], [])),
            [
                PodChange::Released(7),
                PodChange::Bound(8, on(2, true)),
                PodChange::Ending(8)
            ]
        );
    }

    #[test]
    fn a_preemption_ends_only_lower_nominations_for_its_node() {
        let mut model = ClusterModel::<Plain>::default();
        model.classes.extend([(1, 10), (2, 20)]);
        model.nominations.extend([(5, (1, 1)), (6, (1, 2)), (7, (2, 1))]);
        assert_eq!(model.preempt(8, (1, 2)), [5]);
        assert_eq!(
            Vec::from_iter(model.pod_changes([], [5, 8])),
            [PodChange::NominatedNoMore(5), PodChange::Nominated((1, 2))]
        );
    }
}
