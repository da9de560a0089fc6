//! Pods. Other kinds use the rules of their spec for templates.
mod columns;
mod containers;
mod defaults;
mod dormant;
mod downward_api;
pub mod ephemeral;
mod exclusive;
pub mod explicit;
mod hosts;
mod immutable;
mod label_keys;
pub(crate) mod lists;
mod placement_rules;
pub(crate) mod resize;
mod resources;
pub(crate) mod rules;
mod runtime_class;
pub(crate) mod scheduling;
mod seccomp;
mod service_account;
mod sysctls;
mod users;
pub(crate) mod validation;
mod volume_rules;
pub(crate) mod volumes;
pub(crate) mod wasm;

pub use label_keys::keep as keep_merged_label_keys;
pub use resize::resized;
pub use runtime_class::missing_class_warning;
pub use service_account::{automounts, require_account};

use crate::{Causes, Document, Request, Strategy};
use sampan_api::{
    ApiError, Key, Object, Reason, Selection,
    plan::POLICY_ANNOTATION,
    pod_model::{conditions, qos::QosClass},
    runtime_class::HANDLER_ANNOTATION,
    views::{Pod, PodSpec, PodStatus, PodTemplateSpec},
};
use sampan_state::{Snapshot, would_admit};
use serde_json::Value;

pub(crate) const RESTART_POLICIES: &[&str] = &["Always", "OnFailure", "Never"];

pub(crate) const POD: Strategy = Strategy {
    kinds: &["Pod"],
    is_labelled_by_template: true,
    validate: |pod, causes| validation::spec("spec", pod.get(Pod::SPEC), RESTART_POLICIES, causes),
    validate_manifest,
    validate_client,
    type_rules: rules::BY_TYPE,
    keep_omitted: scheduling::keep_priority,
    guards_metadata: changes_fixed_annotations,
    prepare,
    defaults: defaults::BY_TYPE,
    spec_defaults: defaults::complete_pod,
    check_immutable: immutable::check,
    check_change: ephemeral::check,
    admit,
    initialize_status: Some(initialize_status),
    columns: columns::COLUMNS,
    column_fields: columns::COLUMN_FIELDS,
    ..Strategy::DEFAULT
};

/// Returns the position of the template of pods in the objects of a built-in kind.
pub(crate) fn template_path(kind: &str) -> Option<&'static str> {
    match kind {
        "Deployment" | "StatefulSet" | "DaemonSet" | "ReplicaSet" | "ReplicationController" | "Job" => {
            Some("spec.template")
        }
        "CronJob" => Some("spec.jobTemplate.spec.template"),
        "PodTemplate" => Some("template"),
        _ => None,
    }
}

/// Returns the spec of a pod, or of the pods that are made from an object's template.
pub fn spec_in(object: &Document) -> Option<&Value> {
    match object.kind.as_str() {
        _ if object.is_custom() => None,
        "Pod" => Some(object.get(Pod::SPEC).json()),
        kind => Some(PodTemplateSpec::new(object.at(template_path(kind)?)).spec().json()),
    }
}

fn validate_manifest(pod: &Document, causes: &mut Causes) {
    spec_of_manifest("spec", pod.get(Pod::SPEC), false, causes);
    causes.own_labels(&pod.metadata);
    scheduling::gates(pod.get(Pod::SPEC), causes);
    wasm::validate_pod(pod, causes);
}

/// Checks the rules of a pod's spec that do not apply to the objects of plans; `path` is its position in the object.
pub(crate) fn spec_of_manifest(path: &str, spec: PodSpec<'_>, is_template: bool, causes: &mut Causes) {
    volumes::volumes(path, spec, causes);
    volumes::claims(path, spec, causes);
    containers::containers(path, spec, causes);
    resources::validate(path, spec, causes);
    ephemeral::validate(path, spec, is_template, causes);
    seccomp::validate(path, spec, causes);
    hosts::hostname_override(path, spec, causes);
    sysctls::sysctls(path, spec, causes);
    scheduling::tolerations(path, spec.tolerations(), causes);

    if let Some(class) = spec.runtime_class_name().filter(|class| !class.is_empty()) {
        causes.name(format_args!("{path}.runtimeClassName"), class);
    }
}

fn validate_client(_: Option<&Document>, pod: &Document, causes: &mut Causes) {
    let spec = pod.get(Pod::SPEC);
    let annotations = pod.metadata.annotations.iter().map(|(key, text)| (&**key, &**text));
    rules::annotations("metadata", annotations, spec, causes);

    if !spec.overhead().is_empty() && !spec.has(PodSpec::RUNTIME_CLASS_NAME) {
        causes.add("spec.overhead", "comes from the RuntimeClass, and the pod has none");
    }

    // A template may have such an image.
    for (place, container) in lists::declared_containers(spec) {
        let image = container.image();
        if image.trim() != image {
            causes.add(format_args!("spec.{place}.image"), "must not begin or end with a space");
        }
    }
}

fn prepare(request: &Request<'_>, pod: &mut Document) -> Result<(), ApiError> {
    if let Some(stored) = request.stored {
        label_keys::keep(stored, pod);
    }
    explicit::keep_tolerations(request, pod)
}

fn admit(request: &Request<'_>, pod: &mut Document) -> Result<(), ApiError> {
    let Request { key, state, .. } = *request;
    wasm::admit(request, pod)?;
    if let Some(stored) = request.stored {
        runtime_class::keep_handler(stored, pod);
        dormant::admit(request, pod)?;
        drop_shown_policy(stored, pod);
        return service_account::admit_update(key, stored, pod, state);
    }

    service_account::admit(key, pod, state)?;
    runtime_class::admit(key, pod, state)?;
    dormant::admit(request, pod)?;
    exclusive::admit(pod)?;
    label_keys::merge(pod);
    Ok(())
}

/// Takes back the annotation that `sampan get` derives from the status, so that its output can be written back.
fn drop_shown_policy(stored: &Document, pod: &mut Document) {
    let annotations = &mut pod.metadata.annotations;
    let given = annotations.get(POLICY_ANNOTATION);
    if given.is_some_and(|given| conditions::scheduled_by(stored.get(Pod::STATUS).json()) == Some(given.as_str())) {
        match stored.metadata.annotations.get(POLICY_ANNOTATION) {
            Some(before) => annotations.insert(POLICY_ANNOTATION.to_owned(), before.clone()),
            None => annotations.remove(POLICY_ANNOTATION),
        };
    }
}

/// Returns the refusal of a new pod, which may have no name yet.
fn forbidden(key: &Key, pod: &Document, why: &str) -> ApiError {
    let named = if key.name.is_empty() {
        key.sibling(&pod.metadata.generate_name)
    } else {
        key.clone()
    };
    ApiError::new(Reason::Forbidden, format!("{named} is forbidden: {why}"))
}

/// Returns true if an update changes an annotation that a pod keeps: its handler, or a setting of its Wasm containers.
fn changes_fixed_annotations(stored: &Object, next: &Object) -> bool {
    let [before, after] = [stored, next].map(|pod| pod.metadata.annotations.get(HANDLER_ANNOTATION));
    let changes_settings = || !wasm::settings(&stored.metadata).eq(wasm::settings(&next.metadata));
    (before.is_some() && before != after) || changes_settings()
}

/// Sets the status of a new pod that has passed admission. Clients read its QoS class before any node has reported.
fn initialize_status(key: &Key, pod: &mut Document, state: &Snapshot, now_ms: u64) {
    let ranges = Selection::within("limitranges", &key.namespace);
    // The state adds the defaults of LimitRanges when it applies the write, and reports the errors then.
    let with_defaults = state.list(&ranges).next().and_then(|_| {
        let mut pod = pod.to_object();
        would_admit(state, key, &mut pod, now_ms)
            .ok()
            .map(|()| Document::from(pod))
    });

    let spec = with_defaults.as_ref().unwrap_or(pod).get(Pod::SPEC);
    let class = QosClass::of_json(spec.json()).as_str();
    let status = PodStatus::builder().phase("Pending").qos_class(class);
    pod.set(Pod::STATUS.name, status.build());
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_spec_of_pods_is_found_in_built_in_kinds_only() {
        let template = json!({"template": {"spec": 1}});
        let found = |version: &str, kind: &str, field: &str, value: &Value| {
            let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": "a"}, field: value});
            spec_in(&Document::from_value(object).unwrap()).is_some_and(|spec| *spec == 1)
        };
        assert!(found("v1", "Pod", "spec", &json!(1)));
        assert!(found("v1", "PodTemplate", "template", &template["template"]));
        assert!(found("batch/v1", "Job", "spec", &template));
        assert!(found(
            "batch/v1",
            "CronJob",
            "spec",
            &json!({"jobTemplate": {"spec": template}})
        ));
        assert!(!found("example.com/v1", "Job", "spec", &template));
    }
}
