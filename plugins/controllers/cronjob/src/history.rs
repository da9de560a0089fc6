//! The Jobs that a CronJob has created: its status, and the limits of finished ones.
use sampan_sdk::{
    controller::{Object, Plan},
    views::{CronJobSpec, CronJobStatus, CronJobStatusBuilder, JobStatus, ObjectReference},
};
use std::cmp::Reverse;

/// The maximum number of Jobs of one outcome that a plan deletes. Their deletion triggers the next plan.
const MAX_DELETIONS: usize = 100;

/// Returns the condition with which a Job has finished.
pub fn outcome(job: &Object) -> Option<&'static str> {
    ["Complete", "Failed"]
        .into_iter()
        .find(|outcome| job.has_condition(outcome, "True"))
}

/// Returns the patch of the status, and reports the Jobs that have finished or vanished since the last one.
pub fn status(cron: &Object, active: &[Object], finished: &[Object], plan: &mut Plan) -> CronJobStatusBuilder {
    let known = CronJobStatus::new(cron.status());
    let was_active = |job: &&Object| known.active().iter().any(|known| known.uid() == job.uid());
    for job in finished.iter().filter(was_active) {
        let name = job.name();
        let outcome = outcome(job).unwrap_or_default();
        plan.normal(
            cron,
            "SawCompletedJob",
            format!("Saw completed job: {name}, condition: {outcome}"),
        );
    }

    for known in known.active() {
        if !active.iter().chain(finished).any(|job| known.uid() == job.uid()) {
            let name = known.name();
            plan.normal(cron, "MissingJob", format!("Active job went missing: {name}"));
        }
    }

    let reference = |job: &Object| {
        ObjectReference::builder()
            .api_version("batch/v1")
            .kind("Job")
            .namespace(&job.key.namespace)
            .name(job.name())
            .uid(job.uid())
    };
    let active = Vec::from_iter(active.iter().map(reference));
    let successes = finished
        .iter()
        .filter_map(|job| JobStatus::new(job.status()).completion_time());
    CronJobStatus::builder()
        .active((!active.is_empty()).then_some(active))
        .last_successful_time(successes.chain(known.last_successful_time()).max())
}

/// Deletes the oldest finished Jobs beyond the history limits.
pub fn prune(cron: &Object, mut finished: Vec<Object>, plan: &mut Plan) {
    finished.retain(|job| !job.is_deleting());
    finished.sort_by_cached_key(|job| Reverse((job.created_ms(), job.key.name.clone())));

    let spec = CronJobSpec::new(cron.spec());
    for (wanted, limit) in [
        ("Complete", spec.successful_jobs_history_limit()),
        ("Failed", spec.failed_jobs_history_limit()),
    ] {
        let jobs = finished.iter().filter(|job| outcome(job) == Some(wanted));
        let surplus = jobs.skip(usize::try_from(limit).unwrap_or(usize::MAX));
        surplus.take(MAX_DELETIONS).for_each(|job| delete(cron, job, plan));
    }
}

pub fn delete(cron: &Object, job: &Object, plan: &mut Plan) {
    plan.delete(job);
    plan.normal(cron, "SuccessfulDelete", format!("Deleted job {}", job.name()));
}
