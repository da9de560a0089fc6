//! The pods that are bound to a node or wait for one, by id.
use crate::{
    id_allocator::IdAllocator,
    pod_spec::{Group, PodInfo},
};
use sampan_api::{Key, Revision};
use sampan_sandbox::scheduler::{ClassId, POD_NUMBERS, PodId};
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

/// Id of a pod that does not exist, for calls that only test or query a plugin.
pub const NO_POD: PodId = PodId(1);

/// The placement of a pod.
#[derive(Clone, Debug, PartialEq)]
pub enum Place {
    Waiting,
    /// Bound to a node, by name. The pod counts there once the node exists.
    Bound {
        node: Arc<str>,
        start: u32,
        ending: bool,
    },
}

#[derive(Debug)]
pub struct PodEntry {
    pub key: Key,
    pub uid: Arc<str>,
    pub info: Arc<PodInfo>,
    pub class: ClassId,
    pub place: Place,
    /// The node that it is nominated for.
    pub nominated: Option<Arc<str>>,
    /// The revision of this entry; older changes are ignored.
    pub revision: Revision,
}

/// The pods by id. `by_key`, `on_node`, `bound` and `nominated` are derived from `entries`, and have no empty set and no zero
/// count.
#[derive(Debug, Default)]
pub struct Pods {
    numbers: IdAllocator<{ NO_POD.0 + 1 }, POD_NUMBERS>,
    by_key: HashMap<Key, PodId>,
    entries: HashMap<PodId, PodEntry>,
    on_node: HashMap<Arc<str>, BTreeSet<PodId>>,
    /// Number of bound pods of each group.
    bound: HashMap<Group, u32>,
    nominated: HashMap<Arc<str>, BTreeSet<PodId>>,
}

impl Pods {
    pub fn get(&self, id: PodId) -> Option<&PodEntry> {
        self.entries.get(&id)
    }

    pub fn number(&self, key: &Key) -> Option<PodId> {
        self.by_key.get(key).copied()
    }

    pub fn numbers(&self) -> impl Iterator<Item = PodId> {
        self.entries.keys().copied()
    }

    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn recycle_ids(&mut self) {
        self.numbers.recycle_ids();
    }

    /// Returns the pods on a node.
    pub fn on(&self, node: &str) -> impl Iterator<Item = PodId> {
        self.on_node.get(node).into_iter().flatten().copied()
    }

    /// Returns the pods that are nominated for a node.
    pub fn nominated_for(&self, node: &str) -> impl Iterator<Item = PodId> {
        self.nominated.get(node).into_iter().flatten().copied()
    }

    /// Returns the number of bound pods of a group.
    pub fn bound_of(&self, group: &Group) -> u32 {
        self.bound.get(group).copied().unwrap_or_default()
    }

    /// Adds a new pod and returns its id. `None` if there are too many.
    pub fn add(&mut self, entry: PodEntry) -> Option<PodId> {
        let id = PodId(self.numbers.allocate()?);
        self.by_key.insert(entry.key.clone(), id);
        self.link(id, &entry, true);
        self.entries.insert(id, entry);
        Some(id)
    }

    pub fn remove(&mut self, id: PodId) -> Option<PodEntry> {
        let entry = self.entries.remove(&id)?;
        self.by_key.remove(&entry.key);
        self.link(id, &entry, false);
        self.numbers.release(id.0);
        Some(entry)
    }

    /// Changes the entry of a pod, and updates the indexes.
    pub fn change(&mut self, id: PodId, change: impl FnOnce(&mut PodEntry)) {
        let Some(mut entry) = self.entries.remove(&id) else {
            return;
        };
        self.link(id, &entry, false);
        change(&mut entry);
        self.link(id, &entry, true);
        self.entries.insert(id, entry);
    }

    /// Updates a pod whose placement and class have not changed. Its group is part of the class, so the indexes stay as
    /// they are.
    pub fn note(&mut self, id: PodId, info: &Arc<PodInfo>, at: Revision) {
        if let Some(entry) = self.entries.get_mut(&id) {
            (entry.info, entry.revision) = (info.clone(), at);
        }
    }

    /// Adds a pod to the indexes by node and by group, or removes it.
    fn link(&mut self, id: PodId, entry: &PodEntry, there: bool) {
        if let Place::Bound { node, .. } = &entry.place {
            keep(&mut self.on_node, node, id, there);
            if let Some(group) = &entry.info.group {
                let count = self.bound.entry(group.clone()).or_default();
                *count = if there { *count + 1 } else { count.saturating_sub(1) };
                if *count == 0 {
                    self.bound.remove(group);
                }
            }
        }
        if let Some(node) = &entry.nominated {
            keep(&mut self.nominated, node, id, there);
        }
    }
}

fn keep(sets: &mut HashMap<Arc<str>, BTreeSet<PodId>>, node: &Arc<str>, id: PodId, there: bool) {
    if there {
        sets.entry(node.clone()).or_default().insert(id);
    } else if let Some(set) = sets.get_mut(node) {
        set.remove(&id);
        if set.is_empty() {
            sets.remove(node);
        }
    }
}
