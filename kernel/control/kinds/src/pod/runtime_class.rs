//! Admission of pods by their RuntimeClass: a new pod gets its handler, overhead, node selector and tolerations.
use crate::{Document, FieldValue};
use sampan_api::{
    ApiError, Key, quantity,
    runtime_class::{HANDLER_ANNOTATION, RESOURCE},
};
use sampan_state::Snapshot;
use serde_json::Value;
use std::collections::BTreeMap;

/// Completes a new pod. A second call changes nothing.
///
/// # Errors
/// `Forbidden`, in Kubernetes' words, if the class is missing or the pod contradicts it.
pub fn admit(key: &Key, pod: &mut Document, state: &Snapshot) -> Result<(), ApiError> {
    // The spec of most pods is not parsed.
    if !pod.may_mention("spec", "runtimeClassName") {
        return Ok(());
    }
    let Some(name) = pod["spec"]["runtimeClassName"].as_str().filter(|name| !name.is_empty()) else {
        return Ok(());
    };
    let forbidden = |why: &str| super::forbidden(key, pod, why);
    let class = state.get(&Key::new(RESOURCE, "", name));
    let class = class.ok_or_else(|| forbidden(&format!("pod rejected: RuntimeClass \"{name}\" not found")))?;
    let (class, mut spec) = (Document::from(&*class), pod["spec"].clone());
    set_overhead(&mut spec, &class["overhead"]["podFixed"], forbidden)?;
    add_scheduling(&mut spec, &class["scheduling"], forbidden)?;
    pod.set("spec", spec);
    let handler = class["handler"].text().to_owned();
    pod.metadata.annotations.insert(HANDLER_ANNOTATION.to_owned(), handler);
    Ok(())
}

/// Warns of a workload whose template names a RuntimeClass that does not exist.
pub fn missing_class_warning(object: &Document, state: &Snapshot) -> Option<String> {
    if object.kind == "Pod" {
        return None;
    }
    let name = super::spec_in(object)?["runtimeClassName"].text();
    let is_missing = !name.is_empty() && state.get(&Key::new(RESOURCE, "", name)).is_none();
    is_missing.then(|| {
        format!("the RuntimeClass \"{name}\" does not exist, so no pod can be created: see `sampan get runtimeclasses`")
    })
}

fn set_overhead(spec: &mut Value, fixed: &Value, forbidden: impl Fn(&str) -> ApiError) -> Result<(), ApiError> {
    let amounts = |map: &Value| {
        let entries = map.entries();
        let amount = |value: &Value| value.as_str().and_then(|text| quantity::millis(text).ok());
        BTreeMap::from_iter(entries.map(|(name, value)| (name.clone(), amount(value))))
    };
    let (given, wanted) = (amounts(&spec["overhead"]), amounts(fixed));
    if !given.is_empty() && given != wanted {
        return Err(forbidden(
            "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead",
        ));
    }
    if !wanted.is_empty() {
        spec["overhead"] = fixed.clone();
    }
    Ok(())
}

fn add_scheduling(spec: &mut Value, scheduling: &Value, forbidden: impl Fn(&str) -> ApiError) -> Result<(), ApiError> {
    for (label, value) in scheduling["nodeSelector"].entries() {
        let own = &mut spec["nodeSelector"][label];
        if !own.is_null() && *own != *value {
            return Err(forbidden(&format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{label}] = {value}; pod.spec.nodeSelector[{label}] = {own}"
            )));
        }
        *own = value.clone();
    }
    for toleration in scheduling["tolerations"].items() {
        match &mut spec["tolerations"] {
            Value::Array(own) if own.contains(toleration) => {}
            Value::Array(own) => own.push(toleration.clone()),
            none => *none = Value::Array(vec![toleration.clone()]),
        }
    }
    Ok(())
}

/// Keeps the handler of a pod through an update.
pub fn keep_handler(stored: &Document, next: &mut Document) {
    if let Some(handler) = stored.metadata.annotations.get(HANDLER_ANNOTATION) {
        let annotations = &mut next.metadata.annotations;
        annotations.insert(HANDLER_ANNOTATION.to_owned(), handler.clone());
    }
}
