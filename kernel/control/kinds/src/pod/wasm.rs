//! Rules of the annotations that configure the Wasm containers of pods and pod templates.
use crate::{Causes, Document, Request};
use sampan_api::{
    ApiError, Meta,
    views::{Pod, PodSpec, PodTemplateSpec, Volume},
    wasm_annotations::{KEY_VALUE_VOLUME, KeyValueSource, PREFIX, SQLITE_MIGRATIONS, SQLITE_VOLUME, WasmSettings},
};

/// Returns the annotations of a pod that are such settings.
pub fn settings(metadata: &Meta) -> impl Iterator<Item = (&str, &str)> {
    let all = metadata.annotations.iter();
    all.map(|(name, text)| (name.as_str(), text.as_str()))
        .filter(|(name, _)| name.starts_with(PREFIX))
}

pub fn validate_pod(pod: &Document, causes: &mut Causes) {
    validate("metadata", settings(&pod.metadata), pod.get(Pod::SPEC), causes);
}

/// Checks a template; `at` is its position in the object, and `spec` that of its pods.
pub fn validate_template(at: &str, template: PodTemplateSpec<'_>, spec: PodSpec<'_>, causes: &mut Causes) {
    let annotations = template.metadata().annotations();
    validate(&format!("{at}.metadata"), annotations.iter(), spec, causes);
    super::dormant::validate_template(at, template, spec, causes);
}

fn validate<'a>(
    at: &str,
    annotations: impl Iterator<Item = (&'a str, &'a str)>,
    spec: PodSpec<'_>,
    causes: &mut Causes,
) {
    let settings = match WasmSettings::parse(annotations) {
        Ok(settings) => settings,
        Err(error) => return causes.add(format_args!("{at}.annotations[{}]", error.name), &error.reason),
    };
    let key_value = match settings.key_value {
        Some(KeyValueSource::Volume(name)) => Some(name),
        _ => None,
    };

    for (annotation, name, is_written) in [
        (KEY_VALUE_VOLUME, key_value, true),
        (SQLITE_VOLUME, settings.sqlite_volume, true),
        (SQLITE_MIGRATIONS, settings.sqlite_migrations, false),
    ] {
        let Some(name) = name else { continue };
        let reason = match spec.volumes().iter().find(|volume| volume.name() == name) {
            None => "is not a volume of the pod",
            Some(volume) if is_written && is_read_only(volume) => {
                "is read-only: name a claim, an emptyDir or a hostPath"
            }
            Some(volume) if !is_written && !is_of_objects(volume) => {
                "must be of the type configMap, secret or projected"
            }
            Some(_) => continue,
        };

        let field = format_args!("{at}.annotations[{annotation}]");
        causes.add(field, format_args!("\"{name}\" {reason}"));
    }
}

/// Returns true if the files of a volume come from ConfigMaps or Secrets.
fn is_of_objects(volume: Volume<'_>) -> bool {
    volume.config_map().is_set() || volume.secret().is_set() || volume.projected().is_set()
}

/// Returns true if no container can write to a volume.
fn is_read_only(volume: Volume<'_>) -> bool {
    is_of_objects(volume)
        || volume.downward_api().is_set()
        || volume.image().is_set()
        || volume.persistent_volume_claim().read_only()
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
            let template = PodTemplateSpec::new(&template);
            validate_template("spec.template", template, PodSpec::new(&spec), &mut causes);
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
