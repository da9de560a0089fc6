//! The replica: one thread that owns the state machine and the log on disk, and handles for its callers.
//!
//! `driver` is that thread, `write_ahead_log` and `checkpoints` are its files, and `peers` carries its messages to other
//! servers. Callers write through `commits` and read through `changes`.
mod changes;
mod checkpoints;
pub mod clock;
mod commits;
mod damage;
mod deliveries;
mod dir_sync;
mod driver;
pub mod encryption;
mod fork;
mod leader;
pub mod leader_loop;
mod listeners;
mod lock;
pub mod origin;
pub mod peers;
mod published;
mod repair;
mod snapshot_chunks;
mod stall;
#[cfg(test)]
mod tests;
mod timeouts;
mod timing;
mod watermark;
mod write_ahead_log;
mod write_hold;

pub use changes::{Changes, IDLE_WAKE_UPS};
pub use checkpoints::{save as write_encoded_checkpoint, write as write_checkpoint};
pub use damage::Damage;
pub use driver::SendMessage;
pub use encryption::{EncryptionKeys, KeyId};
pub use fork::Fork;
pub use lock::Lock;
pub use published::Batch;
pub use repair::{Salvage, replace_state};
pub use snapshot_chunks::stream as state_chunks;
pub use timing::{MAX_CLOCK_SKEW_MS, StateClock};
#[cfg(fuzzing)]
pub use write_ahead_log::fuzz::log_records;
pub use write_hold::has_cluster;

use bytes::Bytes;
use deliveries::{Deliveries, Delivery};
use driver::{Driver, request::Request, slow_disk::SlowDisk};
use published::{Published, Publisher};
use sampan_api::{ApiError, Key, Reason, Revision};
use sampan_state::{
    Committed, Header, Progress, Snapshot, Store, announce_state,
    eraftpb::{ConfChangeV2, Message},
};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, Weak, mpsc},
    time::Duration,
};
use tokio::sync::{mpsc as mpsc_async, oneshot, watch};

/// The results of a list of plans, in order.
pub type Results = Vec<Result<Committed, ApiError>>;

/// Default quota of the state, in bytes.
pub const DEFAULT_QUOTA: u64 = 8 << 30;

/// The directories of checkpoints and of the log in the replica's directory.
pub const CHECKPOINTS: &str = "snap";
pub const LOG: &str = "log";

/// Prefix of the directories with the files that a repair has replaced.
pub const DAMAGED: &str = "damaged-";

/// Requests queued for the driver; callers of a full queue wait.
const QUEUE_CAPACITY: usize = 4096;

/// Size limit of an idempotency key, since keys are remembered.
pub const MAX_KEY_BYTES: usize = 256;

/// Error for a file with an unknown, newer format.
const NEWER: &str = "it was written by a newer build of sampan: install that, or a later one, on this machine";

/// Configuration of a replica.
#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    /// Directory of the log and the checkpoints; created if missing.
    pub dir: PathBuf,
    /// Unique id of the cluster; only used when the directory is empty.
    pub cluster: String,
    pub member: u64,
    /// Join an existing group, whose leader sends the state, instead of starting one.
    pub joins: bool,
    /// Start a new group of this one member with its state, because the others are lost.
    pub alone: bool,
    /// Quota of the state.
    pub quota_bytes: u64,
    pub keys: EncryptionKeys,
}

impl ReplicaConfig {
    /// Returns the configuration of a cluster's first member, with the default quota.
    pub fn first_member(dir: &Path, cluster: &str) -> Self {
        ReplicaConfig {
            dir: dir.to_owned(),
            cluster: cluster.to_owned(),
            member: 1,
            joins: false,
            alone: false,
            quota_bytes: DEFAULT_QUOTA,
            keys: EncryptionKeys::default(),
        }
    }
}

/// Why a replica cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error("{} is in use by process {pid}: stop it first, or choose another --data-dir", path.display())]
    Locked { path: PathBuf, pid: String },
    #[error(transparent)]
    Damaged(#[from] Damage),
    #[error("{} has no state to start a new cluster from: restore a snapshot (`sampan snapshot restore`)", .0.display())]
    NothingLeft(PathBuf),
    #[error("this server is already the only member: start it without --force-new-cluster")]
    AloneAlready,
    #[error("{}: {what}", path.display())]
    Version { path: PathBuf, what: String },
    #[error(transparent)]
    Replica(#[from] sampan_state::ReplicaError),
}

/// Adds the path to an I/O error.
fn io_error(path: &Path) -> impl FnOnce(std::io::Error) -> OpenError {
    let path = path.to_owned();
    |source| OpenError::Io { path, source }
}

/// Returns whether a replica's directory has a checkpoint, without reading or changing it.
pub fn holds_state(dir: &Path) -> bool {
    let checkpoint = |entry: std::fs::DirEntry| entry.path().extension().is_some_and(|end| end == "checkpoint");
    dir.join(CHECKPOINTS)
        .read_dir()
        .is_ok_and(|entries| entries.flatten().any(checkpoint))
}

/// Waits until this member leads, and returns the term. None once the replica is closed.
pub async fn leads(leadership: &mut watch::Receiver<Option<u64>>) -> Option<u64> {
    leadership.wait_for(Option::is_some).await.ok().and_then(|term| *term)
}

/// Status of a replica.
#[derive(Clone, Debug, Default)]
pub struct ReplicaStatus {
    pub member: u64,
    pub leader: u64,
    pub term: u64,
    pub applied: u64,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
    /// Size on disk of the log and of the newest checkpoint.
    pub log_bytes: u64,
    pub checkpoint_bytes: u64,
    /// Approximate size of objects and blobs, and its quota.
    pub state_bytes: u64,
    pub quota_bytes: u64,
    /// Index of the last entry in the log here.
    pub last_index: u64,
    /// Progress of the members' logs; empty unless this member leads.
    pub progress: Vec<Progress>,
    /// The other members that have answered this one as their leader within a second, and have room on disk.
    pub serving: Vec<u64>,
    /// Why entries cannot be stored, such as a full disk.
    pub stuck: Option<String>,
    /// Why no entry at all can be applied, not even a deletion.
    pub blocked: Option<String>,
    /// A write has failed for another reason than a full disk, and none follows until a restart.
    pub has_log_failed: bool,
    /// The last checkpoint could not be written.
    pub has_checkpoint_failed: bool,
}

impl ReplicaStatus {
    /// Returns the best member to transfer leadership to, as the leader knows: the most up-to-date of the other active
    /// voters.
    pub fn transfer_target(&self) -> Option<u64> {
        let others = self.progress.iter().filter(|progress| {
            progress.member != self.member && progress.active && self.voters.contains(&progress.member)
        });
        others
            .max_by_key(|progress| progress.matched)
            .map(|progress| progress.member)
    }
}

/// A handle of the replica. Clones are cheap and share the same replica.
#[derive(Clone)]
pub struct ReplicaHandle {
    requests: mpsc::SyncSender<Request>,
    published: Arc<Published>,
    deliveries: Arc<Deliveries>,
    pub clock: Arc<StateClock>,
    /// Weak, because it sends through connections that have a handle themselves.
    slow_disk: Weak<SlowDisk>,
    /// The directory of checkpoints.
    snapshots: Arc<Path>,
    keys: EncryptionKeys,
    /// The feature level that writes wait for; 0 if they do not.
    needed_level: Arc<std::sync::atomic::AtomicU32>,
}

impl ReplicaHandle {
    /// Opens a replica without peers, as [`ReplicaHandle::open_in_group`] does.
    ///
    /// # Errors
    /// As [`ReplicaHandle::open_in_group`].
    pub fn open(config: &ReplicaConfig) -> Result<Self, OpenError> {
        Self::open_in_group(config, Box::new(drop))
    }

    /// Opens the replica in a directory, or creates one there, and starts its thread. `send_message` sends its messages to
    /// the other members.
    ///
    /// # Errors
    /// If another process has locked the directory, or its files are damaged.
    pub fn open_in_group(config: &ReplicaConfig, send_message: SendMessage) -> Result<Self, OpenError> {
        let driver = sampan_heap::reusing_memory(|| Driver::open(config, send_message))?;
        let (handle, receiver, publisher) = Self::of(&driver);
        std::thread::Builder::new()
            .name("replica".to_owned())
            .spawn(move || {
                // A server cannot work without its replica, so the process ends and its supervisor restarts it.
                let run = std::panic::AssertUnwindSafe(|| driver.run(&receiver, publisher));
                if std::panic::catch_unwind(run).is_err() {
                    tracing::error!("the replica has panicked: aborting the process");
                    std::process::abort();
                }
            })
            .map_err(io_error(&config.dir))?;
        Ok(handle)
    }

    /// Returns a driver's handle, and the driver's ends of it.
    fn of(driver: &Driver) -> (Self, mpsc::Receiver<Request>, Publisher) {
        let (requests, receiver) = mpsc::sync_channel(QUEUE_CAPACITY);
        let publisher = Publisher::new(driver.snapshot(), driver.status(), driver.leads());
        let handle = ReplicaHandle {
            requests,
            published: publisher.published.clone(),
            deliveries: driver.deliveries.clone(),
            clock: driver.timing.clone(),
            slow_disk: Arc::downgrade(&driver.slow_disk),
            snapshots: driver.snapshots.as_path().into(),
            keys: driver.config.keys.clone(),
            needed_level: Arc::default(),
        };
        (handle, receiver, publisher)
    }

    async fn send_and_wait<T>(
        &self,
        make: impl FnOnce(oneshot::Sender<Result<T, ApiError>>) -> Request,
    ) -> Result<T, ApiError> {
        let (sender, receiver) = oneshot::channel();
        self.enqueue(make(sender)).await?;
        receiver.await.unwrap_or_else(|_| Err(closed()))
    }

    async fn enqueue(&self, mut request: Request) -> Result<(), ApiError> {
        // The queue is full only briefly: the driver takes all requests at once.
        while let Err(error) = self.requests.try_send(request) {
            match error {
                mpsc::TrySendError::Full(again) => request = again,
                mpsc::TrySendError::Disconnected(_) => return Err(closed()),
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    /// Returns the state at one revision, and the header of a checkpoint of it. Snapshots are cheap, and holding one blocks
    /// nobody. After a [`ReplicaHandle::barrier`] it includes everything acknowledged before.
    ///
    /// # Errors
    /// `Unavailable` when the replica is closed.
    pub async fn state(&self) -> Result<(Header, Store), ApiError> {
        self.send_and_wait(|reply| Request::State { reply }).await
    }

    /// Passes on messages of other members.
    ///
    /// # Errors
    /// `Unavailable` when the replica is closed.
    pub async fn step(&self, mut messages: Vec<Message>) -> Result<(), ApiError> {
        if let Some(slow_disk) = self.slow_disk.upgrade() {
            slow_disk.answer(&messages);
            messages.retain(|message| !slow_disk.confirm_read(message));
            if messages.is_empty() {
                return Ok(());
            }
        }
        self.enqueue(Request::Step(messages)).await
    }

    /// Receives a state that another member sends in chunks, with its message. It is read and on disk when this returns; the
    /// replica takes it if it is newer than its own.
    ///
    /// # Errors
    /// If it is incomplete or damaged, or the disk is full.
    pub async fn step_state(
        &self,
        mut message: Message,
        mut chunks: mpsc_async::Receiver<Bytes>,
    ) -> Result<(), ApiError> {
        let dir = self.snapshots.clone();
        let keys = self.keys.clone();
        let read = move || checkpoints::receive(&dir, std::iter::from_fn(|| chunks.blocking_recv()), &keys);
        let read = tokio::task::spawn_blocking(read).await.map_err(|_| closed())?;
        let (store, header, file) =
            read.map_err(|error| ApiError::unavailable(format!("the state could not be received: {error}")))?;
        announce_state(&mut message, &header);
        self.enqueue(Request::StepState(Box::new((message, header, store, file))))
            .await
    }

    /// Reports that a message to a member was lost. Never blocks.
    pub fn unreachable(&self, member: u64) {
        self.deliveries.report(Delivery::Lost(member));
    }

    /// Reports whether a member has received the state sent to it. Never blocks.
    pub fn state_sent(&self, member: u64, arrived: bool) {
        self.deliveries.report(Delivery::State { to: member, arrived });
    }

    /// Changes the members by one step, if this member leads.
    ///
    /// # Errors
    /// `Unavailable` if it does not lead, or another change is in progress.
    pub async fn change_members(&self, change: ConfChangeV2) -> Result<(), ApiError> {
        let done = self.send_and_wait(|reply| Request::Members { change, reply }).await?;
        done.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Transfers leadership to a member; without effect if that is not ready.
    pub fn transfer_leadership(&self, member: u64) {
        let _ = self.requests.try_send(Request::TransferLeadership(member));
    }

    /// Frees the memory and the disk space that past writes have taken, and starts a checkpoint that is due. Watches may no longer
    /// resume from before the revision `old`. Meant to be called every minute; a busy replica may ignore it. Never blocks.
    pub fn trim(&self, old: Revision) {
        let _ = self.requests.try_send(Request::Trim(old));
    }

    /// Starts a checkpoint unless one is being written, and appends an entry. Repeated, this replaces all files. Never blocks.
    pub fn checkpoint(&self) {
        let _ = self.requests.try_send(Request::Checkpoint);
    }

    /// Returns the latest state applied here.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::clone(&self.shared_snapshot())
    }

    /// As [`ReplicaHandle::snapshot`], for frequent calls: it counts one reference, and not one for each index.
    pub fn shared_snapshot(&self) -> Arc<Snapshot> {
        self.published.snapshot.read().clone()
    }

    pub fn status(&self) -> ReplicaStatus {
        self.published.status.read().clone()
    }

    /// Returns the current time of the state, in milliseconds since the Unix epoch.
    pub fn now_millis(&self) -> u64 {
        self.clock.now()
    }

    /// Returns the time for the deadlines of loops. It is that of the monotonic clock, except in a fork, where it jumps.
    pub fn now(&self) -> std::time::Instant {
        self.clock.instant()
    }

    /// Returns the keys that encrypt this server's files.
    pub fn encryption_keys(&self) -> &EncryptionKeys {
        &self.keys
    }

    /// Watches the term in which this member leads, if it does. Once it is set, the latest snapshot includes everything
    /// committed before the term. The channel closes with the replica.
    pub fn leadership(&self) -> watch::Receiver<Option<u64>> {
        self.published.leadership.clone()
    }

    /// Watches all changes after a revision.
    ///
    /// # Errors
    /// `Expired` if some of them are no longer kept, `Unavailable` if the replica is closed.
    pub fn watch(&self, after: Revision) -> Result<Changes, ApiError> {
        self.watch_only(after, vec![listeners::EVERY.to_owned()])
    }

    /// Watches the changes of these resources after a revision. Changes of others do not wake the reader.
    ///
    /// # Errors
    /// As [`ReplicaHandle::watch`].
    pub fn watch_only(&self, after: Revision, resources: Vec<String>) -> Result<Changes, ApiError> {
        self.changes(after, resources, None)
    }

    /// Watches one object. Only its changes wake the reader, which may then get others of the same resource, too.
    ///
    /// # Errors
    /// As [`ReplicaHandle::watch`].
    pub fn watch_object(&self, after: Revision, key: Key) -> Result<Changes, ApiError> {
        self.changes(after, vec![key.resource.to_string()], Some(key))
    }

    fn changes(&self, after: Revision, resources: Vec<String>, only: Option<Key>) -> Result<Changes, ApiError> {
        if self.published.is_closed() {
            return Err(closed());
        }
        self.snapshot().since(after)?;
        Ok(Changes::new(self.published.clone(), after, resources, only))
    }

    /// Ends the thread after the requests queued before; later ones fail with `Unavailable`.
    pub async fn shutdown(&self) {
        let (sender, receiver) = oneshot::channel();
        if self.requests.send(Request::Shutdown { reply: sender }).is_ok() {
            let _: Result<(), _> = receiver.await;
        }
    }
}

fn cannot_catch_up(why: &str) -> String {
    format!("this server is behind the others and cannot catch up: {why}. Ask another server")
}

fn closed() -> ApiError {
    ApiError::new(Reason::Unavailable, "the control plane is shutting down")
}
