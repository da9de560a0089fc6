//! Admission of pods by their RuntimeClass: a new pod gets its handler, overhead, node selector and tolerations.
use crate::{Document, FieldValue};
use sampan_api::{
    ApiError, Key, quantity,
    runtime_class::{HANDLER_ANNOTATION, RESOURCE},
    views::{Map, Pod, PodSpec, RuntimeClass, Scheduling},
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
    if !pod.may_mention(Pod::SPEC.name, PodSpec::RUNTIME_CLASS_NAME.name) {
        return Ok(());
    }
    let given = pod.get(Pod::SPEC);
    let Some(name) = given.runtime_class_name().filter(|name| !name.is_empty()) else {
        return Ok(());
    };

    let forbidden = |why: &str| super::forbidden(key, pod, why);
    let class = state.get(&Key::new(RESOURCE, "", name));
    let class = class.ok_or_else(|| forbidden(&format!("pod rejected: RuntimeClass \"{name}\" not found")))?;
    let class = Document::from(&*class);

    let mut spec = given.json().clone();
    set_overhead(&mut spec, class.get(RuntimeClass::OVERHEAD).pod_fixed(), forbidden)?;
    add_scheduling(&mut spec, class.get(RuntimeClass::SCHEDULING), forbidden)?;
    pod.set(Pod::SPEC.name, spec);

    let handler = class.get(RuntimeClass::HANDLER).to_owned();
    pod.metadata.annotations.insert(HANDLER_ANNOTATION.to_owned(), handler);
    Ok(())
}

/// Warns of a workload whose template names a RuntimeClass that does not exist.
pub fn missing_class_warning(object: &Document, state: &Snapshot) -> Option<String> {
    if object.kind == "Pod" {
        return None;
    }

    let name = PodSpec::new(super::spec_in(object)?).runtime_class_name()?;
    let is_missing = !name.is_empty() && state.get(&Key::new(RESOURCE, "", name)).is_none();
    is_missing.then(|| {
        format!("the RuntimeClass \"{name}\" does not exist, so no pod can be created: see `sampan get runtimeclasses`")
    })
}

fn set_overhead<'a>(
    spec: &mut Value,
    fixed: Map<'a, &'a Value>,
    forbidden: impl Fn(&str) -> ApiError,
) -> Result<(), ApiError> {
    let given = amounts(PodSpec::new(spec).overhead());
    if !given.is_empty() && given != amounts(fixed) {
        let why = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";
        return Err(forbidden(why));
    }

    if !fixed.is_empty() {
        spec[PodSpec::OVERHEAD] = fixed.json().clone();
    }
    Ok(())
}

/// Returns the quantities in thousandths, so that their spelling does not count.
fn amounts<'a>(quantities: Map<'a, &'a Value>) -> BTreeMap<&'a str, Option<i64>> {
    let millis = |value: &Value| quantity::millis(value.as_str()?).ok();
    quantities.iter().map(|(name, value)| (name, millis(value))).collect()
}

fn add_scheduling(
    spec: &mut Value,
    scheduling: Scheduling<'_>,
    forbidden: impl Fn(&str) -> ApiError,
) -> Result<(), ApiError> {
    for (label, value) in scheduling.node_selector().json().entries() {
        let own = &mut spec[PodSpec::NODE_SELECTOR][label];
        if !own.is_null() && *own != *value {
            return Err(forbidden(&format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{label}] = {value}; pod.spec.nodeSelector[{label}] = {own}"
            )));
        }
        *own = value.clone();
    }

    for toleration in scheduling.tolerations().as_slice() {
        match &mut spec[PodSpec::TOLERATIONS] {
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
