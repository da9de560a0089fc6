//! Tracks which objects in the mirror have changed, and creates the changes that plugins receive.
//!
//! Only the ids of changed objects are kept; their content is read from the mirror when it is sent. So each object is
//! sent once, in its latest state, however often it has changed.
use super::{Mirror, pods::Place};
use sampan_sandbox::scheduler::{Bound, Changes, ClassId, MAX_CHANGES, NodeId, Nomination, PodId};
use std::collections::BTreeSet;

/// The ids of changed objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DirtySet {
    pub namespaces: BTreeSet<u32>,
    pub budgets: BTreeSet<u32>,
    pub classes: BTreeSet<ClassId>,
    pub nodes: BTreeSet<NodeId>,
    pub pods: BTreeSet<PodId>,
    pub nominations: BTreeSet<PodId>,
}

impl DirtySet {
    pub fn is_empty(&self) -> bool {
        *self == DirtySet::default()
    }

    /// Adds further changes.
    pub fn add(&mut self, other: &DirtySet) {
        self.namespaces.extend(&other.namespaces);
        self.budgets.extend(&other.budgets);
        self.classes.extend(&other.classes);
        self.nodes.extend(&other.nodes);
        self.pods.extend(&other.pods);
        self.nominations.extend(&other.nominations);
    }
}

/// Changes for a plugin, split into calls.
#[derive(Debug, Default)]
pub struct ChangeBatches {
    full: Vec<Changes>,
    last: Changes,
    count: usize,
}

impl ChangeBatches {
    /// Returns the call that the next change is added to.
    pub fn next_change(&mut self) -> &mut Changes {
        if self.count == MAX_CHANGES {
            self.full.push(std::mem::take(&mut self.last));
            self.count = 0;
        }
        self.count += 1;
        &mut self.last
    }

    /// Returns the calls in order, at least one.
    pub fn calls(mut self) -> Vec<Changes> {
        self.full.push(self.last);
        self.full
    }
}

/// Returns the changes that bring a plugin up to date with the mirror. It knows the symbols below `symbols`. The order
/// is that of the contract, also across several calls.
pub fn changes(mirror: &Mirror, dirty: &DirtySet, symbols: usize) -> Vec<Changes> {
    let mut batches = ChangeBatches::default();
    for named in mirror.symbols.named_from(symbols) {
        batches.next_change().symbols.push(named);
    }

    for name in &dirty.namespaces {
        match mirror.namespaces.get(*name) {
            Some(namespace) => batches.next_change().namespaces.push(namespace.clone()),
            None => batches.next_change().namespaces_gone.push(*name),
        }
    }
    for id in &dirty.budgets {
        match mirror.budgets.get(*id, &mirror.pods) {
            Some(budget) => batches.next_change().budgets.push(budget),
            None => batches.next_change().budgets_gone.push(*id),
        }
    }
    for id in &dirty.classes {
        if let Some(class) = mirror.classes.get(*id) {
            batches.next_change().classes.push(class.wire.clone());
        }
    }
    for id in &dirty.nodes {
        match mirror.nodes.get(*id) {
            Some(node) => batches.next_change().nodes.push(node.wire.clone()),
            None => batches.next_change().nodes_gone.push(id.0),
        }
    }
    pods(mirror, dirty, &mut batches);
    for id in &dirty.classes {
        if mirror.classes.get(*id).is_none() {
            batches.next_change().classes_gone.push(id.0);
        }
    }
    batches.calls()
}

fn pods(mirror: &Mirror, dirty: &DirtySet, batches: &mut ChangeBatches) {
    for id in &dirty.pods {
        let counts = mirror
            .pods
            .get(*id)
            .filter(|pod| pod.class != ClassId::NONE)
            .and_then(|pod| match &pod.place {
                Place::Bound { node, start, ending } => {
                    let node = mirror.nodes.number(node)?;
                    Some((bound(*id, node, pod.class, *start), *ending))
                }
                Place::Waiting => None,
            });
        let Some((bound, ending)) = counts else {
            batches.next_change().released.push(id.0);
            continue;
        };
        batches.next_change().bound.push(bound);
        if ending {
            batches.next_change().ending.push(id.0);
        }
    }
    for id in &dirty.nominations {
        match nomination(mirror, *id) {
            Some(nomination) => batches.next_change().nominated.push(nomination),
            None => batches.next_change().nominated_no_more.push(id.0),
        }
    }
}

fn bound(PodId(pod): PodId, NodeId(node): NodeId, ClassId(class): ClassId, start: u32) -> Bound {
    Bound {
        pod,
        node,
        class,
        start,
    }
}

fn nomination(mirror: &Mirror, id: PodId) -> Option<Nomination> {
    let pod = mirror.pods.get(id).filter(|pod| pod.class != ClassId::NONE)?;
    let name = pod.nominated.as_deref().filter(|_| pod.place == Place::Waiting)?;
    Some(Nomination {
        pod: id.0,
        node: mirror.nodes.number(name)?.0,
        class: pod.class.0,
    })
}
