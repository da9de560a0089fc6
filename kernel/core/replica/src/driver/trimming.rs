//! Frees the memory and the disk space that past writes have taken.
use super::{
    Driver,
    persisting::{CHECKPOINT_AFTER, burst_bytes},
};
use crate::LOG;
use sampan_api::Revision;
use sampan_state::Command;

/// The cluster is quiet if the log has grown by at most this much between two trims.
const QUIET_BYTES: u64 = 128 << 10;

/// The least disk space for which checkpoints are written ahead of time.
const MIN_FREED_BYTES: u64 = 4 << 20;

impl Driver {
    /// Drops events up to a revision and old entries, and starts a checkpoint that is due.
    pub(super) fn trim(&mut self, old: Revision) {
        self.replica.trim_memory(old);
        sampan_heap::trim();

        self.burst_bytes = burst_bytes(&self.config.dir.join(LOG));
        self.checkpoint_if_quiet();
        self.checkpoint_after(CHECKPOINT_AFTER);
    }

    /// Starts a checkpoint in a quiet cluster, if two of them free disk space: the log reaches back to the older one.
    fn checkpoint_if_quiet(&mut self) {
        let logged = self.log.bytes();
        let is_quiet = logged.abs_diff(std::mem::replace(&mut self.logged_at_trim, logged)) <= QUIET_BYTES;
        let needed = 2 * self.replica.store().bytes();
        let frees_space = logged.min((logged + 2 * self.checkpoint_bytes).saturating_sub(needed)) > MIN_FREED_BYTES;
        if !is_quiet || !frees_space || self.why_full().is_some() {
            return;
        }
        if logged > self.logged_before {
            if self.start_checkpoint() {
                self.log.end_segment_above(MIN_FREED_BYTES);
            }
        } else if self.leads().is_some() {
            // Without a new entry a checkpoint would only replace the newest one, and an idle cluster writes none.
            self.propose(Command::default(), Vec::new());
        }
    }

    /// Starts a checkpoint, and appends the entry without which the next one would only replace it.
    pub(super) fn checkpoint_now(&mut self) {
        if self.start_checkpoint() {
            self.propose(Command::default(), Vec::new());
        }
    }

    /// Drops the applied entries of the only member: a server that joins receives the state.
    pub(super) fn trim_if_alone(&mut self) {
        if self.is_alone() {
            self.replica.trim_log(0);
        }
    }
}
