//! The problems of the objects that make pods.
use super::trial;
use crate::{Problem, Severity, UNAVAILABLE};
use sampan_api::{
    json::FieldValue,
    views::{
        CronJob, DaemonSet, DaemonSetUpdateStrategy, Deployment, Job, ReplicaSet, ReplicaSetSpec, StatefulSet,
        StatefulSetUpdateStrategy,
    },
};
use sampan_manifests::doc::Doc;

/// The reason of a CronJob whose runs wait for an earlier Job, and of its event.
pub const BLOCKED_BY_JOB: &str = "JobAlreadyActive";

/// The counts in a workload's status.
struct Progress {
    ready: i64,
    /// `None` unless all pods are to get the latest template.
    updated: Option<i64>,
    observed_generation: i64,
}

/// - Problem of workloads: One of the workload's pods has a problem, or the creation of its pods is refused.
/// - Problem of workloads: The rollout is past its deadline.
pub fn of(doc: &Doc) -> Option<Problem> {
    let progress = progress(doc);
    trial::problem(doc)
        .or_else(|| Problem::with_status(doc, &["ReplicaFailure"], "True"))
        .or_else(|| Problem::with_status(doc, &["Progressing"], "False"))
        .or_else(|| too_few(doc, progress.ready, "ready"))
        .or_else(|| trial::running(doc))
        .or_else(|| too_few(doc, progress.updated?, "up to date"))
        .or_else(|| unobserved(doc, progress.observed_generation))
}

fn progress(doc: &Doc) -> Progress {
    match doc.built_in_kind() {
        "DaemonSet" => {
            let set = DaemonSet::new(&doc.value);
            let is_rolling = set.spec().update_strategy().type_() != DaemonSetUpdateStrategy::TYPE_ON_DELETE;
            Progress {
                ready: set.status().number_ready(),
                updated: is_rolling.then(|| set.status().updated_number_scheduled()),
                observed_generation: set.status().observed_generation(),
            }
        }
        "Deployment" => {
            let deployment = Deployment::new(&doc.value);
            let status = deployment.status();
            Progress {
                ready: status.ready_replicas(),
                updated: (!deployment.spec().paused()).then(|| status.updated_replicas()),
                observed_generation: status.observed_generation(),
            }
        }
        "StatefulSet" => {
            let set = StatefulSet::new(&doc.value);
            Progress {
                ready: set.status().ready_replicas(),
                updated: rolls_all_pods(set).then(|| set.status().updated_replicas()),
                observed_generation: set.status().observed_generation(),
            }
        }
        // A ReplicationController has the same counts.
        _ => {
            let status = ReplicaSet::new(&doc.value).status();
            Progress {
                ready: status.ready_replicas(),
                updated: None,
                observed_generation: status.observed_generation(),
            }
        }
    }
}

/// Returns whether a StatefulSet is amid a rollout that is to reach all its pods.
fn rolls_all_pods(set: StatefulSet<'_>) -> bool {
    let strategy = set.spec().update_strategy();
    strategy.type_() != StatefulSetUpdateStrategy::TYPE_ON_DELETE
        && strategy.rolling_update().partition() == 0
        && set.status().current_revision() != set.status().update_revision()
}

/// Returns the number of pods that a workload wants now.
pub fn wanted_pods(doc: &Doc) -> i64 {
    match doc.built_in_kind() {
        "DaemonSet" => DaemonSet::new(&doc.value).status().desired_number_scheduled(),
        "Job" => wanted_by_job(doc),
        // All other workloads have their replicas where a ReplicaSet has.
        _ => {
            let spec = ReplicaSet::new(&doc.value).spec();
            if spec.has(ReplicaSetSpec::REPLICAS) {
                spec.replicas()
            } else {
                0
            }
        }
    }
}

fn wanted_by_job(doc: &Doc) -> i64 {
    let job = Job::new(&doc.value);
    let is_true = |name: &&str| doc.object().condition(name).status() == "True";
    if job.spec().suspend() || ["Complete", "SuccessCriteriaMet", "Failed"].iter().any(is_true) {
        return 0;
    }

    let parallelism = job.spec().parallelism().unwrap_or(0);
    let succeeded = job.status().succeeded();
    match job.spec().completions() {
        Some(all) => parallelism.min(all.saturating_sub(succeeded)),
        None if succeeded > 0 => 0,
        None => parallelism,
    }
}

fn unavailable(message: &str) -> Problem {
    Problem::new(Severity::Waiting, UNAVAILABLE, message, "")
}

/// Returns a problem if fewer pods are in a state than are wanted.
fn too_few(doc: &Doc, count: i64, state: &str) -> Option<Problem> {
    let wanted = wanted_pods(doc);
    (count < wanted).then(|| unavailable(&format!("{count} of {wanted} pods are {state}")))
}

/// Returns a problem while the counts in a workload's status are about an earlier spec.
fn unobserved(doc: &Doc, observed_generation: i64) -> Option<Problem> {
    let is_behind = observed_generation < doc.metadata().generation();
    is_behind.then(|| unavailable("its controller has not seen the latest change"))
}

/// - Problem of workloads: A Job has failed, unless its CronJob has succeeded since.
pub fn job(doc: &Doc) -> Option<Problem> {
    // `active` also counts pods whose creation was refused.
    let ready = Job::new(&doc.value).status().ready().unwrap_or(0);
    Problem::with_status(doc, &["Failed", "FailureTarget"], "True").or_else(|| too_few(doc, ready, "ready"))
}

/// - Problem of workloads: The Job of a CronJob is refused, or has missed its time (`MissSchedule`).
/// - Problem of workloads: A Job seems to hang, and keeps later runs of its CronJob from starting (`JobAlreadyActive`).
pub fn cron_job(doc: &Doc) -> Option<Problem> {
    let cron = CronJob::new(&doc.value);
    if cron.spec().suspend() {
        return None;
    }

    let skipped = cron.status().last_skipped();
    let reason = skipped["reason"].text();
    let message = "the latest Job was not started in time";
    let missed = || Problem::new(Severity::Wrong, reason, message, skipped["time"].text());
    hung_job(cron).or_else(|| (reason == "MissSchedule").then(missed))
}

/// Returns the problem of a CronJob whose runs wait for a Job that seems to hang. It lasts since that Job's creation.
fn hung_job(cron: CronJob<'_>) -> Option<Problem> {
    let job = &cron.status().last_skipped()["blockedBy"];
    let name = job["name"].text();
    let is_active = cron.status().active().iter().any(|active| active.name() == name);
    if !is_active || job["isOverdue"] != true {
        return None;
    }

    let message = format!(
        "{} runs in a row have not started, since concurrencyPolicy is Forbid: delete the Job {name} if it hangs, and set \
         activeDeadlineSeconds",
        job["missedRuns"]
    );
    let since = job["creationTimestamp"].text();
    Some(Problem::new(Severity::Wrong, BLOCKED_BY_JOB, &message, since))
}
