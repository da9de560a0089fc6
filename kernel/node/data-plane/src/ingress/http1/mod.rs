//! HTTP/1.1 to backends. The task that serves a request does the reads and writes itself. hyper's client would need a task for
//! each connection and three channels for each request, which cost more than the routing.
//!
//! A connection is reused only after a whole request and a whole response, with no byte after it.
//!
//! Keeps the invariant I4 of `docs/internals/networking.md`.
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod request;
mod response;
#[cfg(test)]
mod tests;

pub use request::length_of;

use super::{
    body::Body,
    exchange::UpstreamError,
    http1_connection::{Connection, HEAD_BUFFER, IdleConnections, ResponseBody, Stream, poll_fill},
};
use bytes::BytesMut;
use http::{Method, Request, Response, StatusCode};
use parking_lot::Mutex;
use request::UploadError;
use response::Head;
use std::{
    future::poll_fn,
    mem,
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::io::{AsyncRead, AsyncWriteExt};
use tokio_util::{
    either::Either,
    sync::{CancellationToken, DropGuard},
};

/// Time for which a request's body is still sent after the end of its response.
const UPLOAD_LINGER: Duration = Duration::from_secs(30);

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

/// Lets an upload go on whether or not its response is read, and for a while after the guard was dropped.
fn finish_in_task(upload: impl Future + Send + 'static) -> DropGuard {
    let ended = CancellationToken::new();
    let upload = async { drop(upload.await) };
    let guard = ended.clone().drop_guard();
    tokio::spawn(async move {
        let mut upload = pin!(upload);
        if ended.run_until_cancelled(&mut upload).await.is_none() {
            let _ = tokio::time::timeout(UPLOAD_LINGER, upload).await;
        }
    });
    guard
}

/// Moves the task behind those that are ready, and returns at once if there are none.
///
/// Under load all requests then take one step before any takes the next. The code of that step stays in the processor's caches,
/// and a peer wakes once for many writes. tokio's `yield_now` would first poll the sockets, with a system call.
async fn let_others_catch_up() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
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

impl Connection {
    /// Sends a request with these further header `lines`, and takes its body. The connection goes to `idle` after the response.
    pub async fn send(
        mut self: Box<Self>,
        request: &mut Request<Body>,
        lines: &[u8],
        backend: SocketAddr,
        idle: &Arc<IdleConnections>,
    ) -> Result<Response<Body>, UpstreamError> {
        if request::has_unusual_chunks(request) {
            self.is_reusable = Box::pin(request::settle_chunks(request)).await;
        }

        self.output.clear();
        let length = request::write_head(request, lines, backend, &mut self.output);
        let Head {
            mut response,
            decoder,
            is_reusable,
        } = if length == Some(0) {
            *request.body_mut() = Body::empty();
            let_others_catch_up().await;
            self.stream.write_all(&self.output).await?;
            self.stream.flush().await?;
            // The start of the buffer is in the processor's cache.
            let _ = self.input.try_reclaim(HEAD_BUFFER);
            let method = request.method();
            poll_fn(|context| poll_head(&mut self.stream, &mut self.input, method, context)).await?
        } else {
            Box::pin(self.upload(request, length)).await?
        };

        let_others_catch_up().await;
        self.is_reusable &= is_reusable;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            response
                .extensions_mut()
                .insert(Upgraded(Arc::new(Mutex::new(Some(self)))));
        } else if let Some(length) = decoder.length().filter(|length| *length <= self.input.len() as u64) {
            *response.body_mut() = Body::whole(self.input.split_to(length as usize).freeze());
            idle.keep(self);
        } else {
            *response.body_mut() = Body::received(ResponseBody {
                connection: Some(self),
                decoder,
                idle: idle.clone(),
            });
        }

        Ok(response)
    }

    /// Sends a request with a body, and reads the head of the response meanwhile.
    async fn upload(&mut self, request: &mut Request<Body>, length: Option<u64>) -> Result<Head, UpstreamError> {
        let stream = mem::replace(&mut self.stream, Either::Right(Box::new(tokio::io::empty())));
        let (mut reader, writer) = tokio::io::split(stream);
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
            None => Either::Right(Box::new(tokio::io::join(reader, tokio::io::sink()))),
        };
        Ok(head)
    }
}
