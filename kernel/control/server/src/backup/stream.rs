//! Streams a snapshot to a client; the first chunk names the cluster and the revision, and has the keys.
use bytes::Bytes;
use futures::StreamExt as _;
use sampan_api::rpc::SnapshotPiece;
use sampan_objects::ResponseStream;
use sampan_replica::state_chunks;
use sampan_state::{Header, Store};

/// Streams the bytes of a checkpoint.
pub fn stream(header: Header, store: Store, keys: Bytes, recipients: Vec<String>) -> ResponseStream<SnapshotPiece> {
    let cluster = header.cluster.clone();
    let revision = header.revision;
    let chunks = state_chunks(header, store).enumerate();
    Box::pin(chunks.map(move |(number, data)| {
        let mut chunk = SnapshotPiece {
            data,
            ..SnapshotPiece::default()
        };
        if number == 0 {
            chunk.cluster.clone_from(&cluster);
            chunk.revision = revision;
            chunk.keys = keys.clone();
            chunk.recipients.clone_from(&recipients);
        }
        Ok(chunk)
    }))
}
