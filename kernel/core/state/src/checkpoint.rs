//! Encoding of the whole state: for checkpoints on disk, and for snapshots to members that are too far behind.
//!
//! [`sampan_api::framing`] joins and splits the records. The first one is the [`Header`].
use crate::store::Store;
use bytes::Bytes;
use prost::Message;
use raft::eraftpb::ConfState;
use sampan_api::{
    Key, Object,
    framing::{Batch, CheckpointError, Framer, Splitter},
    rpc,
    time::Timestamp,
};
use std::sync::Arc;

/// Size of the chunks in which [`decode`] reads a checkpoint.
const CHUNK_BYTES: usize = 1 << 20;

/// The first record of a checkpoint: which state it contains.
#[derive(Clone, PartialEq, Message)]
pub struct Header {
    #[prost(string, tag = "1")]
    pub cluster: String,
    /// The index of the last applied log entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    #[prost(uint64, tag = "3")]
    pub term: u64,
    #[prost(message, optional, tag = "4")]
    pub members: Option<ConfState>,
    #[prost(uint64, tag = "5")]
    pub revision: u64,
    #[prost(uint64, tag = "6")]
    pub compacted: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(oneof = "Content", tags = "1, 2, 3")]
    content: Option<Content>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Content {
    #[prost(message, tag = "1")]
    Object(rpc::Object),
    #[prost(bytes = "bytes", tag = "2")]
    Blob(Bytes),
    /// The results of a command with an idempotency key.
    #[prost(message, tag = "3")]
    StoredResponse(StoredResponse),
}

#[derive(Clone, PartialEq, Message)]
pub struct StoredResponse {
    #[prost(message, optional, tag = "2")]
    response: Option<rpc::CommitResponse>,
    /// The digest of the idempotency key, in two halves.
    #[prost(fixed64, tag = "3")]
    high: u64,
    #[prost(fixed64, tag = "4")]
    low: u64,
    #[prost(uint64, tag = "5")]
    at_ms: u64,
}

/// Encodes a checkpoint, chunk by chunk.
pub fn encode<'a>(header: &Header, store: &'a Store) -> impl Iterator<Item = Vec<u8>> + 'a {
    let objects = store
        .state
        .objects
        .iter()
        .map(|(key, object)| Content::Object(rpc::Object::new(key, object)));
    let blobs = store.state.blobs.values().map(|blob| Content::Blob(blob.clone()));
    let answers = store.answers.iter().map(|(at_ms, digest, results)| {
        let results = results.iter().map(result_message).collect();
        Content::StoredResponse(StoredResponse {
            response: Some(rpc::CommitResponse { results }),
            high: (digest >> 64) as u64,
            low: digest as u64,
            at_ms,
        })
    });
    let (mut framer, first) = Framer::begin(header);
    let contents = objects.chain(blobs).chain(answers).map(Some).chain([None]);
    std::iter::once(first).chain(contents.map(move |content| match content {
        Some(_) => framer.message(&Record { content }),
        None => framer.end(),
    }))
}

/// Converts the result of a plan to its message.
pub fn result_message(result: &Result<crate::Committed, sampan_api::ApiError>) -> rpc::PlanResult {
    use rpc::plan_result::Result as Message;
    let result = match result {
        Ok(committed) => Message::Committed(rpc::Committed {
            revision: committed.revision,
            keys: committed.keys.iter().map(rpc::Key::from).collect(),
        }),
        Err(error) => Message::Failure(error.into()),
    };
    rpc::PlanResult { result: Some(result) }
}

fn result_of(message: &rpc::PlanResult) -> Result<crate::Committed, sampan_api::ApiError> {
    use rpc::plan_result::Result as Message;
    match &message.result {
        Some(Message::Committed(committed)) => Ok(crate::Committed {
            revision: committed.revision,
            keys: committed.keys.iter().map(Key::from).collect(),
            objects: Vec::new(),
        }),
        Some(Message::Failure(failure)) => Err(failure.into()),
        None => Err(sampan_api::ApiError::internal("an answer is missing")),
    }
}

/// Decodes a checkpoint.
///
/// # Errors
/// If the bytes are cut short, damaged or not a checkpoint.
pub fn decode(bytes: &[u8]) -> Result<(Store, Header), CheckpointError> {
    let mut decoder = Decoder::default();
    bytes.chunks(CHUNK_BYTES).try_for_each(|chunk| decoder.push(chunk))?;
    decoder.finish()
}

/// Decodes a checkpoint from the chunks in which it arrives, so that its bytes are never in memory as a whole.
#[derive(Default)]
pub struct Decoder {
    splitter: Splitter,
    loader: Loader,
}

impl Decoder {
    /// Processes the next bytes.
    ///
    /// # Errors
    /// If they cannot be part of a checkpoint; the decoder must be dropped then.
    pub fn push(&mut self, chunk: &[u8]) -> Result<(), CheckpointError> {
        self.loader.extend(Item::decode_all(self.splitter.push(chunk)?))
    }

    /// Ends the checkpoint and returns its content.
    ///
    /// # Errors
    /// If it is incomplete or damaged.
    pub fn finish(self) -> Result<(Store, Header), CheckpointError> {
        self.splitter.finish()?;
        self.loader.finish()
    }
}

/// A decoded record of a checkpoint. Decoding needs no state, so several threads can share that work.
pub enum Item {
    Header(Box<Header>),
    Object(Key, Arc<Object>),
    Blob(Bytes),
    Response(StoredResponse),
}

impl Item {
    pub fn decode_all(batch: Batch) -> impl Iterator<Item = Result<Item, CheckpointError>> {
        let header = |record: Bytes| Header::decode(record).map(Box::new).map(Item::Header).map_err(damaged);
        let records = batch.records.into_iter().map(Item::decode);
        batch.header.map(header).into_iter().chain(records)
    }

    fn decode(record: Bytes) -> Result<Self, CheckpointError> {
        match Record::decode(record).map_err(damaged)?.content {
            Some(Content::Object(message)) => {
                let key = message.key.as_ref().ok_or_else(|| damaged("an object has no key"))?;
                // The size limit of requests does not apply: whatever is stored must be readable.
                let object: Object = serde_json::from_slice(&message.json).map_err(damaged)?;
                Ok(Item::Object(key.into(), Arc::new(object)))
            }
            Some(Content::Blob(blob)) => Ok(Item::Blob(blob)),
            Some(Content::StoredResponse(response)) => Ok(Item::Response(response)),
            None => Err(damaged("a record has no content")),
        }
    }
}

fn damaged(why: impl ToString) -> CheckpointError {
    CheckpointError::Damaged(why.to_string())
}

/// Builds the state from the items of a checkpoint, in their order.
#[derive(Default)]
pub struct Loader(Option<(Store, Header)>);

impl Loader {
    /// Adds items up to the first error, and returns that.
    pub fn extend<E>(&mut self, items: impl IntoIterator<Item = Result<Item, E>>) -> Result<(), E> {
        items.into_iter().try_for_each(|item| item.map(|item| self.add(item)))
    }

    /// Returns the state, which is complete if the checkpoint's [`Splitter`] has finished.
    pub fn finish(self) -> Result<(Store, Header), CheckpointError> {
        self.0.ok_or(CheckpointError::CutShort)
    }

    fn add(&mut self, item: Item) {
        let (store, header) = self.0.get_or_insert_with(|| (Store::new(""), Header::default()));
        match item {
            Item::Header(read) => {
                *header = *read;
                *store = Store::new(&header.cluster);
                store.index = header.index;
                store.state.revision = header.revision;
                // A checkpoint contains no events.
                store.state.compacted = header.revision;
            }
            Item::Object(mut key, mut object) => {
                let made = object.metadata.creation_timestamp.map_or(0, Timestamp::as_millis);
                store.newest_ms = store.newest_ms.max(made);
                // The objects are sorted, and many come before their namespaces.
                if let Some((previous, neighbour)) = store.state.objects.get_max() {
                    Arc::make_mut(&mut object).share_with_neighbour(neighbour);
                    if previous.namespace == key.namespace {
                        key.namespace = previous.namespace.clone();
                    }
                }
                store.state.put(&key, Some(object));
            }
            // Without the copy the blob would keep the buffer of its batch in memory.
            Item::Blob(blob) => store.state.keep_blob(Bytes::copy_from_slice(&blob)),
            Item::Response(answer) => {
                let results = answer.response.unwrap_or_default().results;
                let digest = u128::from(answer.high) << 64 | u128::from(answer.low);
                let results = results.iter().map(result_of).collect();
                store.answers.insert(answer.at_ms, digest, results);
            }
        }
    }
}
