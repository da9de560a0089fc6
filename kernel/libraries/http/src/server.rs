//! Serves HTTP on an accepted connection: the limits that every server has, the choice of the version, and shutdown.
use crate::Connection;
use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use http::{HeaderValue, Request, Response, StatusCode, header::CONTENT_TYPE, request::Parts};
use http_body_util::Full;
use hyper::{
    body::Incoming,
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::{convert::Infallible, io, pin::Pin, time::Duration};
use tokio::net::TcpStream;

/// The first bytes of an HTTP/2 client.
const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The checks for the rest of a preface, which nearly always arrives in one piece.
const PREFACE_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_PREFACE_POLLS: usize = 100;

pub type TextResponse = Response<Full<Bytes>>;

/// Answers a request by its head.
pub type Handler = Box<dyn Fn(Parts) -> BoxFuture<'static, TextResponse> + Send>;

/// Returns the settings of HTTP/1.1. The timeout is that for the head of each request, so it also ends an idle connection.
pub fn http1(header_timeout: Duration) -> http1::Builder {
    let mut settings = http1::Builder::new();
    settings.timer(TokioTimer::new()).header_read_timeout(header_timeout);
    settings
}

/// Returns the settings of HTTP/2. The executor runs the requests, of which a connection has at most `max_streams` at a time.
pub fn http2<E>(executor: E, max_streams: u32, max_header_bytes: u32) -> http2::Builder<E> {
    let mut settings = http2::Builder::new(executor);
    settings
        .timer(TokioTimer::new())
        .max_concurrent_streams(max_streams)
        .max_header_list_size(max_header_bytes);
    settings
}

/// Serves short texts until the connection ends.
pub fn serve(
    settings: &http1::Builder,
    connection: Connection,
    handler: Handler,
) -> BoxFuture<'static, io::Result<()>> {
    let service =
        service_fn(move |request: Request<Incoming>| handler(request.into_parts().0).map(Ok::<_, Infallible>));
    let serving = settings.serve_connection(TokioIo::new(connection), service);
    serving.map(|ended| ended.map_err(io::Error::other)).boxed()
}

pub fn text_response(status: StatusCode, media_type: &'static str, text: String) -> TextResponse {
    let mut response = Response::new(Full::from(text));
    *response.status_mut() = status;
    let media_type = HeaderValue::from_static(media_type);
    response.headers_mut().insert(CONTENT_TYPE, media_type);
    response
}

/// Returns whether a client begins with HTTP/2 without negotiation ("prior knowledge", RFC 9113, 3.3). The bytes remain in the
/// stream. The caller sets the timeout for the first byte, which hyper-util's own detection lacks.
pub async fn has_http2_preface(stream: &TcpStream) -> bool {
    let mut first = [0; HTTP2_PREFACE.len()];
    for _ in 0..MAX_PREFACE_POLLS {
        // An error of the connection occurs again when it is served.
        let count = stream.peek(&mut first).await.unwrap_or(0);
        if count == 0 || count == first.len() || !HTTP2_PREFACE.starts_with(&first[..count]) {
            break;
        }
        // The socket is readable already, so waiting for that would not wait for more bytes.
        tokio::time::sleep(PREFACE_POLL_INTERVAL).await;
    }
    first == *HTTP2_PREFACE
}

/// Drives one of hyper's connections until it ends. After `closing` it completes its current requests and takes no new ones.
/// `shut_down` is its method `graceful_shutdown`. `deadline` is first polled then, and abandons the requests.
pub async fn drain_after<C: Future<Output = hyper::Result<()>>>(
    mut connection: Pin<&mut C>,
    shut_down: fn(Pin<&mut C>),
    closing: impl Future<Output = ()>,
    deadline: impl Future<Output = ()>,
) -> hyper::Result<()> {
    // A request that has arrived is read before the connection counts as idle.
    tokio::select! {
        biased;
        ended = connection.as_mut() => return ended,
        () = closing => shut_down(connection.as_mut()),
    }
    tokio::select! {
        biased;
        ended = connection => ended,
        () = deadline => Ok(()),
    }
}
