//! Rules of Jobs: completions, limits, the Job's controller, and the pod template.
use super::policies;
use crate::{
    Causes,
    names::{is_dns_label, is_domain_with_path},
    pod, workload,
};
use sampan_api::JOB_UID_LABEL;
use serde_json::{Value, json};

/// Limit of `parallelism` and `maxFailedIndexes` in an indexed Job. It bounds the status, which lists indexes.
const MAX_INDEXES: i64 = 100_000;

/// The lower limit for a Job with `backoffLimitPerIndex` and more than [`MAX_INDEXES`] completions.
const MAX_INDEXES_OF_MANY: i64 = 10_000;

/// Limit of `managedBy` in bytes.
const MAX_MANAGED_BY_BYTES: usize = 63;

/// Checks the spec of a Job with this name.
pub fn spec(name: &str, spec: &Value, causes: &mut Causes) {
    if spec["completionMode"] == "Indexed" {
        indexed(name, spec, causes);
    } else {
        for field in ["backoffLimitPerIndex", "maxFailedIndexes", "successPolicy"] {
            if !spec[field].is_null() {
                causes.add(format!("spec.{field}"), "requires completionMode Indexed");
            }
        }
    }
    if !spec["maxFailedIndexes"].is_null() && spec["backoffLimitPerIndex"].is_null() {
        let message = "required when maxFailedIndexes is set";
        causes.add("spec.backoffLimitPerIndex", message);
    }
    managed_by(&spec["managedBy"], causes);
    given_selector(spec, causes);
    policies::failure(spec, causes);
    template(spec, causes);
}

fn indexed(name: &str, spec: &Value, causes: &mut Causes) {
    let number = |field: &str| spec[field].as_i64();
    let Some(completions) = number("completions") else {
        let message = "required when completionMode is Indexed";
        return causes.add("spec.completions", message);
    };
    let host = format!("{name}-{}", completions - 1);
    if completions > 0 && !name.is_empty() && !is_dns_label(&host) {
        let message = format!("the last pod's host name \"{host}\" is not a valid DNS label: 63 characters at most");
        causes.add("metadata.name", message);
    }
    let mut at_most = |field: &str, limit: i64, why: &str| {
        if let Some(found) = number(field).filter(|number| *number > limit) {
            causes.add(format!("spec.{field}"), format!("{found} is more than {limit}{why}"));
        }
    };
    let has_many = completions > MAX_INDEXES && number("backoffLimitPerIndex").is_some();
    let (limit, why) = if has_many {
        let why = ", the limit with backoffLimitPerIndex and more than 100000 completions";
        (MAX_INDEXES_OF_MANY, why)
    } else {
        (MAX_INDEXES, ", the limit with completionMode Indexed")
    };
    at_most("parallelism", limit, why);
    at_most("maxFailedIndexes", limit, why);
    at_most("maxFailedIndexes", completions, ", the number of completions");
    if has_many && number("maxFailedIndexes").is_none() {
        let message = format!("required with backoffLimitPerIndex and more than {MAX_INDEXES} completions");
        causes.add("spec.maxFailedIndexes", message);
    }
    policies::success(&spec["successPolicy"], completions, causes);
}

/// A generated selector is accepted, since an exported Job has it.
fn given_selector(spec: &Value, causes: &mut Causes) {
    let given = &spec["selector"];
    let generated = json!({"matchLabels": {JOB_UID_LABEL: given["matchLabels"][JOB_UID_LABEL]}});
    if spec["manualSelector"] == true {
        workload::selector_matches_template(spec, causes);
    } else if !given.is_null() && *given != json!({}) && *given != generated {
        let message = "is generated: leave it out, or set manualSelector";
        causes.add("spec.selector", message);
    }
}

/// Checks the name of a Job's controller: a domain and a path.
fn managed_by(name: &Value, causes: &mut Causes) {
    let Some(name) = name.as_str() else { return };
    if !is_domain_with_path(name) || name.len() > MAX_MANAGED_BY_BYTES {
        let message = format!(
            "\"{name}\" is not a domain with a path, as in \"example.com/controller\": {MAX_MANAGED_BY_BYTES} \
             characters at most"
        );
        causes.add("spec.managedBy", message);
    }
}

fn template(spec: &Value, causes: &mut Causes) {
    let template = &spec["template"]["spec"];
    pod::validation::spec("spec.template.spec", template, &["OnFailure", "Never"], causes);
    if template["restartPolicy"].is_null() {
        let message = "required: OnFailure or Never";
        causes.add("spec.template.spec.restartPolicy", message);
    }
}
