//! The finalizers and the phase of namespaces.
//!
//! The state waits for `metadata.finalizers` alone. So a namespace has the finalizer `kubernetes` there, too, and the garbage
//! collector removes it once the namespace is empty and `spec.finalizers` has no others.
use super::{admission::NAMESPACE_FINALIZER, subresources::set_in_spec};
use crate::features::{self, Feature};
use sampan_api::{ApiError, Key, Object, Operation, Write};
use sampan_state::Snapshot;
use serde_json::{Value, json};

fn finalizers(namespace: &Object) -> Vec<Value> {
    let spec = namespace.field_value("spec");
    spec["finalizers"].as_array().cloned().unwrap_or_default()
}

fn set_finalizers(namespace: &mut Object, finalizers: Vec<Value>) {
    let value = Some(finalizers).filter(|finalizers| !finalizers.is_empty());
    set_in_spec(namespace, "finalizers", value.into());
}

/// Gives a new namespace its finalizer and its phase.
pub fn as_new(namespace: &mut Object) {
    let held = &mut namespace.metadata.finalizers;
    if !held.iter().any(|known| known == NAMESPACE_FINALIZER) {
        held.push(NAMESPACE_FINALIZER.to_owned());
    }
    let mut given = finalizers(namespace);
    if !given.contains(&NAMESPACE_FINALIZER.into()) {
        given.push(NAMESPACE_FINALIZER.into());
    }
    set_finalizers(namespace, given);
    namespace.set_field("status", &json!({"phase": "Active"}));
}

/// Checks that the garbage collector of every server waits for the finalizers of a namespace.
pub fn check(namespace: &Object, state: &Snapshot) -> Result<(), ApiError> {
    if finalizers(namespace).iter().all(|known| known == NAMESPACE_FINALIZER) {
        return Ok(());
    }
    features::require(state, Feature::NamespaceFinalizers)
}

/// Undoes a change of `spec.finalizers`, which only the subresource `finalize` may make.
pub fn keep_finalizers(stored: &Object, next: &mut Object) {
    set_finalizers(next, finalizers(stored));
}

/// Takes the finalizers of a write to the subresource `finalize`. Without any, a deleted namespace goes even if it is not empty.
pub fn finalize(namespace: &mut Object, given: &Object) {
    let (had, kept) = (finalizers(namespace), finalizers(given));
    // A namespace of an older server lacks `kubernetes` in its spec, and still waits for its objects.
    let waits_for_others_only = !had.is_empty() && !had.contains(&NAMESPACE_FINALIZER.into());
    if kept.is_empty() && !waits_for_others_only && namespace.metadata.deletion_timestamp.is_some() {
        namespace
            .metadata
            .finalizers
            .retain(|known| known != NAMESPACE_FINALIZER);
    }
    set_finalizers(namespace, kept);
}

/// Returns the write that goes with a deletion, if the key is a namespace's.
pub fn terminating(key: &Key) -> Option<Write> {
    let status = || Operation::MergeStatus(json!({"status": {"phase": "Terminating"}}));
    (key.resource == "namespaces").then(|| Write::new(key.clone(), status()))
}
