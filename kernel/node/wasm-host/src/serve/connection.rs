//! Serves one connection, by HTTP/1.1 or by HTTP/2 with prior knowledge. If a body fails, the client sees no end of it:
//! the connection is closed without the last chunk, or the stream is reset.
use super::{late_error::LateError, request::WasmServer, unread_body::DiscardOnDrop};
use futures::FutureExt;
use http_body_util::{BodyExt, Empty};
use hyper::{
    Request, Response, Version,
    body::{Body, Bytes, Incoming},
    header::{CONNECTION, HeaderValue},
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use sampan_http::server::{drain_after, has_http2_preface, http1, http2};
use std::{
    convert::Infallible,
    future::pending,
    net::SocketAddr,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    net::TcpStream,
    sync::watch,
    time::{sleep, timeout},
};
use wasmtime_wasi_http::{Error, WasiBody};

/// Timeout of idle connections and of reading a request's headers. HTTP/2 sends a ping after it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);

/// Time that a stopping server waits on a quiet connection, since a request may be on its way.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Limit of a request's headers in bytes.
const MAX_HEADER_BYTES: u32 = 64 << 10;

/// Limit of the requests on a connection of HTTP/2.
const MAX_STREAMS: u32 = 1024;

/// Waits for the end of the sender.
pub(super) async fn ended(stopped: &mut watch::Receiver<()>) {
    while stopped.changed().await.is_ok() {}
}

/// Serves until the client closes the connection, or until `stopped` changes and the open requests have ended.
pub(super) async fn serve(stream: TcpStream, server: Arc<WasmServer>, mut stopped: watch::Receiver<()>) {
    // Responses should not wait for more data.
    let _ = stream.set_nodelay(true);
    let first = tokio::select! {
        biased;
        first = timeout(IDLE_TIMEOUT, has_http2_preface(&stream)) => first,
        () = ended(&mut stopped).then(|()| sleep(LAST_REQUEST_TIMEOUT)) => return,
    };
    stopped.mark_unchanged();
    let stopping = stopped.clone();
    // `stopped` lasts as long as the connection, which an idle server counts by it.
    let closing = pin!(stopped.changed().then(|_| sleep(LAST_REQUEST_TIMEOUT)));
    let ended = match first {
        Ok(true) => serve_http2(stream, server, closing).await,
        Ok(false) => serve_http1(stream, server, closing, stopping).await,
        Err(_) => return,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection failed");
    }
}

/// Returns the client's address. A listener for both families reports an IPv4 address as a mapped one.
fn client_of(stream: &TcpStream) -> Option<SocketAddr> {
    let address = stream.peer_addr().ok()?;
    Some(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

fn for_wasi(request: Request<impl Body<Data = Bytes, Error = hyper::Error> + Send + 'static>) -> Request<WasiBody> {
    request.map(|body| body.map_err(Error::from).boxed_unsync())
}

async fn serve_http1(
    mut stream: TcpStream,
    server: Arc<WasmServer>,
    closing: Pin<&mut impl Future<Output = ()>>,
    stopping: watch::Receiver<()>,
) -> hyper::Result<()> {
    let client = client_of(&stream);
    let has_no_chunks = AtomicBool::new(false);
    let service = service_fn(|request: Request<Incoming>| async {
        has_no_chunks.store(request.version() == Version::HTTP_10, Ordering::Relaxed);
        let request = DiscardOnDrop::wrap(request);
        let mut response = server.clone().respond(for_wasi(request), client).await;
        if !server.keeps_alive || stopping.has_changed().unwrap_or(true) {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        Ok::<_, Infallible>(response.map(|body| LateError::new(body).boxed_unsync()))
    });

    let mut http = http1(IDLE_TIMEOUT);
    http.max_buf_size(MAX_HEADER_BYTES as usize).half_close(true);
    let ended = {
        let connection = pin!(http.serve_connection(TokioIo::new(&mut stream), service));
        drain_after(connection, |one| one.graceful_shutdown(), closing, pending()).await
    };

    // In HTTP/1.0 an orderly close is the end of a body, so only a reset tells of a failure.
    if ended.as_ref().is_err_and(hyper::Error::is_user) && has_no_chunks.load(Ordering::Relaxed) {
        let _ = rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO));
    }
    ended
}

async fn serve_http2(
    stream: TcpStream,
    server: Arc<WasmServer>,
    closing: Pin<&mut impl Future<Output = ()>>,
) -> hyper::Result<()> {
    let client = client_of(&stream);
    let threads = server.threads.clone();
    let service = service_fn(move |request: Request<Incoming>| {
        let responding = server.clone().respond(for_wasi(request), client);
        async { Ok::<_, Infallible>(trailers_only(responding.await)) }
    });
    let mut http = http2(threads, MAX_STREAMS, MAX_HEADER_BYTES);
    http.keep_alive_interval(IDLE_TIMEOUT);
    let connection = pin!(http.serve_connection(TokioIo::new(stream), service));
    drain_after(connection, |one| one.graceful_shutdown(), closing, pending()).await
}

/// A gRPC status in the headers must end the stream in the same frame, which a component cannot express in WASI.
fn trailers_only(response: Response<WasiBody>) -> Response<WasiBody> {
    if !response.headers().contains_key("grpc-status") {
        return response;
    }
    response.map(|_| Empty::new().map_err(|never: Infallible| match never {}).boxed_unsync())
}
