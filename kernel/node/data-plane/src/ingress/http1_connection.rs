//! A connection of HTTP/1.1 to a backend, while it is unused and while the body of a response is read from it.
use super::{
    certificates::Version,
    exchange::{IDLE_TIMEOUT, UpstreamError},
    http1_decoder::Decoder,
    splice::{self, Pipe},
};
use bytes::{Bytes, BytesMut};
use hyper::body::Frame;
use parking_lot::Mutex;
use std::{
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    thread::{self, ThreadId},
    time::Instant,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, ReadBuf},
    net::TcpStream,
};
use tokio_util::{either::Either, sync::DropGuard};

/// Maximum number of unused connections to a backend.
const MAX_IDLE_CONNECTIONS: usize = 256;

/// The bytes that are read at a time, for a head and for a body.
pub const HEAD_BUFFER: usize = 8 << 10;
const BODY_BUFFER: usize = 64 << 10;

thread_local! {
    /// `thread::current` would count a reference for each request.
    static THREAD: ThreadId = thread::current().id();
}

/// A plain socket, or one with TLS.
pub type Stream = Either<TcpStream, sampan_http::Connection>;

/// The unused connections to one backend.
#[derive(Default)]
pub struct IdleConnections {
    pub list: Mutex<Vec<Idle>>,
    /// Each connection that was ever kept holds a reference.
    members: Arc<()>,
}

pub struct Idle {
    connection: Box<Connection>,
    /// That of the connection, so that a search reads no other memory.
    thread: ThreadId,
    since: Instant,
}

impl IdleConnections {
    /// Returns the connection of this thread that was used last, so that the others expire.
    ///
    /// Each response on another thread's connection has to wake both threads. So such a one is taken only while none is in use.
    pub fn take(&self, tls: Version, now: Instant) -> Option<Box<Connection>> {
        let own = THREAD.with(|id| *id);
        loop {
            let mut list = self.list.lock();
            let last = list.len().checked_sub(1)?;
            let are_all_idle = || Arc::strong_count(&self.members) - 1 == list.len();
            let at = list.iter().rposition(|one| one.thread == own);
            let at = at.or_else(|| are_all_idle().then_some(last))?;
            let mut idle = list.remove(at);
            drop(list);

            if idle.connection.tls == tls && idle.is_usable(now) {
                return Some(idle.connection);
            }
        }
    }

    pub fn keep(&self, mut connection: Box<Connection>) {
        if !connection.is_reusable || !connection.input.is_empty() {
            return;
        }

        connection.pipe = None;
        connection.membership.get_or_insert_with(|| self.members.clone());
        let idle = Idle {
            thread: connection.thread,
            since: Instant::now(),
            connection,
        };
        let mut list = self.list.lock();
        if list.len() < MAX_IDLE_CONNECTIONS {
            list.push(idle);
        }
    }

    pub fn sweep(&self) {
        let now = Instant::now();
        self.list.lock().retain_mut(|idle| idle.is_usable(now));
    }
}

impl Idle {
    fn is_usable(&mut self, now: Instant) -> bool {
        now.duration_since(self.since) < IDLE_TIMEOUT && self.connection.is_quiet()
    }
}

pub struct Connection {
    pub stream: Stream,
    tls: Version,
    /// The thread that has opened it, and polls its socket.
    thread: ThreadId,
    membership: Option<Arc<()>>,
    pub input: BytesMut,
    pub output: Vec<u8>,
    /// With one, the rest of the current response's body consists of placeholders.
    pipe: Option<Arc<Pipe>>,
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
            membership: None,
            input: BytesMut::new(),
            output: Vec::new(),
            pipe: None,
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

    /// Opens a pipe, if the body is large and comes from a plain socket.
    pub fn splice(&mut self, open: impl FnOnce() -> Option<Arc<Pipe>>) {
        if self.length() >= Some(splice::MIN_LENGTH)
            && let Some(connection) = &mut self.connection
            && matches!(connection.stream, Either::Left(_))
        {
            connection.pipe = open();
        }
    }

    pub fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, UpstreamError>> {
        while let Some(Connection {
            stream, input, pipe, ..
        }) = self.connection.as_deref_mut()
        {
            let mut frame = self.decoder.take_frame(input).map_err(UpstreamError::Invalid)?;
            if frame.is_none()
                && let (Some(pipe), Either::Left(socket)) = (&*pipe, &*stream)
                && let Decoder::Length(left) = self.decoder
            {
                let placeholder = ready!(pipe.poll_fill(socket, left, context))?;
                if placeholder.is_empty() {
                    self.decoder.close().map_err(UpstreamError::Invalid)?;
                }
                self.decoder = Decoder::Length(left - placeholder.len() as u64);
                frame = Some(Frame::data(placeholder));
            }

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
