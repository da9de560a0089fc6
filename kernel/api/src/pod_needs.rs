//! The fields of pods that an older agent would ignore or get wrong, each with the feature level that has brought it.
use crate::{
    Object, dormant,
    json::FieldValue,
    runtime_class::HANDLER_ANNOTATION,
    wasm_annotations::{PREFIX, SQLITE_VOLUME},
};
use pod_model::{
    containers::{Role, of_json},
    pod_level,
};
use serde_json::Value;
use std::collections::BTreeMap;

/// The header in which an agent's watches name its level.
pub const LEVEL_HEADER: &str = "sampan-feature-level";

/// The highest level of the agents that do not send [`LEVEL_HEADER`].
pub const LEVEL_WITHOUT_HEADER: u32 = 11;

/// A field of a pod, and the level of the agents that honour it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Need {
    pub level: u32,
    pub field: String,
}

/// Returns the highest need of a stored pod.
pub fn of_pod(pod: &Object) -> Option<Need> {
    highest(&pod.metadata.annotations, &pod.field_value("spec"))
}

/// Returns the highest need of a pod with these annotations and this spec.
pub fn highest(annotations: &BTreeMap<String, String>, spec: &Value) -> Option<Need> {
    let containers = || {
        of_json(spec)
            .map(|(_, one)| one)
            .chain(spec["ephemeralContainers"].items())
    };
    let in_containers = |list: &'static str| containers().flat_map(move |one| one[list].items());
    let has_profile = |owner: &Value| owner["securityContext"]["seccompProfile"]["type"] == "Localhost";
    let has_own_policy = |(role, one): (Role, &Value)| {
        role != Role::Sidecar && !["", spec["restartPolicy"].text()].contains(&one["restartPolicy"].text())
    };
    let is_bidirectional = |mount: &Value| mount["mountPropagation"] == "Bidirectional";
    let is_dormant = annotations
        .get(HANDLER_ANNOTATION)
        .is_some_and(|name| name == dormant::HANDLER);
    let wasm_setting = annotations.keys().find(|name| name.starts_with(PREFIX));
    #[rustfmt::skip]
    let newest_first = [
        (12, "hostUsers: false", spec["hostUsers"] == false),
        (12, "supplementalGroupsPolicy: Strict", spec["securityContext"]["supplementalGroupsPolicy"] == "Strict"),
        (12, "seccompProfile: Localhost", has_profile(spec) || containers().any(has_profile)),
        (12, "spec.resources", pod_level::is_set(spec)),
        (12, "restartPolicyRules", in_containers("restartPolicyRules").next().is_some()),
        (12, "fileKeyRef", in_containers("env").any(|one| one["valueFrom"]["fileKeyRef"].is_object())),
        (12, "a dormant pod", is_dormant && !spec["runtimeClassName"].text().is_empty()),
        (12, SQLITE_VOLUME, annotations.contains_key(SQLITE_VOLUME)),
        (11, wasm_setting.map_or("", String::as_str), wasm_setting.is_some()),
        (11, "the restartPolicy of a container", of_json(spec).any(has_own_policy)),
        (11, "mountPropagation: Bidirectional", in_containers("volumeMounts").any(is_bidirectional)),
        (11, "volumeDevices", in_containers("volumeDevices").next().is_some()),
        (11, "an nfs volume", spec["volumes"].items().iter().any(|one| one["nfs"].is_object())),
    ];
    let (level, field, _) = newest_first.into_iter().find(|(_, _, is_used)| *is_used)?;
    Some(Need {
        level,
        field: field.to_owned(),
    })
}
