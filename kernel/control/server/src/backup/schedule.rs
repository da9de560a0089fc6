//! Scheduled snapshots: saves the state at full intervals of the clock (with six hours at 00:00, 06:00, 12:00 and 18:00 UTC),
//! keeps the newest few, and reports how that went.
//!
//! Keeps the invariant B2 of `docs/internals/backup.md`.
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use parking_lot::Mutex;
use sampan_api::{defaults::Setting, rpc::ScheduledSnapshots};
use sampan_auth::rotation;
use sampan_metrics::{Exposition, Labels, Value::Gauge};
use sampan_replica::{ReplicaHandle, peers::LocalMember};
use sampan_snapshot_file::{
    BackupError, ClusterKeys, Encoder, Encryption, Target,
    error::{io_error, read_text},
    target::{UNFINISHED, blocking},
};
use sampan_state::{encode_checkpoint, features};
use sampan_tls::files::write_private;
use std::{
    io::Write,
    path::PathBuf,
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

const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10 * 60);

/// File extension of snapshots in all forms: users' scripts look for it.
const EXTENSION: &str = "snap";

/// File in the server's directory with the name and the settings of the last snapshot, which does not show its recipients.
const LAST: &str = "last-snapshot";

/// Format of the time in a file name.
const TIME: &str = "%Y%m%dT%H%M%SZ";

/// Interval, number, place and form of the snapshots.
#[derive(Clone, Debug)]
pub struct SnapshotSchedule {
    pub every: Duration,
    pub keep: usize,
    pub target: Target,
    pub encryption: Option<Encryption>,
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
    data: PathBuf,
    /// The parts of the files' names before and after the time.
    prefix: String,
    suffix: String,
    /// The files have the names and the form of 0.3, as of the last look at the cluster's defaults.
    is_plain: AtomicBool,
    started: Timestamp,
    last_good: Mutex<Option<Timestamp>>,
    /// Why the last attempt failed; empty if it did not.
    failure: Mutex<String>,
}

impl Snapshots {
    pub fn new(schedule: SnapshotSchedule, data: PathBuf, cluster_name: &str, own: &LocalMember) -> Arc<Self> {
        let id = own.cluster.rsplit('-').next().unwrap_or_default();
        // Servers, a drill and clusters of one name share a place, and none may remove the snapshots of another.
        let owner = format!("-{id:.8}-{}", own.name);
        let (prefix, suffix) = match schedule.target {
            // Scripts take the last of `NAME-*.snap` for the newest, also among the files of earlier versions.
            Target::Directory(_) => (format!("{cluster_name}-"), owner),
            Target::S3(..) => (format!("{cluster_name}{owner}-"), String::new()),
        };
        Arc::new(Snapshots {
            schedule,
            data,
            prefix,
            suffix,
            is_plain: AtomicBool::new(false),
            started: Timestamp::now(),
            last_good: Mutex::default(),
            failure: Mutex::default(),
        })
    }

    /// Takes snapshots until the server closes.
    pub async fn run(self: Arc<Self>, replica: ReplicaHandle, closing: CancellationToken) {
        let every = self.schedule.every;
        if self.schedule.encryption.is_none() {
            let place = &self.schedule.target;
            tracing::warn!(
                "the snapshots in {place} are not encrypted, and have all Secrets: set --snapshot-recipient"
            );
        }
        self.follow_defaults(&replica);
        let taking = async {
            // If the list fails, so does the snapshot, which reports it.
            let newest = self
                .stored(EXTENSION)
                .await
                .unwrap_or_default()
                .pop()
                .map(|(time, _)| time);
            let path = self.data.join(LAST);
            let last = blocking(move || read_text(&path)).await.unwrap_or_default();
            let newest = newest.filter(|time| *time <= self.started && last == self.record(*time));
            *self.last_good.lock() = newest;
            if newest.is_none_or(|time| next_due(every, time) <= self.started) {
                // Nothing is removed here: this may be an empty cluster that was started in place of a restore.
                self.take_with_retries(&replica).await;
            }
            loop {
                tokio::select! {
                    () = sleep_until_due(every) => {}
                    // Each earlier snapshot has the retired authority, and its restore would lock all nodes out.
                    () = rotation_ended(&replica) => {}
                }
                let taken = self.take_with_retries(&replica).await;
                if let Err(error) = self.remove_old(taken).await {
                    self.fail(format!("cannot remove old snapshots: {error}"));
                }
            }
        };
        closing.run_until_cancelled(taking).await;
    }

    /// Returns whether snapshots are written as by version 0.3, which knew neither buckets nor encryption.
    fn follow_defaults(&self, replica: &ReplicaHandle) -> bool {
        let is_of_0_3 = matches!(self.schedule.target, Target::Directory(_)) && self.schedule.encryption.is_none();
        let is_plain = is_of_0_3 && features::defaults(&replica.snapshot()).keeps(Setting::SnapshotFiles);
        self.is_plain.store(is_plain, Ordering::Relaxed);
        is_plain
    }

    /// Returns the time of the snapshot.
    async fn take_with_retries(&self, replica: &ReplicaHandle) -> Timestamp {
        let (mut failures, max_delay) = (0_u32, MAX_RETRY_DELAY.min(self.schedule.every));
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
        let (header, store) = replica.state().await.map_err(BackupError::State)?;
        let (encryption, data) = (self.schedule.encryption.clone(), self.data.clone());
        let is_plain = self.follow_defaults(replica);
        let write = move |out: &mut dyn Write| {
            let mut encoder = match &encryption {
                Some(encryption) if encryption.with_keys => {
                    let keys = ClusterKeys::read(&data).map_err(std::io::Error::other)?;
                    Encoder::encrypted(out, encryption, &keys.encode())?
                }
                Some(encryption) => Encoder::encrypted(out, encryption, &[])?,
                None if is_plain => Encoder::Plain(out),
                None => Encoder::compressed(out)?,
            };
            encode_checkpoint(&header, &store).try_for_each(|record| encoder.push(&record))?;
            encoder.finish()
        };
        let name = self.name(now, EXTENSION);
        self.schedule.target.put(&name, write).await?;
        tracing::info!(name, place = %self.schedule.target, "took a snapshot");
        let (path, record) = (self.data.join(LAST), self.record(now));
        let recorded = blocking(move || write_private(&path, record.as_bytes()).map_err(io_error(&path))).await;
        if let Err(error) = recorded {
            tracing::warn!(%error, "cannot record the snapshot, so the next start takes another");
        }
        self.failure.lock().clear();
        *self.last_good.lock() = Some(now);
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
        let suffix = if self.is_plain.load(Ordering::Relaxed) {
            ""
        } else {
            &self.suffix
        };
        self.name_with(time, suffix, extension)
    }

    fn name_with(&self, time: Timestamp, suffix: &str, extension: &str) -> String {
        format!("{}{}{suffix}.{extension}", self.prefix, time.strftime(TIME))
    }

    /// Returns the content of [`LAST`] for a snapshot with the current settings.
    fn record(&self, time: Timestamp) -> String {
        let settings = self.schedule.encryption.as_ref().map(Encryption::settings);
        format!("{} {}\n", self.name(time, EXTENSION), settings.unwrap_or_default())
    }

    /// Returns the times and names of this server's files with an extension, oldest first.
    async fn stored(&self, extension: &str) -> Result<Vec<(Timestamp, String)>, BackupError> {
        let with_time = |name: String| {
            let (time, _) = name.strip_prefix(&self.prefix)?.split_once(['.', '-'])?;
            let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME, time).ok()?).ok()?;
            // The files with this server's name are its own under either default.
            let own = self.name_with(time, &self.suffix, extension);
            (name == own || name == self.name(time, extension)).then_some((time, name))
        };
        let files = self.schedule.target.list(&self.prefix).await?;
        let mut own = Vec::from_iter(files.into_iter().filter_map(|file| with_time(file.name)));
        own.sort();
        Ok(own)
    }

    pub fn status(&self) -> ScheduledSnapshots {
        let age = |time: Timestamp| (Timestamp::now().as_second() - time.as_second()).max(0).unsigned_abs();
        let (last_good, interval_seconds) = (*self.last_good.lock(), self.schedule.every.as_secs());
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
            encrypted: self.schedule.encryption.is_some(),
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
