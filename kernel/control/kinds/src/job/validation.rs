//! Rules of Jobs: completions, limits, the Job's controller, and the pod template.
use super::policies;
use crate::{
    Causes,
    names::{is_dns_label, is_domain_with_path},
    pod,
    workload::{self, WorkloadSpec},
};
use sampan_api::{
    JOB_UID_LABEL,
    views::{JobSpec, PodSpec},
};
use serde_json::json;

/// Limit of `parallelism` and `maxFailedIndexes` in an indexed Job. It bounds the status, which lists indexes.
const MAX_INDEXES: i64 = 100_000;

/// The lower limit for a Job with `backoffLimitPerIndex` and more than [`MAX_INDEXES`] completions.
const MAX_INDEXES_OF_MANY: i64 = 10_000;

/// Limit of `managedBy` in bytes.
const MAX_MANAGED_BY_BYTES: usize = 63;

/// Checks the spec of a Job with this name.
pub fn spec(name: &str, spec: JobSpec<'_>, causes: &mut Causes) {
    if spec.completion_mode() == JobSpec::COMPLETION_MODE_INDEXED {
        indexed(name, spec, causes);
    } else {
        not_indexed(spec, causes);
    }

    if spec.has(JobSpec::MAX_FAILED_INDEXES) && !spec.has(JobSpec::BACKOFF_LIMIT_PER_INDEX) {
        let message = "required when maxFailedIndexes is set";
        causes.add("spec.backoffLimitPerIndex", message);
    }

    managed_by(spec, causes);
    given_selector(spec, causes);
    policies::failure(spec, causes);
    template(spec.template().spec(), causes);
}

fn not_indexed(spec: JobSpec<'_>, causes: &mut Causes) {
    for field in [
        JobSpec::BACKOFF_LIMIT_PER_INDEX.name,
        JobSpec::MAX_FAILED_INDEXES.name,
        JobSpec::SUCCESS_POLICY.name,
    ] {
        if !spec.json()[field].is_null() {
            causes.add(format!("spec.{field}"), "requires completionMode Indexed");
        }
    }
}

fn indexed(name: &str, spec: JobSpec<'_>, causes: &mut Causes) {
    let Some(completions) = spec.completions() else {
        let message = "required when completionMode is Indexed";
        return causes.add("spec.completions", message);
    };

    let host = format!("{name}-{}", completions - 1);
    if completions > 0 && !name.is_empty() && !is_dns_label(&host) {
        let message = format!("the last pod's host name \"{host}\" is not a valid DNS label: 63 characters at most");
        causes.add("metadata.name", message);
    }

    index_limits(spec, completions, causes);
    policies::success(spec.success_policy(), completions, causes);
}

fn index_limits(spec: JobSpec<'_>, completions: i64, causes: &mut Causes) {
    let has_many = completions > MAX_INDEXES && spec.backoff_limit_per_index().is_some();
    let (limit, why) = if has_many {
        let why = ", the limit with backoffLimitPerIndex and more than 100000 completions";
        (MAX_INDEXES_OF_MANY, why)
    } else {
        (MAX_INDEXES, ", the limit with completionMode Indexed")
    };

    let mut at_most = |field: &str, number: Option<i64>, limit: i64, why: &str| {
        if let Some(found) = number.filter(|number| *number > limit) {
            causes.add(field, format!("{found} is more than {limit}{why}"));
        }
    };
    let failed = spec.max_failed_indexes();
    at_most("spec.parallelism", spec.parallelism(), limit, why);
    at_most("spec.maxFailedIndexes", failed, limit, why);
    at_most(
        "spec.maxFailedIndexes",
        failed,
        completions,
        ", the number of completions",
    );

    if has_many && failed.is_none() {
        let message = format!("required with backoffLimitPerIndex and more than {MAX_INDEXES} completions");
        causes.add("spec.maxFailedIndexes", message);
    }
}

/// A generated selector is accepted, since an exported Job has it.
fn given_selector(spec: JobSpec<'_>, causes: &mut Causes) {
    if spec.manual_selector() == Some(true) {
        return workload::selector_matches_template(WorkloadSpec::new(spec.json()), causes);
    }

    let given = spec.selector();
    let generated = json!({"matchLabels": {JOB_UID_LABEL: given.match_labels().json()[JOB_UID_LABEL]}});
    if given.is_set() && *given.json() != json!({}) && *given.json() != generated {
        let message = "is generated: leave it out, or set manualSelector";
        causes.add("spec.selector", message);
    }
}

/// Checks the name of a Job's controller: a domain and a path.
fn managed_by(spec: JobSpec<'_>, causes: &mut Causes) {
    let Some(name) = spec.managed_by() else { return };
    if !is_domain_with_path(name) || name.len() > MAX_MANAGED_BY_BYTES {
        let message = format!(
            "\"{name}\" is not a domain with a path, as in \"example.com/controller\": {MAX_MANAGED_BY_BYTES} \
             characters at most"
        );
        causes.add("spec.managedBy", message);
    }
}

fn template(template: PodSpec<'_>, causes: &mut Causes) {
    pod::validation::spec("spec.template.spec", template, &["OnFailure", "Never"], causes);
    if !template.has(PodSpec::RESTART_POLICY) {
        let message = "required: OnFailure or Never";
        causes.add("spec.template.spec.restartPolicy", message);
    }
}
