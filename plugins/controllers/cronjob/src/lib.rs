//! The controller `cronjob`: creates Jobs at the times of a schedule.
//!
//! A Job and the CronJob's `lastScheduleTime` commit in one plan, and only later times are due. So neither a new leader nor a
//! clock that is set back by up to three hours starts a time twice, even if its Job is gone.
mod blocking;
mod history;

use blocking::BlockingJob;
use cron_schedule::{Schedule, TimeZone};
use sampan_sdk::{
    Value,
    controller::{Access, Controller, Description, Key, Object, Plan, Query, Snapshot, Watch, description},
    serde_json::json,
    time,
    views::{CronJobSpec, CronJobStatus, Job, ObjectMeta},
};
use workload::template;

const CRON_JOBS: &str = "cronjobs.batch";
const JOBS: &str = "jobs.batch";

/// The annotation of a Job with the time that it was created for.
const SCHEDULED_AT: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

/// The longest requeue. Delays run on a monotonic clock, so this bounds how late a jump of the time is noticed.
const MAX_WAIT_MS: u64 = 60_000;

/// A `lastScheduleTime` that is further in the future comes from a wrong clock, and waiting for it could take years. Up to this
/// limit, a delay does less harm than running a scheduled time twice.
const MAX_SET_BACK_MS: u64 = 3 * 3_600_000;

#[derive(Default)]
pub struct CronJob;

impl Controller for CronJob {
    const TRACKS_READS: bool = false;

    fn describe() -> Description {
        let summary = "Creates Jobs at the times of a schedule.";
        description("cronjob", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> Vec<Watch> {
        vec![Watch::For(CRON_JOBS), Watch::Owns(JOBS)]
    }

    fn access() -> Option<Access> {
        Some(Access {
            reads: &[],
            writes: &[CRON_JOBS, JOBS],
        })
    }

    fn reconcile(&self, key: &Key, snapshot: &dyn Snapshot, now_ms: u64) -> Result<Plan, String> {
        let mut plan = Plan::default();
        let Some(cron) = snapshot.get(key).filter(workload::is_active) else {
            return Ok(plan);
        };
        workload::check_type(&cron, CronJobSpec::SUSPEND)?;
        workload::check_type(&cron, CronJobSpec::SUCCESSFUL_JOBS_HISTORY_LIMIT)?;
        workload::check_type(&cron, CronJobSpec::FAILED_JOBS_HISTORY_LIMIT)?;

        let mut jobs = snapshot.list(&Query::owned(JOBS, &cron).only(&["metadata", "status"]));
        jobs.retain(|job| job.controller() == Some(cron.uid()));
        let (finished, active): (Vec<_>, Vec<_>) = jobs.into_iter().partition(|job| history::outcome(job).is_some());
        let mut status = history::status(&cron, &active, &finished, &mut plan).build();
        let usual_ms = blocking::longest_success_ms(&finished);
        history::prune(&cron, finished, &mut plan);

        let changed_ms = observe_schedule(&cron, now_ms, &mut status);
        if !spec(&cron).suspend()
            && let Some(due_ms) = due(&cron, changed_ms, now_ms, &mut plan)?
        {
            let blocking = BlockingJob::find(&cron, &active, usual_ms, due_ms, now_ms);
            if let Some(skip) = skip(&cron, blocking.as_ref(), due_ms, now_ms) {
                status[CronJobStatus::LAST_SKIPPED] = skip.report(&cron, blocking.as_ref(), due_ms, &mut plan);
            } else if plan.events.is_empty() {
                start(&cron, &active, due_ms, snapshot, &mut status, &mut plan);
                status[CronJobStatus::LAST_SCHEDULE_TIME] = json!(time::format(due_ms));
                if CronJobStatus::new(cron.status()).has(CronJobStatus::LAST_SKIPPED) {
                    status[CronJobStatus::LAST_SKIPPED] = Value::Null;
                }
            } else {
                // Finished Jobs get a plan of their own, since a quota may refuse the one that creates a Job.
                plan.requeue_after(key, 0);
            }
        }

        // This write fails if the CronJob has changed, so no Job starts after it was suspended or replaced.
        plan.patch_status(&cron, status);
        Ok(plan)
    }
}

fn spec(cron: &Object) -> CronJobSpec<'_> {
    CronJobSpec::new(cron.spec())
}

/// Records the schedule in the patch of the status, and returns when it was last changed. Earlier times were not missed.
fn observe_schedule(cron: &Object, now_ms: u64, status: &mut Value) -> Option<u64> {
    let known = CronJobStatus::new(cron.status()).observed_schedule();
    let spec = spec(cron);
    if known["schedule"] == spec.schedule() && known["timeZone"].as_str() == spec.time_zone() {
        let changed_ms = known["changeTime"].as_str().and_then(time::parse);
        return changed_ms.filter(|changed_ms| *changed_ms <= now_ms + MAX_SET_BACK_MS);
    }

    let changed_ms = (!known.is_null()).then_some(now_ms);
    status[CronJobStatus::OBSERVED_SCHEDULE] =
        json!({"schedule": spec.schedule(), "timeZone": spec.time_zone(), "changeTime": changed_ms.map(time::format)});
    changed_ms
}

/// Returns the latest time that has come and has no Job yet, and requeues the CronJob for the next one.
fn due(cron: &Object, changed_ms: Option<u64>, now_ms: u64, plan: &mut Plan) -> Result<Option<u64>, String> {
    let line = spec(cron).schedule();
    let schedule: Schedule = line.parse().map_err(|error| format!("spec.schedule: {error}"))?;
    let zone = spec(cron).time_zone().unwrap_or("UTC");
    let zone = TimeZone::named(zone).ok_or_else(|| format!("spec.timeZone: unknown time zone \"{zone}\""))?;

    let last_ms = CronJobStatus::new(cron.status())
        .last_schedule_time()
        .and_then(time::parse);
    let last_ms = last_ms.unwrap_or(cron.created_ms());
    // Without a usable last time nothing counts as missed: only a time that has just come is due.
    let (since_ms, earliest_ms) = if last_ms > now_ms + MAX_SET_BACK_MS {
        (0, now_ms.saturating_sub(MAX_WAIT_MS))
    } else {
        (last_ms, 0)
    };
    let since_ms = since_ms.max(changed_ms.unwrap_or(0));

    let [since, now] = [since_ms, now_ms].map(|ms| (ms / 1000).cast_signed());
    let in_ms = |seconds: i64| seconds.cast_unsigned() * 1000;
    if let Some(next) = schedule.next(&zone, since, now) {
        plan.requeue_after(&cron.key, (in_ms(next) - now_ms).min(MAX_WAIT_MS));
    }
    let latest_ms = schedule.latest(&zone, since, now).map(in_ms);
    Ok(latest_ms.filter(|due_ms| *due_ms >= earliest_ms))
}

/// Why a time gets no Job now.
struct Skip {
    is_warning: bool,
    reason: &'static str,
    message: String,
}

impl Skip {
    /// Emits an event, unless the status shows one for this time and reason. Returns `status.lastSkipped`.
    fn report(self, cron: &Object, blocking: Option<&BlockingJob<'_>>, due_ms: u64, plan: &mut Plan) -> Value {
        let known = CronJobStatus::new(cron.status()).last_skipped();
        let mut skipped = json!({"time": time::format(due_ms), "reason": self.reason});
        if blocking.is_some() || !known["blockedBy"].is_null() {
            skipped["blockedBy"] = json!(blocking.map(BlockingJob::status));
        }

        if known["time"] != skipped["time"] || known["reason"] != self.reason {
            let emit = if self.is_warning { Plan::warning } else { Plan::normal };
            emit(plan, cron, self.reason, self.message);
        }
        skipped
    }
}

/// Returns why the deadline or the concurrency policy allows no Job now.
fn skip(cron: &Object, blocking: Option<&BlockingJob<'_>>, due_ms: u64, now_ms: u64) -> Option<Skip> {
    let deadline = spec(cron).starting_deadline_seconds();
    let deadline = deadline.and_then(|seconds| u64::try_from(seconds).ok());
    if deadline.is_some_and(|seconds| (now_ms - due_ms) / 1000 > seconds) {
        return Some(Skip {
            is_warning: true,
            reason: "MissSchedule",
            message: format!("Missed scheduled time to start a job: {}", time::format(due_ms)),
        });
    }

    let BlockingJob { job, is_overdue, .. } = blocking?;
    // An event with the same message would only be counted, and keep its type.
    let state = if *is_overdue {
        "seems to hang"
    } else {
        "is still running"
    };
    Some(Skip {
        is_warning: *is_overdue,
        reason: "JobAlreadyActive",
        message: format!("Job {} {state}, and concurrencyPolicy is Forbid", job.name()),
    })
}

/// Creates the Job of a time, unless a Job has its name.
fn start(cron: &Object, active: &[Object], due_ms: u64, snapshot: &dyn Snapshot, status: &mut Value, plan: &mut Plan) {
    // Kubernetes numbers Jobs by the minute. Only `@every` has times within a minute.
    let unit_ms = if due_ms.is_multiple_of(60_000) { 60_000 } else { 1000 };
    let name = format!("{}-{}", cron.name(), due_ms / unit_ms);
    if snapshot.get(&Key::new(JOBS, &cron.key.namespace, &name)).is_some() {
        return plan.warning(cron, "FailedCreate", format!("Job {name} already exists"));
    }

    if spec(cron).concurrency_policy() == "Replace" {
        active.iter().for_each(|job| history::delete(cron, job, plan));
        status[CronJobStatus::ACTIVE] = Value::Null;
    }

    let mut job = template::manifest("batch/v1", "Job", spec(cron).job_template().json(), cron);
    let metadata = &mut job[Job::METADATA];
    metadata[ObjectMeta::NAME] = json!(name);
    metadata[ObjectMeta::ANNOTATIONS][SCHEDULED_AT] = json!(time::format(due_ms));
    metadata[ObjectMeta::OWNER_REFERENCES] = json!([cron.controller_owner_ref()]);
    plan.create(JOBS, &cron.key.namespace, job);
    plan.normal(cron, "SuccessfulCreate", format!("Created job {name}"));
}

sampan_sdk::export_controller!(CronJob);

#[cfg(test)]
mod tests;
