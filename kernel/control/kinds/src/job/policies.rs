//! Rules of `podFailurePolicy` and `successPolicy`.
use crate::{Causes, names::is_qualified_name, pod::lists::has_container};
use sampan_api::views::{
    JobSpec, PodFailurePolicyOnExitCodesRequirement, PodFailurePolicyRule, PodSpec, SuccessPolicy, SuccessPolicyRule,
};
use serde_json::Value;
use std::fmt::Arguments;

/// Limit of the rules of a policy, and of the conditions in a rule.
const MAX_RULES: usize = 20;

const MAX_EXIT_CODES: usize = 255;

/// Limit of the text of `succeededIndexes` in bytes.
const MAX_INDEXES_BYTES: usize = 64 * 1024;

/// Checks `successPolicy`.
pub fn success(policy: SuccessPolicy<'_>, completions: i64, causes: &mut Causes) {
    if !policy.is_set() {
        return;
    }

    let path = "spec.successPolicy.rules";
    let rules = policy.rules();
    if rules.is_empty() {
        causes.add(path, "required: at least one");
    }
    bounded(path, rules.len(), MAX_RULES, causes);

    for (at, rule) in rules.iter().enumerate() {
        success_rule(format_args!("{path}[{at}]"), rule, completions, causes);
    }
}

fn success_rule(path: Arguments<'_>, rule: SuccessPolicyRule<'_>, completions: i64, causes: &mut Causes) {
    let indexes = rule.succeeded_indexes();
    let mut most = completions;
    if let Some(text) = indexes {
        match total(text, completions) {
            Ok(total) => most = total,
            Err(error) => causes.add(format!("{path}.succeededIndexes"), error),
        }
    }

    match rule.succeeded_count() {
        None if indexes.is_none() => causes.add(path, "required: succeededIndexes or succeededCount"),
        Some(count) if !(0..=most).contains(&count) => {
            let message = format!("{count} is out of range: expected 0 to {most}, the number of indexes");
            causes.add(format!("{path}.succeededCount"), message);
        }
        _ => {}
    }
}

#[derive(Debug, thiserror::Error)]
enum IndexesError<'a> {
    #[error("longer than {MAX_INDEXES_BYTES} bytes")]
    TooLong,
    #[error("\"{0}\" is neither an index nor a range of indexes as in \"3-5\"")]
    Malformed(&'a str),
    #[error("\"{0}\" is not in ascending order")]
    Unordered(&'a str),
    #[error("\"{0}\" is beyond the last index, {1}")]
    Beyond(&'a str, i64),
}

/// Returns how many indexes a text such as `1,3-5` lists.
fn total(text: &str, completions: i64) -> Result<i64, IndexesError<'_>> {
    if text.len() > MAX_INDEXES_BYTES {
        return Err(IndexesError::TooLong);
    }

    let mut total = 0;
    let mut last = -1;
    for part in text.split(',').filter(|_| !text.is_empty()) {
        let (from, to) = part.split_once('-').unwrap_or((part, part));
        let index = |text: &str| text.parse::<u32>().ok().map(i64::from);
        let from = index(from).ok_or(IndexesError::Malformed(part))?;
        let to = index(to).ok_or(IndexesError::Malformed(part))?;

        if from <= last || to < from || (to == from && part.contains('-')) {
            return Err(IndexesError::Unordered(part));
        }
        if to >= completions {
            return Err(IndexesError::Beyond(part, completions - 1));
        }

        total += to - from + 1;
        last = to;
    }
    Ok(total)
}

/// Checks `podFailurePolicy`, and the fields that depend on it.
pub fn failure(spec: JobSpec<'_>, causes: &mut Causes) {
    let policy = spec.pod_failure_policy();
    let replacements: &[&str] = if policy.is_set() {
        &["Failed"]
    } else {
        &["Failed", "TerminatingOrFailed"]
    };
    let replacement = &spec.json()[JobSpec::POD_REPLACEMENT_POLICY];
    causes.one_of("spec.podReplacementPolicy", replacement, replacements);
    if !policy.is_set() {
        return;
    }

    let path = "spec.podFailurePolicy.rules";
    bounded(path, policy.rules().len(), MAX_RULES, causes);
    for (at, rule) in policy.rules().iter().enumerate() {
        failure_rule(&format!("{path}[{at}]"), rule, spec, causes);
    }

    if spec.template().spec().restart_policy() == "OnFailure" {
        let message = "must be Never with a podFailurePolicy";
        causes.add("spec.template.spec.restartPolicy", message);
    }
}

fn failure_rule(path: &str, rule: PodFailurePolicyRule<'_>, spec: JobSpec<'_>, causes: &mut Causes) {
    if rule.action() == PodFailurePolicyRule::ACTION_FAIL_INDEX && !spec.has(JobSpec::BACKOFF_LIMIT_PER_INDEX) {
        let message = "FailIndex requires backoffLimitPerIndex";
        causes.add(format!("{path}.action"), message);
    }

    let codes = rule.on_exit_codes();
    let conditions = rule.on_pod_conditions();
    if codes.is_set() != conditions.is_empty() {
        causes.add(path, "required: either onExitCodes or onPodConditions");
    }
    if codes.is_set() {
        exit_codes(&format!("{path}.onExitCodes"), codes, spec.template().spec(), causes);
    }

    let path = format!("{path}.onPodConditions");
    bounded(&path, conditions.len(), MAX_RULES, causes);
    for (at, condition) in conditions.iter().enumerate() {
        let kind = condition.type_();
        if !is_qualified_name(kind) {
            let message = format!("\"{kind}\" is not a valid type of a condition");
            causes.add(format!("{path}[{at}].type"), message);
        }
    }
}

fn exit_codes(path: &str, codes: PodFailurePolicyOnExitCodesRequirement<'_>, pod: PodSpec<'_>, causes: &mut Causes) {
    if let Some(name) = codes.container_name()
        && !has_container(pod, name)
    {
        let message = format!("\"{name}\" is not a container of the template");
        causes.add(format!("{path}.containerName"), message);
    }

    let path = format!("{path}.values");
    let values: Vec<i64> = codes.values().as_slice().iter().filter_map(Value::as_i64).collect();
    if values.is_empty() {
        causes.add(&path, "required: at least one");
    }
    bounded(&path, codes.values().len(), MAX_EXIT_CODES, causes);

    if codes.operator() == "In" && values.contains(&0) {
        causes.add(&path, "0 is not the code of a failure");
    }
    if !values.is_sorted_by(|one, next| one < next) {
        causes.add(path, "must be in ascending order, without duplicates");
    }
}

/// Checks the length of a list.
fn bounded(field: &str, length: usize, limit: usize, causes: &mut Causes) {
    if length > limit {
        causes.add(field, format!("{length} entries: {limit} at most"));
    }
}
