//! The answers of the API: texts, refusals, and streams of logs.
use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use http::{
    HeaderValue, StatusCode,
    header::{CONTENT_LENGTH, X_CONTENT_TYPE_OPTIONS},
};
use http_body_util::StreamBody;
use hyper::body::{Body as _, Frame};
use sampan_http::server::text_response;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};
use tonic::body::Body;

pub const JSON: &str = "application/json";
pub const PLAIN: &str = "text/plain; charset=utf-8";

const CHUNK_BYTES: usize = 32 << 10;

pub type Response = http::Response<Body>;

/// The reason for which a request is not answered.
pub type Refusal = (StatusCode, String);

pub fn text(media_type: &'static str, text: String) -> Response {
    text_response(StatusCode::OK, media_type, text).map(Body::new)
}

pub fn refused((status, message): Refusal) -> Response {
    text_response(status, PLAIN, message + "\n").map(Body::new)
}

/// Sends all that `source` has, as fast as the client reads it.
pub fn stream(source: Box<dyn AsyncRead + Send + Unpin>) -> Response {
    chunked(futures::stream::try_unfold(source, |mut source| async move {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let length = source.read_buf(&mut chunk).await?;
        io::Result::Ok((length > 0).then(|| (Bytes::from(chunk), source)))
    }))
}

pub fn chunked(chunks: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Response {
    let mut response = text(PLAIN, String::new()).map(|_| Body::new(StreamBody::new(chunks.map_ok(Frame::data))));
    // Pods write these bytes, so a browser must not take them for a page.
    response
        .headers_mut()
        .insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Returns the answer to `HEAD`. Over HTTP/2 hyper would send the body.
pub fn without_body(mut response: Response) -> Response {
    if let Some(length) = response.body().size_hint().exact() {
        response.headers_mut().insert(CONTENT_LENGTH, length.into());
    }
    response.map(|_| Body::empty())
}
