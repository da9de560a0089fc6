//! Encodes changes as the records of a batch. It reuses one record, so that a change takes no memory of its own.
use super::{record, retention};
use prost::Message;
use sampan_api::rpc::{HistoryBatch, HistoryRecord, KeptObject, Origin, Period};
use sampan_state::Event;
use std::{io, sync::Arc};

#[derive(Default)]
pub struct Batch {
    /// The revisions and the period, without records.
    pub head: HistoryBatch,
    /// Encoded batches of one record each. Protobuf reads messages that follow each other as one with the records of all.
    pub records: Vec<u8>,
    /// The kept objects, and their size.
    pub changed: HistoryBatch,
    pub deleted: HistoryBatch,
    pub kept_bytes: usize,
    is_encrypted: bool,
    single: HistoryBatch,
    /// The origin that the record in `single` has.
    origin: Option<Arc<Origin>>,
}

impl Batch {
    pub fn new(is_encrypted: bool) -> Self {
        Batch {
            is_encrypted,
            ..Batch::default()
        }
    }

    pub fn add(&mut self, event: &Event) -> io::Result<()> {
        let to_ms = event.cause.time_ms;
        self.head.revision = event.revision;
        self.head.period.get_or_insert(Period { from_ms: to_ms, to_ms }).to_ms = to_ms;
        self.single.records.resize_with(1, HistoryRecord::default);
        if !record::fill(&mut self.single.records[0], event) {
            return Ok(());
        }
        if self.origin.as_ref().map(Arc::as_ptr) != event.cause.origin.as_ref().map(Arc::as_ptr) {
            self.origin.clone_from(&event.cause.origin);
            self.single.records[0].origin = self.origin.as_deref().cloned();
        }
        self.keep(event);
        self.single.encode(&mut self.records).map_err(io::Error::other)
    }

    /// Adds the whole object of the record in `single` if an undo may need it.
    fn keep(&mut self, event: &Event) {
        let record = &mut self.single.records[0];
        let previous = retention::previous(event, record.action(), self.is_encrypted);
        record.kept = previous.is_some();
        record.owners.clear();
        let Some(previous) = previous else { return };

        let (batch, after) = if retention::is_deletion(record) {
            let owners = previous.metadata.owner_references.iter();
            record.owners.extend(owners.map(|owner| owner.uid.clone()));
            (&mut self.deleted, Vec::new())
        } else {
            (&mut self.changed, event.object.to_json())
        };
        let before = previous.to_json();
        self.kept_bytes += before.len() + after.len();
        batch.objects.push(KeptObject {
            uid: record.uid.clone(),
            revision: record.revision,
            before: before.into(),
            after: after.into(),
        });
    }
}
