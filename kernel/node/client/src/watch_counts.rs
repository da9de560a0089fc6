//! Counts what the watches of a node receive, for its metrics and the size of the cluster.
use crate::Millis;
use parking_lot::Mutex;
use sampan_api::{Revision, watch_delay};
use std::collections::BTreeMap;

/// The sums over all watches of a resource.
#[derive(Clone, Copy, Debug, Default)]
pub struct WatchCount {
    /// The objects, as they were sent.
    pub bytes: u64,
    /// The most objects that a watch has had.
    pub most_objects: usize,
    /// The times that a watch could not resume.
    pub repeated_lists: u64,
    /// The highest revision that a watch has reached; 0 before the first list is complete.
    pub revision: Revision,
}

#[derive(Default)]
pub struct WatchCounts(Mutex<BTreeMap<String, WatchCount>>);

impl WatchCounts {
    pub fn of(&self, resource: &str) -> WatchCount {
        self.0.lock().get(resource).copied().unwrap_or_default()
    }

    /// Returns how late a change of an EndpointSlice may reach a node of this cluster, if all nodes have the same server.
    pub fn delay_ms(&self) -> Millis {
        let delay = watch_delay::of(self.of("nodes").most_objects);
        Millis::try_from(delay.as_millis()).unwrap_or(Millis::MAX)
    }

    pub fn all(&self) -> BTreeMap<String, WatchCount> {
        self.0.lock().clone()
    }

    pub(crate) fn update(&self, resource: &str, change: impl FnOnce(&mut WatchCount)) {
        let mut counts = self.0.lock();
        match counts.get_mut(resource) {
            Some(count) => change(count),
            None => change(counts.entry(resource.to_owned()).or_default()),
        }
    }
}
