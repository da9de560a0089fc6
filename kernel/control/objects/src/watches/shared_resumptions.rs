//! Shares a resumption among nodes. Those of a lost server have the same objects, and each would read all of them and the history.
use super::{
    filter::{Change, Filter},
    start::Start,
};
use parking_lot::Mutex;
use sampan_api::{ApiError, Revision};
use sampan_state::Event;
use std::{collections::HashMap, sync::Arc};

/// Revisions for which a difference is used again, with the events since.
const MAX_AGE: Revision = 256;

/// The cache is emptied beyond either limit.
const MAX_ENTRIES: usize = 1024;
const MAX_BYTES: usize = 128 << 20;

type Changes = Arc<[Arc<Change>]>;

#[derive(Clone)]
struct Difference {
    /// Held so that no other filter gets its address.
    _filter: Arc<Filter>,
    /// The revision to which the changes lead.
    revision: Revision,
    changes: Changes,
    bytes: usize,
}

/// Differences by the address of their filter, and the client's revision and digest.
#[derive(Default)]
pub struct SharedResumptions(Mutex<HashMap<(usize, Revision, u64), Difference>>);

impl SharedResumptions {
    /// Returns a difference, and the events that lead from it to `start`.
    ///
    /// # Errors
    /// Those of `compute`, which returns the difference to `start`.
    pub fn get(
        &self,
        start: &Start,
        from: Revision,
        digest: u64,
        compute: impl FnOnce() -> Result<Changes, ApiError>,
    ) -> Result<(Changes, Vec<Arc<Event>>), ApiError> {
        let state = &start.state;
        let revision = start.state.revision();
        let is_costly = |filter: &Arc<Filter>| {
            filter.selection.namespace.is_empty() && state.changed_at(&filter.selection.resource) > 0
        };
        let Some(filter) = start.shared.clone().filter(is_costly) else {
            return Ok((compute()?, Vec::new()));
        };

        let key = (Arc::as_ptr(&filter).addr(), from, digest);
        let known = self.0.lock().get(&key).cloned();
        if let Some(known) = known
            && (known.revision..=known.revision + MAX_AGE).contains(&revision)
            && let Ok(events) = state.since(known.revision)
        {
            return Ok((known.changes, events));
        }

        let changes = compute()?;
        let difference = Difference {
            _filter: filter,
            revision,
            bytes: changes.iter().map(|change| change.item.bytes).sum(),
            changes: changes.clone(),
        };

        let mut all = self.0.lock();
        if all.len() >= MAX_ENTRIES || all.values().map(|one| one.bytes).sum::<usize>() > MAX_BYTES {
            all.clear();
        }
        all.insert(key, difference);
        Ok((changes, Vec::new()))
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }
}
