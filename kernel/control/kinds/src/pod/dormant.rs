//! Rules of dormant pods, and of their templates.
use crate::{Causes, Document, Request};
use sampan_api::{
    ApiError,
    dormant::{HANDLER, has_handler, refusals},
    views::{Pod, PodSpec, PodTemplateSpec},
    wasm_annotations::IDLE_SECONDS,
};

/// Checks a template; `at` is its position in the object. The handler of another class is known only for its pods.
pub fn validate_template(at: &str, template: PodTemplateSpec<'_>, spec: PodSpec<'_>, causes: &mut Causes) {
    let dormant_spec = match spec.runtime_class_name().unwrap_or_default() {
        "" => None,
        HANDLER => Some(spec),
        _ => return,
    };

    let has_annotation = |name: &str| !template.metadata().annotations().json()[name].is_null();
    validate(&format!("{at}."), dormant_spec, has_annotation, causes);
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

    let has_class = |spec: &PodSpec<'_>| spec.runtime_class_name().is_some_and(|name| !name.is_empty());
    let dormant_spec = has_handler(&pod.metadata).then(|| pod.get(Pod::SPEC)).filter(has_class);

    let mut causes = Causes::default();
    let has_annotation = |name: &str| pod.metadata.annotations.contains_key(name);
    validate("", dormant_spec, has_annotation, &mut causes);
    causes.conclude(pod)
}

fn validate(
    prefix: &str,
    dormant_spec: Option<PodSpec<'_>>,
    has_annotation: impl Fn(&str) -> bool,
    causes: &mut Causes,
) {
    if let Some(spec) = dormant_spec {
        for refusal in refusals(spec.json(), has_annotation) {
            causes.add(format_args!("{prefix}{}", refusal.field), &refusal);
        }
    } else if has_annotation(IDLE_SECONDS) {
        causes.add(
            format_args!("{prefix}metadata.annotations[{IDLE_SECONDS}]"),
            format_args!("only a dormant pod sleeps: set runtimeClassName to {HANDLER}"),
        );
    }
}
