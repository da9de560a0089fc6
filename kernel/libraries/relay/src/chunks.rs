//! The ends of a relay: they turn the bytes of a socket into chunks, and back.
use bytes::Bytes;
use futures::{Stream, StreamExt, stream, stream::BoxStream};
use sampan_api::rpc;
use std::{io, pin::pin};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Most bytes in a chunk: it fills one frame.
pub const CHUNK_BYTES: usize = rpc::MAX_FRAME_SIZE as usize;

/// Size of the buffer of a quiet connection.
const MIN_BUFFER: usize = 8 << 10;

/// Returns what is read, in chunks of at most `limit` bytes, up to the end or the first error. The buffer grows with the traffic.
pub fn read(reader: impl AsyncRead + Send + Unpin + 'static, limit: usize) -> BoxStream<'static, io::Result<Bytes>> {
    let chunks = stream::try_unfold((reader, 0), move |(mut reader, last)| async move {
        let mut chunk: Vec<u8> = Vec::with_capacity(MIN_BUFFER.max(4 * last).min(limit));
        let length = reader.read_buf(&mut chunk).await?;
        Ok((length > 0).then(|| (chunk.into(), (reader, length))))
    });
    chunks.fuse().boxed()
}

/// Writes the data of messages until they end or the writer's peer is gone, and shuts the writer down.
///
/// # Errors
/// The first error of the messages.
pub async fn write<T, E>(
    messages: impl Stream<Item = Result<T, E>>,
    data: fn(T) -> Bytes,
    mut writer: impl AsyncWrite + Unpin,
) -> Result<(), E> {
    let written = write_whole(messages, data, &mut writer).await;
    if written.is_err() {
        // It fails only if the peer is gone.
        let _ = writer.shutdown().await;
    }
    written
}

/// Like [`write()`], but leaves the writer open after an error.
pub async fn write_whole<T, E>(
    messages: impl Stream<Item = Result<T, E>>,
    data: fn(T) -> Bytes,
    writer: &mut (impl AsyncWrite + Unpin),
) -> Result<(), E> {
    let mut messages = pin!(messages);
    loop {
        match messages.next().await.map(|message| message.map(data)) {
            Some(Ok(chunk)) if writer.write_all(&chunk).await.is_ok() => {}
            Some(Err(error)) => return Err(error),
            _ => break,
        }
    }
    // It fails only if the peer is gone.
    let _ = writer.shutdown().await;
    Ok(())
}
