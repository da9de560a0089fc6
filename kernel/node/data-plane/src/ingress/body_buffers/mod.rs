//! Gathers the body of a request before a backend gets it, so that the backend is told its length and waits for no slow client.
//! CGI, WSGI and their relatives take a body without a length for an empty one, so such a body is never passed on in chunks.
//!
//! Keeps the invariant I5 of `docs/internals/networking.md`.
mod budget;
mod disk;
mod memory;

use super::{
    IngressLimits,
    body::Body,
    error_response::{self, Throttled, text_response},
    forward_error::ForwardError,
    http1,
    slots::client_of,
};
use budget::Budget;
use bytes::Bytes;
use disk::{BodyFile, Disk};
use futures::{StreamExt, stream};
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Frame;
use memory::Buffer;
use parking_lot::Mutex;
use std::{io, mem, net::IpAddr, os::fd::OwnedFd, sync::Arc, time::Duration};
use tokio::time::timeout;

/// Of the memory, one body may have this part if its length is unknown, and this part if it is known. A backend can read a
/// larger body of known length as it arrives.
const UNKNOWN_SHARES: usize = 8;
const KNOWN_SHARES: usize = 128;

/// A gathered body is written and passed on in pieces of this size, because a connection copies each piece.
const PIECE: usize = 64 << 10;

/// The memory and the files of all gathered bodies.
pub struct BodyBuffers {
    /// In bytes.
    memory: Arc<Budget>,
    files: Arc<Budget>,
    min_free_disk: u64,
    disk: Mutex<Option<Arc<Disk>>>,
}

/// Why a body is not passed on.
#[derive(Debug, thiserror::Error)]
pub enum GatherError {
    #[error("the body of the request did not arrive in time")]
    Silent,
    #[error("{}", ForwardError::Incomplete)]
    Incomplete,
    #[error("the proxy is receiving too many bodies without a length: try again, or send Content-Length")]
    Busy,
    #[error("the node's disk cannot hold a body without a length ({}): send Content-Length, or free the disk", .0.kind())]
    Disk(#[from] io::Error),
}

impl GatherError {
    pub fn response(self) -> Response<Body> {
        let answer = |status| text_response(status, &self.to_string());
        match self {
            GatherError::Silent => answer(StatusCode::REQUEST_TIMEOUT),
            GatherError::Incomplete => error_response::unanswered(ForwardError::Incomplete),
            GatherError::Disk(_) => answer(StatusCode::INSUFFICIENT_STORAGE),
            GatherError::Busy => {
                let mut response = answer(StatusCode::SERVICE_UNAVAILABLE);
                response.headers_mut().insert(header::RETRY_AFTER, 1.into());
                response.extensions_mut().insert(Throttled);
                response
            }
        }
    }
}

/// The body that a client is sending.
struct Upload {
    body: Body,
    silence: Duration,
}

impl Upload {
    /// Skips the trailers, for which a body with a length has no place.
    async fn next(&mut self) -> Result<Option<Bytes>, GatherError> {
        loop {
            let frame = timeout(self.silence, self.body.frame()).await;
            let Some(frame) = frame.map_err(|_| GatherError::Silent)? else {
                return Ok(None);
            };
            if let Ok(piece) = frame.map_err(|_| GatherError::Incomplete)?.into_data() {
                return Ok(Some(piece));
            }
        }
    }

    async fn write_to(mut self, mut file: BodyFile, first: &[u8]) -> Result<BodyFile, GatherError> {
        let mut unwritten = first.to_vec();
        while let Some(piece) = self.next().await? {
            unwritten.extend_from_slice(&piece);
            if unwritten.len() >= PIECE {
                file = file.append(mem::take(&mut unwritten)).await?;
            }
        }
        Ok(file.append(unwritten).await?)
    }
}

impl BodyBuffers {
    pub fn new(limits: &IngressLimits) -> Self {
        BodyBuffers {
            memory: Budget::new(limits.body_buffers),
            files: Budget::new(limits.body_files),
            min_free_disk: limits.min_free_disk,
            disk: Mutex::default(),
        }
    }

    pub fn set_directory(&self, directory: Option<Arc<OwnedFd>>) {
        *self.disk.lock() = directory.map(|directory| Disk::new(directory, self.min_free_disk));
    }

    /// Replaces the body of a request. One with a length that does not fit into memory is passed on as it arrives.
    pub async fn gather(
        &self,
        request: &mut Request<Body>,
        client: IpAddr,
        silence: Duration,
    ) -> Result<(), GatherError> {
        let known = http1::length_of(request);
        let max = self.memory.limit / known.map_or(UNKNOWN_SHARES, |_| KNOWN_SHARES);
        if known.is_some_and(|length| length > max as u64) {
            return Ok(());
        }

        let client = client_of(client);
        let mut buffer = Buffer::new(self.memory.reservation(client), max);
        let body = mem::replace(request.body_mut(), Body::empty());
        let mut upload = Upload { body, silence };
        let overflow = loop {
            match upload.next().await? {
                Some(piece) if buffer.append(&piece) => {}
                other => break other,
            }
        };

        let (length, body) = match overflow {
            None => (buffer.as_ref().len() as u64, buffer.into_body()),
            Some(piece) if known.is_some() => {
                let frames = buffer.pieces().chain([piece]).map(|piece| Ok(Frame::data(piece)));
                let frames = stream::iter(frames).chain(BodyStream::new(upload.body));
                *request.body_mut() = Body::filtered(StreamBody::new(frames).boxed_unsync());
                return Ok(());
            }
            Some(piece) => {
                let file = self.create_file(client).await?.append(buffer).await?;
                let file = Box::pin(upload.write_to(file, &piece)).await?;
                (file.length(), file.into_body())
            }
        };
        request.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        request.headers_mut().remove(header::TRAILER);
        *request.body_mut() = body;
        Ok(())
    }

    async fn create_file(&self, client: IpAddr) -> Result<BodyFile, GatherError> {
        let mut descriptor = self.files.reservation(client);
        if !descriptor.grow(1) {
            return Err(GatherError::Busy);
        }
        let disk = self.disk.lock().clone();
        let disk = disk.ok_or(io::Error::from(io::ErrorKind::NotFound))?;
        Ok(disk.create(descriptor).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    const LONG: Duration = Duration::from_secs(600);

    /// One body may have 128 bytes of memory, and one client 256 bytes and a file.
    fn buffers() -> (BodyBuffers, TempDir) {
        let buffers = BodyBuffers::new(&IngressLimits {
            body_buffers: 1024,
            body_files: 4,
            min_free_disk: 0,
            ..IngressLimits::default()
        });
        let directory = tempfile::tempdir().unwrap();
        buffers.set_directory(Some(Arc::new(std::fs::File::open(&directory).unwrap().into())));
        (buffers, directory)
    }

    fn content(size: usize) -> Vec<u8> {
        Vec::from_iter((0..size).map(|at| (at % 251) as u8))
    }

    /// Returns a request whose body has no known length.
    fn chunked(size: usize) -> Request<Body> {
        let pieces = Vec::from_iter(content(size).chunks(32).map(Bytes::copy_from_slice));
        let frames = stream::iter(pieces.into_iter().map(|piece| Ok(Frame::data(piece))));
        Request::new(Body::filtered(StreamBody::new(frames).boxed_unsync()))
    }

    async fn body_of(request: Request<Body>) -> Bytes {
        request.into_body().collect().await.unwrap().to_bytes()
    }

    #[tokio::test]
    async fn a_body_of_any_size_gets_its_length() {
        let (buffers, _directory) = buffers();
        for size in [0, 128, 129, PIECE, 3 * PIECE + 7] {
            let mut request = chunked(size);
            buffers.gather(&mut request, [192, 0, 2, 1].into(), LONG).await.unwrap();
            assert_eq!(request.headers()[header::CONTENT_LENGTH], size.to_string());
            assert!(body_of(request).await == content(size), "{size}");
        }
        assert!(buffers.memory.is_unused() && buffers.files.is_unused());
    }

    #[tokio::test]
    async fn memory_and_files_have_a_limit_for_each_client_and_for_all() {
        let (buffers, _directory) = buffers();
        let gather = async |client: u8, mut request| {
            let gathered = buffers.gather(&mut request, [192, 0, 2, client].into(), LONG).await;
            gathered.map(|()| request).map_err(|error| error.response().status())
        };
        let mut held = Vec::new();
        for client in 1..=4 {
            for _ in 0..3 {
                held.push(gather(client, chunked(128)).await.unwrap());
            }
            assert_eq!(gather(client, chunked(1)).await.unwrap_err(), 503);
        }
        assert_eq!(gather(5, chunked(1)).await.unwrap_err(), 503);
        let with_length = gather(5, Request::new(Body::of("abc"))).await.unwrap();
        assert_eq!(body_of(with_length).await, "abc");
        held.pop();
        assert!(gather(5, chunked(128)).await.is_ok());
    }

    #[tokio::test]
    async fn a_large_body_is_refused_if_the_disk_fails() {
        let (buffers, directory) = buffers();
        directory.close().unwrap();
        let gathered = buffers.gather(&mut chunked(129), [192, 0, 2, 1].into(), LONG).await;
        assert_eq!(gathered.unwrap_err().response().status(), 507);
    }

    #[tokio::test]
    async fn a_silent_client_is_not_waited_for() {
        let mut request = Request::new(Body::filtered(StreamBody::new(stream::pending()).boxed_unsync()));
        let (buffers, _directory) = buffers();
        let gathered = buffers
            .gather(&mut request, [192, 0, 2, 1].into(), Duration::ZERO)
            .await;
        assert_eq!(gathered.unwrap_err().response().status(), 408);
    }
}
