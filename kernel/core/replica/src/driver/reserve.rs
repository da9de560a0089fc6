//! The reserve of the log: space on disk that only deletions may use, so that they can free a full disk.
//!
//! Keeps the invariant S20 of `docs/internals/state.md`.
use super::Driver;
use crate::write_ahead_log::RESERVE_BYTES;
use sampan_api::{ApiError, Operation, Write, kinds::REVOCATIONS};
use sampan_state::{Command, Snapshot};

/// The last part of the reserve, which deletions may not use: Raft writes its own records there at a start and in an election.
const RAFT_RESERVE_BYTES: u64 = 16 << 10;

/// The space that a write may use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Space {
    Ordinary,
    Reserve,
}

impl Space {
    /// Returns the bytes that must stay free after the write.
    pub fn margin(self) -> u64 {
        match self {
            Space::Ordinary => RESERVE_BYTES,
            Space::Reserve => RAFT_RESERVE_BYTES,
        }
    }
}

/// Returns whether a command contains a step of a deletion. Nodes and controllers batch such steps with other writes, so the
/// whole command may use the reserve. A revocation counts too: it locks out the user who fills the disk.
pub fn is_deletion(command: &Command, state: &Snapshot) -> bool {
    let is_step = |write: &Write| {
        if &*write.key.resource == REVOCATIONS && matches!(write.operation, Operation::Create(_)) {
            return true;
        }
        // The expiry of events would use up the reserve, and free nothing.
        let stored = state.get(&write.key).filter(|_| &*write.key.resource != "events");
        stored.is_some_and(|stored| match write.operation {
            Operation::Delete(_) => true,
            Operation::Create(_) | Operation::Bind(_) => false,
            // Updates of a terminating object: the last status of a pod, finalizers, and the request to delete a volume's data.
            _ => stored.metadata.deletion_timestamp.is_some(),
        })
    };
    !command.forget_blobs.is_empty() || command.plans.iter().flat_map(|plan| &plan.writes).any(is_step)
}

impl Driver {
    /// Returns whether writes other than deletions may be refused.
    pub(crate) fn lacks_room(&self) -> bool {
        self.why_full().is_some() || self.majority_lacks_room()
    }

    /// Returns whether this member leads, and an entry would need the reserve of a follower to be committed.
    fn majority_lacks_room(&self) -> bool {
        let voters = &self.replica.members().voters;
        let has_room = |id: &&u64| **id == self.config.member || self.followers.is_serving(**id);
        voters.iter().any(|id| self.followers.lacks_room(*id))
            && voters.iter().filter(has_room).count() <= voters.len() / 2
    }

    /// Checks that there is room for a proposal: in the reserve if `is_deletion` says so.
    pub(crate) fn find_room(
        &mut self,
        bytes: usize,
        is_deletion: impl FnOnce(&Snapshot) -> bool,
    ) -> Result<(), ApiError> {
        let ordinary = self.reserve_space(bytes, Space::Ordinary);
        if ordinary.is_ok() && !self.majority_lacks_room() {
            return Ok(());
        }
        if is_deletion(&self.snapshot()) {
            return ordinary.or_else(|_| self.reserve_space(bytes, Space::Reserve));
        }
        ordinary.and(Err(ApiError::unavailable(
            "too many servers have a full disk, and only deletions are accepted: free space there (`sampan status` \
             shows them)",
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{Key, Object, kinds};

    #[test]
    fn a_revocation_is_the_only_creation_that_may_use_the_reserve() {
        for (resource, may) in [(REVOCATIONS, true), ("namespaces", false)] {
            let object = Object::new(kinds::of_resource(resource).unwrap(), "", "a");
            let command = Command {
                plans: vec![Write::new(Key::new(resource, "", "a"), Operation::Create(object)).into()],
                ..Command::default()
            };
            assert_eq!(is_deletion(&command, &Snapshot::default()), may);
        }
    }
}
