//! Shares the running tasks among the namespaces, so that one with many hosts or slow ones holds up no other.
use crate::review::Due;
use sampan_api::Key;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

const MAX_RUNNING: usize = 8;
const MAX_RUNNING_OF_NAMESPACE: usize = 2;

#[derive(Default)]
pub struct Turns {
    /// The Secrets that have a task.
    busy: BTreeSet<Key>,
    /// For each namespace that waits or is busy, the number of its last start.
    last_starts: BTreeMap<Arc<str>, u64>,
    starts: u64,
}

impl Turns {
    pub fn busy(&self) -> &BTreeSet<Key> {
        &self.busy
    }

    pub fn end(&mut self, secret: &Key) {
        self.busy.remove(secret);
    }

    /// Returns the tasks that start now. The namespace that has waited longest goes first, with its longest due task.
    pub fn admit(&mut self, mut due: Vec<Due>) -> Vec<Due> {
        let secrets = due.iter().map(|one| &one.secret).chain(&self.busy);
        let present = BTreeSet::from_iter(secrets.map(|secret| secret.namespace.to_string()));
        self.last_starts.retain(|namespace, _| present.contains(&**namespace));

        let mut admitted = Vec::new();
        while self.busy.len() < MAX_RUNNING {
            let has_room = |one: &Due| {
                let own = self.busy.iter().filter(|busy| busy.namespace == one.secret.namespace);
                own.count() < MAX_RUNNING_OF_NAMESPACE
            };
            let candidates = due.iter().enumerate().filter(|(_, one)| has_room(one));
            let first = candidates.min_by_key(|(_, one)| (self.last_starts.get(&*one.secret.namespace), one.since));
            let Some((at, _)) = first else { break };

            let next = due.swap_remove(at);
            self.starts += 1;
            self.last_starts.insert(Arc::from(&*next.secret.namespace), self.starts);
            self.busy.insert(next.secret.clone());
            admitted.push(next);
        }
        admitted
    }
}
