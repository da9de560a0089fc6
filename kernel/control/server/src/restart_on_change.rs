//! Rolls out a workload with the annotation `sampan.dev/restart-on-change` when one of its ConfigMaps or Secrets changes.
//!
//! The pod template lists the versions of these objects in an annotation, so that a change of one is a change of the template.
//! A version is uid and generation: a digest of the content would let every reader of pods test guesses of a password. This is
//! part of the server because a plugin would need the right to read all Secrets.
use crate::{leader_loop::LeaderLoop, pod_references};
use sampan_api::{ApiError, Cause, Key, Object, Operation, Plan, Selection, Write};
use sampan_kinds::validate;
use sampan_state::{Event, Snapshot};
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

const ENABLED: &str = "sampan.dev/restart-on-change";

/// The annotation of the template: `configmaps/app=UID.3,secrets/db=UID.1`.
const VERSIONS: &str = "sampan.dev/config-versions";

const WORKLOADS: [&str; 3] = ["deployments.apps", "statefulsets.apps", "daemonsets.apps"];

pub const LOOP: LeaderLoop = LeaderLoop {
    name: "restart on change",
    resources: &["configmaps", "secrets", WORKLOADS[0], WORKLOADS[1], WORKLOADS[2]],
    is_relevant,
    // The objects of one `apply` cause one rollout.
    debounce: Duration::from_millis(500),
    plans,
};

fn is_relevant(event: &Event) -> bool {
    !WORKLOADS.contains(&&*event.key.resource) || is_enabled(&event.object)
}

fn is_enabled(workload: &Object) -> bool {
    workload
        .metadata
        .annotations
        .get(ENABLED)
        .is_some_and(|value| value == "true")
}

fn plans(state: &Snapshot) -> Result<Vec<Plan>, ApiError> {
    let mut plans = Vec::new();
    for selection in WORKLOADS.map(Selection::of) {
        for (key, workload) in state.list(&selection).filter(|(_, workload)| is_enabled(workload)) {
            if let Some(versions) = new_versions(&key, &workload.field_value("spec")["template"], state) {
                let patch = json!({"spec": {"template": {"metadata": {"annotations": {VERSIONS: versions}}}}});
                let write = Write::new(key, Operation::Merge(patch));
                plans.push(write.expecting(workload.metadata.resource_version).into());
            }
        }
    }
    Ok(plans)
}

/// Sets the versions in a valid object that is about to be written, so that no second rollout follows the write.
///
/// # Errors
/// `Invalid` if the annotation has an unknown value, or stands where it would have no effect.
pub fn admit(key: &Key, object: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    let is_workload = WORKLOADS.contains(&&*key.resource);
    let misplaced = "has no effect here: set it in metadata.annotations of a Deployment, StatefulSet or DaemonSet";
    let in_template = || !object.field_value("spec")["template"]["metadata"]["annotations"][ENABLED].is_null();
    let wrong = match object.metadata.annotations.get(ENABLED).map(String::as_str) {
        None if is_workload && in_template() => Some(("spec.template.metadata", misplaced)),
        // ReplicaSets and ControllerRevisions have the annotations of their owners.
        Some(_) if matches!(&*object.kind, "Job" | "CronJob" | "ConfigMap" | "Secret") => Some(("metadata", misplaced)),
        Some(_) if object.kind == "Pod" && object.metadata.uid.is_empty() => Some(("metadata", misplaced)),
        None | Some("true" | "false") => None,
        Some(_) => Some(("metadata", "expected \"true\" or \"false\"")),
    };
    if let Some((place, message)) = wrong {
        let (field, message) = (format!("{place}.annotations.{ENABLED}"), message.to_owned());
        return Err(validate::invalid(object, vec![Cause { field, message }]));
    }
    if is_workload && is_enabled(object) {
        let mut spec = object.field_value("spec");
        if let Some(versions) = new_versions(key, &spec["template"], state) {
            let patch = json!({"template": {"metadata": {"annotations": {VERSIONS: versions}}}});
            sampan_state::merge_patch(&mut spec, &patch);
            object.set_field("spec", &spec);
        }
    }
    Ok(())
}

/// Returns the current versions if the template lists others. A deleted object keeps its last version, since new pods might
/// not start without it.
fn new_versions(workload: &Key, template: &Value, state: &Snapshot) -> Option<String> {
    let listed = template["metadata"]["annotations"][VERSIONS]
        .as_str()
        .unwrap_or_default();
    let last: BTreeMap<_, _> = listed.split(',').filter_map(|entry| entry.split_once('=')).collect();
    let config_maps = pod_references::config_maps(&template["spec"]).map(|name| ("configmaps", name));
    let secrets = pod_references::secrets(&template["spec"]).map(|name| ("secrets", name));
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
