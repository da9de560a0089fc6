//! The TCP connection at an end of a forwarded port. Its peer gets a reset unless all data has been written, so that it cannot
//! take a part for the whole.
use crate::chunks::{CHUNK_BYTES, read, write_whole};
use bytes::Bytes;
use futures::{
    Stream, StreamExt,
    future::ready,
    stream::{self, AbortHandle, BoxStream},
};
use std::{
    io,
    pin::Pin,
    task::{self, Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf, WriteHalf},
    net::TcpStream,
};

/// Returns the chunks that are read from a connection, and its writer.
///
/// # Errors
/// If the socket's options cannot be set.
pub fn split_socket(stream: TcpStream) -> io::Result<(BoxStream<'static, io::Result<Bytes>>, SocketWriter)> {
    // From the start, so that the exit of this process resets the connection too.
    stream.set_zero_linger()?;
    // The write half of `TcpStream::into_split` would send a clean end when it is dropped.
    let (reads, writes) = tokio::io::split(Socket {
        stream,
        was_reset: false,
    });

    let (chunks, reading) = stream::abortable(read(reads, CHUNK_BYTES));
    let writer = SocketWriter {
        writes,
        reading: Some(reading.clone()),
    };
    let failure = stream::once(async move { reading.is_aborted() })
        .filter_map(|is_aborted| ready(is_aborted.then(|| Err(io::Error::from(io::ErrorKind::ConnectionAborted)))));
    Ok((chunks.chain(failure).boxed(), writer))
}

/// Dropping it before it has written everything fails the chunks that are read, and resets the connection.
pub struct SocketWriter {
    writes: WriteHalf<Socket>,
    /// `None` after a clean end.
    reading: Option<AbortHandle>,
}

impl SocketWriter {
    /// Writes the data of messages until they end or the peer is gone, and then closes this direction.
    ///
    /// # Errors
    /// The first error of the messages.
    pub async fn write<T, E>(
        &mut self,
        messages: impl Stream<Item = Result<T, E>>,
        data: fn(T) -> Bytes,
    ) -> Result<(), E> {
        write_whole(messages, data, &mut self.writes).await?;
        self.reading = None;
        Ok(())
    }
}

impl Drop for SocketWriter {
    fn drop(&mut self) {
        if let Some(reading) = &self.reading {
            reading.abort();
        }
    }
}

struct Socket {
    stream: TcpStream,
    /// Linux reports a reset once. If a write gets that error, reads find a clean end.
    was_reset: bool,
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        task::ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        if self.was_reset && buffer.filled().len() == before {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        let written = task::ready!(Pin::new(&mut self.stream).poll_write(context, data));
        self.was_reset |= matches!(&written, Err(error) if error.kind() == io::ErrorKind::ConnectionReset);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    #[expect(deprecated, reason = "only a linger time above zero blocks the thread")]
    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Closing must not discard what the peer has yet to receive.
        self.stream.set_linger(None)?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::TryStreamExt;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    async fn connection() -> (TcpStream, BoxStream<'static, io::Result<Bytes>>, SocketWriter) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (chunks, writer) = split_socket(listener.accept().await.unwrap().0).unwrap();
        (peer, chunks, writer)
    }

    #[tokio::test]
    async fn failed_messages_reset_the_connection() {
        let (mut peer, mut chunks, mut writer) = connection().await;
        let messages = stream::iter([Ok(Bytes::from("part")), Err(())]);
        writer.write(messages, |data| data).await.unwrap_err();
        drop(writer);

        chunks.next().await.unwrap().unwrap_err();
        drop(chunks);
        let error = peer.read_to_end(&mut Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn a_reset_fails_the_reads_even_if_a_write_has_found_it() {
        let (peer, mut chunks, mut writer) = connection().await;
        peer.set_zero_linger().unwrap();
        drop(peer);

        let endless = stream::repeat(Ok::<_, ()>(Bytes::from("more")));
        writer.write(endless, |data| data).await.unwrap();
        chunks.next().await.unwrap().unwrap_err();
    }

    #[tokio::test]
    async fn a_clean_end_delivers_everything_and_leaves_the_other_direction_open() {
        let (mut peer, chunks, mut writer) = connection().await;
        let sent = Bytes::from(vec![7; 8 << 20]);
        let messages = stream::iter([Ok::<_, ()>(sent.clone())]);
        let relay = async move {
            writer.write(messages, |data| data).await.unwrap();
            drop(writer);
            chunks.try_collect::<Vec<Bytes>>().await.unwrap().concat()
        };
        let mut received = Vec::new();
        let answer = async {
            peer.read_to_end(&mut received).await.unwrap();
            peer.write_all(b"thanks").await.unwrap();
            peer.shutdown().await.unwrap();
        };

        assert_eq!(tokio::join!(relay, answer).0, b"thanks");
        assert!(sent == received);
    }
}
