//! Starts a VolumeBackup for each claim of a BackupSchedule that is due, and records the results in the schedule's status.
use crate::{
    backup::SAVE,
    cluster_schedule,
    settings::Settings,
    steps::{CLAIMS, has_ended, set_ready},
};
use backup_model::{
    API_VERSION, BACKUPS, REPOSITORIES, derived_name,
    memory::{Memory, Saved, retry_delay_ms},
    repository_name,
    views::{BackupScheduleStatus, VolumeBackupSpec, VolumeBackupStatus},
};
use cron_schedule::{Schedule, TimeZone};
use sampan_sdk::{
    controller::{Key, Object, Plan, Query, Snapshot},
    serde_json::json,
    time,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The backups of one schedule that run at a time.
const MAX_RUNNING: usize = 3;

/// A backup is overdue if it has not succeeded by the schedule's next time, but within these bounds after its own.
const MIN_GRACE_MS: u64 = 120_000;
const MAX_GRACE_MS: u64 = 6 * 3_600_000;

/// The longest requeue. Delays run on a monotonic clock, so this bounds how late a jump of the time is noticed.
const MAX_WAIT_MS: u64 = 60_000;

/// The progress of a claim that is due, and has no VolumeBackup yet.
const QUEUED: &str = "waiting for other backups";

/// What the status has about one claim. The commands read it through [`backup_model::views::ClaimRecord`].
#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Record {
    name: String,
    uid: String,
    /// When the schedule first saw the claim with a volume.
    first_seen_time: String,
    /// The generation of the schedule at the last attempt that has ended, and the start and the end of that attempt.
    generation: i64,
    attempt_time: String,
    attempt_end_time: String,
    /// The failures since the last success.
    failures: u32,
    /// The attempts in a row that have found no file.
    empty_attempts: u32,
    message: String,
    /// The start and the id of the last backup that exists.
    last_backup_time: String,
    last_backup: String,
    /// The message of the backup that runs, or of the repository's work after it.
    progress: String,
}

struct Times {
    schedule: Schedule,
    zone: TimeZone,
}

impl Times {
    fn of(spec: &Settings) -> Result<Self, String> {
        let zone = spec.time_zone.as_deref().unwrap_or("UTC");
        Ok(Times {
            schedule: spec
                .schedule
                .parse()
                .map_err(|error| format!("spec.schedule: {error}"))?,
            zone: TimeZone::named(zone).ok_or_else(|| format!("spec.timeZone: unknown time zone \"{zone}\""))?,
        })
    }

    fn after(&self, time_ms: u64) -> u64 {
        let seconds = (time_ms / 1000).cast_signed();
        let next = self.schedule.next(&self.zone, seconds, seconds);
        next.map_or(time_ms + MAX_GRACE_MS, |next| next.cast_unsigned() * 1000)
    }

    /// Returns the time of a claim's next attempt. Each change of the schedule causes one, so that a mistake shows at once.
    fn next_attempt(&self, record: &Record, generation: i64, now_ms: u64) -> u64 {
        let started = time::parse(&record.attempt_time).filter(|_| record.generation == generation);
        // A time in the future comes from a wrong clock.
        let Some(started) = started.filter(|started| *started <= now_ms + MAX_WAIT_MS) else {
            return now_ms;
        };
        // The first files of a new claim should not wait for the schedule's next time.
        let misses = record.failures + record.empty_attempts;
        let retry = time::parse(&record.attempt_end_time).filter(|_| misses > 0);
        let retry = retry.map(|ended| ended + retry_delay_ms(misses));
        self.after(started).min(retry.unwrap_or(u64::MAX))
    }

    fn overdue(&self, record: &Record) -> u64 {
        let due = time::parse(&record.last_backup_time).map(|last| self.after(last));
        let due = due.or(time::parse(&record.first_seen_time)).unwrap_or_default();
        let period = self.after(self.after(due)) - self.after(due);
        due + period.clamp(MIN_GRACE_MS, MAX_GRACE_MS)
    }
}

pub fn reconcile(schedule: &Object, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
    let mut plan = cluster_schedule::update_schedule(schedule, snapshot);
    if !plan.writes.is_empty() {
        return Ok(plan);
    }
    let read = Settings::of(schedule, snapshot).and_then(|settings| Ok((Times::of(&settings)?, settings)));
    let (times, settings) = match read {
        Ok(read) => read,
        Err(message) => {
            set_ready(
                schedule,
                Some(("InvalidSchedule", message)),
                "Scheduled",
                now_ms,
                &mut plan,
            );
            return Ok(plan);
        }
    };

    let claims = settings.select(&Query::in_namespace(CLAIMS, &schedule.key.namespace), snapshot);
    let mut round = Round {
        schedule,
        settings: &settings,
        snapshot,
        now_ms,
        plan,
    };
    let records = round.advance(&claims, &times)?;

    let mut plan = round.plan;
    let with_files = || records.iter().filter(|record| record.empty_attempts == 0);
    let overdue = with_files().map(|record| (times.overdue(record), &record.name)).min();
    let overdue = overdue.map(|(at_ms, claim)| json!({"time": time::format(at_ms), "claimName": claim}));
    let needs_backup = |record: &&Record| record.empty_attempts == 0 || !record.last_backup.is_empty();
    let oldest = records
        .iter()
        .filter(needs_backup)
        .map(|record| &record.last_backup_time)
        .min();
    let status = json!({"observedGeneration": schedule.generation(), "overdue": overdue, "url": settings.repository.url,
        "oldestBackupTime": oldest.filter(|time| !time.is_empty()), "claimCount": records.len(), "claims": records});
    plan.patch_status(schedule, status);
    set_ready(
        schedule,
        problem(schedule, &settings, &claims, &records),
        "Scheduled",
        now_ms,
        &mut plan,
    );
    Ok(plan)
}

/// One reconciliation of a schedule whose settings are valid.
struct Round<'a> {
    schedule: &'a Object,
    settings: &'a Settings,
    snapshot: &'a dyn Snapshot,
    now_ms: u64,
    plan: Plan,
}

impl Round<'_> {
    /// Follows the backups that run, and starts those that are due. Returns the new records.
    fn advance(&mut self, claims: &[Object], times: &Times) -> Result<Vec<Record>, String> {
        let status = BackupScheduleStatus::new(self.schedule.status());
        let known: Vec<Record> = json_view::read(status.claims().json()).unwrap_or_default();
        let mut known = BTreeMap::from_iter(known.into_iter().map(|record| (record.uid.clone(), record)));
        if status.url().is_some_and(|url| url != self.settings.repository.url) {
            known
                .values_mut()
                .for_each(|record| (record.last_backup, record.last_backup_time) = Default::default());
        }
        let mut backups = self.snapshot.list(&Query::owned(BACKUPS, self.schedule));
        let free = MAX_RUNNING.saturating_sub(backups.len());

        let mut records = Vec::new();
        let mut wait_ms = MAX_WAIT_MS;
        for claim in claims.iter().filter(|claim| claim.phase() != "Pending") {
            let mut record = known.remove(claim.uid()).unwrap_or_else(|| Record {
                name: claim.name().to_owned(),
                uid: claim.uid().to_owned(),
                first_seen_time: time::format(self.now_ms),
                ..Record::default()
            });
            let running = backups
                .iter()
                .position(|backup| VolumeBackupSpec::new(backup.spec()).claim_uid() == claim.uid());
            self.read_repository(&mut record, running.is_some());
            if let Some(at) = running {
                self.follow(&backups.swap_remove(at), &mut record);
            } else {
                match times
                    .next_attempt(&record, self.schedule.generation(), self.now_ms)
                    .saturating_sub(self.now_ms)
                {
                    0 => QUEUED.clone_into(&mut record.progress),
                    left_ms => wait_ms = wait_ms.min(left_ms),
                }
            }
            records.push(record);
        }
        backups.iter().for_each(|unselected| self.plan.delete(unselected));
        self.plan.requeue_after(&self.schedule.key, wait_ms);

        // The claim whose last attempt is the oldest goes first, so a short interval starves none.
        let mut waiting = Vec::from_iter(records.iter_mut().filter(|record| record.progress == QUEUED));
        waiting.sort_by(|one, other| one.attempt_time.cmp(&other.attempt_time));
        for record in waiting.into_iter().take(free) {
            self.start(record)?;
        }
        Ok(records)
    }

    fn repository_key(&self, record: &Record) -> Key {
        let name = repository_name(&self.settings.repository.url, &record.name);
        Key::new(REPOSITORIES, &self.schedule.key.namespace, &name)
    }

    /// Takes the last backup from the repository, which knows whether that still exists.
    fn read_repository(&self, record: &mut Record, is_running: bool) {
        record.progress.clear();
        let repository = self.snapshot.get(&self.repository_key(record));
        let Some(memory) = repository.and_then(|repository| Memory::of(&repository.json).ok()) else {
            return;
        };

        let last = memory
            .last(self.schedule.name(), &record.uid)
            .cloned()
            .unwrap_or_default();
        // A backup that is lost is replaced at once.
        if last.time < record.last_backup_time && !is_running {
            record.generation = 0;
        }
        record.last_backup = last.id;
        record.last_backup_time = last.time;
        record.progress = memory.progress;
    }

    fn start(&mut self, record: &mut Record) -> Result<(), String> {
        let schedule = self.schedule;
        let key = self.repository_key(record);
        if self.snapshot.get(&key).is_none() {
            // The last backup that the schedule knows of should be there.
            let url = &self.settings.repository.url;
            let known = Saved {
                id: record.last_backup.clone(),
                time: record.last_backup_time.clone(),
                schedule: schedule.name().to_owned(),
                claim_uid: record.uid.clone(),
                ..Saved::default()
            };
            let known = Vec::from_iter(Some(known).filter(|known| !known.id.is_empty()));
            let spec = json!({"url": url, "claimName": record.name, "knownBackups": known});
            let repository = json!({"apiVersion": API_VERSION, "kind": "BackupRepository", "metadata": {"name": key.name}, "spec": spec});
            self.plan.create(REPOSITORIES, &key.namespace, repository);
        }

        let name = derived_name(&record.name, &format!("{} {}", schedule.uid(), self.now_ms));
        let spec = json!({"claimName": record.name, "claimUid": record.uid, "repositoryName": key.name,
            "scheduleName": schedule.name(), "scheduleGeneration": schedule.generation()});
        let backup =
            json!({"apiVersion": API_VERSION, "kind": "VolumeBackup", "metadata": {"name": name}, "spec": spec});
        "starting".clone_into(&mut record.progress);
        self.plan.apply(self.snapshot, schedule.owning(backup))
    }

    /// Notes the progress or the result of a backup. The deletion of a backup takes its command, its snapshot and its copy along.
    fn follow(&mut self, backup: &Object, record: &mut Record) {
        let spec = VolumeBackupSpec::new(backup.spec());
        let status = VolumeBackupStatus::new(backup.status());
        let generation = spec.schedule_generation();
        let message = status.message();
        if !has_ended(backup) {
            // A backup with older settings may be stuck because of them. One that saves already is worth its end.
            let is_saving = status.running_step() == SAVE && spec.repository_name() == self.repository_key(record).name;
            let lacks_repository = self.snapshot.get(&self.repository_key(record)).is_none();
            if lacks_repository || (generation != self.schedule.generation() && !is_saving) {
                self.plan.delete(backup);
            }
            if record.progress.is_empty() {
                record.progress = if message.is_empty() { "starting" } else { message }.to_owned();
            }
            return;
        }

        let has_failed = backup.phase() == "Failed";
        let is_empty = !has_failed && status.backup().is_null();
        record.attempt_time = time::format(backup.created_ms());
        record.attempt_end_time = time::format(self.now_ms);
        record.generation = generation;
        record.message = message.to_owned();
        record.failures = if has_failed { record.failures + 1 } else { 0 };
        record.empty_attempts = if is_empty { record.empty_attempts + 1 } else { 0 };
        if has_failed {
            self.plan.warning(
                self.schedule,
                "BackupFailed",
                format!("claim {}: {message}", record.name),
            );
        }
        self.plan.delete(backup);
    }
}

/// Returns the reason and the message of a schedule that is not ready.
fn problem(
    schedule: &Object,
    settings: &Settings,
    claims: &[Object],
    records: &[Record],
) -> Option<(&'static str, String)> {
    let mut failed = records.iter().filter(|record| record.failures > 0);
    if let Some(first) = failed.next() {
        let more = match failed.count() {
            0 => String::new(),
            count => format!("; {count} more claims fail"),
        };
        return Some(("BackupFailed", format!("claim {}: {}{more}", first.name, first.message)));
    }

    let is_emptied = |record: &&Record| record.empty_attempts > 0 && !record.last_backup.is_empty();
    if let Some(Record {
        name,
        last_backup,
        last_backup_time,
        ..
    }) = records.iter().find(is_emptied)
    {
        let message = format!(
            "the claim {name} has no files any more. Its last backup is of {last_backup_time}. To get that back, stop its pods, and run \
             `sampan volume restore {name} -n {} --replace --backup {last_backup} --of-schedule {}`",
            schedule.key.namespace,
            schedule.name()
        );
        return Some(("VolumeEmpty", message));
    }

    let is_missing = |name: &&String| !claims.iter().any(|claim| claim.name() == *name);
    if let Some(name) = settings.claim_names.iter().find(is_missing) {
        return Some(("ClaimMissing", format!("the claim {name} does not exist")));
    }
    (claims.is_empty() && !settings.is_for_all_namespaces())
        .then(|| ("ClaimMissing", "the schedule selects no claim".to_owned()))
}
