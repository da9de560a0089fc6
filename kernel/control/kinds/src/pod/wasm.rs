//! Rules of the annotations that configure the Wasm containers of pods and pod templates.
use crate::{Causes, Document, FieldValue, Request};
use sampan_api::{
    ApiError, Meta,
    wasm_annotations::{KEY_VALUE_VOLUME, KeyValueSource, PREFIX, SQLITE_MIGRATIONS, SQLITE_VOLUME, WasmSettings},
};
use serde_json::Value;

/// The types of volumes that no container can write to.
const READ_ONLY_TYPES: [&str; 5] = ["configMap", "secret", "downwardAPI", "projected", "image"];

/// Returns the annotations of a pod that are such settings.
pub fn settings(metadata: &Meta) -> impl Iterator<Item = (&str, &str)> {
    let all = metadata.annotations.iter();
    all.map(|(name, text)| (name.as_str(), text.as_str()))
        .filter(|(name, _)| name.starts_with(PREFIX))
}

pub fn validate_pod(pod: &Document, causes: &mut Causes) {
    validate("metadata", settings(&pod.metadata), &pod["spec"], causes);
}

/// Checks a template; `at` is its position in the object, and `spec` that of its pods.
pub fn validate_template(at: &str, template: &Value, spec: &Value, causes: &mut Causes) {
    let annotations = template["metadata"]["annotations"].entries();
    let annotations = annotations.map(|(name, text)| (name.as_str(), text.text()));
    validate(&format!("{at}.metadata"), annotations, spec, causes);
    super::dormant::validate_template(at, template, spec, causes);
}

fn validate<'a>(at: &str, annotations: impl Iterator<Item = (&'a str, &'a str)>, spec: &Value, causes: &mut Causes) {
    let settings = match WasmSettings::parse(annotations) {
        Ok(settings) => settings,
        Err(error) => return causes.add(format_args!("{at}.annotations[{}]", error.name), &error.reason),
    };
    let key_value = match settings.key_value {
        Some(KeyValueSource::Volume(name)) => Some(name),
        _ => None,
    };
    let is_of = |volume: &Value, types: &[&str]| types.iter().any(|kind| volume[*kind].is_object());
    for (annotation, name, is_written) in [
        (KEY_VALUE_VOLUME, key_value, true),
        (SQLITE_VOLUME, settings.sqlite_volume, true),
        (SQLITE_MIGRATIONS, settings.sqlite_migrations, false),
    ] {
        let Some(name) = name else { continue };
        let is_read_only =
            |volume: &Value| is_of(volume, &READ_ONLY_TYPES) || volume["persistentVolumeClaim"]["readOnly"] == true;
        let mut volumes = spec["volumes"].items().iter();
        let reason = match volumes.find(|volume| volume["name"].text() == name) {
            None => "is not a volume of the pod",
            Some(volume) if is_written && is_read_only(volume) => {
                "is read-only: name a claim, an emptyDir or a hostPath"
            }
            Some(volume) if !is_written && !is_of(volume, &["configMap", "secret", "projected"]) => {
                "must be of the type configMap, secret or projected"
            }
            Some(_) => continue,
        };
        causes.add(
            format!("{at}.annotations[{annotation}]"),
            format_args!("\"{name}\" {reason}"),
        );
    }
}

/// Checks that an update leaves these settings alone: a running container would not follow,
/// and the pod's node may read the Secret that they name.
///
/// # Errors
/// `Invalid` for a change.
pub fn admit(request: &Request<'_>, pod: &Document) -> Result<(), ApiError> {
    let own = settings(&pod.metadata);
    let Some(stored) = request.stored else { return Ok(()) };
    let mut causes = Causes::default();
    if !own.eq(settings(&stored.metadata)) {
        let field = format!("metadata.annotations[{PREFIX}*]");
        causes.immutable(
            field,
            ": change the pod's template, or delete the pod and create it again",
        );
    }
    causes.conclude(stored)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::wasm_annotations::CONCURRENCY;
    use serde_json::json;

    #[test]
    fn templates_have_valid_settings() {
        let spec = json!({"volumes": [{"name": "data", "emptyDir": {}}, {"name": "conf", "configMap": {"name": "c"}}]});
        let causes = |name: &str, text: &str| {
            let (template, mut causes) = (json!({"metadata": {"annotations": {name: text}}}), Causes::default());
            validate_template("spec.template", &template, &spec, &mut causes);
            causes.0
        };
        assert!(causes(KEY_VALUE_VOLUME, "data").is_empty() && causes(CONCURRENCY, "5").is_empty());
        for (name, text, words) in [
            (SQLITE_VOLUME, "conf", "read-only"),
            (KEY_VALUE_VOLUME, "conf", "read-only"),
            (KEY_VALUE_VOLUME, "none", "not a volume"),
            (CONCURRENCY, "many", "not a number"),
        ] {
            let cause = causes(name, text).remove(0);
            assert_eq!(cause.field, format!("spec.template.metadata.annotations[{name}]"));
            assert!(cause.message.contains(words), "{}", cause.message);
        }
    }
}
