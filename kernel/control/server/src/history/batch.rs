//! Encodes changes as the records of a batch. It reuses one record, so that a change takes no memory of its own.
use super::record;
use prost::Message;
use sampan_api::rpc::{HistoryBatch, HistoryRecord, Origin, Period};
use sampan_state::Event;
use std::{io, sync::Arc};

#[derive(Default)]
pub struct Batch {
    /// The revisions and the period, without records.
    pub head: HistoryBatch,
    /// Encoded batches of one record each. Protobuf reads messages that follow each other as one with the records of all.
    pub records: Vec<u8>,
    single: HistoryBatch,
    /// The origin that the record in `single` has.
    origin: Option<Arc<Origin>>,
}

impl Batch {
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
        self.single.encode(&mut self.records).map_err(io::Error::other)
    }
}
