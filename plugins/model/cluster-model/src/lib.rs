//! The bookkeeping of a simulated cluster under the scheduler contract: bindings and nominations.
//!
//! The harness of schedulers and the kernel's replays both use it. They own the maps, which are public fields in the harness,
//! and each has a type of nomination that is generated from the contract.
mod rng;

pub use rng::Rng;

use std::collections::{BTreeMap, BTreeSet};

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

/// The bindings, by pod.
pub type Pods = BTreeMap<u32, Placed>;

/// An index of [`Pods`]. Pods are added and removed only through it.
#[derive(Clone, Debug, Default)]
pub struct PodsByNode(BTreeMap<u32, BTreeSet<u32>>);

impl PodsByNode {
    /// Binds a pod to a node, in place of its earlier binding.
    pub fn bind(&mut self, pods: &mut Pods, pod: u32, placed: Placed) {
        self.release(pods, pod);
        pods.insert(pod, placed);
        self.0.entry(placed.node).or_default().insert(pod);
    }

    /// Removes a pod from its node, and returns its binding.
    pub fn release(&mut self, pods: &mut Pods, pod: u32) -> Option<Placed> {
        let placed = pods.remove(&pod)?;
        self.0.entry(placed.node).or_default().remove(&pod);
        Some(placed)
    }

    /// Removes the pods of a node, and returns them.
    pub fn release_all(&mut self, pods: &mut Pods, node: u32) -> BTreeSet<u32> {
        let there = self.0.remove(&node).unwrap_or_default();
        for pod in &there {
            pods.remove(pod);
        }
        there
    }

    /// Returns the pods that are bound to a node.
    pub fn on<'a>(&self, pods: &'a Pods, node: u32) -> impl Iterator<Item = (u32, &'a Placed)> {
        let there = self.0.get(&node).into_iter().flatten();
        there.filter_map(|pod| Some((*pod, pods.get(pod)?)))
    }
}

/// Marks a pod as ending, and returns whether it is bound.
pub fn end(pods: &mut Pods, pod: u32) -> bool {
    pods.get_mut(&pod).map(|placed| placed.ending = true).is_some()
}

/// Nominates a pod as the answer of a scheduler does: that ends the nominations of a lower priority for the same node.
/// Returns their pods.
pub fn preempt<Nomination>(
    nominations: &mut BTreeMap<u32, Nomination>,
    pod: u32,
    nomination: Nomination,
    node_and_priority: impl Fn(&Nomination) -> (u32, i32),
) -> Vec<u32> {
    let (node, priority) = node_and_priority(&nomination);
    let lower = nominations.extract_if(.., |_, other| {
        let (its_node, its_priority) = node_and_priority(other);
        its_node == node && its_priority < priority
    });
    let ended = lower.map(|(other, _)| other).collect();
    nominations.insert(pod, nomination);
    ended
}

/// Returns the changes that tell a scheduler the bindings of `pods`, and the nominations of `nominees`.
pub fn pod_changes<Nomination: Copy>(
    bound: &Pods,
    pods: impl IntoIterator<Item = u32>,
    nominations: &BTreeMap<u32, Nomination>,
    nominees: impl IntoIterator<Item = u32>,
) -> impl Iterator<Item = PodChange<Nomination>> {
    let bindings = pods.into_iter().flat_map(|pod| match bound.get(&pod) {
        Some(placed) => [
            Some(PodChange::Bound(pod, *placed)),
            placed.ending.then_some(PodChange::Ending(pod)),
        ],
        None => [Some(PodChange::Released(pod)), None],
    });
    let nominations = nominees.into_iter().map(|pod| match nominations.get(&pod) {
        Some(nomination) => PodChange::Nominated(*nomination),
        None => PodChange::NominatedNoMore(pod),
    });
    bindings.flatten().chain(nominations)
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let (mut index, mut pods) = (PodsByNode::default(), Pods::new());
        for (pod, node) in [(7, 1), (8, 1), (8, 2)] {
            index.bind(&mut pods, pod, on(node, false));
        }
        assert_eq!(index.release_all(&mut pods, 1), BTreeSet::from([7]));
        assert_eq!([7, 8].map(|pod| end(&mut pods, pod)), [false, true]);
        assert_eq!(
            Vec::from_iter(pod_changes::<()>(&pods, [7, 8], &BTreeMap::new(), [])),
            [
                PodChange::Released(7),
                PodChange::Bound(8, on(2, true)),
                PodChange::Ending(8)
            ]
        );
    }

    #[test]
    fn a_preemption_ends_only_lower_nominations_for_its_node() {
        let mut nominations = BTreeMap::from([(5, (1, 1)), (6, (1, 2)), (7, (2, 1))]);
        assert_eq!(preempt(&mut nominations, 8, (1, 2), |nomination| *nomination), [5]);
        assert_eq!(
            Vec::from_iter(pod_changes(&Pods::new(), [], &nominations, [5, 8])),
            [PodChange::NominatedNoMore(5), PodChange::Nominated((1, 2))]
        );
    }
}
