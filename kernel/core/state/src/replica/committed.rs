//! Applies committed entries: commands to the state machine, membership changes to Raft.
//!
//! Keeps the invariant S11 of `docs/internals/state.md`.
use super::{Outcome, Replica, ReplicaError};
use crate::{
    command::Command,
    store::{Applied, Store},
};
use prost::Message as _;
use raft::{
    StateRole,
    eraftpb::{ConfChange, ConfChangeV2, ConfState, Entry, EntryType},
};
use sampan_api::ApiError;

impl Replica {
    pub(super) fn apply_all(&mut self, entries: Vec<Entry>, outcome: &mut Outcome) -> Result<(), ReplicaError> {
        for entry in entries {
            let applied = match entry.entry_type() {
                EntryType::EntryNormal => match self.own_command(&entry) {
                    Some(command) => self.store.apply(entry.index, command),
                    None => DecodedEntry::of(&entry)?.apply(&mut self.store),
                },
                EntryType::EntryConfChange => {
                    let change = ConfChange::decode(entry.data.clone()).map_err(decode_error)?;
                    let members = self.node.apply_conf_change(&change);
                    self.change_members(members, entry.index)
                }
                EntryType::EntryConfChangeV2 => {
                    let change = ConfChangeV2::decode(entry.data.clone()).map_err(decode_error)?;
                    let members = self.node.apply_conf_change(&change);
                    self.change_members(members, entry.index)
                }
            };
            outcome.applied.push((entry.context, applied));
        }
        Ok(())
    }

    /// Returns the command of an entry if this member has proposed it.
    fn own_command(&mut self, entry: &Entry) -> Option<Command> {
        while self.own.front()?.0 < entry.index {
            self.own.pop_front();
        }
        let is_it = |(index, term, _): &(u64, u64, Command)| (*index, *term) == (entry.index, entry.term);
        self.own.front().filter(|own| is_it(own))?;
        let (_, _, command) = self.own.pop_front()?;
        debug_assert_eq!(Command::decode(entry.data.clone()).as_ref(), Ok(&command));
        Some(command)
    }

    /// Applies a membership change. An impossible one, such as removing the last voter, is refused here, by all members
    /// alike: whether it is possible is known only once all entries before it are applied.
    fn change_members(&mut self, members: raft::Result<ConfState>, index: u64) -> Applied {
        let mut applied = self.store.apply(index, Command::default());
        match members {
            Ok(members) => self.node.mut_store().members = members,
            Err(error) => {
                let refused = ApiError::bad_request(format!("the membership change is not possible: {error}"));
                applied.results.push(Err(refused));
            }
        }
        applied
    }

    /// Steps down if this leader is no longer a voter. Raft would let it continue: it would take no proposals, while
    /// its heartbeats kept all others from an election, forever. And with one voter left, it would answer
    /// [`Replica::read_index`] without asking that voter.
    pub(super) fn step_down_if_removed(&mut self) {
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Leader && !raft.promotable() {
            raft.become_follower(raft.term, raft::INVALID_ID);
            self.timeouts.keep(&mut self.node);
        }
    }
}

/// An entry for the state machine. A membership change only advances the state machine's index.
pub struct DecodedEntry {
    index: u64,
    command: Command,
    /// The plans that cannot be read, by their positions.
    refused: Vec<(usize, ApiError)>,
}

impl DecodedEntry {
    /// # Errors
    /// If this build cannot read the entry. It must not be skipped: the members' states would diverge.
    pub fn of(entry: &Entry) -> Result<Self, ReplicaError> {
        // A new leader's first entry is empty.
        let has_command = !entry.data.is_empty() && entry.entry_type() == EntryType::EntryNormal;
        let read = has_command.then(|| Command::read(entry.data.clone()));
        let (command, refused) = read.transpose().map_err(ReplicaError::Entry)?.unwrap_or_default();
        Ok(DecodedEntry {
            index: entry.index,
            command,
            refused,
        })
    }

    pub fn apply(mut self, store: &mut Store) -> Applied {
        if !self.refused.is_empty() {
            self.command.idempotency_key.clear();
        }
        let mut applied = store.apply(self.index, self.command);
        for (at, error) in self.refused {
            applied.results[at] = Err(error);
        }
        applied
    }
}

fn decode_error(error: prost::DecodeError) -> ReplicaError {
    ReplicaError::Log(format!("a membership change is damaged: {error}"))
}
