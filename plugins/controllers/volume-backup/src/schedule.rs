//! Starts a VolumeBackup for each claim of a BackupSchedule that is due, and records the results in the schedule's status.
use crate::{
    backup::SAVE,
    steps::{self, CLAIMS, has_ended, text},
};
use backup_model::{API_VERSION, BACKUPS, derived_name};
use cron_schedule::{Schedule, TimeZone};
use sampan_sdk::{
    Value,
    controller::{Condition, Object, Plan, Query, Snapshot},
    pod_model::well_known::LAST_BACKUP,
    serde_json::json,
    time,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The backups of one schedule that run at a time.
const MAX_RUNNING: usize = 3;

/// The delay after a failure. It doubles with each further one.
const FIRST_RETRY_MS: u64 = 60_000;
const LAST_RETRY_MS: u64 = 3_600_000;

/// A backup is overdue if it has not succeeded by the schedule's next time, but within these bounds after its own.
const MIN_GRACE_MS: u64 = 120_000;
const MAX_GRACE_MS: u64 = 6 * 3_600_000;

/// The longest requeue. Delays run on a monotonic clock, so this bounds how late a jump of the time is noticed.
const MAX_WAIT_MS: u64 = 60_000;

/// The progress of a claim that is due, and has no VolumeBackup yet.
const QUEUED: &str = "waiting for other backups";

/// The fields that a VolumeBackup has from its schedule.
const INHERITED: [&str; 5] = ["repository", "keep", "before", "useSnapshot", "timeoutSeconds"];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    claim_names: Vec<String>,
    selector: Option<Value>,
    schedule: String,
    time_zone: Option<String>,
}

/// What the status has about one claim.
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
    message: String,
    /// The start and the id of the last backup that was saved.
    last_backup_time: String,
    last_backup: String,
    /// The message of the backup that runs.
    progress: String,
}

struct Times {
    schedule: Schedule,
    zone: TimeZone,
}

impl Times {
    fn of(spec: &Spec) -> Result<Self, String> {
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
        let retry = record
            .failures
            .checked_sub(1)
            .zip(time::parse(&record.attempt_end_time));
        let retry = retry.map(|(earlier, ended)| ended + (FIRST_RETRY_MS << earlier.min(16)).min(LAST_RETRY_MS));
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
    let mut plan = Plan::default();
    let read = steps::spec(schedule).and_then(|spec: Spec| Ok((Times::of(&spec)?, spec)));
    let (times, spec) = match read {
        Ok(read) => read,
        Err(message) => {
            set_ready(schedule, Some(("InvalidSchedule", message)), now_ms, &mut plan);
            return Ok(plan);
        }
    };
    let claims = selected(schedule, &spec, snapshot);
    let known: Vec<Record> = json_view::read(&schedule.status()["claims"]).unwrap_or_default();
    let mut known = BTreeMap::from_iter(known.into_iter().map(|record| (record.uid.clone(), record)));
    let mut backups = snapshot.list(&Query::owned(BACKUPS, schedule));
    let (mut running, mut records, mut wait_ms) = (backups.len(), Vec::new(), MAX_WAIT_MS);
    for claim in claims.iter().filter(|claim| claim.phase() != "Pending") {
        let mut record = known.remove(claim.uid()).unwrap_or_else(|| Record {
            name: claim.name().to_owned(),
            uid: claim.uid().to_owned(),
            first_seen_time: time::format(now_ms),
            ..Record::default()
        });
        record.progress.clear();
        match backups
            .iter()
            .position(|backup| backup.spec()["claimUid"] == claim.uid())
        {
            Some(at) => follow(
                schedule,
                claim,
                &backups.swap_remove(at),
                &mut record,
                now_ms,
                &mut plan,
            ),
            None => match times
                .next_attempt(&record, schedule.generation(), now_ms)
                .checked_sub(now_ms + 1)
            {
                Some(left_ms) => wait_ms = wait_ms.min(left_ms + 1),
                None => QUEUED.clone_into(&mut record.progress),
            },
        }
        records.push(record);
    }
    // The claim whose last attempt is the oldest goes first, so a short interval starves none.
    let mut waiting = Vec::from_iter(records.iter_mut().filter(|record| record.progress == QUEUED));
    waiting.sort_by(|one, other| one.attempt_time.cmp(&other.attempt_time));
    for record in waiting {
        if running < MAX_RUNNING {
            plan.apply(snapshot, backup_of(schedule, record, now_ms))?;
            (running, record.progress) = (running + 1, "starting".to_owned());
        }
    }
    backups.iter().for_each(|unselected| plan.delete(unselected));
    plan.requeue_after(&schedule.key, wait_ms);
    let problem = problem(&spec, &claims, &records);
    let overdue = records.iter().map(|record| (times.overdue(record), &record.name)).min();
    let overdue = overdue.map(|(at_ms, claim)| json!({"time": time::format(at_ms), "claimName": claim}));
    let oldest = records
        .iter()
        .map(|record| &record.last_backup_time)
        .min()
        .filter(|time| !time.is_empty());
    let status = json!({"observedGeneration": schedule.generation(), "overdue": overdue, "oldestBackupTime": oldest,
        "claimCount": records.len(), "claims": records});
    plan.patch_status(schedule, status);
    set_ready(schedule, problem, now_ms, &mut plan);
    Ok(plan)
}

/// Returns the claims of a schedule, without those that only last as long as a pod, a backup or a restore.
fn selected(schedule: &Object, spec: &Spec, snapshot: &dyn Snapshot) -> Vec<Object> {
    let all = Query::in_namespace(CLAIMS, &schedule.key.namespace).only(&["metadata", "status.phase"]);
    let is_passing = |owner: &Value| owner["apiVersion"] == API_VERSION || owner["kind"] == "Pod";
    let matches = |claim: &Object| {
        spec.selector.as_ref().is_some_and(|selector| {
            let is_empty = |field: &Value| field.is_null() || *field == json!({}) || *field == json!([]);
            let selects_all = is_empty(&selector["matchLabels"]) && is_empty(&selector["matchExpressions"]);
            (selects_all || claim.matches(selector)) && !claim.owners().iter().any(is_passing)
        })
    };
    let mut claims = snapshot.list(&all);
    claims.retain(|claim| !claim.is_deleting() && (spec.claim_names.contains(&claim.key.name) || matches(claim)));
    claims
}

fn backup_of(schedule: &Object, record: &Record, now_ms: u64) -> Value {
    let mut spec: Value = INHERITED
        .iter()
        .map(|field| (*field, schedule.spec()[field].clone()))
        .collect();
    (spec["claimName"], spec["claimUid"]) = (json!(record.name), json!(record.uid));
    (spec["scheduleName"], spec["scheduleGeneration"]) = (json!(schedule.name()), json!(schedule.generation()));
    let name = derived_name(&record.name, &format!("{} {now_ms}", schedule.uid()));
    schedule
        .owning(json!({"apiVersion": API_VERSION, "kind": "VolumeBackup", "metadata": {"name": name}, "spec": spec}))
}

/// Notes the progress or the result of a backup. The deletion of a backup takes its Jobs, its snapshot and its copy along.
fn follow(schedule: &Object, claim: &Object, backup: &Object, record: &mut Record, now_ms: u64, plan: &mut Plan) {
    let (status, generation) = (backup.status(), backup.spec_number("/scheduleGeneration", 0));
    let message = text(&status["message"]);
    if !has_ended(backup) {
        // A backup with older settings may be stuck because of them. One that saves already is worth its end.
        let is_saving = status["runningStep"] == SAVE && backup.spec()["repository"] == schedule.spec()["repository"];
        if generation != schedule.generation() && !is_saving {
            plan.delete(backup);
        }
        record.progress = if message.is_empty() { "starting" } else { message }.to_owned();
        return;
    }
    let has_failed = backup.phase() == "Failed";
    (record.attempt_time, record.attempt_end_time) = (time::format(backup.created_ms()), time::format(now_ms));
    (record.generation, record.message) = (generation, message.to_owned());
    record.failures = if has_failed { record.failures + 1 } else { 0 };
    if !has_failed || status["backup"].is_string() {
        record.last_backup_time = record.attempt_time.clone();
    }
    // An empty volume is not overdue, but has no new backup either.
    if let Some(id) = status["backup"].as_str() {
        id.clone_into(&mut record.last_backup);
        plan.patch(
            claim,
            json!({"metadata": {"annotations": {LAST_BACKUP: record.last_backup_time}}}),
        );
    }
    if has_failed {
        plan.warning(schedule, "BackupFailed", format!("claim {}: {message}", claim.name()));
    }
    plan.delete(backup);
}

/// Returns the reason and the message of a schedule that is not ready.
fn problem(spec: &Spec, claims: &[Object], records: &[Record]) -> Option<(&'static str, String)> {
    let mut failed = records.iter().filter(|record| record.failures > 0);
    let is_missing = |name: &&String| !claims.iter().any(|claim| claim.name() == *name);
    if let Some(first) = failed.next() {
        let more = match failed.count() {
            0 => String::new(),
            count => format!("; {count} more claims fail"),
        };
        Some(("BackupFailed", format!("claim {}: {}{more}", first.name, first.message)))
    } else if let Some(name) = spec.claim_names.iter().find(is_missing) {
        Some(("ClaimMissing", format!("the claim {name} does not exist")))
    } else {
        claims
            .is_empty()
            .then(|| ("ClaimMissing", "the schedule selects no claim".to_owned()))
    }
}

fn set_ready(schedule: &Object, problem: Option<(&str, String)>, now_ms: u64, plan: &mut Plan) {
    let (reason, message) = problem
        .as_ref()
        .map_or(("Scheduled", ""), |(reason, message)| (reason, message));
    let ready = Condition {
        kind: "Ready",
        holds: problem.is_none(),
        reason,
        message,
    };
    plan.set_condition(schedule, ready, now_ms);
}
