//! Pod classes: pods with the same spec are the same to a scheduler. A class has its id while it has pods, and for some
//! time after.
use crate::id_allocator::IdAllocator;
use sampan_sandbox::scheduler::{CLASS_NUMBERS, ClassId, Label, MAX_LABELS, PodClass};
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
};

/// Maximum number of classes without pods that are kept: the next pod of a Job is like the last.
const MAX_IDLE: usize = 512;

/// Maximum number of spec digests remembered for each class.
const MAX_DIGESTS: usize = 16;

/// A class, with the strings that the kernel needs of it.
#[derive(Debug)]
pub struct ClassEntry {
    pub wire: PodClass,
    pub namespace: Arc<str>,
    pub labels: Arc<BTreeMap<String, String>>,
    /// All labels, if they are more than `wire` may have.
    pub many_labels: Option<Vec<Label>>,
    /// The uid of the workload that its pods are replicas of, if there is one.
    pub owner: Option<Arc<str>>,
    users: u32,
    /// Digests of specs that were read as this class.
    pub readings: VecDeque<u128>,
}

#[derive(Debug, Default)]
pub struct Classes {
    numbers: IdAllocator<1, CLASS_NUMBERS>,
    entries: HashMap<ClassId, ClassEntry>,
    /// The ids of classes by their content, without id and siblings.
    known: HashMap<PodClass, ClassId>,
    idle: VecDeque<ClassId>,
}

impl Classes {
    pub fn get(&self, id: ClassId) -> Option<&ClassEntry> {
        self.entries.get(&id)
    }

    pub fn get_mut(&mut self, id: ClassId) -> Option<&mut ClassEntry> {
        self.entries.get_mut(&id)
    }

    pub fn numbers(&self) -> impl Iterator<Item = ClassId> {
        self.entries.keys().copied()
    }

    pub fn entries_mut(&mut self) -> impl Iterator<Item = (ClassId, &mut ClassEntry)> {
        self.entries.iter_mut().map(|(id, entry)| (*id, entry))
    }

    pub fn recycle_ids(&mut self) {
        self.numbers.recycle_ids();
    }

    /// Returns the id of a class (which is passed without id and siblings), and whether it is new. `None` if there are
    /// too many.
    pub fn number(&mut self, class: PodClass, entry: impl FnOnce(PodClass) -> ClassEntry) -> Option<(ClassId, bool)> {
        if let Some(id) = self.known.get(&class) {
            return Some((*id, false));
        }
        let id = ClassId(self.numbers.allocate()?);
        self.known.insert(class.clone(), id);
        let mut entry = entry(class);
        entry.wire.id = id.0;
        self.entries.insert(id, entry);
        self.idle.push_back(id);
        Some((id, true))
    }

    /// Remembers the digest of a spec of this class. Returns the digest that was dropped for it, if any.
    pub fn remember(&mut self, id: ClassId, reading: u128) -> Option<u128> {
        let entry = self.entries.get_mut(&id)?;
        entry.readings.push_back(reading);
        (entry.readings.len() > MAX_DIGESTS)
            .then(|| entry.readings.pop_front())
            .flatten()
    }

    pub fn take(&mut self, id: ClassId) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.users += 1;
        }
    }

    pub fn release_pod(&mut self, id: ClassId) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.users = entry.users.saturating_sub(1);
            if entry.users == 0 {
                self.idle.push_back(id);
            }
        }
    }

    /// While there are too many classes without pods, drops those that have been so for longest, and returns them.
    pub fn sweep(&mut self) -> Vec<(ClassId, ClassEntry)> {
        let mut gone = Vec::new();
        while self.idle.len() > MAX_IDLE {
            let Some(id) = self.idle.pop_front() else { break };
            let unused = self.entries.get(&id).is_some_and(|entry| entry.users == 0);
            // A class may be listed several times, and may be in use again.
            if !unused || self.idle.contains(&id) {
                continue;
            }
            if let Some(entry) = self.entries.remove(&id) {
                let key = PodClass {
                    id: 0,
                    siblings: None,
                    labels: entry.many_labels.clone().unwrap_or_else(|| entry.wire.labels.clone()),
                    ..entry.wire.clone()
                };
                self.known.remove(&key);
                self.numbers.release(id.0);
                gone.push((id, entry));
            }
        }
        gone
    }
}

impl ClassEntry {
    pub fn new(
        wire: PodClass,
        namespace: Arc<str>,
        labels: Arc<BTreeMap<String, String>>,
        owner: Option<Arc<str>>,
    ) -> Self {
        ClassEntry {
            many_labels: (wire.labels.len() > MAX_LABELS).then(|| wire.labels.clone()),
            wire,
            namespace,
            labels,
            owner,
            users: 0,
            readings: VecDeque::new(),
        }
    }
}
