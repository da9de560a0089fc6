//! Jobs.
mod policies;
mod suspension;
#[cfg(test)]
mod tests;
pub(crate) mod validation;

use crate::{Causes, Document, Request, Strategy, names::MAX_LABEL_BYTES, strategy::Defaults, workload};
use sampan_api::{
    ApiError,
    views::{Job, JobCondition, JobSpec, ObjectMeta},
};
use sampan_printers::{
    Moment, age,
    columns::{AGE, NAME, standard},
    json::{condition, is_true},
};
use serde_json::{Map, Value, json};

/// Backoff limit of a Job that limits the failures of each index instead.
const NO_BACKOFF_LIMIT: i64 = i32::MAX as i64;

pub(crate) const JOB: Strategy = Strategy {
    kinds: &["Job"],
    validate: |job, causes| validation::spec(&job.metadata.name, job.get(Job::SPEC), causes),
    validate_manifest,
    prepare_creation: workload::inherit_labels,
    prepare: keep_selector,
    defaults: &[("JobSpec", defaults)],
    check_immutable,
    columns: &[
        NAME,
        standard("STATUS", |o, _| status(Job::new(o))),
        standard("COMPLETIONS", |o, _| completions(Job::new(o))),
        standard("DURATION", |o, now| duration(Job::new(o), now)),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
        workload::SELECTOR,
    ],
    ..workload::WORKLOAD
};

fn validate_manifest(job: &Document, causes: &mut Causes) {
    workload::validate_template("spec.template", job.get(Job::SPEC).template(), causes);
    if job.metadata.name.len() > MAX_LABEL_BYTES {
        let message = format!("has more than {MAX_LABEL_BYTES} characters: it becomes a label of the Job's pods");
        causes.add("metadata.name", message);
    }
}

/// Removes the selector of an exported Job, and gives an update without a selector the stored one. The state generates the
/// selector unless `manualSelector` is set.
fn keep_selector(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let spec = next.get(Job::SPEC);
    if spec.manual_selector() == Some(true) {
        return Ok(());
    }

    let is_given = spec.selector().is_set() && *spec.selector().json() != json!({});
    // An update with another selector is refused later, since the field is immutable.
    if spec.json().is_object() && !(is_given && request.stored.is_some()) {
        let kept = request.stored.map(|stored| stored.get(Job::SPEC).selector().json());
        next.set_in_spec(JobSpec::SELECTOR.name, kept.cloned().unwrap_or_default());
    }
    Ok(())
}

fn defaults(spec: &mut Map<String, Value>) -> Defaults {
    let has = |name: &str| spec.contains_key(name);
    let backoff_limit = if has(JobSpec::BACKOFF_LIMIT_PER_INDEX.name) {
        NO_BACKOFF_LIMIT
    } else {
        6
    };
    let replacement = if has(JobSpec::POD_FAILURE_POLICY.name) {
        "Failed"
    } else {
        "TerminatingOrFailed"
    };
    let mut defaults = vec![
        (JobSpec::BACKOFF_LIMIT.name, backoff_limit.into()),
        (JobSpec::POD_REPLACEMENT_POLICY.name, replacement.into()),
    ];

    // With `parallelism` alone, the Job is a work queue.
    if !has(JobSpec::COMPLETIONS.name) && !has(JobSpec::PARALLELISM.name) {
        defaults.push((JobSpec::COMPLETIONS.name, 1.into()));
    }
    defaults.push((JobSpec::PARALLELISM.name, 1.into()));
    defaults
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    check_spec(stored.get(Job::SPEC), next.get(Job::SPEC), causes);
    suspension::check_template(stored, next, causes);
}

fn check_spec(stored: JobSpec<'_>, next: JobSpec<'_>, causes: &mut Causes) {
    const AGAIN: &str = ": delete the job and create it again";
    for field in [
        JobSpec::SELECTOR.name,
        JobSpec::COMPLETION_MODE.name,
        JobSpec::POD_FAILURE_POLICY.name,
        JobSpec::BACKOFF_LIMIT_PER_INDEX.name,
        JobSpec::SUCCESS_POLICY.name,
        JobSpec::MANAGED_BY.name,
    ] {
        if stored.json()[field] != next.json()[field] {
            causes.immutable(format_args!("spec.{field}"), AGAIN);
        }
    }

    if stored.manual_selector().unwrap_or(false) != next.manual_selector().unwrap_or(false) {
        causes.immutable("spec.manualSelector", AGAIN);
    }

    if stored.json()[JobSpec::COMPLETIONS] == next.json()[JobSpec::COMPLETIONS] {
        return;
    }
    if next.completion_mode() != JobSpec::COMPLETION_MODE_INDEXED {
        causes.immutable("spec.completions", AGAIN);
    } else if next.completions() != Some(next.parallelism().unwrap_or(1)) {
        let why = ", unless parallelism becomes the same number: change both, or delete the job and create it again";
        causes.immutable("spec.completions", why);
    }
}

/// Returns the status of a job.
fn status(job: Job<'_>) -> String {
    let first_true = |names: &[&'static str]| names.iter().copied().find(|name| is_true(job.json(), name));
    let is_deleting = job.metadata().has(ObjectMeta::DELETION_TIMESTAMP);

    let word = first_true(&["Complete", "Failed"])
        .or(is_deleting.then_some("Terminating"))
        .or_else(|| first_true(&["Suspended", "FailureTarget", "SuccessCriteriaMet"]));
    word.unwrap_or("Running").to_owned()
}

/// Returns the succeeded pods and the wanted ones: `1/3`.
fn completions(job: Job<'_>) -> String {
    let succeeded = job.status().succeeded();
    match (job.spec().completions(), job.spec().parallelism().unwrap_or(0)) {
        (Some(wanted), _) => format!("{succeeded}/{wanted}"),
        (None, parallelism) if parallelism > 1 => format!("{succeeded}/1 of {parallelism}"),
        (None, _) => format!("{succeeded}/1"),
    }
}

/// Returns the duration of a job until its end, or until now.
fn duration(job: Job<'_>, now: Moment) -> String {
    let start = job.status().start_time().unwrap_or_default();
    let failed = JobCondition::new(condition(job.json(), "Failed"));
    let end = match job.status().completion_time().unwrap_or_default() {
        "" if failed.status() == "True" => failed.last_transition_time().unwrap_or_default(),
        end => end,
    };

    match age::between(start, end) {
        Some(duration) => duration,
        None if start.is_empty() => String::new(),
        None => now.since(start),
    }
}
