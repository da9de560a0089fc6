//! Lets the small frames of an HTTP/2 connection share a TLS record and a system call.
//!
//! hyper flushes the headers of a gRPC request, its message and its end one by one, and each write wakes the peer.
use std::{
    io::{self, IoSlice},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// Larger writes are not delayed.
const BUFFER_BYTES: usize = 4 << 10;

/// A stream whose flush first lets the other ready tasks run, until they add nothing. It never waits for a timer.
#[derive(Debug)]
pub struct Coalescing<S> {
    stream: BufWriter<S>,
    /// True if there was a write since the last attempt to flush.
    has_grown: bool,
}

impl<S: AsyncWrite> Coalescing<S> {
    pub fn new(stream: S) -> Self {
        Coalescing {
            stream: BufWriter::with_capacity(BUFFER_BYTES, stream),
            has_grown: false,
        }
    }

    pub fn get_ref(&self) -> &S {
        self.stream.get_ref()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.has_grown = true;
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.has_grown) && !self.stream.buffer().is_empty() {
            // The first poll schedules the wake-up, so the future need not be kept.
            ready!(pin!(tokio::task::yield_now()).poll(context));
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn a_flush_waits_only_while_small_writes_follow() {
        let (mut stream, mut context) = (Coalescing::new(Vec::new()), Context::from_waker(Waker::noop()));
        for frame in [b"a", b"b"] {
            stream.write_all(frame).await.unwrap();
            assert!(Pin::new(&mut stream).poll_flush(&mut context).is_pending());
            assert_eq!(stream.get_ref(), b"");
        }
        stream.write_all(b"c").await.unwrap();
        stream.flush().await.unwrap();
        assert_eq!(stream.get_ref(), b"abc");
        stream.write_all(&[0; BUFFER_BYTES]).await.unwrap();
        assert!(Pin::new(&mut stream).poll_flush(&mut context).is_ready());
    }
}
