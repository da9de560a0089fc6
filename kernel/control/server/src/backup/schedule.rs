//! Scheduled snapshots: saves the state at full intervals of the clock (with six hours at 00:00, 06:00, 12:00 and 18:00 UTC),
//! keeps the newest few, and reports how that went.
//!
//! Keeps the invariant B2 of `docs/internals/backup.md`.
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use parking_lot::Mutex;
use sampan_api::rpc::ScheduledSnapshots;
use sampan_auth::{keys::KeyFiles, rotation};
use sampan_metrics::{Exposition, Labels, Value::Gauge};
use sampan_replica::{ReplicaHandle, peers::LocalMember};
use sampan_snapshot_file::{
    BackupError, ClusterKeys, Encoder, Encryption, Recipient, Target,
    error::{invalid, io_error, read_text},
    target::{UNFINISHED, blocking},
};
use sampan_state::{encode_checkpoint, features};
use sampan_tls::files::write_private;
use std::{
    io::Write,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Maximum time between two looks at the clock, which may be set meanwhile.
const MAX_SLEEP: Duration = Duration::from_secs(30);

pub(super) const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10 * 60);

/// The default place, in the data directory.
pub const DIRECTORY: &str = "snapshots";

/// File extension of snapshots in all forms: users' scripts look for it.
const EXTENSION: &str = "snap";

/// File in the server's directory with the name and the settings of the last snapshot, which does not show its recipients.
const LAST: &str = "last-snapshot";

/// File in the server's directory with the path of the own key that it has used.
const OWN_KEY: &str = "snapshot-key-path";

/// Format of the time in a file name.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// Interval, number, place and form of the snapshots.
#[derive(Clone, Debug)]
pub struct SnapshotSchedule {
    pub every: Duration,
    pub keep: usize,
    pub target: Target,
    pub recipients: Recipients,
    /// If true, the snapshots carry the cluster's keys.
    pub with_keys: bool,
}

/// The keys that open the snapshots.
#[derive(Clone, Debug)]
pub enum Recipients {
    /// Public keys from the operator.
    Named(Vec<Recipient>),
    /// The key in this file, which the server creates.
    OwnKey(PathBuf),
}

impl SnapshotSchedule {
    /// Returns the server's own key file, if that opens the snapshots.
    pub fn key_file(&self) -> Option<&Path> {
        match &self.recipients {
            Recipients::Named(_) => None,
            Recipients::OwnKey(path) => Some(path),
        }
    }

    /// `dir` is the server's directory.
    async fn encryption(&self, dir: &Path) -> Result<Encryption, BackupError> {
        let recipients = match self.recipients.clone() {
            Recipients::Named(all) => all,
            Recipients::OwnKey(path) => {
                let record = dir.join(OWN_KEY);
                vec![blocking(move || own_key(&path, &record)).await?]
            }
        };
        Ok(Encryption::new(recipients, self.with_keys))
    }
}

/// Reads the server's own key, or creates its first. It replaces no lost one: the operator's copy would open no later snapshot.
fn own_key(path: &Path, record: &Path) -> Result<Recipient, BackupError> {
    let own = path.as_os_str().as_encoded_bytes();
    let was_used = std::fs::read(record).is_ok_and(|used| used == own);
    if was_used && !path.exists() {
        let step = format!(
            "put your copy back, or remove {} to begin with a new key",
            record.display()
        );
        return Err(invalid(path, format!("the key of the snapshots is missing: {step}")));
    }

    let key = Recipient::of_own_key(path).map_err(|error| BackupError::NoOwnKey(Box::new(error)))?;
    if !was_used {
        write_private(record, own).map_err(io_error(record))?;
    }
    Ok(key)
}

/// Returns whether two paths are on one file system.
fn share_disk(one: &Path, other: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|file| file.dev());
    device(one).is_some_and(|one| Some(one) == device(other))
}

/// Refuses a snapshot that could take the room that the server needs for its next checkpoint.
fn check_room(dir: &Path, state_bytes: u64) -> Result<(), BackupError> {
    let system = rustix::fs::statvfs(dir).map_err(|error| io_error(dir)(error.into()))?;
    if system.f_bavail * system.f_frsize < state_bytes.saturating_mul(2) {
        let reason = "the server needs the remaining room on this disk: free some, or choose another --snapshot-dir";
        return Err(invalid(dir, reason));
    }
    Ok(())
}

/// Returns the first full interval after a time.
pub(super) fn next_due(every: Duration, after: Timestamp) -> Timestamp {
    let every = i64::try_from(every.as_secs()).unwrap_or(i64::MAX).max(1);
    let next = (after.as_second().div_euclid(every) + 1).saturating_mul(every);
    Timestamp::from_second(next).unwrap_or(Timestamp::MAX)
}

async fn sleep_until_due(every: Duration) {
    let mut next = Timestamp::MAX;
    loop {
        let now = Timestamp::now();
        if now >= next {
            return;
        }
        // Recalculated in case the clock was set back.
        next = next.min(next_due(every, now));
        sleep(now.duration_until(next).unsigned_abs().min(MAX_SLEEP)).await;
    }
}

/// Returns when a rotation of the authority is next completed.
async fn rotation_ended(replica: &ReplicaHandle) {
    let mut was_rotating = false;
    loop {
        let state = replica.snapshot();
        let is_rotating = rotation::is_under_way(&state);
        if std::mem::replace(&mut was_rotating, is_rotating) && !is_rotating {
            return;
        }
        replica.changed_since(state, &[features::RESOURCE]).await;
    }
}

/// The scheduled snapshots of one server.
pub struct Snapshots {
    schedule: SnapshotSchedule,
    /// The server's directory, with the cluster's keys.
    files: KeyFiles,
    /// The parts of the files' names before and after the time.
    prefix: String,
    suffix: String,
    /// The files are on the file system of the state, as of the last look.
    is_on_own_disk: AtomicBool,
    started: Timestamp,
    last_good: Mutex<Option<Timestamp>>,
    /// Why the last attempt failed; empty if it did not.
    failure: Mutex<String>,
}

impl Snapshots {
    pub fn new(schedule: SnapshotSchedule, files: KeyFiles, cluster_name: &str, own: &LocalMember) -> Arc<Self> {
        let id = own.cluster.rsplit('-').next().unwrap_or_default();
        // Servers, a drill and clusters of one name share a place, and none may remove the snapshots of another.
        let owner = format!("-{id:.8}-{}", own.name);
        let (prefix, suffix) = match schedule.target {
            // Scripts take the last of `NAME-*.snap` for the newest, also among the files of earlier versions.
            Target::Directory(_) => (format!("{cluster_name}-"), owner),
            Target::S3(..) => (format!("{cluster_name}{owner}-"), String::new()),
        };
        let is_on_own_disk = matches!(&schedule.target, Target::Directory(dir) if share_disk(dir, files.dir()));
        Arc::new(Snapshots {
            schedule,
            files,
            prefix,
            suffix,
            is_on_own_disk: is_on_own_disk.into(),
            started: Timestamp::now(),
            last_good: Mutex::default(),
            failure: Mutex::default(),
        })
    }

    /// Takes snapshots until the server closes.
    pub async fn run(self: Arc<Self>, replica: ReplicaHandle, closing: CancellationToken) {
        let every = self.schedule.every;
        let taking = async {
            let newest = self.newest().await;
            *self.last_good.lock() = newest;
            let mut is_due = newest.is_none_or(|time| next_due(every, time) <= self.started);

            loop {
                if is_due {
                    let taken = self.take_with_retries(&replica).await;
                    if let Err(error) = self.remove_old(taken).await {
                        self.fail(format!("cannot remove old snapshots: {error}"));
                    }
                }
                tokio::select! {
                    () = sleep_until_due(every) => {}
                    // Each earlier snapshot has the retired authority, and its restore would lock all nodes out.
                    () = rotation_ended(&replica) => {}
                }
                is_due = true;
            }
        };
        closing.run_until_cancelled(taking).await;
    }

    /// Returns the time of the newest snapshot, if that has the current settings. After an error here the next snapshot fails, too,
    /// and reports it.
    async fn newest(&self) -> Option<Timestamp> {
        let (time, _) = self.stored(EXTENSION).await.ok()?.pop()?;
        let encryption = self.schedule.encryption(self.files.dir()).await.ok()?;
        let path = self.files.dir().join(LAST);
        let last = blocking(move || read_text(&path)).await.ok()?;
        (time <= self.started && last == self.record(time, &encryption)).then_some(time)
    }

    /// Returns the public keys of the snapshots; none if the server cannot make its key.
    pub async fn recipients(&self) -> Vec<String> {
        let encryption = self.schedule.encryption(self.files.dir()).await;
        encryption
            .map(|encryption| encryption.public_keys())
            .unwrap_or_default()
    }

    /// Returns the time of the snapshot.
    async fn take_with_retries(&self, replica: &ReplicaHandle) -> Timestamp {
        let mut failures = 0_u32;
        let max_delay = MAX_RETRY_DELAY.min(self.schedule.every);
        loop {
            let now = Timestamp::now();
            match self.take(replica, now).await {
                Ok(()) => return now,
                Err(error) => self.fail(format!("cannot take a snapshot: {error}")),
            }
            sleep(sampan_tasks::backoff::delay(MIN_RETRY_DELAY, max_delay, failures)).await;
            failures = failures.saturating_add(1);
        }
    }

    fn fail(&self, message: String) {
        tracing::warn!("{message}");
        *self.failure.lock() = message;
    }

    pub(super) async fn take(&self, replica: &ReplicaHandle, now: Timestamp) -> Result<(), BackupError> {
        replica.barrier().await.map_err(BackupError::State)?;
        self.check_disk(replica.status().state_bytes).await?;

        let (header, store) = replica.state().await.map_err(BackupError::State)?;
        let encryption = self.schedule.encryption(self.files.dir()).await?;
        let files = self.files.clone();
        let record = self.record(now, &encryption);
        let write = move |out: &mut dyn Write| {
            let mut keys = Vec::new();
            if encryption.with_keys {
                let read = ClusterKeys::read(files.dir(), |name| files.read(name));
                keys = read.map_err(std::io::Error::other)?.encode();
            }
            let mut encoder = Encoder::encrypted(out, &encryption, &keys)?;
            encode_checkpoint(&header, &store).try_for_each(|record| encoder.push(&record))?;
            encoder.finish()
        };
        let name = self.name(now, EXTENSION);
        self.schedule.target.put(&name, write).await?;
        tracing::info!(name, place = %self.schedule.target, "took a snapshot");

        let path = self.files.dir().join(LAST);
        let recorded = blocking(move || write_private(&path, record.as_bytes()).map_err(io_error(&path))).await;
        if let Err(error) = recorded {
            tracing::warn!(%error, "cannot record the snapshot, so the next start takes another");
        }
        self.failure.lock().clear();
        *self.last_good.lock() = Some(now);
        Ok(())
    }

    /// Notes whether the snapshots share the server's disk, and checks that it has room then.
    async fn check_disk(&self, state_bytes: u64) -> Result<(), BackupError> {
        let Target::Directory(dir) = self.schedule.target.clone() else {
            return Ok(());
        };
        let place = dir.clone();
        let own = self.files.dir().to_owned();
        let is_shared = blocking(move || Ok(share_disk(&place, &own))).await?;
        self.is_on_own_disk.store(is_shared, Ordering::Relaxed);

        if is_shared {
            blocking(move || check_room(&dir, state_bytes)).await?;
        }
        Ok(())
    }

    /// Removes unfinished snapshots and the oldest ones. That of the time `taken` stays, even if the clock was set back.
    pub(super) async fn remove_old(&self, taken: Timestamp) -> Result<(), BackupError> {
        let mut old = self.stored(EXTENSION).await?;
        old.retain(|(time, _)| time.as_second() != taken.as_second());
        old.truncate((old.len() + 1).saturating_sub(self.schedule.keep));
        old.extend(self.stored(UNFINISHED).await?);
        for (_, name) in old {
            self.schedule.target.remove(&name).await?;
        }
        Ok(())
    }

    fn name(&self, time: Timestamp, extension: &str) -> String {
        format!("{}{}{}.{extension}", self.prefix, time.strftime(TIME), self.suffix)
    }

    /// Returns the content of [`LAST`] for a snapshot.
    fn record(&self, time: Timestamp, encryption: &Encryption) -> String {
        format!("{} {}\n", self.name(time, EXTENSION), encryption.settings())
    }

    /// Returns the times and names of this server's files with an extension, oldest first.
    async fn stored(&self, extension: &str) -> Result<Vec<(Timestamp, String)>, BackupError> {
        let with_time = |name: String| {
            let (time, _) = name.strip_prefix(&self.prefix)?.split_once(['.', '-'])?;
            let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME, time).ok()?).ok()?;
            (name == self.name(time, extension)).then_some((time, name))
        };
        let files = self.schedule.target.list(&self.prefix).await?;
        let mut own = Vec::from_iter(files.into_iter().filter_map(|file| with_time(file.name)));
        own.sort();
        Ok(own)
    }

    pub fn status(&self) -> ScheduledSnapshots {
        let age = |time: Timestamp| (Timestamp::now().as_second() - time.as_second()).max(0).unsigned_abs();
        let last_good = *self.last_good.lock();
        let interval_seconds = self.schedule.every.as_secs();
        let mut failure = self.failure.lock().clone();
        // A write that hangs gives no error.
        if failure.is_empty() && age(last_good.unwrap_or_default().max(self.started)) / 2 > interval_seconds {
            failure = format!(
                "no snapshot was completed in two intervals: check {}",
                self.schedule.target
            );
        }
        ScheduledSnapshots {
            location: self.schedule.target.to_string(),
            encrypted: true,
            key_file: self
                .schedule
                .key_file()
                .map(|path| path.display().to_string())
                .unwrap_or_default(),
            on_own_disk: self.is_on_own_disk.load(Ordering::Relaxed),
            interval_seconds,
            age_seconds: last_good.map(age),
            failure,
        }
    }
}

/// Adds the series of a server. Without a schedule they are 0.
pub fn add_metrics(exposition: &mut Exposition, snapshots: Option<&Snapshots>) {
    let status = snapshots.map(Snapshots::status).unwrap_or_default();
    let last_good = snapshots.and_then(|snapshots| *snapshots.last_good.lock());
    let mut gauge = |name, help, value| exposition.add(name, help, Labels::new(), Gauge(value));
    gauge(
        "sampan_snapshot_interval_seconds",
        "Interval of scheduled snapshots",
        status.interval_seconds,
    );
    gauge(
        "sampan_snapshot_last_success_timestamp_seconds",
        "Time of the last good scheduled snapshot",
        last_good.unwrap_or_default().as_second().unsigned_abs(),
    );
    gauge(
        "sampan_snapshot_failed",
        "1 if the last scheduled snapshot failed or hangs",
        u64::from(!status.failure.is_empty()),
    );
}
