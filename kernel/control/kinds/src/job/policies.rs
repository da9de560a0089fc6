//! Rules of `podFailurePolicy` and `successPolicy`.
use crate::{Causes, FieldValue, names::is_qualified_name};
use serde_json::Value;

/// Limit of the rules of a policy, and of the conditions in a rule.
const MAX_RULES: usize = 20;

const MAX_EXIT_CODES: usize = 255;

/// Limit of the text of `succeededIndexes` in bytes.
const MAX_INDEXES_BYTES: usize = 64 * 1024;

/// Checks `successPolicy`.
pub fn success(policy: &Value, completions: i64, causes: &mut Causes) {
    if policy.is_null() {
        return;
    }
    let path = "spec.successPolicy.rules";
    if policy["rules"].items().is_empty() {
        causes.add(path, "required: at least one");
    }
    bounded(path, &policy["rules"], MAX_RULES, causes);
    for (at, rule) in policy["rules"].indexed() {
        let (count, indexes) = (rule["succeededCount"].as_i64(), rule["succeededIndexes"].as_str());
        let mut most = completions;
        if let Some(text) = indexes {
            match total(text, completions) {
                Ok(total) => most = total,
                Err(error) => causes.add(format!("{path}[{at}].succeededIndexes"), error),
            }
        }
        match count {
            None if indexes.is_none() => {
                let message = "required: succeededIndexes or succeededCount";
                causes.add(format!("{path}[{at}]"), message);
            }
            Some(count) if !(0..=most).contains(&count) => {
                let message = format!("{count} is out of range: expected 0 to {most}, the number of indexes");
                causes.add(format!("{path}[{at}].succeededCount"), message);
            }
            _ => {}
        }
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
    let (mut total, mut last) = (0, -1);
    for part in text.split(',').filter(|_| !text.is_empty()) {
        let (from, to) = part.split_once('-').unwrap_or((part, part));
        let (Ok(from), Ok(to)) = (from.parse::<u32>(), to.parse::<u32>()) else {
            return Err(IndexesError::Malformed(part));
        };
        let (from, to) = (i64::from(from), i64::from(to));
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
pub fn failure(spec: &Value, causes: &mut Causes) {
    let policy = &spec["podFailurePolicy"];
    let replacements: &[&str] = if policy.is_null() {
        &["Failed", "TerminatingOrFailed"]
    } else {
        &["Failed"]
    };
    let path = "spec.podReplacementPolicy";
    causes.one_of(path, &spec["podReplacementPolicy"], replacements);
    if policy.is_null() {
        return;
    }
    let path = "spec.podFailurePolicy.rules";
    bounded(path, &policy["rules"], MAX_RULES, causes);
    for (at, rule) in policy["rules"].indexed() {
        failure_rule(&format!("{path}[{at}]"), rule, spec, causes);
    }
    if spec["template"]["spec"]["restartPolicy"] == "OnFailure" {
        let message = "must be Never with a podFailurePolicy";
        causes.add("spec.template.spec.restartPolicy", message);
    }
}

fn failure_rule(path: &str, rule: &Value, spec: &Value, causes: &mut Causes) {
    if rule["action"] == "FailIndex" && spec["backoffLimitPerIndex"].is_null() {
        let message = "FailIndex requires backoffLimitPerIndex";
        causes.add(format!("{path}.action"), message);
    }
    let has_conditions = rule["onPodConditions"].indexed().next().is_some();
    if rule["onExitCodes"].is_null() != has_conditions {
        let message = "required: either onExitCodes or onPodConditions";
        causes.add(path, message);
    }
    if !rule["onExitCodes"].is_null() {
        let template = &spec["template"]["spec"];
        exit_codes(&format!("{path}.onExitCodes"), &rule["onExitCodes"], template, causes);
    }
    let path = format!("{path}.onPodConditions");
    bounded(&path, &rule["onPodConditions"], MAX_RULES, causes);
    for (at, condition) in rule["onPodConditions"].indexed() {
        let kind = condition["type"].text();
        if !is_qualified_name(kind) {
            let message = format!("\"{kind}\" is not a valid type of a condition");
            causes.add(format!("{path}[{at}].type"), message);
        }
    }
}

fn exit_codes(path: &str, codes: &Value, template: &Value, causes: &mut Causes) {
    let mut containers = template["containers"]
        .indexed()
        .chain(template["initContainers"].indexed());
    if let Some(name) = codes["containerName"].as_str()
        && !containers.any(|(_, container)| container["name"] == name)
    {
        let message = format!("\"{name}\" is not a container of the template");
        causes.add(format!("{path}.containerName"), message);
    }
    let path = format!("{path}.values");
    let values: Vec<i64> = codes["values"].items().iter().filter_map(Value::as_i64).collect();
    if values.is_empty() {
        causes.add(&path, "required: at least one");
    }
    bounded(&path, &codes["values"], MAX_EXIT_CODES, causes);
    if codes["operator"] == "In" && values.contains(&0) {
        causes.add(&path, "0 is not the code of a failure");
    }
    if !values.is_sorted_by(|one, next| one < next) {
        causes.add(path, "must be in ascending order, without duplicates");
    }
}

/// Checks the length of a list.
fn bounded(field: &str, value: &Value, limit: usize, causes: &mut Causes) {
    let length = value.items().len();
    if length > limit {
        causes.add(field, format!("{length} entries: {limit} at most"));
    }
}
