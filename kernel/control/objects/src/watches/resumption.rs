//! Resumes a watch by the digest of its client's objects, also where the history does not reach back to its revision.
//!
//! An object's own revision tells whether it has changed. Only creations and deletions leave no trace, and the digest proves
//! that the client has missed none before the history begins.
//!
//! Keeps the invariant S5 of `docs/internals/state.md`.
use super::{
    filter::{Audience, Change, Filter},
    item::Items,
    start::Start,
};
use sampan_api::{ApiError, Key, Object, Reason, Revision, Selection, uid_digest::UidDigest};
use sampan_state::{Event, EventKind};
use std::{collections::BTreeMap, sync::Arc};

/// Most revisions between a client's and the history. A restore takes objects back to older revisions, which no digest shows.
/// It skips more than these, also beyond another restore of a second earlier.
pub const MAX_UNKNOWN_REVISIONS: u64 = 500_000;

/// The selected objects that may differ from the client's: as the history first has them, and as they are now.
type Differences = BTreeMap<Key, [Option<Arc<Object>>; 2]>;

/// Returns the changes that lead from a client's objects to those of `start`, as one revision.
///
/// # Errors
/// `Expired` if the client must list.
pub fn changes(
    filter: &Filter,
    start: &Start,
    from: Revision,
    digest: UidDigest,
    items: &Items,
) -> Result<Arc<[Arc<Change>]>, ApiError> {
    // The client may lack the state on which a patch builds.
    let filter = Filter {
        patches: false,
        ..filter.clone()
    };

    let mut changes = Vec::new();
    let revision = start.state.revision();
    for (key, [before, after]) in differences(&filter.selection, start, from, digest)? {
        let change = |kind, previous, object| {
            let key = key.clone();
            filter.change(
                &Arc::new(Event {
                    kind,
                    revision,
                    key,
                    object,
                    previous,
                    cause: Default::default(),
                }),
                items,
            )
        };

        match (before, after) {
            (Some(before), Some(after)) if before.metadata.uid == after.metadata.uid => {
                let is_known = before.metadata.resource_version <= from;
                changes.extend(change(EventKind::Modified, Some(before), after).map(|change| Change {
                    audience: if is_known { change.audience } else { Audience::All },
                    ..change
                }));
            }
            (before, after) => {
                if let Some(last) = before {
                    let mut deleted = Object::clone(&last);
                    deleted.metadata.resource_version = revision;
                    changes.extend(change(EventKind::Deleted, Some(last), Arc::new(deleted)));
                }
                changes.extend(after.and_then(|new| change(EventKind::Added, None, new)));
            }
        }
    }

    changes.retain(|change: &Change| change.audience != Audience::Nobody);
    Ok(changes.into_iter().map(Arc::new).collect())
}

fn differences(
    selection: &Selection,
    start: &Start,
    from: Revision,
    digest: UidDigest,
) -> Result<Differences, ApiError> {
    let expired = || {
        ApiError::new(
            Reason::Expired,
            format!("the changes after revision {from} are no longer known: list again"),
        )
    };
    let oldest = from.max(start.state.compacted());
    if oldest - from > MAX_UNKNOWN_REVISIONS {
        return Err(expired());
    }

    let mut differences = Differences::new();
    let mut expected = UidDigest::default();
    for (key, object) in start.list(selection) {
        if object.metadata.resource_version > from {
            differences.insert(key, [Some(object.clone()), Some(object)]);
        } else {
            expected.add(&object.metadata.uid);
        }
    }
    // Most watches have missed nothing, and need not read the history.
    if differences.is_empty() && expected == digest {
        return Ok(differences);
    }

    let events = start.state.since(oldest)?;
    for event in events.iter().rev().filter(|event| selection.matches_key(&event.key)) {
        let before = event
            .previous
            .as_ref()
            .filter(|object| selection.matches(&event.key, object));
        if let Some(known) = differences.get_mut(&event.key) {
            known[0] = before.cloned();
        } else if before.is_some() {
            differences.insert(event.key.clone(), [before.cloned(), None]);
        }
    }

    let earlier = differences.values().filter_map(|[before, _]| before.as_ref());
    earlier.for_each(|object| expected.add(&object.metadata.uid));
    if expected == digest {
        Ok(differences)
    } else {
        Err(expired())
    }
}
