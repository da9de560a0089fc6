//! Holds back writes while the state's feature level is lower than its writers assume.
//!
//! Keeps the invariant S15 of `docs/internals/state.md`.
use crate::{ReplicaHandle, peers};
use sampan_api::{ApiError, Plan};
use sampan_state::{Snapshot, features};
use std::sync::atomic::Ordering;

/// Returns whether a state has the Cluster object or a member. The first versions had no such object, and a restore has no member.
pub fn has_cluster(state: &Snapshot) -> bool {
    state.get(&features::key()).is_some() || !peers::members(state).is_empty()
}

impl ReplicaHandle {
    /// Refuses plans until this level is in force, except those that write a Member. These report a server's build, remove a
    /// server that is lost, and raise the level.
    pub fn hold_writes_below(&self, level: u32) {
        self.needed_level.store(level, Ordering::Relaxed);
    }

    /// Returns why writes are held back, if they are.
    pub fn write_hold(&self) -> Option<String> {
        let needed = self.needed_level.load(Ordering::Relaxed);
        if needed == 0 {
            return None;
        }

        let state = self.snapshot();
        let level = features::in_force(&state);
        if level >= needed {
            // The level never falls, so later writes need no snapshot.
            self.needed_level.store(0, Ordering::Relaxed);
            return None;
        }

        // A new cluster gets its level with its first write.
        has_cluster(&state).then(|| {
            format!(
                "the cluster's data has the feature level {level}, and takes no writes until all servers have started with a \
                 build of level {needed} or higher: upgrade and start them, or remove a lost one with `sampan member remove`"
            )
        })
    }

    pub(crate) fn check_write_hold(&self, plans: &[Plan]) -> Result<(), ApiError> {
        let writes_member = |plan: &Plan| plan.writes.iter().any(|write| write.key.resource == peers::RESOURCE);
        match self.write_hold() {
            Some(why) if !plans.iter().all(writes_member) => Err(ApiError::unavailable(why)),
            _ => Ok(()),
        }
    }
}
