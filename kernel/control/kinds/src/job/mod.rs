//! Jobs.
mod policies;
mod suspension;
#[cfg(test)]
mod tests;
pub(crate) mod validation;

use crate::{Causes, Document, FieldValue, Request, Strategy, names::MAX_LABEL_BYTES, strategy::Defaults, workload};
use sampan_api::ApiError;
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
    validate: |job, causes| validation::spec(&job.metadata.name, &job["spec"], causes),
    validate_manifest,
    prepare_creation: workload::inherit_labels,
    prepare: keep_selector,
    defaults: &[("JobSpec", defaults)],
    check_immutable,
    columns: &[
        NAME,
        standard("STATUS", |o, _| status(o)),
        standard("COMPLETIONS", |o, _| completions(o)),
        standard("DURATION", duration),
        AGE,
        workload::CONTAINERS,
        workload::IMAGES,
        workload::SELECTOR,
    ],
    ..workload::WORKLOAD
};

fn validate_manifest(job: &Document, causes: &mut Causes) {
    workload::validate_template("spec.template", &job["spec"]["template"], causes);
    if job.metadata.name.len() > MAX_LABEL_BYTES {
        let message = format!("has more than {MAX_LABEL_BYTES} characters: it becomes a label of the Job's pods");
        causes.add("metadata.name", message);
    }
}

/// Removes the selector of an exported Job, and gives an update without a selector the stored one. The state generates the
/// selector unless `manualSelector` is set.
fn keep_selector(request: &Request<'_>, next: &mut Document) -> Result<(), ApiError> {
    let (spec, stored) = (&next["spec"], request.stored);
    if spec["manualSelector"] == true {
        return Ok(());
    }
    let is_given = !spec["selector"].is_null() && spec["selector"] != json!({});
    // An update with another selector is refused later, since the field is immutable.
    if spec.is_object() && !(is_given && stored.is_some()) {
        next.set_in_spec(
            "selector",
            stored.map_or(Value::Null, |stored| stored["spec"]["selector"].clone()),
        );
    }
    Ok(())
}

fn defaults(spec: &mut Map<String, Value>) -> Defaults {
    let has = |name: &str| spec.contains_key(name);
    let backoff_limit = if has("backoffLimitPerIndex") {
        NO_BACKOFF_LIMIT
    } else {
        6
    };
    let replacement = if has("podFailurePolicy") {
        "Failed"
    } else {
        "TerminatingOrFailed"
    };
    let mut defaults = vec![
        ("backoffLimit", backoff_limit.into()),
        ("podReplacementPolicy", replacement.into()),
    ];
    // With `parallelism` alone, the Job is a work queue.
    if !has("completions") && !has("parallelism") {
        defaults.push(("completions", 1.into()));
    }
    defaults.push(("parallelism", 1.into()));
    defaults
}

fn check_immutable(stored: &Document, next: &Document, causes: &mut Causes) {
    check_spec(&stored["spec"], &next["spec"], causes);
    suspension::check_template(stored, next, causes);
}

fn check_spec(stored: &Value, next: &Value, causes: &mut Causes) {
    const AGAIN: &str = ": delete the job and create it again";
    for field in [
        "selector",
        "completionMode",
        "podFailurePolicy",
        "backoffLimitPerIndex",
        "successPolicy",
        "managedBy",
    ] {
        if stored[field] != next[field] {
            causes.immutable(format_args!("spec.{field}"), AGAIN);
        }
    }
    if (stored["manualSelector"] == true) != (next["manualSelector"] == true) {
        causes.immutable("spec.manualSelector", AGAIN);
    }
    if stored["completions"] == next["completions"] {
        return;
    }
    if next["completionMode"] != "Indexed" {
        causes.immutable("spec.completions", AGAIN);
    } else if next["completions"].as_i64() != Some(next["parallelism"].as_i64().unwrap_or(1)) {
        let why = ", unless parallelism becomes the same number: change both, or delete the job and create it again";
        causes.immutable("spec.completions", why);
    }
}

/// Returns the status of a job.
fn status(job: &Value) -> String {
    let named = |name: &'static str| is_true(job, name).then_some(name);
    let going = || (!job["metadata"]["deletionTimestamp"].is_null()).then_some("Terminating");
    let word = named("Complete").or_else(|| named("Failed")).or_else(going);
    let word = word
        .or_else(|| named("Suspended"))
        .or_else(|| named("FailureTarget"))
        .or_else(|| named("SuccessCriteriaMet"));
    word.unwrap_or("Running").to_owned()
}

/// Returns the succeeded pods and the wanted ones: `1/3`.
fn completions(job: &Value) -> String {
    let succeeded = job["status"]["succeeded"].number();
    match (job["spec"]["completions"].as_i64(), job["spec"]["parallelism"].number()) {
        (Some(wanted), _) => format!("{succeeded}/{wanted}"),
        (None, parallelism) if parallelism > 1 => format!("{succeeded}/1 of {parallelism}"),
        (None, _) => format!("{succeeded}/1"),
    }
}

/// Returns the duration of a job until its end, or until now.
fn duration(job: &Value, now: Moment) -> String {
    let end = match job["status"]["completionTime"].text() {
        "" if is_true(job, "Failed") => condition(job, "Failed")["lastTransitionTime"].text(),
        end => end,
    };
    let start = job["status"]["startTime"].text();
    match age::between(start, end) {
        Some(duration) => duration,
        None if start.is_empty() => String::new(),
        None => now.since(start),
    }
}
