//! Idle timeouts: they are counted from the last progress, so that slow transfers can continue.
use super::splice::{CurrentPipe, is_placeholder};
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, sleep_until},
};

/// Slices with at most so many bytes in all are joined, since a copy and send(2) cost less than writev(2).
const MAX_JOINED: usize = 2 << 10;

/// Time of the last progress.
#[derive(Debug)]
pub struct ActivityTimer {
    start: Instant,
    /// Milliseconds since `start`.
    last: AtomicU64,
    /// The number of reads from a connection, which may wrap around.
    reads: AtomicU32,
    /// The lowest limit, in seconds.
    min_idle_seconds: AtomicU64,
    /// The transfer was cut off.
    has_failed: AtomicBool,
}

impl ActivityTimer {
    pub fn now() -> Arc<Self> {
        Arc::new(ActivityTimer {
            start: Instant::now(),
            last: AtomicU64::new(0),
            reads: AtomicU32::new(0),
            min_idle_seconds: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
        })
    }

    pub fn moved(&self) {
        let since = u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.last.store(since, Ordering::Relaxed);
    }

    pub fn reads(&self) -> u32 {
        self.reads.load(Ordering::Relaxed)
    }

    pub fn fail(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    pub fn last(&self) -> Instant {
        self.start + Duration::from_millis(self.last.load(Ordering::Relaxed))
    }

    /// Raises all limits above this time, so that a connection outlasts the timeout of its request.
    pub fn outlast(&self, time: Duration) {
        self.min_idle_seconds.fetch_max(time.as_secs() + 1, Ordering::Relaxed);
    }

    /// Returns once there was no progress for `limit`.
    pub async fn idle_for(&self, limit: Duration) {
        loop {
            let limit = limit.max(Duration::from_secs(self.min_idle_seconds.load(Ordering::Relaxed)));
            let due = self.last() + limit;
            if due <= Instant::now() {
                return;
            }
            sleep_until(due).await;
        }
    }
}

/// A connection that records its progress. If its timer has failed, dropping it resets the connection.
#[derive(Debug)]
pub struct TrackedStream {
    stream: TcpStream,
    activity: Arc<ActivityTimer>,
    pipe: Option<Arc<CurrentPipe>>,
}

impl TrackedStream {
    pub fn new(stream: TcpStream, activity: Arc<ActivityTimer>, pipe: Option<Arc<CurrentPipe>>) -> Self {
        TrackedStream { stream, activity, pipe }
    }

    fn wrote(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if matches!(result, Poll::Ready(Ok(1..))) {
            self.activity.moved();
        }
        result
    }
}

impl Drop for TrackedStream {
    fn drop(&mut self) {
        if self.activity.has_failed() {
            let _ = self.stream.set_zero_linger();
        }
    }
}

impl AsyncRead for TrackedStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            // Only one task reads, so this needs no atomic addition.
            let reads = self.activity.reads().wrapping_add(1);
            self.activity.reads.store(reads, Ordering::Relaxed);
            self.activity.moved();
        }
        result
    }
}

impl AsyncWrite for TrackedStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = match &self.pipe {
            Some(pipe) if is_placeholder(bytes) => pipe.poll_send(&self.stream, bytes.len(), cx),
            _ => Pin::new(&mut self.stream).poll_write(cx, bytes),
        };
        self.wrote(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // A placeholder is written alone.
        let placeholder = slices.iter().position(|slice| is_placeholder(slice));
        let slices = &slices[..placeholder.map_or(slices.len(), |at| at.max(1))];
        if let [only] = slices {
            return self.poll_write(cx, only);
        }

        if slices.iter().map(|slice| slice.len()).sum::<usize>() <= MAX_JOINED {
            let mut joined = [0; MAX_JOINED];
            let length = io::Write::write_vectored(&mut &mut joined[..], slices)?;
            return self.poll_write(cx, &joined[..length]);
        }

        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.wrote(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
