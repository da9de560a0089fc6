//! Raft's view of the log: the latest entries, in memory. The driver keeps them on disk.
use raft::{
    GetEntriesContext, RaftState, Storage, StorageError,
    eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot, SnapshotMetadata},
    util::limit_size,
};
use std::collections::VecDeque;

/// Approximate size of an entry without its data and context.
const ENTRY_BYTES: usize = 88;

/// A record of the log on disk: what must be persisted before a batch takes effect.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Persisted {
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Entry>,
    #[prost(message, optional, tag = "2")]
    pub hard_state: Option<HardState>,
}

/// The data on disk when the replica starts.
#[derive(Clone, Debug, Default)]
pub struct Recovered {
    pub hard_state: HardState,
    /// The members in the checkpoint, or the initial members of the group.
    pub members: ConfState,
    /// The last entry that the checkpoint includes; 0 for none.
    pub checkpoint_index: u64,
    pub checkpoint_term: u64,
    /// The entries after it, in order.
    pub entries: Vec<Entry>,
}

impl Recovered {
    /// Adds a record of the log. Its entries replace earlier ones from their index on.
    pub fn absorb(&mut self, batch: Persisted) {
        if let Some(hard_state) = batch.hard_state {
            self.hard_state = hard_state;
        }
        for entry in batch.entries {
            if entry.index <= self.checkpoint_index {
                continue;
            }
            self.entries
                .truncate(usize::try_from(entry.index - self.checkpoint_index - 1).unwrap_or(usize::MAX));
            self.entries.push(entry);
        }
    }

    /// Removes the oldest entries, which the caller must apply, and counts them as part of the checkpoint. The newest
    /// `kept_bytes` stay for followers, and so does all from the first entry that is uncommitted or changes the members.
    pub fn take_committed(&mut self, kept_bytes: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let newest_surplus = self.entries.iter().rposition(|entry| {
            bytes += weight(entry);
            bytes > kept_bytes
        });
        let surplus = self.entries.iter().take(newest_surplus.map_or(0, |at| at + 1));
        let committed = surplus.take_while(|entry| entry.index <= self.hard_state.commit);
        let commands = committed.take_while(|entry| entry.entry_type() == EntryType::EntryNormal);
        let count = commands.count();
        if let Some(last) = self.entries[..count].last() {
            (self.checkpoint_index, self.checkpoint_term) = (last.index, last.term);
        }
        self.entries.drain(..count).collect()
    }
}

/// The log in memory.
///
/// `entries` has consecutive indexes from `before.0 + 1`, and `bytes` is the sum of their weights.
#[derive(Default)]
pub struct Log {
    hard_state: HardState,
    pub members: ConfState,
    /// Index and term of the entry before the first one.
    before: (u64, u64),
    entries: VecDeque<Entry>,
    /// Their approximate size.
    bytes: usize,
    /// Index of the last entry that the state machine has applied.
    pub applied: u64,
}

/// Entries that a recovered log lacks.
#[derive(Debug, thiserror::Error)]
pub enum LogGap {
    #[error("entry {expected} is missing, the next one is {next}")]
    Within { expected: u64, next: u64 },
    #[error("entries up to {commit} were committed, and those after {last} are missing")]
    AtEnd { commit: u64, last: u64 },
}

impl Log {
    /// # Errors
    /// If entries are missing.
    pub fn new(mut recovered: Recovered) -> Result<Self, LogGap> {
        let Recovered {
            checkpoint_index: index,
            checkpoint_term: term,
            hard_state,
            entries,
            ..
        } = &mut recovered;

        // Terms never decrease in a log: these entries were superseded by the checkpoint, which came from a leader.
        if entries.first().is_some_and(|entry| entry.term < *term) {
            entries.clear();
        }
        for (entry, expected) in entries.iter().zip(*index + 1..) {
            if entry.index != expected {
                return Err(LogGap::Within {
                    expected,
                    next: entry.index,
                });
            }
        }

        // The checkpoint may be newer than the last record.
        hard_state.commit = hard_state.commit.max(*index);
        if hard_state.term < *term {
            (hard_state.term, hard_state.vote) = (*term, 0);
        }
        let last = *index + entries.len() as u64;
        if hard_state.commit > last {
            return Err(LogGap::AtEnd {
                commit: hard_state.commit,
                last,
            });
        }

        let bytes = recovered.entries.iter().map(weight).sum();
        Ok(Log {
            bytes,
            hard_state: recovered.hard_state,
            members: recovered.members,
            before: (recovered.checkpoint_index, recovered.checkpoint_term),
            entries: recovered.entries.into(),
            applied: recovered.checkpoint_index,
        })
    }

    /// Returns all entries that are in memory, in order.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter()
    }

    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
    }

    pub fn set_commit(&mut self, commit: u64) {
        self.hard_state.commit = commit;
    }

    /// Appends entries. They replace existing ones from the first one's index on.
    pub fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        let keep = usize::try_from(first.index.saturating_sub(self.before.0 + 1)).unwrap_or(usize::MAX);
        while self.entries.len() > keep {
            self.bytes -= self.entries.pop_back().as_ref().map_or(0, weight);
        }
        self.bytes += entries.iter().map(weight).sum::<usize>();
        self.entries.extend(entries.iter().cloned());
    }

    /// Returns the approximate size of the entries in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Drops the oldest entries until at most `kept_bytes` are left, but none after `index`.
    pub fn trim(&mut self, index: u64, kept_bytes: usize) {
        while self.bytes > kept_bytes && self.entries.front().is_some_and(|entry| entry.index <= index) {
            if let Some(entry) = self.entries.pop_front() {
                self.bytes -= weight(&entry);
                self.before = (entry.index, entry.term);
            }
        }
    }

    /// Frees the room of entries that were dropped.
    pub fn shrink(&mut self) {
        self.entries.shrink_to(2 * self.entries.len());
    }

    /// Resets the log to a snapshot.
    pub fn restore(&mut self, metadata: &SnapshotMetadata) {
        self.before = (metadata.index, metadata.term);
        self.applied = metadata.index;
        self.members = metadata.get_conf_state().clone();
        self.entries.clear();
        self.bytes = 0;
        self.hard_state.commit = self.hard_state.commit.max(metadata.index);
        self.hard_state.term = self.hard_state.term.max(metadata.term);
    }
}

fn weight(entry: &Entry) -> usize {
    ENTRY_BYTES + entry.data.len() + entry.context.len()
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.members.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.before.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if high > self.last_index()? + 1 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let place = |index: u64| usize::try_from(index - self.before.0 - 1).unwrap_or(usize::MAX);
        let mut entries: Vec<Entry> = self.entries.range(place(low)..place(high)).cloned().collect();
        limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.before.0 {
            return Ok(self.before.1);
        }
        if index < self.before.0 {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let place = usize::try_from(index - self.before.0 - 1).unwrap_or(usize::MAX);
        self.entries
            .get(place)
            .map(|entry| entry.term)
            .ok_or(raft::Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.before.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.entries.back().map_or(self.before.0, |entry| entry.index))
    }

    /// Returns metadata only: the transport adds the state when it sends the message.
    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.applied < request_index {
            return Err(raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        let metadata = SnapshotMetadata {
            conf_state: Some(self.members.clone()),
            index: self.applied,
            term: self.term(self.applied)?,
        };
        Ok(Snapshot {
            metadata: Some(metadata),
            ..Snapshot::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_committed_commands_are_taken() {
        let entry = |index| Entry {
            index,
            term: 10 + index,
            ..Entry::default()
        };
        let mut recovered = Recovered {
            entries: (1..=6).map(entry).collect(),
            ..Recovered::default()
        };
        recovered.entries[4].set_entry_type(EntryType::EntryConfChangeV2);
        for (commit, kept, taken) in [(1, 0, 1..=1), (6, 3, 2..=3), (6, 0, 4..=4)] {
            recovered.hard_state.commit = commit;
            assert_eq!(
                recovered.take_committed(kept * ENTRY_BYTES),
                Vec::from_iter(taken.map(entry))
            );
        }
        let log = Log::new(recovered).unwrap();
        assert_eq!((log.before, log.entries.len()), ((4, 14), 2));
    }
}
