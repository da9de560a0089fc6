//! The bytes of a stream, as chunks in short queues.
use bytes::Bytes;
use futures::{StreamExt, future::ready, stream::BoxStream};
use tokio::{io::AsyncRead, sync::mpsc};

/// Most bytes in one chunk of a client's messages; kubectl sends no more at once.
pub const CHUNK_BYTES: usize = 32 << 10;

/// Chunks that may wait for their reader, in each direction.
pub const QUEUE_LENGTH: usize = 4;

pub type Reads = BoxStream<'static, Bytes>;

pub type Writes = mpsc::Sender<Bytes>;

/// Returns what is read, up to the end or the first error.
pub fn chunks(reads: impl AsyncRead + Send + Unpin + 'static) -> Reads {
    let chunks = sampan_relay::read(reads, sampan_relay::CHUNK_BYTES);
    chunks.filter_map(|chunk| ready(chunk.ok())).boxed()
}

/// Divides data into copies of at most [`CHUNK_BYTES`], so that a queue keeps no large message alive.
pub fn copy_chunks(data: &[u8]) -> impl Iterator<Item = Bytes> + Send {
    data.chunks(CHUNK_BYTES).map(Bytes::copy_from_slice)
}
