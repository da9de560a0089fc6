//! Passes changes on to a few watches of a large group at a time, each of which gets the difference since its last turn.
//!
//! A packet costs both sides more than an event does, and thousands of watches that wake at once delay all other requests. With
//! turns a group gets a steady number of packets in a second, however often its objects change.
use super::{
    difference::Difference,
    filter::{Audience, Change},
    inbox::Inbox,
};
use sampan_api::{Revision, watch_delay};
use sampan_kinds::agent_level;
use sampan_state::Snapshot;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The resources whose watches by agents take turns. A pod must not overtake its policies and Services.
pub const RESOURCES: [&str; 2] = ["nodes", "endpointslices.discovery.k8s.io"];

/// The time from one turn to the next.
pub const INTERVAL: Duration = Duration::from_millis(25);

/// An older agent stops a pod 500 ms after it has seen it leave the slices, whatever the size of the cluster.
const WAITING_AGENTS_LEVEL: u32 = 14;
const LONGEST_WITH_OLDER_AGENTS: Duration = Duration::from_millis(200);

/// Bytes of changed objects above which all watches have their turn at once.
const MAX_BYTES: usize = 32 << 20;

/// Returns the time in which all watches of a group must have their turn. Reads all Nodes.
pub fn longest_round(state: &Snapshot) -> Duration {
    match agent_level::require_on_nodes(state, WAITING_AGENTS_LEVEL, "") {
        Ok(()) => watch_delay::LONGEST,
        Err(_) => LONGEST_WITH_OLDER_AGENTS,
    }
}

/// Returns the number of watches in a turn.
pub fn size(watches: usize, longest_round: Duration) -> usize {
    let round = watch_delay::of(watches).min(longest_round);
    let turns = usize::try_from(round.as_millis() / INTERVAL.as_millis()).unwrap_or(1);
    watches.div_ceil(turns.max(1))
}

/// A watch in its group.
pub struct Place {
    pub inbox: Arc<Inbox>,
    /// The revision of its start or of its last turn.
    pub revision: Revision,
}

/// The changes that some watches of a group lack.
#[derive(Default)]
pub struct Backlog {
    changes: Vec<Arc<Change>>,
    bytes: usize,
    /// A watch before this revision gets a bookmark, even if no change concerns it.
    bookmark: Revision,
    /// The watches before this revision wait for their turn; 0 if none does.
    due: Revision,
}

impl Backlog {
    pub fn is_empty(&self) -> bool {
        self.due == 0
    }

    pub fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    pub fn add(&mut self, changes: &[Arc<Change>]) {
        for change in changes.iter().filter(|change| change.audience != Audience::Nobody) {
            self.bytes += change.item.bytes;
            self.due = change.event.revision;
            self.changes.push(change.clone());
        }
    }

    pub fn add_bookmark(&mut self, revision: Revision) {
        self.bookmark = revision;
        self.due = revision;
    }

    /// Brings at most `size` watches to `revision`: those that have waited longest. `places` are all, each with its node.
    pub fn take_turn<'a>(
        &mut self,
        places: impl Iterator<Item = (&'a str, &'a mut Place)>,
        size: usize,
        revision: Revision,
        is_reduced: bool,
    ) {
        let mut waiting = Vec::from_iter(places.filter(|(_, place)| place.revision < self.due));
        waiting.sort_by_key(|(_, place)| place.revision);
        let oldest_left = waiting.get(size).map(|(_, place)| place.revision);

        // The watches of a turn mostly had their last one together, and so share a difference.
        let mut differences = BTreeMap::new();
        for (node, place) in waiting.into_iter().take(size) {
            let first = self.first_after(place.revision);
            let difference = differences
                .entry(first)
                .or_insert_with(|| Arc::new(Difference::of(&self.changes[first..], revision, is_reduced)));
            if place.revision < self.bookmark || difference.concerns(node) {
                place.inbox.update(|unread| unread.add_difference(difference));
            }
            place.revision = revision;
        }

        match oldest_left {
            Some(oldest) => self.forget_up_to(oldest),
            None => *self = Backlog::default(),
        }
    }

    fn first_after(&self, revision: Revision) -> usize {
        self.changes.partition_point(|change| change.event.revision <= revision)
    }

    fn forget_up_to(&mut self, revision: Revision) {
        let known = self.changes.drain(..self.first_after(revision));
        self.bytes -= known.map(|change| change.item.bytes).sum::<usize>();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_takes_no_longer_than_agents_allow_for() {
        let round_ms =
            |watches: usize, longest| watches.div_ceil(size(watches, longest)) as u128 * INTERVAL.as_millis();
        assert_eq!(size(63, watch_delay::LONGEST), 63);
        assert_eq!(size(500, watch_delay::LONGEST), 25);
        for watches in watch_delay::MIN_NODES..20_000 {
            assert!(round_ms(watches, watch_delay::LONGEST) <= watch_delay::of(watches).as_millis());
            assert!(round_ms(watches, LONGEST_WITH_OLDER_AGENTS) <= 200);
        }
    }
}
