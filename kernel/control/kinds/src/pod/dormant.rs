//! Rules of dormant pods, and of their templates.
use crate::{Causes, Document, FieldValue, Request};
use sampan_api::{
    ApiError,
    dormant::{HANDLER, has_handler, refusals},
    wasm_annotations::IDLE_SECONDS,
};
use serde_json::Value;

/// Checks a template; `at` is its position in the object. The handler of another class is known only for its pods.
pub fn validate_template(at: &str, template: &Value, spec: &Value, causes: &mut Causes) {
    let class = spec["runtimeClassName"].text();
    if matches!(class, "" | HANDLER) {
        let has_annotation = |name: &str| !template["metadata"]["annotations"][name].is_null();
        validate(
            &format!("{at}."),
            (class == HANDLER).then_some(spec),
            has_annotation,
            causes,
        );
    }
}

/// Checks a pod that has got the handler of its class.
///
/// # Errors
/// `Invalid` with each field that it cannot have.
pub fn admit(request: &Request<'_>, pod: &Document) -> Result<(), ApiError> {
    // A pod that an older server has admitted must still be able to lose its finalizers.
    if request
        .stored
        .is_some_and(|stored| stored.metadata.deletion_timestamp.is_some())
    {
        return Ok(());
    }
    let is_dormant = has_handler(&pod.metadata) && !pod["spec"]["runtimeClassName"].text().is_empty();
    let mut causes = Causes::default();
    let has_annotation = |name: &str| pod.metadata.annotations.contains_key(name);
    validate("", is_dormant.then(|| &pod["spec"]), has_annotation, &mut causes);
    causes.conclude(pod)
}

fn validate(prefix: &str, dormant_spec: Option<&Value>, has_annotation: impl Fn(&str) -> bool, causes: &mut Causes) {
    if let Some(spec) = dormant_spec {
        for refusal in refusals(spec, has_annotation) {
            causes.add(format_args!("{prefix}{}", refusal.field), &refusal);
        }
    } else if has_annotation(IDLE_SECONDS) {
        causes.add(
            format_args!("{prefix}metadata.annotations[{IDLE_SECONDS}]"),
            format_args!("only a dormant pod sleeps: set runtimeClassName to {HANDLER}"),
        );
    }
}
