//! Gathers the body of a request before a backend gets it, so that the backend is told its length and waits for no slow client.
//!
//! Keeps the invariant I5 of `docs/internals/networking.md`.
use super::{
    body::Body,
    error_response::{self, Throttled, text_response},
    forward_error::ForwardError,
    slots::client_of,
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::{Body as _, Frame};
use parking_lot::Mutex;
use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};
use tokio::time::timeout;

/// One client may have this part of the memory, so that its unfinished uploads keep no other client out.
const SHARES: usize = 4;

/// Of the memory, one body may have this part if its length is unknown, and this part if it is known. A backend can read a
/// larger body of known length as it arrives.
const UNKNOWN_SHARES: usize = 8;
const KNOWN_SHARES: usize = 128;

/// A gathered body is passed on in pieces of this size, because a connection copies each piece.
const PIECE: usize = 64 << 10;

/// The memory of all gathered bodies.
pub struct BodyBuffers {
    /// In bytes.
    limit: usize,
    used: Mutex<Used>,
}

#[derive(Default)]
struct Used {
    total: usize,
    /// No number is 0.
    by_client: HashMap<IpAddr, usize>,
}

/// Its memory counts towards the limit until it is dropped.
struct Buffer {
    bytes: Vec<u8>,
    reserved: usize,
    client: IpAddr,
    buffers: Arc<BodyBuffers>,
}

impl BodyBuffers {
    pub fn new(limit: usize) -> Arc<Self> {
        let used = Mutex::default();
        Arc::new(BodyBuffers { limit, used })
    }

    /// Replaces the body of a request. One that is too large is passed on as it arrives.
    ///
    /// # Errors
    /// The response for a client whose body fails, is silent for too long, or has no length and finds no free memory.
    pub async fn gather(
        self: &Arc<Self>,
        request: &mut Request<Body>,
        client: IpAddr,
        silence: Duration,
    ) -> Result<(), Response<Body>> {
        let known = request.body().size_hint().exact();
        let max = self.limit / known.map_or(UNKNOWN_SHARES, |_| KNOWN_SHARES);
        if known.is_some_and(|length| length > max as u64) {
            return Ok(());
        }
        let mut buffer = Buffer {
            bytes: Vec::new(),
            reserved: 0,
            client: client_of(client),
            buffers: self.clone(),
        };
        let mut body = std::mem::replace(request.body_mut(), Body::empty());
        let late = |_| {
            text_response(
                StatusCode::REQUEST_TIMEOUT,
                "the body of the request did not arrive in time",
            )
        };
        while let Some(frame) = timeout(silence, body.frame()).await.map_err(late)? {
            let frame = frame.map_err(|_| error_response::unanswered(ForwardError::Incomplete))?;
            // A body with a length has no place for trailers.
            let Ok(piece) = frame.into_data() else { continue };
            let is_too_large = buffer.bytes.len() + piece.len() > max;
            if !is_too_large && buffer.append(&piece, max) {
                continue;
            }
            // Some backends take a body without a length for an empty one, which must not depend on the node's load.
            if !is_too_large && known.is_none() {
                return Err(busy());
            }
            let frames = buffer.pieces().chain([piece]).map(|piece| Ok(Frame::data(piece)));
            let frames = stream::iter(frames).chain(BodyStream::new(body));
            *request.body_mut() = Body::filtered(StreamBody::new(frames).boxed_unsync());
            return Ok(());
        }
        let length = buffer.bytes.len();
        request.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        request.headers_mut().remove(header::TRAILER);
        if length > 0 {
            let frames = stream::iter(buffer.pieces().map(|piece| Ok(Frame::data(piece))));
            *request.body_mut() = Body::filtered(StreamBody::new(frames).boxed_unsync());
        }
        Ok(())
    }

    fn reserve(&self, client: IpAddr, bytes: usize) -> bool {
        let mut used = self.used.lock();
        let own = used.by_client.get(&client).copied().unwrap_or(0) + bytes;
        let has_room = own <= self.limit / SHARES && used.total + bytes <= self.limit;
        if has_room {
            used.total += bytes;
            used.by_client.insert(client, own);
        }
        has_room
    }
}

fn busy() -> Response<Body> {
    let words = "the proxy has no memory left for the bodies of requests: try again, or send Content-Length";
    let mut response = text_response(StatusCode::SERVICE_UNAVAILABLE, words);
    response.headers_mut().insert(header::RETRY_AFTER, 1.into());
    response.extensions_mut().insert(Throttled);
    response
}

impl Buffer {
    /// Returns false if there is no memory. The buffer doubles, up to `max` bytes.
    fn append(&mut self, piece: &[u8], max: usize) -> bool {
        let needed = self.bytes.len() + piece.len();
        if needed > self.reserved {
            let size = (2 * self.reserved).min(max).max(needed);
            if !self.buffers.reserve(self.client, size - self.reserved) {
                return false;
            }
            self.reserved = size;
            self.bytes.reserve_exact(size - self.bytes.len());
        }
        self.bytes.extend_from_slice(piece);
        true
    }

    /// The buffer is dropped with the last piece.
    fn pieces(self) -> impl Iterator<Item = Bytes> {
        let whole = Bytes::from_owner(self);
        let starts = (0..whole.len()).step_by(PIECE);
        starts.map(move |start| whole.slice(start..whole.len().min(start + PIECE)))
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let mut used = self.buffers.used.lock();
        used.total -= self.reserved;
        match used.by_client.get_mut(&self.client) {
            Some(own) if *own > self.reserved => *own -= self.reserved,
            _ => drop(used.by_client.remove(&self.client)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    /// Returns a request whose body has no known length.
    fn chunked(size: usize) -> Request<Body> {
        let frames = stream::iter((0..size).map(|_| Ok(Frame::data(Bytes::from("x")))));
        Request::new(Body::filtered(StreamBody::new(frames).boxed_unsync()))
    }

    async fn size_of(request: Request<Body>) -> usize {
        request.into_body().collect().await.unwrap().to_bytes().len()
    }

    #[tokio::test]
    async fn a_body_gets_a_length_unless_it_is_too_large() {
        let buffers = BodyBuffers::new(1024);
        for (size, has_length) in [(0, true), (128, true), (129, false), (5000, false)] {
            let mut request = chunked(size);
            buffers.gather(&mut request, [192, 0, 2, 1].into(), LONG).await.unwrap();
            let length = request.headers().get(header::CONTENT_LENGTH).cloned();
            assert_eq!(length, has_length.then(|| size.into()));
            assert_eq!(size_of(request).await, size);
        }
        let used = buffers.used.lock();
        assert!(used.total == 0 && used.by_client.is_empty());
    }

    #[tokio::test]
    async fn the_memory_has_a_limit_for_each_client_and_for_all() {
        let buffers = BodyBuffers::new(1024);
        let gather = async |client: u8, mut request| {
            let gathered = buffers.gather(&mut request, [192, 0, 2, client].into(), LONG).await;
            gathered.map(|()| request).map_err(|refusal| refusal.status().as_u16())
        };
        let mut held = Vec::new();
        for client in 1..=4 {
            for _ in 0..2 {
                held.push(gather(client, chunked(128)).await.unwrap());
            }
            assert_eq!(gather(client, chunked(1)).await.unwrap_err(), 503);
        }
        assert_eq!(gather(5, chunked(1)).await.unwrap_err(), 503);
        let with_length = gather(5, Request::new(Body::of("abc"))).await.unwrap();
        assert_eq!(size_of(with_length).await, 3);
        held.pop();
        assert!(gather(5, chunked(128)).await.is_ok());
    }

    #[tokio::test]
    async fn a_silent_client_is_not_waited_for() {
        let mut request = Request::new(Body::filtered(StreamBody::new(stream::pending()).boxed_unsync()));
        let buffers = BodyBuffers::new(1024);
        let gathered = buffers
            .gather(&mut request, [192, 0, 2, 1].into(), Duration::ZERO)
            .await;
        assert_eq!(gathered.unwrap_err().status(), 408);
    }
}
