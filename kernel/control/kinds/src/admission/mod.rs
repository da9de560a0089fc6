//! The built-in admission of a write of any kind. It calls the steps of the kind's strategy in their order.
mod planned_pods;
mod stored_form;
#[cfg(test)]
mod tests;

pub use planned_pods::admit_planned_pod;
pub use stored_form::{keep_stored_form, normalize_values};

use crate::{Causes, Document, Request, Strategy, constraints, go_types, pod, schema, table, validate};
use sampan_api::{
    ApiError, DEFAULT_NAMESPACE, Key, KindInfo, Object, kinds,
    plan::Propagation,
    views::{Deployment, DeploymentSpec},
};
use sampan_state::{Snapshot, features};
use serde_json::Value;

/// Returns the strategy of an object. A custom kind may have the name of a built-in one.
fn strategy_of(document: &Document) -> &'static Strategy {
    table::of(if document.is_custom() { "" } else { &document.kind })
}

/// Gives a manifest its namespace, and returns its key.
///
/// # Errors
/// As [`Document::kind_info`].
pub fn assign_key(document: &mut Document, default_namespace: &str) -> Result<Key, ApiError> {
    let kind = document.kind_info()?;
    let metadata = &mut document.metadata;
    match (kind.namespaced, metadata.namespace.as_str(), default_namespace) {
        (false, ..) => metadata.namespace.clear(),
        (true, "", "") => DEFAULT_NAMESPACE.clone_into(&mut metadata.namespace),
        (true, "", namespace) => namespace.clone_into(&mut metadata.namespace),
        _ => {}
    }
    Ok(Key::new(kind.resource, &metadata.namespace, &metadata.name))
}

/// Gives a manifest the one form in which it is stored. [`check`] adds the defaults of fields later.
pub fn normalize(document: &mut Document) {
    (strategy_of(document).normalize)(document);
}

/// Converts a JSON value, and normalizes it like a manifest.
///
/// # Errors
/// As [`Document::from_value`].
pub fn document_of(value: Value) -> Result<Document, ApiError> {
    let mut document = Document::from_value(value)?;
    normalize(&mut document);
    Ok(document)
}

/// Prepares a manifest for creation: resets the fields that only the cluster sets.
pub fn prepare_creation(document: &mut Document) {
    document.metadata.managed_fields.clear();
    document.metadata.deletion_timestamp = None;
    document.metadata.deletion_grace_period_seconds = None;
    // Without the subresource, the status of a custom object is a field like any other.
    if !document.is_custom() {
        let strategy = table::of(&document.kind);
        if !strategy.is_registered_by_agent {
            document.remove("status");
        }
        (strategy.prepare_creation)(document);
    }
}

/// Completes and validates an object of a built-in kind before it is written. A new one must have passed [`validate`].
/// `in_server` applies the rules that need more than the state, such as a compiler of expressions.
///
/// # Errors
/// As [`validate::update`] and [`features::admits`]; `Invalid` for immutable fields; the refusals of the kind's strategy.
pub fn check(
    request: &Request<'_>,
    next: &mut Document,
    in_server: impl FnOnce(&mut Object) -> Result<(), ApiError>,
) -> Result<(), ApiError> {
    let Request { key, stored, state, .. } = *request;
    let strategy = table::of_resource(&key.resource);
    features::admits(state, &key.resource)?;
    (strategy.prepare)(request, next)?;

    let is_changed = stored.is_none_or(|stored| stored.differs_from(next));
    let mut completed = None;
    if is_changed {
        let given = (stored.is_none() && has_incomplete_deployment(key, next, state)).then(|| next.clone());
        schema::set_defaults(next);
        if let Some(given) = given.filter(|_| strategy.rolls_out_template) {
            keep_template(&given, &next.clone(), next);
        }
        completed = stored.map(with_defaults);
        if let Some(completed) = &mut completed {
            go_types::align_document(completed, next);
        }
    }

    // An object of an older server may lack its defaults or have explicit zeros, which is no change.
    let before = completed.as_ref().or(stored);
    if let Some(before) = before {
        check_identity(key, before, next)?;
        next.check_bounds()?;
        validate::update(before, next)?;
        if is_changed {
            check_immutable(before, next)?;
        }
    }
    (strategy.check_change)(&request.against(before), next)?;
    if let (Some(stored), Some(completed), true) = (stored, &completed, strategy.rolls_out_template) {
        keep_template(stored, completed, next);
    }

    // The server's rules take text, so they run on the final fields. Their errors come first.
    let admitted = (strategy.admit)(request, next);
    next.edit_object(in_server).and(admitted)
}

/// Checks that an update keeps the kind and the name.
fn check_identity(key: &Key, before: &Document, next: &Document) -> Result<(), ApiError> {
    if (&before.api_version, &before.kind) != (&next.api_version, &next.kind) {
        let message = format!(
            "{key} is a {} {}: apiVersion and kind are immutable",
            before.api_version, before.kind
        );
        return Err(ApiError::bad_request(message));
    }

    if !next.metadata.name.is_empty() && next.metadata.name != before.metadata.name {
        let message = format!("the name of {key} is immutable: create an object with the new name");
        return Err(ApiError::bad_request(message));
    }
    Ok(())
}

/// Checks an update of a plan that changes only the metadata. Only errors that the stored object does not have are reported.
///
/// # Errors
/// As [`check`].
pub fn check_metadata(request: &Request<'_>, stored: &Object, next: &Object) -> Result<(), ApiError> {
    // A controller changes the owners or finalizers of thousands of pods at once, and no rule of pods is about both their
    // metadata and their fields.
    if next.kind == "Pod" {
        return validate::metadata_update(stored, next);
    }

    let stored = Document::from(stored);
    let mut next = Document::from(next);
    validate::update(&stored, &next)?;
    // The metadata of volumes and snapshots says where their data is.
    if matches!(stored.kind.as_str(), "PersistentVolume" | "VolumeSnapshot") {
        (table::of(&stored.kind).admit)(&request.against(Some(&stored)), &mut next)?;
    }
    Ok(())
}

fn with_defaults(document: &Document) -> Document {
    let mut completed = document.clone();
    schema::set_defaults(&mut completed);
    completed
}

fn check_immutable(stored: &Document, next: &Document) -> Result<(), ApiError> {
    let strategy = table::of(&stored.kind);
    let mut causes = Causes::default();
    (strategy.check_immutable)(stored, next, &mut causes);
    constraints::check_change(stored, next, &mut causes);
    causes.conclude(stored)
}

/// Returns whether a new object belongs to a Deployment whose template lacks its defaults.
fn has_incomplete_deployment(key: &Key, object: &Document, state: &Snapshot) -> bool {
    let owner = object.metadata.controller().filter(|owner| owner.kind == "Deployment");
    let deployment = owner.and_then(|owner| state.get(&Key::new("deployments.apps", &key.namespace, &owner.name)));
    let deployment = deployment.map(|deployment| Document::from(&*deployment));
    deployment.is_some_and(|deployment| template(&deployment) != template(&with_defaults(&deployment)))
}

fn template(workload: &Document) -> &Value {
    workload.get(Deployment::SPEC).template().json()
}

/// Keeps the form of a template that only lacked its defaults, or has another spelling: the controller of a workload would take
/// the completed one for another, and replace all pods. `completed` is the stored object with its defaults. A new ReplicaSet
/// keeps the form that its Deployment has.
fn keep_template(stored: &Document, completed: &Document, next: &mut Document) {
    if !stored.has_same(completed, "spec") && template(next) == template(completed) {
        next.set_in_spec(DeploymentSpec::TEMPLATE.name, template(stored).clone());
    }
}

/// Validates a write to the subresource `resize` of a pod. Returns `stored` with the resize applied: [`check`] compares `next`
/// with that pod, so it sees no change of resources.
///
/// # Errors
/// `Invalid`, with each field that a resize may not change in this way; `Forbidden` if the node is too small.
pub fn check_resize(stored: &Document, next: &mut Document, state: &Snapshot) -> Result<Document, ApiError> {
    validate::update(stored, next)?;
    schema::set_defaults(next);
    pod::resize::check(&with_defaults(stored), next)?;
    pod::resize::admit(stored, next, state)?;
    Ok(pod::resize::with_sizes(stored, next))
}

/// Returns a warning if an admitted object will not have the effect that it has in Kubernetes.
pub fn warning(document: &Document) -> Option<String> {
    (strategy_of(document).lacks_effect)(document)
}

/// Checks that an object may be deleted in this way.
///
/// # Errors
/// `Forbidden` for objects that the cluster needs; `BadRequest` if the object would never go.
pub fn check_deletion(key: &Key, propagation: Propagation) -> Result<(), ApiError> {
    // The garbage collector would have to remove a finalizer, but controllers cannot write these objects.
    let governs = kinds::of_resource(&key.resource).is_some_and(KindInfo::governs_cluster);
    if governs && propagation != Propagation::Background {
        let message = format!("{key} can only be deleted with --cascade=background");
        return Err(ApiError::bad_request(message));
    }
    (table::of_resource(&key.resource).check_deletion)(key)
}
