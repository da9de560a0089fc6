//! The Jobs that fail for good because they lose pods.
use super::finding::{Finding, named};
use crate::planning::{simulation::Simulation, workloads};
use sampan_api::{
    Key, Object,
    pod_model::conditions,
    views::{JobCondition, JobStatus},
};
use sampan_state::Snapshot;
use std::sync::Arc;

/// Looks at the last version of each Job, since a failed one may be deleted by then.
pub fn effects(run: &Simulation<'_>, state: &Snapshot) -> Vec<Finding> {
    let real = &run.trace.base;
    let effect = |(key, last): (&Key, &Arc<Object>)| {
        let why = failure(last).filter(|_| real.get(key).is_some_and(|before| failure(&before).is_none()))?;
        let workload = workloads::of(key, last, [real, state]);
        let what = if workload == *key {
            "fails".to_owned()
        } else {
            format!("its {} fails", named(key))
        };
        let mut finding = Finding::harm(&workload, "JobFails", what).because(&why);
        finding.mentions.push(key.clone());
        Some(finding)
    };
    let jobs = run.trace.changed.iter().filter(|(key, _)| key.resource == "jobs.batch");
    jobs.filter_map(effect).collect()
}

/// Returns why a Job has failed, or will once its other pods have ended.
fn failure(job: &Object) -> Option<String> {
    let status = job.field_value("status");
    let verdict = ["FailureTarget", "Failed"]
        .into_iter()
        .find(|kind| conditions::is_true(&status, kind));
    if let Some(condition) = verdict.and_then(|kind| conditions::find(&status, kind)) {
        return Some(JobCondition::new(condition).reason().to_owned());
    }

    let indexes = status[JobStatus::FAILED_INDEXES]
        .as_str()
        .filter(|indexes| !indexes.is_empty())?;
    Some(format!("FailedIndexes {indexes}"))
}
