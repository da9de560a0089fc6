//! Lists objects as they were at an earlier revision, by undoing the changes that are kept for watches.
use sampan_api::{ApiError, Key, Object, Reason, Revision, Selection};
use sampan_state::Snapshot;
use std::{collections::BTreeMap, sync::Arc};

/// Checks that the state has reached a revision.
///
/// # Errors
/// `Timeout`, in the words by which Kubernetes' clients know this case.
pub fn check_reached(state: &Snapshot, revision: Revision) -> Result<(), ApiError> {
    if revision <= state.revision() {
        return Ok(());
    }
    let message = format!("Too large resource version: {revision}, current: {}", state.revision());
    Err(ApiError::new(Reason::Timeout, message))
}

/// Returns the selected objects of a revision.
///
/// # Errors
/// `Expired` if the changes since then are no longer kept.
pub fn list(
    state: &Snapshot,
    selection: &Selection,
    revision: Revision,
) -> Result<BTreeMap<Key, Arc<Object>>, ApiError> {
    let events = state.since(revision)?;
    let mut objects: BTreeMap<_, _> = state.list(selection).collect();
    for event in events.iter().rev().filter(|event| selection.matches_key(&event.key)) {
        match event
            .previous
            .as_ref()
            .filter(|previous| selection.matches(&event.key, previous))
        {
            Some(previous) => objects.insert(event.key.clone(), previous.clone()),
            None => objects.remove(&event.key),
        };
    }
    Ok(objects)
}
