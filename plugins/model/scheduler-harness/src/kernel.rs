//! Simulates the kernel's side of the contract: it stores the cluster, assigns numbers, and sends changes to a policy.
pub(crate) mod check;
mod chunks;
mod symbols;

use super::{NodeShape, PodShape, Subject};
use crate::{
    no_changes,
    types::{Bound, Changes, Namespace, Node, Nomination, Placement, Pod, PodClass},
};
use cluster_model::{Placed, PodChange, PodsByNode};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use symbols::SymbolTable;

/// The state of the simulated kernel.
#[derive(Clone, Debug, Default)]
pub struct Kernel {
    symbols: SymbolTable,
    pub nodes: BTreeMap<u32, Node>,
    pub classes: BTreeMap<u32, PodClass>,
    pub pods: BTreeMap<u32, Placed>,
    by_node: PodsByNode,
    pub nominations: BTreeMap<u32, Nomination>,
    numbers: HashMap<String, u32>,
    last_node: u32,
    sent_nodes: BTreeSet<u32>,
    class_ids: HashMap<PodClass, u32>,
    namespaces: BTreeSet<u32>,
    revision: u64,
    unsent: Unsent,
}

/// Changes that were not sent to the policy yet.
#[derive(Clone, Debug, Default)]
struct Unsent {
    /// The first symbol that was not sent.
    symbols: usize,
    namespaces: BTreeSet<u32>,
    classes: BTreeSet<u32>,
    classes_gone: BTreeSet<u32>,
    nodes: BTreeSet<u32>,
    nodes_gone: BTreeSet<u32>,
    pods: BTreeSet<u32>,
    nominations: BTreeSet<u32>,
}

/// The distance between revisions. It leaves room for syncs that take several calls.
const STEP: u64 = 1 << 20;

impl Kernel {
    pub fn text(&self, symbol: u32) -> &str {
        self.symbols.text(symbol)
    }

    /// Returns the symbol of a text. If it has none, the result matches no symbol of a node.
    pub fn known(&self, text: &str) -> u32 {
        self.symbols.known(text)
    }

    /// Returns the name of a node, if it exists.
    pub fn name_of(&self, node: u32) -> Option<&str> {
        Some(self.text(self.nodes.get(&node)?.name))
    }

    pub fn node_number(&self, name: &str) -> Option<u32> {
        self.numbers.get(name).copied()
    }

    /// Adds or replaces a node.
    pub fn put_node(&mut self, shape: &NodeShape) -> u32 {
        let id = self.node_number(&shape.name).unwrap_or(self.last_node + 1);
        self.last_node = self.last_node.max(id);
        self.numbers.insert(shape.name.clone(), id);
        let node = self.symbols.node(id, shape);
        self.nodes.insert(id, node);
        self.unsent.nodes.insert(id);
        id
    }

    /// Removes a node and its pods.
    pub fn remove_node(&mut self, name: &str) {
        let Some(id) = self.numbers.remove(name) else { return };
        self.nodes.remove(&id);
        // The policy removes the pods of the node itself.
        for pod in self.by_node.release_all(&mut self.pods, id) {
            self.unsent.pods.remove(&pod);
        }
        self.nominations.retain(|_, nomination| nomination.node != id);
        self.unsent.nodes.remove(&id);
        if self.sent_nodes.remove(&id) {
            self.unsent.nodes_gone.insert(id);
        }
    }

    /// Returns the pods that are bound to a node.
    pub fn pods_on(&self, node: u32) -> impl Iterator<Item = (u32, &Placed)> {
        self.by_node.on(&self.pods, node)
    }

    /// Returns the class of a pod, which is created if necessary.
    pub fn class(&mut self, shape: &PodShape) -> u32 {
        let said = self.symbols.class(shape);
        if let Some(id) = self.class_ids.get(&said) {
            return *id;
        }
        let id = self.classes.last_key_value().map_or(0, |(last, _)| *last) + 1;
        if self.namespaces.insert(said.namespace) {
            self.unsent.namespaces.insert(said.namespace);
        }
        self.class_ids.insert(said.clone(), id);
        self.classes.insert(id, PodClass { id, ..said });
        self.unsent.classes.insert(id);
        self.unsent.classes_gone.remove(&id);
        id
    }

    /// Returns a pod in the form that `place` takes.
    pub fn waiting(&mut self, id: u32, shape: &PodShape) -> Pod {
        // No node has this number.
        let none = u32::MAX;
        let pinned = shape.pinned.as_ref().map(|name| self.node_number(name).unwrap_or(none));
        Pod {
            id,
            class: self.class(shape),
            pinned: pinned.unwrap_or(0),
        }
    }

    /// Binds a pod to a node.
    pub fn bind(&mut self, pod: u32, placed: Placed) {
        self.nominations.remove(&pod);
        self.by_node.bind(&mut self.pods, pod, placed);
        self.unsent.pods.insert(pod);
    }

    /// Removes a pod.
    pub fn release(&mut self, pod: u32) {
        if self.by_node.release(&mut self.pods, pod).is_some() {
            self.unsent.pods.insert(pod);
        }
    }

    /// Nominates a pod to a node.
    pub fn nominate(&mut self, pod: &Pod, node: u32) {
        let class = pod.class;
        let pod = pod.id;
        self.nominations.insert(pod, Nomination { pod, node, class });
        self.unsent.nominations.insert(pod);
    }

    /// Removes the nomination of a pod.
    pub fn drop_nomination(&mut self, pod: u32) {
        if self.nominations.remove(&pod).is_some() {
            self.unsent.nominations.insert(pod);
        }
    }

    /// Marks a pod as ending. It takes up resources until it is released.
    pub fn end(&mut self, pod: u32) {
        if cluster_model::end(&mut self.pods, pod) {
            self.unsent.pods.insert(pod);
        }
    }

    /// Removes the classes that no pod uses.
    pub fn forget_classes(&mut self, waiting: &[u32]) {
        let mut used: BTreeSet<u32> = self.pods.values().map(|placed| placed.class).collect();
        used.extend(self.nominations.values().map(|nomination| nomination.class));
        used.extend(waiting);
        let last = self.classes.last_key_value().map_or(0, |(last, _)| *last);
        let unused = |id: &u32| !used.contains(id) && *id != last;
        for id in self.classes.keys().copied().filter(unused).collect::<Vec<_>>() {
            self.classes.remove(&id);
            self.class_ids.retain(|_, known| *known != id);
            if !self.unsent.classes.remove(&id) {
                self.unsent.classes_gone.insert(id);
            }
        }
    }

    /// Returns whether there are changes to send.
    pub fn has_changes(&self) -> bool {
        let unsent = &self.unsent;
        self.revision == 0
            || unsent.symbols < self.symbols.len()
            || !(unsent.namespaces.is_empty()
                && unsent.classes.is_empty()
                && unsent.classes_gone.is_empty()
                && unsent.nodes.is_empty()
                && unsent.nodes_gone.is_empty()
                && unsent.pods.is_empty()
                && unsent.nominations.is_empty())
    }

    /// Sends the changes to a policy.
    ///
    /// # Errors
    /// Returns the error of the policy.
    pub fn sync(&mut self, subject: &mut impl Subject) -> Result<(), String> {
        let unsent = std::mem::take(&mut self.unsent);
        self.unsent.symbols = self.symbols.len();
        let base = self.revision;
        self.revision += STEP;
        self.sent_nodes.extend(&unsent.nodes);
        self.send(subject, base, &unsent)
    }

    /// Sends the whole state to a policy.
    ///
    /// # Errors
    /// Returns the error of the policy.
    pub fn sync_all(&self, subject: &mut impl Subject) -> Result<(), String> {
        let all = Unsent {
            symbols: 1,
            namespaces: self.namespaces.clone(),
            classes: self.classes.keys().copied().collect(),
            nodes: self.nodes.keys().copied().collect(),
            pods: self.pods.keys().copied().collect(),
            nominations: self.nominations.keys().copied().collect(),
            ..Unsent::default()
        };
        self.send(subject, 0, &all)
    }

    /// Brings a policy from `base` to the current revision, in as many calls as necessary.
    fn send(&self, subject: &mut impl Subject, base: u64, unsent: &Unsent) -> Result<(), String> {
        let chunks = chunks::split(self.changes(unsent));
        let before = self.revision.saturating_sub(STEP);
        let count = chunks.len() as u64;
        let mut base = base;
        for (number, chunk) in (1..).zip(chunks) {
            let next = if number == count {
                self.revision
            } else {
                before + number
            };
            subject.sync(base, next, chunk)?;
            base = next;
        }
        Ok(())
    }

    fn changes(&self, unsent: &Unsent) -> Changes {
        let mut changes = Changes {
            // Symbol 0 is always the empty string.
            symbols: self.symbols.from(unsent.symbols.max(1)),
            namespaces: unsent
                .namespaces
                .iter()
                .map(|name| Namespace {
                    name: *name,
                    labels: Vec::new(),
                })
                .collect(),
            classes: all(&unsent.classes, &self.classes),
            nodes_gone: unsent.nodes_gone.iter().copied().collect(),
            nodes: all(&unsent.nodes, &self.nodes),
            classes_gone: unsent.classes_gone.iter().copied().collect(),
            ..no_changes()
        };

        let pods = unsent.pods.iter().copied();
        let nominees = unsent.nominations.iter().copied();
        for change in cluster_model::pod_changes(&self.pods, pods, &self.nominations, nominees) {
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
        changes
    }

    /// Applies an answer, and returns its problems. Invalid parts are not applied, and are reverted by the next sync.
    pub fn apply(&mut self, pods: &[Pod], placement: &Placement, start: u32) -> Vec<String> {
        let mut problems = check::form(pods, placement);
        if !problems.is_empty() {
            return problems;
        }

        for (pod, node) in pods.iter().zip(&placement.nodes) {
            self.unsent.nominations.remove(&pod.id);
            self.nominations.remove(&pod.id);
            if *node == 0 {
                continue;
            }
            match check::bind(self, pod, *node) {
                Ok(()) => {
                    let class = pod.class;
                    let placed = Placed {
                        node: *node,
                        class,
                        start,
                        ending: false,
                    };
                    self.bind(pod.id, placed);
                }
                Err(problem) => {
                    problems.push(problem);
                    self.unsent.pods.insert(pod.id);
                }
            }
        }

        for unplaced in placement.unplaced.iter().filter(|unplaced| unplaced.nominated != 0) {
            let pod = &pods[unplaced.pod as usize];
            if let Err(problem) = check::room_made(self, pod, unplaced) {
                problems.push(problem);
                continue;
            }
            unplaced.victims.iter().for_each(|victim| self.end(*victim));
            let nomination = Nomination {
                pod: pod.id,
                node: unplaced.nominated,
                class: pod.class,
            };
            cluster_model::preempt(&mut self.nominations, pod.id, nomination, |one| {
                (one.node, self.classes.get(&one.class).map_or(0, |class| class.priority))
            });
        }
        problems
    }
}

/// Returns the entries with the given numbers.
fn all<T: Clone>(numbers: &BTreeSet<u32>, of: &BTreeMap<u32, T>) -> Vec<T> {
    numbers.iter().filter_map(|number| of.get(number).cloned()).collect()
}
