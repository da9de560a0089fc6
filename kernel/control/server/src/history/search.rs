//! Searches the records of the journal, the newest first.
use super::{folder::Files, namespaces::Tenancies, retention};
use sampan_api::{
    Key,
    rpc::{HistoryRecord, HistoryResponse, Period, history_request::About},
};
use sampan_state::Snapshot;
use std::collections::HashSet;

/// A record, with what only the records around it tell.
pub struct Entry {
    pub key: Key,
    pub record: HistoryRecord,
    /// True if the object's namespace is gone, or if today's of that name has other tenants.
    pub is_of_earlier_namespace: bool,
}

impl Entry {
    /// Returns the key for the check of a reader's rights. A role in today's namespace gives no right to what its former tenants
    /// have written.
    pub fn guarded_key(&self) -> Key {
        if self.is_of_earlier_namespace {
            Key::new(&self.key.resource, "", &self.key.name)
        } else {
            self.key.clone()
        }
    }
}

/// Passes on each wanted record up to the state's revision, the newest first. Returns a response with the journal's reach and gaps.
pub fn scan(
    files: Files,
    state: &Snapshot,
    is_wanted: &dyn Fn(&HistoryRecord) -> bool,
    visit: &mut dyn FnMut(Entry),
) -> HistoryResponse {
    let mut response = HistoryResponse::default();
    let mut tenancies = Tenancies::default();
    let mut next = None;
    // The newest come first, so the start of a namespace is known before the records that precede it.
    for batch in files.batches() {
        let period = batch.period.unwrap_or_default();
        response.since_ms = period.from_ms;
        if let Some((after, to_ms)) = next.replace((batch.after, period.from_ms))
            && batch.revision < after
        {
            let from_ms = period.to_ms;
            response.gaps.push(Period { from_ms, to_ms });
            tenancies.note_gap();
        }

        for record in batch.records.into_iter().rev() {
            tenancies.note(&record, state);
            // A later record may be from a later namespace.
            let is_visited = record.revision <= state.revision() && is_wanted(&record);
            if let Some(key) = record.key.as_ref().filter(|_| is_visited).map(Key::from) {
                visit(Entry {
                    is_of_earlier_namespace: tenancies.precedes(&record, &key.namespace, state),
                    key,
                    record,
                });
            }
        }
    }
    response.gaps.reverse();
    response
}

pub struct Query<'a> {
    pub about: &'a About,
    pub limit: usize,
    /// The state that the reader's rights are from.
    pub state: &'a Snapshot,
    pub now_ms: u64,
    pub is_readable: &'a dyn Fn(&Key) -> bool,
}

impl Query<'_> {
    fn is_about(&self, record: &HistoryRecord) -> bool {
        match self.about {
            About::Key(key) => record.key.as_ref() == Some(key),
            About::Plugin(name) => record.origin.as_ref().is_some_and(|origin| origin.plugin == *name),
            About::DeletedIn(namespace) => {
                let is_within = |key: &sampan_api::rpc::Key| namespace.is_empty() || key.namespace == *namespace;
                retention::is_deletion(record) && record.kept && record.key.as_ref().is_some_and(is_within)
            }
        }
    }

    pub fn answer(&self, files: Files) -> HistoryResponse {
        let mut records = Vec::new();
        let mut has_more = false;
        let mut listed = HashSet::new();
        let mut visit = |mut entry: Entry| {
            if has_more || !(self.is_readable)(&entry.guarded_key()) {
                return;
            }
            if matches!(self.about, About::DeletedIn(_)) {
                let live = self.state.get(&entry.key);
                let exists_again = live.is_some_and(|live| live.metadata.uid != entry.record.uid);
                if exists_again || !listed.insert(entry.key) {
                    return;
                }
            }
            entry.record.kept &= !retention::has_expired(&entry.record, self.now_ms);
            has_more = records.len() == self.limit;
            records.extend((!has_more).then_some(entry.record));
        };

        let response = scan(files, self.state, &|record| self.is_about(record), &mut visit);
        records.reverse();
        HistoryResponse {
            records,
            has_more,
            ..response
        }
    }
}
