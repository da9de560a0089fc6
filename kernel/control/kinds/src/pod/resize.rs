//! The subresource `resize`, which changes the CPU and memory of a pod and its containers by Kubernetes' rules.
//!
//! The state checks the new amounts against the quotas and the LimitRanges when it applies the write. The node defers a resize
//! until it has room.
use crate::{Causes, Document, FieldValue};
use sampan_api::{ApiError, Key, pod_model::qos::QosClass, quantity};
use sampan_state::Snapshot;
use serde_json::Value;

/// The lists whose containers can be resized.
const LISTS: [&str; 2] = ["containers", "initContainers"];

/// The fields of a container that a resize writes.
const FIELDS: [&str; 2] = ["resources", "resizePolicy"];

/// The resources whose amounts can change.
const RESOURCES: [&str; 2] = ["cpu", "memory"];

/// Returns a copy of `pod` with the resources of `sized`, and the [`FIELDS`] of its containers with the same names.
pub fn with_sizes(pod: &Document, sized: &Document) -> Document {
    let mut copy = pod.clone();
    copy.update("spec", |spec| {
        for list in LISTS {
            for container in spec.get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
                let given = sized["spec"][list]
                    .items()
                    .iter()
                    .find(|given| given["name"] == container["name"]);
                if let Some(given) = given {
                    copy_fields(given, container, &FIELDS);
                }
            }
        }
        copy_fields(&sized["spec"], spec, &["resources"]);
        *spec != pod["spec"]
    });
    copy
}

fn copy_fields(from: &Value, to: &mut Value, fields: &[&str]) {
    let Some(to) = to.as_object_mut() else { return };
    for &field in fields {
        match from.get(field) {
            Some(value) => to.insert(field.to_owned(), value.clone()),
            None => to.remove(field),
        };
    }
}

/// Returns the pod that a write of `given` to the subresource makes of `stored`. It ignores all of `given` but the sizes.
///
/// # Errors
/// `Invalid` if the two have different containers.
pub fn resized(stored: &Document, given: &Document) -> Result<Document, ApiError> {
    let mut causes = Causes::default();
    for list in LISTS {
        let [before, after] = [stored, given].map(|pod| pod["spec"][list].items());
        if before.len() != after.len() {
            causes.add(
                format!("spec.{list}"),
                format!("Forbidden: {list} may not be added or removed on resize"),
            );
            continue;
        }
        for at in (0..before.len()).filter(|at| before[*at]["name"] != after[*at]["name"]) {
            let message = format!("Forbidden: {list} may not be renamed or reordered on resize");
            causes.add(format!("spec.{list}[{at}].name"), message);
        }
    }
    causes.conclude(stored)?;
    Ok(with_sizes(stored, given))
}

/// Checks that a resize changes only CPU and memory, removes neither, and keeps the QoS class. Both pods have their defaults.
pub fn check(stored: &Document, next: &Document) -> Result<(), ApiError> {
    let (before, after, mut causes) = (&stored["spec"], &next["spec"], Causes::default());
    for list in LISTS {
        for ((at, old), new) in before[list].indexed().zip(after[list].items()) {
            let field = format!("spec.{list}[{at}].resources");
            check_resources(&field, &old["resources"], &new["resources"], &mut causes);
        }
    }
    check_resources("spec.resources", &before["resources"], &after["resources"], &mut causes);
    let (was, would_be) = (QosClass::of_json(before).as_str(), QosClass::of_json(after).as_str());
    if was != would_be {
        let message =
            format!("Pod QOS Class may not change as a result of resizing: it is {was}, and would be {would_be}");
        causes.add("spec", message);
    }
    causes.conclude(next)
}

/// Checks that the pod's node can ever grant a resize.
///
/// # Errors
/// `Forbidden` with the amounts.
pub fn admit(stored: &Document, next: &Document, state: &Snapshot) -> Result<(), ApiError> {
    let node_name = next["spec"]["nodeName"].text();
    let Some(node) = state.get(&Key::new("nodes", "", node_name)) else {
        return Ok(());
    };
    let (before, after) = (stored.to_object().field("spec")?, next.to_object().field("spec")?);
    let status = node.field_value("status");
    for name in ["cpu", "memory"] {
        let [held, wanted] = [&before, &after].map(|spec| quantity::pod_request(spec, name));
        let has = quantity::amount(name, status["allocatable"][name].text()).unsigned_abs();
        if wanted > held.max(has) {
            let why = format!(
                "node didn't have enough allocatable resources: {name}, requested: {wanted}, allocatable: {has}"
            );
            let key = Key::new("pods", &stored.metadata.namespace, &stored.metadata.name);
            return Err(super::forbidden(&key, next, &why));
        }
    }
    Ok(())
}

fn check_resources(field: &str, old: &Value, new: &Value, causes: &mut Causes) {
    for list in ["requests", "limits"] {
        let field = format!("{field}.{list}");
        let mut names = [old, new]
            .into_iter()
            .filter_map(|one| one[list].as_object())
            .flat_map(|list| list.keys());
        if names.any(|name| !RESOURCES.contains(&name.as_str()) && old[list][name] != new[list][name]) {
            causes.add(field, "Forbidden: only cpu and memory resources are mutable");
        } else if RESOURCES
            .iter()
            .any(|name| is_set(&old[list][name]) && !is_set(&new[list][name]))
        {
            causes.add(field, format!("Forbidden: resource {list} cannot be removed"));
        }
    }
}

/// Returns false for a quantity that is absent or zero.
fn is_set(value: &Value) -> bool {
    value
        .as_str()
        .is_some_and(|text| !matches!(quantity::millis(text), Ok(0)))
}
