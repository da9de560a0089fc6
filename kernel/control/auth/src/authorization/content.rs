//! The rights that depend on what a write changes.
use super::{escalation, node_restriction, workers};
use crate::pki::Identity;
use sampan_api::{
    ApiError, Key, Object, Operation, Write, pod_model::well_known::MAINTENANCES, storage, views::PersistentVolumeClaim,
};
use sampan_state::{Snapshot, merge_patch};
use serde_json::{Value, json};

/// Checks that a user may turn the stored object into the next one.
///
/// # Errors
/// `Forbidden`, with the reason; `Invalid` for another pod range; `NotFound` for a binding of a role that does not exist.
pub fn check_content(
    who: &Identity,
    key: &Key,
    stored: Option<&Object>,
    next: &Object,
    state: &Snapshot,
) -> Result<(), ApiError> {
    node_restriction::check(who, key, stored, next, state)?;
    workers::check(who, key, stored, next)?;
    escalation::check(who, key, stored, next, state)
}

/// As [`check_content`], for a write of a plan. A restricted user's change then commits only on the object that it was checked with.
///
/// # Errors
/// As [`check_content`].
pub fn check_planned(who: &Identity, write: &mut Write, state: &Snapshot) -> Result<(), ApiError> {
    let key = &write.key;
    let is_restricted =
        escalation::applies(who, key) || node_restriction::applies(who, write) || workers::applies(who, key);
    let is_of_stored_node = key.resource == "nodes" && state.get(key).is_some();
    if !is_restricted && !is_of_stored_node {
        return Ok(());
    }

    let merged = |patch: &Value| {
        let mut merged = state.require(key)?.to_value();
        merge_patch(&mut merged, patch);
        Object::from_value(&merged)
    };
    let has_shared_status = [storage::CLAIMS, MAINTENANCES].contains(&&*key.resource);
    let next = match &write.operation {
        // An agent tries this at each start, and then updates its Node.
        Operation::Create(_) if is_restricted && is_of_stored_node => return Err(ApiError::already_exists(key)),
        Operation::Create(object) => return check_content(who, key, None, object, state),
        Operation::Replace(object) => object.clone(),
        Operation::Merge(patch) => merged(patch)?,
        Operation::ReplaceStatus(object) if has_shared_status => object.clone(),
        Operation::MergeStatus(patch) if has_shared_status => {
            merged(&json!({"status": patch[PersistentVolumeClaim::STATUS]}))?
        }
        _ => return Ok(()),
    };

    let stored = state.require(key)?;
    if is_restricted {
        let found = stored.metadata.resource_version;
        let mut expected = [write.expect, next.metadata.resource_version].into_iter();
        if let Some(expect) = expected.find(|at| ![0, found].contains(at)) {
            return Err(ApiError::conflict(key, expect, found));
        }
        write.expect = found;
    }
    check_content(who, key, Some(&stored), &next, state)
}
