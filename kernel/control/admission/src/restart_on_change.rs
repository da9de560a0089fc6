//! Admission of the annotation `sampan.dev/restart-on-change`, with which a workload rolls out when one of its ConfigMaps or
//! Secrets changes.
//!
//! The pod template lists the versions of these objects in an annotation, so that a change of one is a change of the template.
//! A version is uid and generation: a digest of the content would let every reader of pods test guesses of a password. The
//! controller `restart-on-change` updates the list in the same format.
use sampan_api::{
    ApiError, Cause, Key, Object,
    pod_model::{
        references,
        well_known::{CONFIG_VERSIONS as VERSIONS, RESTART_ON_CHANGE as ENABLED},
    },
    views::{DeploymentSpec, PodTemplateSpec},
};
use sampan_kinds::validate;
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const WORKLOADS: [&str; 3] = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"];

fn is_enabled(workload: &Object) -> bool {
    workload
        .metadata
        .annotations
        .get(ENABLED)
        .is_some_and(|value| value == "true")
}

/// Sets the versions in a valid object that is about to be written, so that no second rollout follows the write.
///
/// # Errors
/// `Invalid` if the annotation has an unknown value, or stands where it would have no effect.
pub fn admit(key: &Key, object: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    let is_workload = WORKLOADS.contains(&&*key.resource);
    check_annotation(object, is_workload)?;
    if !is_workload || !is_enabled(object) {
        return Ok(());
    }

    let mut spec = object.field_value("spec");
    if let Some(versions) = new_versions(key, template_in(&spec), state) {
        let patch = json!({"template": {"metadata": {"annotations": {VERSIONS: versions}}}});
        sampan_state::merge_patch(&mut spec, &patch);
        object.set_field("spec", &spec);
    }
    Ok(())
}

/// All of the [`WORKLOADS`] have their template where a Deployment has it.
fn template_in(spec: &Value) -> PodTemplateSpec<'_> {
    DeploymentSpec::new(spec).template()
}

fn check_annotation(object: &Object, is_workload: bool) -> Result<(), ApiError> {
    let misplaced = "has no effect here: set it in metadata.annotations of a Deployment, StatefulSet or DaemonSet";
    let in_template = || {
        let spec = object.field_value("spec");
        !template_in(&spec).metadata().annotations().json()[ENABLED].is_null()
    };

    let (place, message) = match object.metadata.annotations.get(ENABLED).map(String::as_str) {
        None if is_workload && in_template() => ("spec.template.metadata", misplaced),
        // ReplicaSets and ControllerRevisions have the annotations of their owners.
        Some(_) if matches!(&*object.kind, "Job" | "CronJob" | "ConfigMap" | "Secret") => ("metadata", misplaced),
        Some(_) if object.kind == "Pod" && object.metadata.uid.is_empty() => ("metadata", misplaced),
        None | Some("true" | "false") => return Ok(()),
        Some(_) => ("metadata", "expected \"true\" or \"false\""),
    };

    let cause = Cause::new(format!("{place}.annotations.{ENABLED}"), message);
    Err(validate::invalid(object, vec![cause]))
}

/// Returns the current versions if the template lists others. A deleted object keeps its last version, since new pods might
/// not start without it.
fn new_versions(workload: &Key, template: PodTemplateSpec<'_>, state: &Snapshot) -> Option<String> {
    let listed = template.metadata().annotations().get(VERSIONS).unwrap_or_default();
    let last: BTreeMap<_, _> = listed.split(',').filter_map(|entry| entry.split_once('=')).collect();

    let config_maps = references::config_maps(template.spec().json()).map(|name| ("configmaps", name));
    let secrets = references::secrets(template.spec().json()).map(|name| ("secrets", name));
    let entry = |(resource, name)| {
        let path = format!("{resource}/{name}");
        Some(match state.get(&Key::new(resource, &workload.namespace, name)) {
            Some(source) => format!("{path}={}.{}", source.metadata.uid, source.metadata.generation),
            None => format!("{path}={}", last.get(path.as_str())?),
        })
    };

    let mut entries: Vec<String> = config_maps.chain(secrets).filter_map(entry).collect();
    entries.sort();
    entries.dedup();
    Some(entries.join(",")).filter(|current| current != listed)
}
