//! The subresource `resize`, which changes the CPU and memory of a pod and its containers by Kubernetes' rules.
//!
//! The state checks the new amounts against the quotas and the LimitRanges when it applies the write. The node defers a resize
//! until it has room.
use super::lists::{DECLARED, containers_in, items_mut, requests_and_limits};
use crate::{Causes, Document, FieldValue};
use sampan_api::{
    ApiError, Key,
    pod_model::qos::QosClass,
    quantity,
    views::{Container, Node, NodeStatus, Pod, PodSpec, ResourceRequirements},
};
use sampan_state::Snapshot;
use serde_json::Value;

/// The fields of a container that a resize writes.
const FIELDS: [&str; 2] = [Container::RESOURCES.name, Container::RESIZE_POLICY.name];

/// The resources whose amounts can change.
const RESOURCES: [&str; 2] = ["cpu", "memory"];

/// Returns a copy of `pod` with the resources of `sized`, and the [`FIELDS`] of its containers with the same names.
pub fn with_sizes(pod: &Document, sized: &Document) -> Document {
    let mut copy = pod.clone();
    copy.update(Pod::SPEC.name, |spec| {
        let sized = sized.get(Pod::SPEC).json();
        for list in DECLARED {
            for container in items_mut(spec, list) {
                let is_same = |given: &&Value| given[Container::NAME] == container[Container::NAME];
                if let Some(given) = sized[list].items().iter().find(is_same) {
                    copy_fields(given, container, &FIELDS);
                }
            }
        }

        copy_fields(sized, spec, &[PodSpec::RESOURCES.name]);
        spec != pod.get(Pod::SPEC).json()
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
    for list in DECLARED {
        let [before, after] = [stored, given].map(|pod| pod.get(Pod::SPEC).json()[list].items());
        if before.len() != after.len() {
            let message = format!("Forbidden: {list} may not be added or removed on resize");
            causes.add(format!("spec.{list}"), message);
            continue;
        }

        for at in (0..before.len()).filter(|at| before[*at][Container::NAME] != after[*at][Container::NAME]) {
            let message = format!("Forbidden: {list} may not be renamed or reordered on resize");
            causes.add(format!("spec.{list}[{at}].name"), message);
        }
    }
    causes.conclude(stored)?;

    Ok(with_sizes(stored, given))
}

/// Checks that a resize changes only CPU and memory, removes neither, and keeps the QoS class. Both pods have their defaults.
pub fn check(stored: &Document, next: &Document) -> Result<(), ApiError> {
    let before = stored.get(Pod::SPEC);
    let after = next.get(Pod::SPEC);
    let mut causes = Causes::default();

    for list in [PodSpec::CONTAINERS, PodSpec::INIT_CONTAINERS] {
        for ((place, old), (_, new)) in containers_in(before, list).zip(containers_in(after, list)) {
            let field = format!("spec.{place}.resources");
            check_resources(&field, old.resources(), new.resources(), &mut causes);
        }
    }
    check_resources("spec.resources", before.resources(), after.resources(), &mut causes);

    let was = QosClass::of_json(before.json()).as_str();
    let would_be = QosClass::of_json(after.json()).as_str();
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
    let node_name = next.get(Pod::SPEC).node_name();
    let Some(node) = state.get(&Key::new("nodes", "", node_name)) else {
        return Ok(());
    };
    let status = node.field_value(Node::STATUS.name);
    let allocatable = NodeStatus::new(&status).allocatable();

    let before = stored.to_object().field(Pod::SPEC.name)?;
    let after = next.to_object().field(Pod::SPEC.name)?;
    for name in RESOURCES {
        let [held, wanted] = [&before, &after].map(|spec| quantity::pod_request(spec, name));
        let has = quantity::amount(name, allocatable.json()[name].text()).unsigned_abs();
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

fn check_resources(field: &str, old: ResourceRequirements<'_>, new: ResourceRequirements<'_>, causes: &mut Causes) {
    for ((list, old), (_, new)) in requests_and_limits(old).into_iter().zip(requests_and_limits(new)) {
        let field = format!("{field}.{list}");
        let is_changed = |name: &str| old.json()[name] != new.json()[name];
        let is_removed = |name: &str| old.get(name).is_some_and(is_set) && !new.get(name).is_some_and(is_set);

        let mut names = old.keys().chain(new.keys());
        if names.any(|name| !RESOURCES.contains(&name) && is_changed(name)) {
            causes.add(field, "Forbidden: only cpu and memory resources are mutable");
        } else if RESOURCES.into_iter().any(is_removed) {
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
