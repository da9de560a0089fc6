//! Writes requests (RFC 9112). The headers that frame a body are always made here, and the body is held to them.
use crate::ingress::{body::Body, headers::append_line};
use futures::{StreamExt, future::poll_immediate, stream};
use http::{HeaderName, HeaderValue, Method, Request, header};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Body as _;
use sampan_wasm::BoxError;
use std::{io, mem, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt},
    time::timeout,
};

/// Pieces of a body that are ready are gathered up to so many bytes.
const WRITE_SIZE: usize = 16 << 10;

/// Time for which the head of a GET waits to see whether a body follows.
const EMPTY_BODY_TIMEOUT: Duration = Duration::from_millis(200);

pub enum UploadError {
    /// The backend takes no more.
    Closed,
    Body(BoxError),
}

impl From<io::Error> for UploadError {
    fn from(_: io::Error) -> Self {
        UploadError::Closed
    }
}

fn append<const N: usize>(output: &mut Vec<u8>, pieces: [&[u8]; N]) {
    pieces.into_iter().for_each(|piece| output.extend_from_slice(piece));
}

fn append_field(output: &mut Vec<u8>, name: &HeaderName, value: &HeaderValue) {
    if name != header::CONTENT_LENGTH && name != header::TRANSFER_ENCODING {
        append_line(output, name, value);
    }
}

/// Returns the length of a request's body, if that is known.
pub fn length_of(request: &Request<Body>) -> Option<u64> {
    let declared = || {
        request
            .headers()
            .get(header::CONTENT_LENGTH)?
            .to_str()
            .ok()?
            .parse()
            .ok()
    };
    let body = request.body();
    body.is_end_stream()
        .then_some(0)
        .or_else(|| body.size_hint().exact())
        .or_else(declared)
}

/// Returns whether a request would have chunks that a server may not expect, and read as the next request.
pub fn has_unusual_chunks(request: &Request<Body>) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD) && length_of(request).is_none()
}

/// Removes such chunks if they turn out to be empty, as those of a filter mostly are. Otherwise the request must be the last of
/// its connection, and the result is false.
pub async fn settle_chunks(request: &mut Request<Body>) -> bool {
    let mut body = mem::replace(request.body_mut(), Body::empty());
    let first = match timeout(EMPTY_BODY_TIMEOUT, body.frame()).await {
        Ok(None) => return true,
        first => first.unwrap_or_default(),
    };
    let frames = stream::iter(first).chain(BodyStream::new(body));
    *request.body_mut() = Body::filtered(StreamBody::new(frames).boxed_unsync());
    request
        .headers_mut()
        .insert(header::CONNECTION, HeaderValue::from_static("close"));
    false
}

/// Writes the head of a request with these further `lines`, and returns the length of its body. None: it is sent in chunks.
pub fn write_head(request: &Request<Body>, lines: &[u8], backend: SocketAddr, output: &mut Vec<u8>) -> Option<u64> {
    let method = request.method();
    let headers = request.headers();
    append(
        output,
        [method.as_str().as_bytes(), b" ", request.uri().path().as_bytes()],
    );
    if let Some(query) = request.uri().query() {
        append(output, [b"?", query.as_bytes()]);
    }
    append(output, [b" HTTP/1.1\r\n"]);
    if !headers.contains_key(header::HOST) {
        output.extend(format!("host: {backend}\r\n").bytes());
    }
    headers
        .iter()
        .for_each(|(name, value)| append_field(output, name, value));
    output.extend_from_slice(lines);

    let length = length_of(request);
    match length {
        Some(0)
            if !headers.contains_key(header::CONTENT_LENGTH)
                && !matches!(*method, Method::POST | Method::PUT | Method::PATCH) => {}
        Some(length) => output.extend(format!("content-length: {length}\r\n").bytes()),
        None => append(output, [b"transfer-encoding: chunked\r\n"]),
    }
    append(output, [b"\r\n"]);
    length
}

/// Takes the body of a request, and sends it after the head in `output`.
pub fn upload<W: AsyncWrite + Unpin>(
    request: &mut Request<Body>,
    length: Option<u64>,
    output: Vec<u8>,
    writer: W,
) -> impl Future<Output = Result<W, UploadError>> + use<W> {
    let lists = request
        .headers()
        .get_all(header::TRAILER)
        .iter()
        .filter_map(|list| list.to_str().ok());
    let names = lists
        .flat_map(|list| list.split(','))
        .filter_map(|name| name.trim().parse().ok());
    let trailers = Vec::from_iter(names.filter(|name: &HeaderName| !request.headers().contains_key(name)));
    let body = mem::replace(request.body_mut(), Body::empty());
    async move {
        let mut upload = Upload { writer, output };
        let sent = upload.send(body, length, &trailers).await;
        if sent.is_err() {
            // The backend would wait for the rest.
            poll_immediate(upload.writer.shutdown()).await;
        }
        sent.map(|()| upload.writer)
    }
}

struct Upload<W> {
    writer: W,
    output: Vec<u8>,
}

impl<W: AsyncWrite + Unpin> Upload<W> {
    /// Of the body's trailers it sends those in `trailers`.
    async fn send(
        &mut self,
        mut body: Body,
        mut left: Option<u64>,
        trailers: &[HeaderName],
    ) -> Result<(), UploadError> {
        let wrong_length = || UploadError::Body("the request's body does not have its declared length".into());
        let mut last_chunk = b"0\r\n".to_vec();

        while !body.is_end_stream() {
            let ready = poll_immediate(body.frame()).await;
            if ready.is_none() || self.output.len() >= WRITE_SIZE {
                self.flush().await?;
            }
            let frame = match ready {
                Some(frame) => frame,
                None => body.frame().await,
            };
            let Some(frame) = frame.transpose().map_err(UploadError::Body)? else {
                break;
            };

            match (frame.data_ref().filter(|data| !data.is_empty()), &mut left) {
                (Some(data), Some(left)) => {
                    *left = left.checked_sub(data.len() as u64).ok_or_else(wrong_length)?;
                    self.write(data).await?;
                }
                (Some(data), None) => append(
                    &mut self.output,
                    [format!("{:x}\r\n", data.len()).as_bytes(), data, b"\r\n"],
                ),
                (None, _) => {
                    let fields = frame
                        .trailers_ref()
                        .into_iter()
                        .flatten()
                        .filter(|(name, _)| trailers.contains(name));
                    fields.for_each(|(name, value)| append_field(&mut last_chunk, name, value));
                }
            }
        }

        match left {
            None => append(&mut self.output, [&last_chunk, b"\r\n"]),
            Some(0) => {}
            Some(_) => return Err(wrong_length()),
        }
        Ok(self.flush().await?)
    }

    /// Gathers a small piece, and sends a large one without a copy.
    async fn write(&mut self, piece: &[u8]) -> io::Result<()> {
        if piece.len() < WRITE_SIZE {
            self.output.extend_from_slice(piece);
            return Ok(());
        }
        self.flush().await?;
        self.writer.write_all(piece).await
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.writer.write_all(&self.output).await?;
        self.output.clear();
        self.writer.flush().await
    }
}
