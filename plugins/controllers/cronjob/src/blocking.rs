//! Counts the runs that one Job keeps from starting under the policy `Forbid`, and decides when that Job seems to hang.
use super::history;
use sampan_sdk::{
    Value,
    controller::Object,
    serde_json::json,
    time,
    views::{CronJobSpec, CronJobStatus, JobStatus},
};

/// A Job is overdue once it has held back this many runs in a row,
const OVERDUE_RUNS: u64 = 3;
/// and has taken this many times as long as any successful Job that is kept. Some Jobs always outlast their interval.
const OVERDUE_FACTOR: u64 = 2;

/// A running Job that keeps the latest run from starting.
pub struct BlockingJob<'a> {
    pub job: &'a Object,
    missed_runs: u64,
    pub is_overdue: bool,
}

impl<'a> BlockingJob<'a> {
    /// `usual_ms` is the result of [`longest_success_ms`].
    pub fn find(cron: &Object, active: &'a [Object], usual_ms: u64, due_ms: u64, now_ms: u64) -> Option<Self> {
        let forbids = CronJobSpec::new(cron.spec()).concurrency_policy() == "Forbid";
        let job = active.iter().min_by_key(|job| job.created_ms()).filter(|_| forbids)?;

        let skipped = CronJobStatus::new(cron.status()).last_skipped();
        let known = &skipped["blockedBy"];
        let counted = known["missedRuns"].as_u64().filter(|_| known["name"] == job.name());
        let is_counted = skipped["time"].as_str().and_then(time::parse) == Some(due_ms);
        let missed_runs = counted.map_or(1, |counted| counted.saturating_add(u64::from(!is_counted)));

        let is_slow = now_ms.saturating_sub(job.created_ms()) > usual_ms.saturating_mul(OVERDUE_FACTOR);
        Some(BlockingJob {
            job,
            missed_runs,
            is_overdue: is_slow && missed_runs >= OVERDUE_RUNS,
        })
    }

    /// Returns `status.lastSkipped.blockedBy`.
    pub fn status(&self) -> Value {
        json!({"name": self.job.name(), "creationTimestamp": time::format(self.job.created_ms()),
            "missedRuns": self.missed_runs, "isOverdue": self.is_overdue})
    }
}

/// Returns the longest time that a successful Job has taken, or 0.
pub fn longest_success_ms(finished: &[Object]) -> u64 {
    let successes = finished.iter().filter(|job| history::outcome(job) == Some("Complete"));
    let durations = successes.filter_map(|job| {
        let end_ms = time::parse(JobStatus::new(job.status()).completion_time()?)?;
        end_ms.checked_sub(job.created_ms())
    });
    durations.max().unwrap_or(0)
}
