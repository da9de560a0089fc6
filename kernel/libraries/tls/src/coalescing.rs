//! Lets the small frames of an HTTP/2 connection share a TLS record and a system call.
//!
//! h2 flushes after most frames, and tokio runs a connection right after each task that has woken it. So each request, each
//! response of a committed batch and each event of a watch would get a write of its own, and would wake the peer once more.
use futures::task::AtomicWaker;
use std::{
    io::{self, IoSlice},
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// The payload of a TLS record. Larger writes are neither copied nor delayed.
const BUFFER_BYTES: usize = 16 << 10;

/// A stream that sends small writes once the other ready tasks have run; tokio bounds their number. It never waits for a timer.
///
/// It is only for HTTP/2. A flush succeeds before its bytes are sent, so that h2 goes on to the next frame. The task is woken
/// when they are due, and must flush again, as h2 does at each poll.
#[derive(Debug)]
pub struct Coalescing<S> {
    stream: S,
    /// Has no memory while it is empty, since most connections are idle.
    buffer: Vec<u8>,
    /// The turn of the other tasks, from the first flush of the buffer until that is sent.
    turn: Option<Arc<Turn>>,
}

#[derive(Debug, Default)]
struct Turn {
    is_over: AtomicBool,
    connection: AtomicWaker,
}

impl Turn {
    fn begin() -> Arc<Self> {
        let turn = Arc::<Turn>::default();
        let waker = Waker::from(turn.clone());
        // The first poll schedules the wake-up, so the future need not be kept.
        let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
        turn
    }

    fn poll_end(&self, context: &Context<'_>) -> Poll<()> {
        self.connection.register(context.waker());
        if self.is_over.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}

impl Wake for Turn {
    fn wake(self: Arc<Self>) {
        self.is_over.store(true, Ordering::Release);
        self.connection.wake();
    }
}

impl<S: AsyncWrite + Unpin> Coalescing<S> {
    pub fn new(stream: S) -> Self {
        // The first flush is not delayed: a server makes it only once, and then waits for the client's preface.
        let over = Turn {
            is_over: AtomicBool::new(true),
            connection: AtomicWaker::new(),
        };
        Coalescing {
            stream,
            buffer: Vec::new(),
            turn: Some(Arc::new(over)),
        }
    }

    pub fn get_ref(&self) -> &S {
        &self.stream
    }

    /// Passes the buffer on to the stream.
    fn poll_drain(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.buffer.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.buffer))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(self.buffer.drain(..written)),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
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
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        if self.buffer.len() + bytes > BUFFER_BYTES {
            ready!(self.poll_drain(context))?;
        }
        if bytes > BUFFER_BYTES {
            return Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        }

        self.buffer.reserve(bytes);
        slices.iter().for_each(|slice| self.buffer.extend_from_slice(slice));
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.buffer.is_empty() && self.turn.get_or_insert_with(Turn::begin).poll_end(context).is_pending() {
            return Poll::Ready(Ok(()));
        }

        ready!(self.poll_drain(context))?;
        (self.buffer, self.turn) = (Vec::new(), None);
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

impl<S: Connected> Connected for Coalescing<S> {
    type ConnectInfo = S::ConnectInfo;

    fn connect_info(&self) -> S::ConnectInfo {
        self.stream.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    async fn send(stream: &mut Coalescing<impl AsyncWrite + Unpin>, frame: &[u8]) {
        stream.write_all(frame).await.unwrap();
        stream.flush().await.unwrap();
    }

    /// Flushes at each wake-up, as h2 does, until the buffer is sent.
    async fn idle(stream: &mut Coalescing<impl AsyncWrite + Unpin>) {
        poll_fn(|context| {
            ready!(Pin::new(&mut *stream).poll_flush(context)).unwrap();
            stream.buffer.first().map_or(Poll::Ready(()), |_| Poll::Pending)
        })
        .await;
    }

    #[tokio::test]
    async fn small_frames_wait_for_the_other_tasks_and_no_longer() {
        let mut stream = Coalescing::new(Vec::new());
        for frame in [b"a", b"b", b"c"] {
            send(&mut stream, frame).await;
            assert_eq!(stream.get_ref(), b"a");
        }
        idle(&mut stream).await;
        assert_eq!((&stream.get_ref()[..], stream.buffer.capacity()), (&b"abc"[..], 0));

        send(&mut stream, b"d").await;
        send(&mut stream, &[0; BUFFER_BYTES + 1]).await;
        assert_eq!(stream.get_ref().len(), BUFFER_BYTES + 5);
    }

    #[tokio::test]
    async fn a_slow_reader_gets_all_frames_in_order() {
        let (writer, mut reader) = tokio::io::duplex(1000);
        let sizes = [5, 700, BUFFER_BYTES, 3, 3 * BUFFER_BYTES, 9000, 9000, 1];
        let frames = Vec::from_iter(sizes.into_iter().zip(0..).map(|(size, byte)| vec![byte; size]));
        let write = async {
            let mut stream = Coalescing::new(writer);
            for frame in &frames {
                send(&mut stream, frame).await;
            }
            stream.shutdown().await.unwrap();
        };
        let mut received = Vec::new();
        tokio::join!(write, reader.read_to_end(&mut received)).1.unwrap();
        assert!(received == frames.concat());
    }
}
