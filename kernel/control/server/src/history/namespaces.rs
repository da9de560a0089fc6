//! Tells the records of today's namespaces from those of earlier namespaces with the same names, which had other tenants. A
//! namespace that an undo has restored continues the deleted one.
use sampan_api::{
    Key, Revision,
    rpc::{HistoryRecord, history_record::Action},
};
use sampan_state::Snapshot;
use std::collections::HashMap;

const NAMESPACES: &str = "namespaces";

/// What the records so far say about today's namespace of a name.
struct Tenancy {
    /// The uid of today's namespace, or of the deleted one that it continues.
    uid: String,
    /// The first revision that it can have; `None` until a record tells.
    start: Option<Revision>,
    /// True if the records have reached a deleted namespace that today's continues.
    is_continued: bool,
}

#[derive(Default)]
pub struct Tenancies(HashMap<String, Tenancy>);

impl Tenancies {
    /// Takes the records of a journal, the newest first.
    pub fn note(&mut self, record: &HistoryRecord, state: &Snapshot) {
        let Some(key) = record.key.as_ref().filter(|key| key.resource == NAMESPACES) else {
            return;
        };
        let Some(current) = state.get(&key.into()) else {
            return;
        };
        let tenancy = self.0.entry(key.name.clone()).or_insert_with(|| Tenancy {
            uid: current.metadata.uid.clone(),
            start: None,
            is_continued: false,
        });

        let is_own = record.uid == tenancy.uid;
        match record.action() {
            Action::Created => {
                tenancy.start.get_or_insert(record.revision);
                if let Some(origin) = record.origin.as_ref().filter(|_| is_own) {
                    tenancy.uid.clone_from(&origin.restores);
                }
            }
            Action::Deleted if is_own && record.uid != current.metadata.uid => {
                (tenancy.start, tenancy.is_continued) = (None, true);
            }
            Action::Deleted => {
                tenancy.start.get_or_insert(record.revision + 1);
            }
            _ => {}
        }
    }

    /// A deleted namespace may have begun within a gap, and no time of its creation is known.
    pub fn note_gap(&mut self) {
        for tenancy in self.0.values_mut().filter(|tenancy| tenancy.is_continued) {
            tenancy.start.get_or_insert(Revision::MAX);
        }
    }

    /// Returns whether a record is older than today's namespace of its object. The time of the creation is exact only to a
    /// second, but decides where the journal has a gap.
    pub fn precedes(&self, record: &HistoryRecord, namespace: &str, state: &Snapshot) -> bool {
        if namespace.is_empty() {
            return false;
        }
        let Some(current) = state.get(&Key::new(NAMESPACES, "", namespace)) else {
            return true;
        };
        let tenancy = self.0.get(namespace);
        let start = tenancy.and_then(|tenancy| tenancy.start);
        let is_continued = tenancy.is_some_and(|tenancy| tenancy.is_continued);
        let created = current.metadata.creation_timestamp.filter(|_| !is_continued);
        start.is_some_and(|start| record.revision < start)
            || created.is_some_and(|created| record.time_ms < created.as_millis())
    }
}
