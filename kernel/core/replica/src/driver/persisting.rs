//! The driver's writes: appends Raft's output to the log, and sends the dependent messages and replies once it is on disk.
//!
//! Keeps the invariant S1 of `docs/internals/state.md`.
use super::{
    Driver, MAX_REQUEST_BYTES, followers::mark_full, full_disk::may_have_room, reserve::Space, waiters::ReadyReply,
};
use crate::{
    checkpoints,
    watermark::Watermark,
    write_ahead_log::{Segments, is_full},
};
use prost::Message as _;
use sampan_api::{ApiError, Reason};
use sampan_state::{Outcome, Output, Persisted, ReplicaError, Snapshot, eraftpb::Message};
use std::{
    io,
    path::Path,
    time::{Duration, Instant},
};

/// The next trim starts a checkpoint once the log has grown, since the last one, by this many bytes and by that checkpoint's
/// size. The second bound keeps a few changes from rewriting a large state.
pub(super) const CHECKPOINT_AFTER: u64 = 32 << 20;

/// Between two trims the log may grow by this much instead, so that a burst of writes does not rewrite the state every few
/// seconds. A start replays it in a few seconds.
const BURST_BYTES: u64 = 256 << 20;

/// A burst needs this much free space: the log reaches back two checkpoints, and the next one needs room, too.
const BURST_ROOM: u64 = 8 * BURST_BYTES;

/// Delay before another attempt at a checkpoint that could not be written.
const CHECKPOINT_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Bytes reserved with each proposal for the framing of Raft and the log, and for the records that Raft writes by itself.
const RECORD_OVERHEAD: u64 = 4096;

/// A failure after which the driver writes nothing more.
#[derive(Debug, thiserror::Error)]
enum PersistError {
    #[error("the log cannot be written: {0}")]
    Log(io::Error),
    #[error(transparent)]
    Raft(#[from] ReplicaError),
}

/// A record that is not on disk yet, and the messages and replies that wait for it.
///
/// Each output of Raft makes two of these in turn. The first has the output's record, and no `outcome`. Once it is on disk,
/// `Replica::persisted` applies the committed entries and returns the record and the `outcome` of the second. Only the
/// first can have a `state`.
pub struct PendingWrite {
    /// Index of a received state, which becomes the newest checkpoint before the record is written.
    state: Option<u64>,
    record: Option<Persisted>,
    /// The messages and results to release after the write.
    outcome: Option<Outcome>,
}

/// Returns the growth of the log at which a checkpoint no longer waits for a trim.
pub(super) fn burst_bytes(dir: &Path) -> u64 {
    if may_have_room(dir, BURST_ROOM) {
        BURST_BYTES
    } else {
        CHECKPOINT_AFTER
    }
}

impl Driver {
    /// Runs a disk write. If it is slow, other threads send and answer heartbeats meanwhile.
    fn with_heartbeats<T>(&mut self, write: impl FnOnce(&mut Segments) -> T) -> T {
        let heartbeats = self.replica.heartbeats();
        self.slow_disk.during(heartbeats, || write(&mut self.log))
    }

    /// Ensures that this many bytes can be written to the log.
    pub(crate) fn reserve(&mut self, bytes: u64) -> io::Result<()> {
        if self.log.is_reserved(bytes) {
            return Ok(());
        }
        self.with_heartbeats(|log| log.reserve(bytes))
    }

    /// Checks that a proposal of this many bytes can be committed.
    pub(crate) fn prepare(
        &mut self,
        bytes: usize,
        is_deletion: impl FnOnce(&Snapshot) -> bool,
    ) -> Result<(), ApiError> {
        if bytes > MAX_REQUEST_BYTES {
            let message = format!("a write of {bytes} bytes is too large: {MAX_REQUEST_BYTES} are the limit");
            return Err(ApiError::new(Reason::TooLarge, message));
        }
        self.find_room(bytes, is_deletion)
    }

    /// Checks that no earlier write has failed, and that the disk has room for these bytes and for all other proposals.
    pub(crate) fn reserve_space(&mut self, bytes: usize, space: Space) -> Result<(), ApiError> {
        if let Some(why) = &self.write_error {
            return Err(ApiError::unavailable(why.clone()));
        }
        let bytes = self.proposed + bytes as u64 + RECORD_OVERHEAD;
        let needed = bytes + space.margin();
        match self.reserve(needed) {
            Ok(()) => {
                self.proposed = bytes;
                self.note_room(needed);
                Ok(())
            }
            Err(error) if is_full(&error) => {
                self.transfer_leadership();
                Err(ApiError::unavailable(self.note_full(space, needed, &error)))
            }
            Err(error) => Err(self.stop_writing(PersistError::Log(error).to_string())),
        }
    }

    /// Persists and applies Raft's output until none is left, or the disk is full. Returns the replies, which the caller sends
    /// after it has published the new state.
    pub(crate) fn drain(&mut self) -> Vec<ReadyReply> {
        let mut answers = Vec::new();
        // A record that hit a full disk is retried only once there is free space.
        let waits_for_room = self.pending_write.is_some() && self.no_room.is_some();
        while !waits_for_room && self.write_error.is_none() {
            match self.persist_next(&mut answers) {
                Ok(true) => {}
                Ok(false) => break,
                Err(why) => drop(self.stop_writing(why.to_string())),
            }
        }
        self.proposed = 0;
        let led_by = (self.replica.leader(), self.replica.term());
        if led_by != self.led_by {
            self.led_by = led_by;
            // The new leader may or may not commit earlier proposals.
            let lost = ApiError::unavailable(
                "the leader has changed: check whether your write was committed before you repeat it",
            );
            self.waiters.fail_all(&lost);
        }
        answers.extend(self.reads.answers(self.replica.store().applied()));
        answers
    }

    /// Writes the pending record or Raft's next output, and does the work that waits for it. Returns whether more may remain.
    fn persist_next(&mut self, answers: &mut Vec<ReadyReply>) -> Result<bool, PersistError> {
        if self.pending_write.is_none() {
            self.begin_round();
        }
        let mut pending_write = match self.pending_write.take() {
            Some(pending_write) => pending_write,
            None => match self.replica.output()? {
                Some(output) => self.begin_write(output),
                None => return Ok(false),
            },
        };

        match self.write(&mut pending_write) {
            Ok(()) => {}
            Err(error) if is_full(&error) => {
                let bytes = pending_write.record.as_ref().map_or(0, Persisted::encoded_len);
                self.note_full(Space::Reserve, bytes as u64, &error);
                self.pending_write = Some(pending_write);
                return Ok(false);
            }
            Err(error) => return Err(PersistError::Log(error)),
        }

        if let Some(outcome) = pending_write.outcome {
            self.send(outcome.messages);
            for (context, applied) in outcome.applied {
                self.waiters.answer(&context, applied.results, answers);
            }
        } else {
            let mut outcome = self.replica.persisted()?;
            self.pending_write = Some(PendingWrite {
                state: None,
                record: outcome.persist.take(),
                outcome: Some(outcome),
            });
        }
        Ok(true)
    }

    fn send(&mut self, mut messages: Vec<Message>) {
        if self.why_full().is_some() {
            messages.iter_mut().for_each(mark_full);
        }
        for message in messages {
            let due = self
                .outbox
                .push(message, &self.replica.members().voters, Instant::now());
            due.for_each(&**self.send_message);
        }
    }

    /// Sends the messages and queues the reads of an output, which need not wait for the disk. Returns the part to write.
    fn begin_write(&mut self, output: Output) -> PendingWrite {
        self.send(output.messages);
        for (context, index) in output.reads {
            self.end_round(&context, index);
        }
        PendingWrite {
            state: output.took_state.then(|| self.replica.store().applied()),
            record: output.persist,
            outcome: None,
        }
    }

    fn write(&mut self, pending_write: &mut PendingWrite) -> io::Result<()> {
        if let Some(index) = pending_write.state {
            self.adopt_state(index)?;
            pending_write.state = None;
        }
        match &pending_write.record {
            Some(record) => self.with_heartbeats(|log| log.append(record)),
            None => Ok(()),
        }
    }

    /// Makes the received state the newest checkpoint.
    fn adopt_state(&mut self, index: u64) -> io::Result<()> {
        let missing = || io::Error::other("the file of the received state is missing");
        let mut file = self.received.take().ok_or_else(missing)?;
        let snapshots = self.snapshots.clone();
        match self.with_heartbeats(|_| checkpoints::adopt(&snapshots, &mut file, index)) {
            Ok(written) => {
                (self.checkpoint_bytes, self.logged_before) = (written.bytes, self.log.bytes());
                Ok(())
            }
            Err(error) => {
                self.received = Some(file);
                Err(error)
            }
        }
    }

    /// Records how far the log and the state have come. Callers are answered first, and do not wait for it.
    pub(super) fn raise_watermark(&mut self) {
        let last = self.watermark.last;
        let store = self.replica.store();
        let mark = Watermark {
            synced: self.log.end(),
            // After a start, the last entries are applied only once a leader is heard.
            applied: store.applied().max(last.applied),
            revision: store.revision().max(last.revision),
        };
        // A blocked replica may have a received state that is not on disk.
        if mark != last && self.blocked().is_none() {
            let write = || self.watermark.write(&self.config.dir, mark);
            if let Err(error) = self.slow_disk.during(self.replica.heartbeats(), write) {
                // The older watermark is still true, and the log reports the faults of the disk.
                tracing::debug!(%error, "cannot write the watermark");
            }
        }
    }

    /// Ends all writes until a restart, and returns the reason.
    pub(crate) fn stop_writing(&mut self, why: String) -> ApiError {
        let why = format!("{why}. Nothing can be written until the control plane is restarted");
        tracing::error!("{why}");
        let error = ApiError::unavailable(why.clone());
        self.waiters.fail_all(&error);
        self.write_error = Some(why);
        // Free space would not fix this error, so the disk is no longer reported as full.
        (self.no_room, self.only_reserve) = (None, None);
        error
    }

    /// Records a failed checkpoint. Only the first of consecutive failures is logged.
    fn note_failed_checkpoint(&mut self, error: &dyn std::fmt::Display) {
        if self.checkpoint_failed.replace(Instant::now()).is_none() {
            tracing::warn!(%error, "cannot write a checkpoint; the log keeps growing");
        }
    }

    /// Starts a checkpoint in the background when the log has grown enough. When one has finished, removes the log segments
    /// that the oldest kept checkpoint covers.
    pub(crate) fn checkpoint_if_due(&mut self) {
        match self.background.finished() {
            Some(Ok(written)) => {
                if self.checkpoint_failed.take().is_some() {
                    tracing::info!("checkpoints can be written again");
                }
                self.checkpoint_bytes = written.bytes;
                self.with_heartbeats(|log| log.forget(written.oldest));
                self.logged_before = self.log.bytes();
            }
            Some(Err(error)) => self.note_failed_checkpoint(&error),
            None => {}
        }
        self.checkpoint_after(self.burst_bytes);
    }

    /// Starts a checkpoint if the log has grown by these bytes, and by the size of the last one.
    pub(super) fn checkpoint_after(&mut self, bytes: u64) {
        if self.log.bytes() >= self.logged_before + bytes.max(self.checkpoint_bytes) {
            self.start_checkpoint();
        }
    }

    /// Starts a checkpoint in the background, if that is possible now. Returns whether it has.
    pub(super) fn start_checkpoint(&mut self) -> bool {
        if self.background.is_busy() || !self.may_write_checkpoint() {
            return false;
        }
        let header = self.replica.header();
        let store = self.replica.store().clone();
        let started = self.background.start(&self.snapshots, header, store, &self.config.keys);
        started.inspect_err(|error| self.note_failed_checkpoint(error)).is_ok()
    }

    /// Returns whether a checkpoint may be attempted. After a failure, the retry delay must have passed and the disk must
    /// appear to have room.
    fn may_write_checkpoint(&self) -> bool {
        self.checkpoint_failed.is_none_or(|at| {
            let bytes = self.checkpoint_bytes.max(self.replica.store().bytes());
            at.elapsed() >= CHECKPOINT_RETRY_DELAY && may_have_room(&self.snapshots, bytes)
        })
    }
}
