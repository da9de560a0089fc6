//! Tells the records of today's namespaces from those of earlier namespaces with the same names, which had other tenants.
use sampan_api::{
    Key, Revision,
    rpc::{HistoryRecord, history_record::Action},
};
use sampan_state::Snapshot;
use std::collections::HashMap;

const NAMESPACES: &str = "namespaces";

/// The first revision that today's namespace of each name can have.
#[derive(Default)]
pub struct NamespaceStarts(HashMap<String, Revision>);

impl NamespaceStarts {
    /// Takes the records of a journal, the newest first.
    pub fn note(&mut self, record: &HistoryRecord) {
        let Some(key) = record.key.as_ref().filter(|key| key.resource == NAMESPACES) else {
            return;
        };
        let start = match record.action() {
            Action::Created => record.revision,
            Action::Deleted => record.revision + 1,
            _ => return,
        };
        self.0.entry(key.name.clone()).or_insert(start);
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
        let created = current.metadata.creation_timestamp;
        self.0.get(namespace).is_some_and(|start| record.revision < *start)
            || created.is_some_and(|created| record.time_ms < created.as_millis())
    }
}
