//! The events of watches, alone and in batches. A batch is encoded and compressed when the first client reads it, and shared
//! with all others.
use super::item::Item;
use bytes::Bytes;
use prost::Message;
use sampan_api::{ApiError, Revision, rpc};
use std::sync::{Arc, OnceLock};

/// Bytes of objects in memory at which a batch is full.
const FULL_BYTES: usize = 1 << 20;

/// Fewer events gain nothing from compression.
const MIN_COMPRESSED: usize = 3;

/// Zstandard's fastest usual level. The objects of a kind repeat each other so much that higher ones save little.
const LEVEL: i32 = 1;

#[derive(Clone)]
pub struct Queued {
    pub kind: rpc::EventType,
    /// None for a bookmark.
    pub item: Option<Arc<Item>>,
    /// It is sent instead of the item.
    pub patch: Option<Bytes>,
    pub revision: Revision,
    /// True if the client gets only the parts that the network needs.
    pub is_reduced: bool,
    /// True if more events of the same plan or difference follow.
    pub continues: bool,
}

impl Queued {
    pub fn bookmark(revision: Revision) -> Self {
        Queued {
            kind: rpc::EventType::Bookmark,
            item: None,
            patch: None,
            revision,
            is_reduced: false,
            continues: false,
        }
    }

    /// Returns the size of the object in memory.
    pub fn bytes(&self) -> usize {
        self.item.as_ref().map_or(0, |item| item.bytes)
    }

    /// Returns whether this event has reduced an object that the node must get whole.
    pub fn is_reduced_of(&self, node: Option<&str>) -> bool {
        self.is_reduced && self.item.as_ref().is_some_and(|item| node == Some(item.node()))
    }

    /// Returns the event as a node gets it.
    pub fn for_node(mut self, node: Option<&str>) -> Self {
        self.is_reduced &= !self.is_reduced_of(node);
        self
    }

    /// Returns the message, and counts it as sent.
    pub fn send(&self) -> rpc::WatchEvent {
        let event = self.encode();
        if let Some(item) = &self.item {
            let json = event.object.as_ref().map_or(0, |object| object.json.len());
            item.count_sent(1, json + event.patch.len());
        }
        event
    }

    fn encode(&self) -> rpc::WatchEvent {
        let whole = self.item.as_ref().filter(|_| self.patch.is_none());
        rpc::WatchEvent {
            r#type: self.kind.into(),
            object: whole.map(|item| item.message(self.is_reduced)),
            patch: self.patch.clone().unwrap_or_default(),
            revision: self.revision,
            continues: self.continues,
            batch: Bytes::new(),
        }
    }
}

/// Events of one resource.
#[derive(Default)]
pub struct Batch {
    pub events: Vec<Queued>,
    /// The size of the objects in memory.
    pub bytes: usize,
    compressed: OnceLock<Result<Bytes, ApiError>>,
}

impl Batch {
    /// Returns the events in batches of a bounded size.
    pub fn split(events: impl IntoIterator<Item = Queued>) -> Vec<Arc<Batch>> {
        let mut full = Vec::new();
        let mut last = Batch::default();
        for event in events {
            if last.bytes >= FULL_BYTES {
                full.push(Arc::new(std::mem::take(&mut last)));
            }
            last.bytes += event.bytes();
            last.events.push(event);
        }
        full.push(Arc::new(last));
        full
    }

    /// Returns whether a node may get the batch as one message.
    pub fn suits(&self, node: Option<&str>) -> bool {
        self.events.len() >= MIN_COMPRESSED && !self.events.iter().any(|event| event.is_reduced_of(node))
    }

    /// Returns the message, and counts it as sent.
    ///
    /// # Errors
    /// `Internal` if the compression lacks memory.
    pub fn send(&self) -> Result<rpc::WatchEvent, ApiError> {
        let batch = self.compressed.get_or_init(|| self.compress()).clone()?;
        let mut items = self.events.iter().filter_map(|event| event.item.as_ref());
        if let Some(first) = items.next() {
            first.count_sent(1 + items.count(), batch.len());
        }
        Ok(rpc::WatchEvent {
            batch,
            ..rpc::WatchEvent::default()
        })
    }

    fn compress(&self) -> Result<Bytes, ApiError> {
        let mut events = Vec::from_iter(self.events.iter().map(Queued::encode));
        // The JSON has the names, too, and thousands of nodes would decode them twice.
        for object in events.iter_mut().filter_map(|event| event.object.as_mut()) {
            object.key = None;
        }

        let compressed = zstd::bulk::compress(&rpc::WatchBatch { events }.encode_to_vec(), LEVEL)
            .map_err(|error| ApiError::internal(format!("cannot compress the events of a watch: {error}")))?;
        // The vector has room for all that was compressed.
        Ok(Bytes::copy_from_slice(&compressed))
    }
}
