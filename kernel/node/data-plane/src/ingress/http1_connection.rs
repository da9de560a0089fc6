//! A connection of HTTP/1.1 to a backend, while it is unused and while the body of a response is read from it.
use super::{
    certificates::Version,
    exchange::{IDLE_TIMEOUT, UpstreamError},
    http1_decoder::Decoder,
};
use bytes::{Bytes, BytesMut};
use hyper::body::Frame;
use parking_lot::Mutex;
use sampan_http::Connection as Stream;
use std::{
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    thread::{self, ThreadId},
    time::Instant,
};
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};
use tokio_util::sync::DropGuard;

/// Maximum number of unused connections to a backend.
const MAX_IDLE_CONNECTIONS: usize = 256;

/// The bytes that are read at a time, for a head and for a body.
pub const HEAD_BUFFER: usize = 8 << 10;
const BODY_BUFFER: usize = 64 << 10;

thread_local! {
    /// `thread::current` would count a reference for each request.
    static THREAD: ThreadId = thread::current().id();
}

/// The unused connections to one backend, each with the time of its last use.
#[derive(Default)]
pub struct IdleConnections(pub Mutex<Vec<(Box<Connection>, Instant)>>);

impl IdleConnections {
    /// Returns the connection that was used last, so that the others expire. Those that this thread polls go first.
    pub fn take(&self, tls: Version, now: Instant) -> Option<Box<Connection>> {
        let own = THREAD.with(|id| *id);
        loop {
            let mut idle = self.0.lock();
            let last = idle.len().checked_sub(1)?;
            let at = idle.iter().rposition(|(one, _)| one.thread == own).unwrap_or(last);
            let (mut connection, since) = idle.remove(at);
            drop(idle);
            if now.duration_since(since) < IDLE_TIMEOUT && connection.tls == tls && connection.is_quiet() {
                return Some(connection);
            }
        }
    }

    pub fn keep(&self, connection: Box<Connection>) {
        if connection.is_reusable && connection.input.is_empty() {
            let now = Instant::now();
            let mut idle = self.0.lock();
            if idle.len() < MAX_IDLE_CONNECTIONS {
                idle.push((connection, now));
            }
        }
    }

    pub fn sweep(&self) {
        self.0
            .lock()
            .retain_mut(|(connection, since)| since.elapsed() < IDLE_TIMEOUT && connection.is_quiet());
    }
}

pub struct Connection {
    pub stream: Stream,
    tls: Version,
    /// The thread that has opened it.
    thread: ThreadId,
    pub input: BytesMut,
    pub output: Vec<u8>,
    pub is_reusable: bool,
    /// Tells the task that still sends the request's body of the response's end.
    pub _upload: Option<DropGuard>,
}

impl Connection {
    pub fn new(stream: Stream, tls: Version) -> Box<Self> {
        Box::new(Connection {
            stream,
            tls,
            thread: THREAD.with(|id| *id),
            input: BytesMut::new(),
            output: Vec::new(),
            is_reusable: true,
            _upload: None,
        })
    }

    /// Returns whether the backend has neither closed the connection nor sent anything. tokio knows that without a system call.
    fn is_quiet(&mut self) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        Pin::new(&mut self.stream)
            .poll_read(&mut context, &mut ReadBuf::new(&mut [0]))
            .is_pending()
    }
}

/// Reads about `size` bytes at most. Returns false at the end of the connection.
pub fn poll_fill(
    stream: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
    size: usize,
    context: &mut Context<'_>,
) -> Poll<io::Result<bool>> {
    // Small pieces share a buffer, since each keeps its buffer in memory.
    if input.capacity() - input.len() < HEAD_BUFFER / 2 {
        input.reserve(size);
    }
    Poll::Ready(match ready!(pin!(stream.read_buf(input)).poll(context)) {
        // Many servers end TLS without its alert `close_notify`.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|count| count > 0),
    })
}

/// The body of a response. If it is dropped before its end, the connection is closed.
pub struct ResponseBody {
    /// None: the body has ended.
    pub connection: Option<Box<Connection>>,
    pub decoder: Decoder,
    pub idle: Arc<IdleConnections>,
}

impl ResponseBody {
    /// Returns the number of the remaining bytes, if it is known.
    pub fn length(&self) -> Option<u64> {
        self.decoder.length()
    }

    pub fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, UpstreamError>> {
        while let Some(Connection { stream, input, .. }) = self.connection.as_deref_mut() {
            let frame = self.decoder.take_frame(input).map_err(UpstreamError::Invalid)?;
            if self.decoder.length() == Some(0) {
                self.connection.take().into_iter().for_each(|one| self.idle.keep(one));
            } else if frame.is_none() && !ready!(poll_fill(stream, input, BODY_BUFFER, context))? {
                self.decoder.close().map_err(UpstreamError::Invalid)?;
            }
            if frame.is_some() {
                return Poll::Ready(Ok(frame));
            }
        }
        Poll::Ready(Ok(None))
    }
}
