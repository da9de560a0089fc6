//! The thread that owns the replica: batches requests into one entry, syncs the log once, applies the entry, answers, and
//! publishes the new state.
mod followers;
mod force_new_cluster;
mod full_disk;
mod group;
mod group_log;
mod outbox;
mod persisting;
mod quota;
mod reads;
pub mod recovery;
pub mod request;
mod reserve;
mod size;
pub mod slow_disk;
mod trimming;
pub mod waiters;

use crate::{
    CHECKPOINTS, LOG, OpenError, ReplicaConfig, ReplicaStatus,
    checkpoints::{Background, TempFile},
    deliveries::Deliveries,
    dir_sync, io_error,
    leader::LastHeard,
    lock::Lock,
    published::Publisher,
    timeouts::MAX_WRITE_DURATION,
    timing::StateClock,
    watermark::{Watermark, WatermarkFile},
    write_ahead_log::Segments,
};
use bytes::Bytes;
use followers::Followers;
use full_disk::NoRoom;
use group_log::GroupLog;
use outbox::Outbox;
use persisting::PendingWrite;
use reads::Reads;
use recovery::{OnDisk, recover};
use request::Request;
use reserve::is_deletion;
use sampan_api::{ApiError, Plan};
use sampan_state::{Command, Replica, Role, Settings, Snapshot, eraftpb::Message};
use size::weight;
use slow_disk::{HeartbeatThread, SlowDisk};
use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::{Duration, Instant},
};
use tokio::sync::oneshot;
use waiters::{PendingReply, Waiters};

/// Length of a Raft tick: an election starts after 10 to 20 without a leader, heartbeats are sent every 2.
const TICK: Duration = Duration::from_millis(50);

/// Maximum number of plans in one entry.
const MAX_BATCH: usize = 4096;

/// Approximate limit for the bytes of several plans in one entry.
const MAX_BATCH_BYTES: usize = 4 << 20;

/// Limit for the bytes of plans or blobs in one request.
pub const MAX_REQUEST_BYTES: usize = 128 << 20;

/// Sends a message to its receiver or drops it; never blocks.
pub type SendMessage = Box<dyn Fn(Message) + Send + Sync>;

pub struct Driver {
    pub(super) config: ReplicaConfig,
    pub(super) send_message: Arc<SendMessage>,
    outbox: Outbox,
    pub(super) slow_disk: Arc<SlowDisk>,
    heartbeat_thread: HeartbeatThread,
    pub(super) deliveries: Arc<Deliveries>,
    /// Dropped before the lock, in the order of the fields, so the thread ends first.
    pub(super) background: Background,
    _lock: Lock,
    pub(super) replica: Replica,
    pub(super) log: Segments,
    watermark: WatermarkFile,
    pub(super) snapshots: PathBuf,
    pub(super) waiters: Waiters,
    pub(super) reads: Reads,
    /// The file of a received state that Raft takes next.
    pub(super) received: Option<TempFile>,
    /// The leader and the term at the last check.
    pub(super) led_by: (u64, u64),
    pub(super) leader: LastHeard,
    group_log: GroupLog,
    /// Bytes proposed but not yet in the log.
    pub(super) proposed: u64,
    pub(super) timing: Arc<StateClock>,
    /// Size of the newest checkpoint, and of the log when it was written.
    pub(super) checkpoint_bytes: u64,
    pub(super) logged_before: u64,
    /// The growth of the log at which a checkpoint no longer waits for a trim.
    pub(super) burst_bytes: u64,
    /// Size of the log at the last trim.
    logged_at_trim: u64,
    /// The time of the last failed checkpoint; `None` again after a successful one.
    pub(super) checkpoint_failed: Option<Instant>,
    /// When leadership was last transferred because of a full disk.
    pub(super) handed_over: Option<Instant>,
    /// The bytes for which the log has no room, not even in its reserve; `None` if it has room.
    pub(super) no_room: Option<NoRoom>,
    /// Set while the log has no room beside its reserve.
    pub(super) only_reserve: Option<NoRoom>,
    pub(super) followers: Followers,
    /// Raft's last output, if it waits for room.
    pub(super) pending_write: Option<PendingWrite>,
    /// Why nothing can be written until a restart.
    pub(super) write_error: Option<String>,
}

impl Driver {
    pub fn open(config: &ReplicaConfig, send_message: SendMessage) -> Result<Self, OpenError> {
        std::fs::create_dir_all(&config.dir).map_err(io_error(&config.dir))?;
        let lock = Lock::take(&config.dir)?;

        let snapshots = config.dir.join(CHECKPOINTS);
        let dir = config.dir.join(LOG);
        for dir in [&snapshots, &dir] {
            std::fs::create_dir_all(dir).map_err(io_error(dir))?;
        }
        dir_sync::sync_with_parents(&config.dir).map_err(io_error(&config.dir))?;

        let reached = Watermark::read(&config.dir);
        let OnDisk {
            store,
            recovered,
            log,
            checkpoint_bytes,
        } = recover(config, &snapshots, &dir, reached)?;
        let (store, recovered) = if config.alone {
            force_new_cluster::force_new_cluster(config, &snapshots, store, recovered)?
        } else {
            (store, recovered)
        };
        let replica = Replica::new(config.member, store, recovered, Settings::seeded(rand::random()))?;

        let send_message = Arc::new(send_message);
        let mut driver = Driver {
            config: config.clone(),
            slow_disk: Arc::new(SlowDisk::new(send_message.clone(), MAX_WRITE_DURATION)),
            send_message,
            outbox: Outbox::default(),
            heartbeat_thread: HeartbeatThread::default(),
            deliveries: Arc::default(),
            reads: Reads::default(),
            received: None,
            led_by: (0, 0),
            leader: LastHeard::new(),
            group_log: GroupLog::default(),
            _lock: lock,
            replica,
            checkpoint_bytes,
            logged_before: 0,
            burst_bytes: persisting::burst_bytes(&dir),
            logged_at_trim: 0,
            checkpoint_failed: None,
            log,
            watermark: WatermarkFile::new(reached),
            snapshots,
            waiters: Waiters::new(config.member, crate::clock::now_millis() << 20),
            proposed: 0,
            timing: Arc::default(),
            background: Background::default(),
            handed_over: None,
            no_room: None,
            only_reserve: None,
            followers: Followers::default(),
            pending_write: None,
            write_error: None,
        };

        driver.drain();
        driver.timing.follow(&driver.replica);
        driver.raise_watermark();
        driver.trim_if_alone();
        driver.unless_blocked(dir)
    }

    /// Fails if the first records could not be written: the log is not applied then, and reads would show an old state.
    fn unless_blocked(self, path: PathBuf) -> Result<Self, OpenError> {
        let Some(why) = self.blocked() else { return Ok(self) };
        let source = match self.write_error {
            Some(_) => io::Error::other(why),
            None => io::Error::new(io::ErrorKind::StorageFull, why),
        };
        Err(OpenError::Io { path, source })
    }

    pub fn snapshot(&self) -> Snapshot {
        self.replica.store().snapshot()
    }

    pub fn status(&self) -> ReplicaStatus {
        ReplicaStatus {
            member: self.config.member,
            leader: self.replica.leader(),
            term: self.replica.term(),
            applied: self.replica.store().applied(),
            voters: self.replica.members().voters.clone(),
            learners: self.replica.members().learners.clone(),
            progress: self.replica.progress(),
            serving: self.followers.serving(),
            last_index: self.replica.last_index(),
            log_bytes: self.log.bytes(),
            checkpoint_bytes: self.checkpoint_bytes,
            state_bytes: self.replica.store().bytes(),
            quota_bytes: self.config.quota_bytes,
            stuck: self.stuck(),
            blocked: self.blocked(),
            has_log_failed: self.write_error.is_some(),
            has_checkpoint_failed: self.checkpoint_failed.is_some(),
        }
    }

    /// Returns why this member falls behind, or refuses writes.
    fn stuck(&self) -> Option<String> {
        // A leader without room hands leadership over, if it can.
        let waits = |_: &&String| self.pending_write.is_some() || self.successor().is_none();
        self.write_error.as_ref().or(self.why_full().filter(waits)).cloned()
    }

    /// Returns why Raft's last output could not be written, if so. Raft takes no input then.
    pub(super) fn blocked(&self) -> Option<String> {
        if self.write_error.is_some() {
            return self.write_error.clone();
        }
        self.pending_write.as_ref()?;
        let why = self.no_room.as_ref().map(|missing| missing.why.clone());
        Some(why.unwrap_or_default())
    }

    /// Returns the term in which this member leads, once it has applied everything committed before.
    pub fn leads(&self) -> Option<u64> {
        self.replica.leads().filter(|_| self.blocked().is_none())
    }

    /// Returns whether this member is the only one, and leads. It needs neither heartbeats nor elections.
    fn is_alone(&self) -> bool {
        let members = self.replica.members();
        members.voters.len() == 1 && members.learners.is_empty() && self.replica.role() == Role::Leader
    }

    /// Runs until a shutdown is requested or all handles are dropped.
    pub fn run(mut self, requests: &Receiver<Request>, publisher: Publisher) {
        let mut next_tick = Instant::now() + TICK;
        loop {
            let first = if self.is_alone() && self.why_full().is_none() && self.outbox.due().is_none() {
                self.slow_disk
                    .while_idle(None, || requests.recv().map_err(|_| RecvTimeoutError::Disconnected))
            } else {
                let heartbeats = self.blocked().is_none().then(|| self.replica.heartbeats());
                let until = self.outbox.due().map_or(next_tick, |due| due.min(next_tick));
                let wait = || requests.recv_timeout(until.saturating_duration_since(Instant::now()));
                self.slow_disk.while_idle(heartbeats, wait)
            };

            let ended = match first {
                Ok(first) => self.take_in(std::iter::once(first).chain(requests.try_iter().take(MAX_BATCH))),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };

            if Instant::now() >= next_tick {
                self.tick();
                next_tick = Instant::now() + TICK;
            }

            self.finish_round(&publisher, ended.is_some());
            if let Some(reply) = ended {
                drop((self, publisher));
                let _ = reply.send(());
                return;
            }

            self.trim_if_alone();
            self.checkpoint_if_due();
        }
    }

    /// Writes, sends and publishes the effects of the input since the last call. `is_last` holds nothing back for a later one.
    pub(super) fn finish_round(&mut self, publisher: &Publisher, is_last: bool) {
        // Not only at ticks: a new leader's first write may be slow.
        let has_peers = !self.is_alone();
        self.heartbeat_thread
            .keep(&self.slow_disk, has_peers, &publisher.has_leader);
        // The only voter serves reads even while it cannot write.
        let serves = self.blocked().is_none() || self.replica.members().voters.len() <= 1;
        if self.replica.role() == Role::Leader && serves {
            self.leader.record_contact();
        }
        // Checked before anything is written: while a slow disk blocks this thread, the leader's messages queue up.
        let has_leader = self.leader.is_recent();
        let mut answers = self.drain();
        if is_last {
            self.replica.record_commit_now();
            answers.extend(self.drain());
        }
        if self.outbox.due().is_some_and(|due| is_last || due <= Instant::now()) {
            self.outbox.flush().for_each(&**self.send_message);
        }
        self.timing.follow(&self.replica);
        let woken = publisher.publish(self.snapshot(), self.status(), self.leads(), has_leader);
        // The new snapshot is published before callers are answered, so they see their own writes. Watchers are woken
        // last.
        answers.into_iter().for_each(|answer| answer());
        woken.into_iter().for_each(|listener| listener.wake());
        self.raise_watermark();
    }

    pub(super) fn tick(&mut self) {
        self.waiters.prune();
        self.reads.prune();
        self.poll_free_space(Instant::now());
        if self.blocked().is_some() {
            return;
        }
        self.take_deliveries();
        self.replica.tick();
        self.group_log.tick(&self.replica);
    }

    /// Checks that plans may be proposed: they were decided in the current term, and the quota has room for them.
    fn check(&self, term: Option<u64>, plans: &[Plan]) -> Result<(), ApiError> {
        match term {
            Some(term) if self.leads() != Some(term) => {
                let over = format!("term {term}, in which this was decided, is over");
                Err(ApiError::unavailable(over))
            }
            _ => quota::check_plans(self.config.quota_bytes, self.replica.store(), plans),
        }
    }

    /// Turns requests into proposals. Returns the reply channel of a shutdown request.
    pub(super) fn take_in(&mut self, requests: impl Iterator<Item = Request>) -> Option<oneshot::Sender<()>> {
        let mut gathered = Command::default();
        let mut waiters = Vec::new();
        let mut heavy = 0;
        let mut ended = None;

        for request in requests {
            let Some(request) = self.accept(request) else { continue };
            match request {
                Request::Commit {
                    plans,
                    origins,
                    idempotency_key,
                    term,
                    reply,
                } => {
                    let waiter = PendingReply::Plans(plans.len(), reply);
                    match self.check(term, &plans) {
                        Err(error) => waiter.fail(&error),
                        // On a full disk each request is accepted or refused by itself.
                        Ok(()) if idempotency_key.is_empty() && !self.lacks_room() => {
                            let more: usize = plans.iter().map(weight).sum();
                            if heavy > 0 && heavy + more > MAX_BATCH_BYTES {
                                self.propose(std::mem::take(&mut gathered), std::mem::take(&mut waiters));
                                heavy = 0;
                            }
                            heavy += more;
                            waiters.push(waiter);
                            gathered.append(plans, origins);
                        }
                        Ok(()) => {
                            let command = Command {
                                plans,
                                origins,
                                idempotency_key,
                                ..Command::default()
                            };
                            self.propose(command, vec![waiter]);
                        }
                    }
                }
                Request::Blobs { keep, forget, reply } => {
                    self.propose_blobs(keep, forget, PendingReply::Nothing(reply))
                }
                Request::Barrier { reply } => self.reads.queued.push(PendingReply::Nothing(reply)),
                Request::Shutdown { reply } => ended = Some(reply),
                other => self.handle_group_request(other),
            }
        }

        if !waiters.is_empty() {
            self.propose(gathered, waiters);
        }
        ended
    }

    fn propose_blobs(&mut self, blobs: Vec<Bytes>, forget_blobs: Vec<String>, waiter: PendingReply) {
        if let Err(error) = quota::check_blobs(self.config.quota_bytes, self.replica.store(), &blobs) {
            return waiter.fail(&error);
        }
        let command = Command {
            blobs,
            forget_blobs,
            ..Command::default()
        };
        self.propose(command, vec![waiter]);
    }

    fn propose(&mut self, mut command: Command, waiters: Vec<PendingReply>) {
        command.now_ms = self.timing.stamp(&self.replica);
        let encoded = command.encode();
        // A follower's proposal goes into the leader's log first.
        let leads = self.replica.role() == Role::Leader;
        let bytes = if leads { encoded.len() } else { 0 };
        let prepared = self.prepare(bytes, |state| is_deletion(&command, state));
        let refused = prepared.and_then(|()| {
            let context = self.waiters.context();
            self.replica
                .propose_encoded(context, command, encoded)
                .map_err(|error| ApiError::unavailable(format!("this member cannot write now ({error}): try again")))
        });
        match refused {
            Ok(()) => self.waiters.wait(waiters),
            Err(error) => waiters.into_iter().for_each(|waiter| waiter.fail(&error)),
        }
    }
}
