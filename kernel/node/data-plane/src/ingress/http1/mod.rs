//! HTTP/1.1 to backends. The task that serves a request does the reads and writes itself. hyper's client would need a task for
//! each connection and three channels for each request, which cost more than the routing.
//!
//! A connection is reused only after a whole request and a whole response, with no byte after it.
//!
//! Keeps the invariant I4 of `docs/internals/networking.md`.
mod request;
mod response;
#[cfg(test)]
mod tests;

use super::{
    body::Body,
    certificates::Version,
    upstream::{IDLE_TIMEOUT, UpstreamError},
};
use bytes::{Bytes, BytesMut};
use http::{Method, Request, Response, StatusCode};
use hyper::body::Frame;
use parking_lot::Mutex;
use request::UploadError;
use response::{Decoder, Head};
use sampan_http::Connection as Stream;
use std::{
    future::poll_fn,
    io, mem,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    thread::{self, ThreadId},
    time::{Duration, Instant},
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Maximum number of unused connections to a backend.
const MAX_IDLE_CONNECTIONS: usize = 256;

/// The bytes that are read at a time, for a head and for a body.
const HEAD_BUFFER: usize = 8 << 10;
const BODY_BUFFER: usize = 64 << 10;

/// Time for which a request's body is still sent after the end of its response.
const UPLOAD_LINGER: Duration = Duration::from_secs(30);

/// The unused connections to one backend, each with the time of its last use.
#[derive(Default)]
pub struct IdleConnections(Mutex<Vec<(Box<Connection>, Instant)>>);

impl IdleConnections {
    /// Returns the connection that was used last, so that the others expire. Those that this thread polls go first.
    pub fn take(&self, tls: Version) -> Option<Box<Connection>> {
        let own = thread::current().id();
        loop {
            let mut idle = self.0.lock();
            let last = idle.len().checked_sub(1)?;
            let at = idle.iter().rposition(|(one, _)| one.thread == own).unwrap_or(last);
            let (mut connection, since) = idle.remove(at);
            drop(idle);
            if since.elapsed() < IDLE_TIMEOUT && connection.tls == tls && connection.is_quiet() {
                return Some(connection);
            }
        }
    }

    fn keep(&self, connection: Box<Connection>) {
        if connection.is_reusable && connection.input.is_empty() {
            let (now, mut idle) = (Instant::now(), self.0.lock());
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
    stream: Stream,
    tls: Version,
    /// The thread that has opened it.
    thread: ThreadId,
    input: BytesMut,
    output: Vec<u8>,
    is_reusable: bool,
    /// Tells the task that still sends the request's body of the response's end.
    _upload: Option<DropGuard>,
}

/// An extension of a response with the status 101.
#[derive(Clone)]
pub struct Upgraded(Arc<Mutex<Option<Box<Connection>>>>);

impl Upgraded {
    /// Returns the connection, and the bytes that were read after the response.
    pub fn take(self) -> Option<(Stream, BytesMut)> {
        let connection = self.0.lock().take()?;
        Some((connection.stream, connection.input))
    }
}

impl Connection {
    pub fn new(stream: Stream, tls: Version) -> Box<Self> {
        Box::new(Connection {
            stream,
            tls,
            thread: thread::current().id(),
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

    /// Sends a request, and takes its body. The connection goes to `idle` after the response.
    pub async fn send(
        mut self: Box<Self>,
        request: &mut Request<Body>,
        backend: SocketAddr,
        idle: &Arc<IdleConnections>,
    ) -> Result<Response<Body>, UpstreamError> {
        if request::has_unusual_chunks(request) {
            self.is_reusable = Box::pin(request::settle_chunks(request)).await;
        }
        self.output.clear();
        let length = request::write_head(request, backend, &mut self.output);
        let Head {
            mut response,
            decoder,
            is_reusable,
        } = if length == Some(0) {
            *request.body_mut() = Body::empty();
            self.stream.write_all(&self.output).await?;
            self.stream.flush().await?;
            // The start of the buffer is in the processor's cache.
            let _ = self.input.try_reclaim(HEAD_BUFFER);
            let method = request.method();
            poll_fn(|context| poll_head(&mut self.stream, &mut self.input, method, context)).await?
        } else {
            Box::pin(self.upload(request, length)).await?
        };
        self.is_reusable &= is_reusable;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            response
                .extensions_mut()
                .insert(Upgraded(Arc::new(Mutex::new(Some(self)))));
        } else if let Some(length) = decoder.length().filter(|length| *length <= self.input.len() as u64) {
            *response.body_mut() = Body::whole(self.input.split_to(length as usize).freeze());
            idle.keep(self);
        } else {
            let (connection, idle) = (Some(self), idle.clone());
            *response.body_mut() = Body::received(ResponseBody {
                connection,
                decoder,
                idle,
            });
        }
        Ok(response)
    }

    /// Sends a request with a body, and reads the head of the response meanwhile.
    async fn upload(&mut self, request: &mut Request<Body>, length: Option<u64>) -> Result<Head, UpstreamError> {
        let (mut reader, writer) = tokio::io::split(mem::replace(&mut self.stream, Box::new(tokio::io::empty())));
        let mut upload = Box::pin(request::upload(request, length, mem::take(&mut self.output), writer));
        let method = request.method();
        let mut head = poll_fn(|context| poll_head(&mut reader, &mut self.input, method, context));
        let (head, writer) = tokio::select! {
            biased;
            sent = &mut upload => match sent {
                Ok(writer) => (head.await?, Some(writer)),
                // A backend may refuse a body, and close the connection after its response.
                Err(UploadError::Closed) => (head.await?, None),
                Err(UploadError::Body(error)) => return Err(UpstreamError::Sent(error)),
            },
            head = &mut head => {
                let head = head?;
                self._upload = Some(finish_in_task(upload));
                (head, None)
            }
        };
        self.is_reusable &= writer.is_some();
        self.stream = match writer {
            Some(writer) => reader.unsplit(writer),
            None => Box::new(tokio::io::join(reader, tokio::io::sink())),
        };
        Ok(head)
    }
}

/// Lets an upload go on whether or not its response is read, and for a while after the guard was dropped.
fn finish_in_task(upload: impl Future + Send + 'static) -> DropGuard {
    let (ended, upload) = (CancellationToken::new(), async { drop(upload.await) });
    let guard = ended.clone().drop_guard();
    tokio::spawn(async move {
        let mut upload = pin!(upload);
        if ended.run_until_cancelled(&mut upload).await.is_none() {
            let _ = tokio::time::timeout(UPLOAD_LINGER, upload).await;
        }
    });
    guard
}

/// Reads about `size` bytes at most. Returns false at the end of the connection.
fn poll_fill(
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

fn poll_head(
    stream: &mut (impl AsyncRead + Unpin),
    input: &mut BytesMut,
    method: &Method,
    context: &mut Context<'_>,
) -> Poll<Result<Head, UpstreamError>> {
    while ready!(poll_fill(stream, input, HEAD_BUFFER, context))? {
        if let Some(head) = response::take_head(input, method).map_err(UpstreamError::Invalid)? {
            return Poll::Ready(Ok(head));
        }
    }
    Poll::Ready(Err(UpstreamError::Sent("it closed the connection".into())))
}

/// The body of a response. If it is dropped before its end, the connection is closed.
pub struct ResponseBody {
    /// None: the body has ended.
    connection: Option<Box<Connection>>,
    decoder: Decoder,
    idle: Arc<IdleConnections>,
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
