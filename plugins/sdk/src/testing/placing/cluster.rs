//! A small cluster for tests of single cases.
use super::{Kernel, Native, NodeShape, PodShape, Subject};
use crate::scheduler::{Engine, Policy, Scheduler, types::PodGroup};
use scheduler_harness::{check_form, in_words};

/// A cluster whose pods are placed by a policy.
///
/// ```
/// use sampan_sdk::{scheduler::*, testing::{self, node, pod}};
/// # #[derive(Default)]
/// # struct Mine;
/// # impl Scheduler for Mine {
/// #     fn describe() -> Description { description("mine", "1.0.0", "") }
/// #     fn score(&self, _: &Pod<'_>, _: &Node<'_>) -> i64 { 0 }
/// # }
///
/// let mut cluster = testing::cluster::<Mine>([node("a").pods(2)]);
/// assert!(cluster.place_group(&pod(), 3, 3).iter().all(Result::is_err));
/// assert!(cluster.place_all(&pod(), 2).iter().all(Result::is_ok));
/// assert_eq!(cluster.place(&pod()).unwrap_err(), "0/1 nodes are available: 1 pods");
/// ```
pub struct Cluster<P> {
    subject: Native<P>,
    kernel: Kernel,
    came: u32,
}

/// Creates a cluster for a policy with `filter` and `score`.
pub fn cluster<S: Scheduler>(nodes: impl IntoIterator<Item = NodeShape>) -> Cluster<Engine<S>> {
    Cluster::new(nodes)
}

impl<P: Policy> Cluster<P> {
    pub fn new(nodes: impl IntoIterator<Item = NodeShape>) -> Self {
        Cluster::configured(nodes, &crate::Value::Null)
    }

    /// Creates a cluster, and passes a config to the policy.
    ///
    /// # Panics
    /// Panics if the policy refuses the config.
    pub fn configured(nodes: impl IntoIterator<Item = NodeShape>, config: &crate::Value) -> Self {
        let subject = Native::new(&config.to_string());
        let mut cluster = Cluster {
            subject: subject.unwrap_or_else(|error| panic!("the policy refuses its config: {error}")),
            kernel: Kernel::default(),
            came: 0,
        };
        nodes.into_iter().for_each(|node| cluster.node(&node));
        cluster
    }

    /// Adds or replaces a node.
    pub fn node(&mut self, shape: &NodeShape) {
        self.kernel.put_node(shape);
    }

    pub fn node_gone(&mut self, name: &str) {
        self.kernel.remove_node(name);
    }

    /// Places a pod and returns its node. The pod is then bound there.
    ///
    /// # Errors
    /// Returns the refusal: `0/2 nodes are available: 1 cpu, 1 taint dedicated=gpu`.
    ///
    /// # Panics
    /// Panics if the answer is invalid.
    pub fn place(&mut self, shape: &PodShape) -> Result<String, String> {
        self.place_some(shape, 1, 0).swap_remove(0)
    }

    /// Places a number of equal pods in one call.
    ///
    /// # Panics
    /// Panics if an answer is invalid.
    pub fn place_all(&mut self, shape: &PodShape, count: u32) -> Vec<Result<String, String>> {
        self.place_some(shape, count, 0)
    }

    /// Does the same as [`Cluster::place_all`] for a group: at least `least` of the pods are placed, or none.
    ///
    /// # Panics
    /// Panics if an answer is invalid.
    pub fn place_group(&mut self, shape: &PodShape, count: u32, least: u32) -> Vec<Result<String, String>> {
        self.place_some(shape, count, least)
    }

    fn place_some(&mut self, shape: &PodShape, count: u32, least: u32) -> Vec<Result<String, String>> {
        let ids = self.came + 1..=self.came + count;
        self.came += count;
        let pods: Vec<_> = ids.map(|id| self.kernel.waiting(id, shape)).collect();
        if self.kernel.has_changes() {
            let told = self.kernel.sync(&mut self.subject);
            told.unwrap_or_else(|error| panic!("sync failed: {error}"));
        }

        let group = PodGroup { first: 0, count, least };
        let groups: &[PodGroup] = if least > 0 { &[group] } else { &[] };
        let mut said = Vec::new();
        while said.len() < pods.len() {
            let asked = &pods[said.len()..];
            let placement = self
                .subject
                .place(asked, groups)
                .unwrap_or_else(|error| panic!("{error}"));
            let wrong = check_form(asked, &placement);
            assert!(wrong.is_empty(), "{wrong:?}");

            let answered = &asked[..placement.nodes.len()];
            let wrong = self.kernel.apply(answered, &placement, 1);
            assert!(wrong.is_empty(), "the answer is invalid: {wrong:?}");

            for (place, node) in (0..).zip(&placement.nodes) {
                let unplaced = placement.unplaced.iter().find(|unplaced| unplaced.pod == place);
                said.push(match (self.kernel.name_of(*node), unplaced) {
                    (None, Some(unplaced)) => {
                        Err(in_words(&self.kernel, &placement.refusals[unplaced.refusal as usize]))
                    }
                    (name, _) => Ok(name.unwrap_or_default().to_owned()),
                });
            }
        }
        said
    }

    /// Returns the number of pods on a node.
    pub fn pods_on(&self, name: &str) -> usize {
        let node = self.kernel.node_number(name);
        node.map_or(0, |node| self.kernel.pods_on(node).count())
    }

    /// Removes a pod. Pods are numbered from 1 in the order of their creation.
    pub fn end(&mut self, pod: u32) {
        self.kernel.release(pod);
    }
}
