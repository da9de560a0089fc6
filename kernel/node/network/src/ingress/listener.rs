//! Listeners, and the connections that they accept.
//!
//! Keeps the invariant I5 of `docs/internals/networking.md`.
use super::{
    IngressLimits,
    activity::{ActivityTimer, TrackedStream},
    metrics::IngressCounter,
    proxy::{ClientInfo, Proxy},
};
use hyper::{
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::{convert::Infallible, future::Future, io, net::SocketAddr, pin::Pin, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

/// Maximum number of connections that wait in the system's queue.
const LISTEN_BACKLOG: u32 = 1024;

/// Delay after a failed accept.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Time in which an idle connection may close properly.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Read buffer of a connection, in bytes.
const READ_BUFFER: usize = 64 << 10;

/// The first bytes of an HTTP/2 client.
const HTTP2_PREFACE: &[u8; 24] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Delay before checking whether the rest of the preface has arrived; it nearly always arrives in one piece.
const PREFACE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum number of concurrent requests of an HTTP/2 connection.
const MAX_CONCURRENT_STREAMS: u32 = 128;

/// Listens on an address. Must be called within a tokio runtime.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // Connections of the previous agent may still be closing.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(LISTEN_BACKLOG)
}

/// Accepts connections until the proxy closes. With an acceptor they use TLS.
pub async fn listen(
    proxy: Arc<Proxy>,
    listener: TcpListener,
    acceptor: Option<TlsAcceptor>,
    limits: IngressLimits,
    places: Arc<Semaphore>,
) {
    loop {
        // Above the limit, connections wait in the system's queue.
        let taken = async {
            let place = places.clone().acquire_owned().await.map_err(io::Error::other)?;
            let (stream, from) = listener.accept().await?;
            Ok::<_, io::Error>((place, stream, from))
        };
        let taken = tokio::select! {
            () = proxy.closing.cancelled() => return,
            taken = taken => taken,
        };
        match taken {
            Ok((place, stream, from)) => {
                proxy.metrics.count(IngressCounter::Connections);
                let (own, acceptor, stopping) = (proxy.clone(), acceptor.clone(), proxy.stopping.clone());
                proxy.tasks.spawn(async move {
                    tokio::select! {
                        () = stopping.cancelled() => {}
                        () = connection(own, stream, from, acceptor, limits) => {}
                    }
                    drop(place);
                });
            }
            // For example, too many open files. This is temporary.
            Err(error) => {
                tracing::warn!(%error, "cannot accept an ingress connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn connection(
    proxy: Arc<Proxy>,
    stream: TcpStream,
    from: SocketAddr,
    acceptor: Option<TlsAcceptor>,
    limits: IngressLimits,
) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "a client closed its connection immediately");
        return;
    }
    let client = ClientInfo {
        address: from.ip(),
        https: acceptor.is_some(),
        activity: ActivityTimer::now(),
    };
    let Some(acceptor) = acceptor else {
        let is_h2 = tokio::select! {
            () = proxy.closing.cancelled() => return,
            is_h2 = timeout(proxy.timeouts.header, starts_with_http2_preface(&stream)) => is_h2,
        };
        let Ok(is_h2) = is_h2 else {
            return proxy.metrics.count(IngressCounter::Malformed);
        };
        let stream = TrackedStream::new(stream, client.activity.clone());
        return serve(proxy, stream, client, limits, is_h2).await;
    };
    let stream = TrackedStream::new(stream, client.activity.clone());
    let accepted = tokio::select! {
        () = proxy.closing.cancelled() => return,
        accepted = timeout(proxy.timeouts.header, acceptor.accept(stream)) => accepted,
    };
    match accepted {
        Ok(Ok(stream)) => {
            let is_h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
            serve(proxy, stream, client, limits, is_h2).await;
        }
        Ok(Err(error)) => {
            proxy.metrics.count(IngressCounter::Handshakes);
            tracing::debug!(%error, %from, "a handshake failed");
        }
        Err(_) => proxy.metrics.count(IngressCounter::Handshakes),
    }
}

/// Returns whether a client begins with HTTP/2 without negotiation ("prior knowledge", RFC 9113, 3.3). The bytes remain
/// in the stream. hyper-util has a builder that detects this itself, but it would wait for the first bytes without a
/// timeout.
async fn starts_with_http2_preface(stream: &TcpStream) -> bool {
    let mut begun = [0; HTTP2_PREFACE.len()];
    loop {
        // Errors of the connection occur again when it is served.
        let seen = stream.peek(&mut begun).await.unwrap_or(0);
        if seen == 0 || seen == HTTP2_PREFACE.len() || !HTTP2_PREFACE.starts_with(&begun[..seen]) {
            return begun == *HTTP2_PREFACE;
        }
        // The socket is readable already, so waiting for that would not wait for more bytes.
        sleep(PREFACE_POLL_INTERVAL).await;
    }
}

async fn serve<I>(proxy: Arc<Proxy>, stream: I, client: ClientInfo, limits: IngressLimits, is_h2: bool)
where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let activity = client.activity.clone();
    let own = proxy.clone();
    let service = service_fn(move |request| {
        let (proxy, client) = (own.clone(), client.clone());
        async move { Ok::<_, Infallible>(proxy.answer(request, client).await) }
    });
    let stream = TokioIo::new(stream);
    let result = if is_h2 {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .max_concurrent_streams(MAX_CONCURRENT_STREAMS)
            .max_header_list_size(u32::try_from(limits.head).unwrap_or(u32::MAX));
        let connection = builder.serve_connection(stream, service);
        drive(&proxy, &activity, connection, |connection| {
            connection.graceful_shutdown()
        })
        .await
    } else {
        let mut builder = http1::Builder::new();
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(proxy.timeouts.header)
            .max_header_size(limits.head)
            .max_headers(limits.headers)
            .max_buf_size(READ_BUFFER.max(limits.head));
        let connection = builder.serve_connection(stream, service).with_upgrades();
        drive(&proxy, &activity, connection, |connection| {
            connection.graceful_shutdown()
        })
        .await
    };
    if let Err(error) = result {
        if error.is_parse() || error.is_timeout() {
            proxy.metrics.count(IngressCounter::Malformed);
        }
        tracing::debug!(%error, "a connection ended early");
    }
}

/// Serves a connection until it ends. When the proxy closes, current requests are completed and no new ones accepted.
/// An idle connection is closed.
async fn drive<C: Future<Output = hyper::Result<()>>>(
    proxy: &Proxy,
    activity: &ActivityTimer,
    connection: C,
    close: impl Fn(Pin<&mut C>),
) -> hyper::Result<()> {
    let mut connection = pin!(connection);
    tokio::select! {
        result = connection.as_mut() => return result,
        () = proxy.closing.cancelled() => {}
        () = activity.idle_for(proxy.timeouts.idle) => {}
    }
    close(connection.as_mut());
    tokio::select! {
        result = connection.as_mut() => return result,
        () = activity.idle_for(proxy.timeouts.idle) => {}
    }
    timeout(CLOSE_TIMEOUT, connection).await.unwrap_or(Ok(()))
}
