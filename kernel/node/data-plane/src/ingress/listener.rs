//! Listeners, and the connections that they accept.
//!
//! Keeps the invariant I5 of `docs/internals/networking.md`.
use super::{
    activity::{ActivityTimer, TrackedStream},
    certificates,
    metrics::IngressCounter,
    proxy::{ClientInfo, Proxy},
};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ServerConfig;
use sampan_http::{listen::accept, server};
use std::{convert::Infallible, net::SocketAddr, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Time in which an idle connection may close properly.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Read buffer of a connection, in bytes.
const READ_BUFFER: usize = 64 << 10;

/// Maximum number of concurrent requests of an HTTP/2 connection.
const MAX_CONCURRENT_STREAMS: u32 = 128;

/// Accepts connections for as long as the future is polled. After `closing` they take no new
/// requests.
pub async fn listen(
    proxy: Arc<Proxy>,
    listener: TcpListener,
    tls: Option<Arc<ServerConfig>>,
    closing: CancellationToken,
) {
    loop {
        // Above the limit, connections wait in the system's queue.
        let (place, (stream, from)) = (proxy.places.clone().acquire_owned().await, accept(&listener).await);
        proxy.metrics.count(IngressCounter::Connections);
        let (own, tls, closing) = (proxy.clone(), tls.clone(), closing.clone());
        proxy.tasks.spawn(async move {
            tokio::select! {
                () = own.stopping.cancelled() => {}
                () = connection(own.clone(), stream, from, tls, closing) => {}
            }
            drop(place);
        });
    }
}

async fn connection(
    proxy: Arc<Proxy>,
    stream: TcpStream,
    from: SocketAddr,
    tls: Option<Arc<ServerConfig>>,
    closing: CancellationToken,
) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "a client closed its connection immediately");
        return;
    }
    let client = ClientInfo {
        address: from.ip(),
        https: tls.is_some(),
        activity: ActivityTimer::now(),
    };
    let Some(tls) = tls else {
        let is_h2 = tokio::select! {
            () = closing.cancelled() => return,
            is_h2 = timeout(proxy.timeouts.header, server::has_http2_preface(&stream)) => is_h2,
        };
        let Ok(is_h2) = is_h2 else {
            return proxy.metrics.count(IngressCounter::Malformed);
        };
        let stream = TrackedStream::new(stream, client.activity.clone());
        return serve(proxy, stream, client, closing, is_h2).await;
    };
    let stream = TrackedStream::new(stream, client.activity.clone());
    let accepted = tokio::select! {
        () = closing.cancelled() => return,
        accepted = timeout(proxy.timeouts.header, certificates::handshake(&proxy, tls, stream)) => accepted,
    };
    match accepted {
        Ok(Ok(stream)) => {
            let is_h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
            serve(proxy, stream, client, closing, is_h2).await;
        }
        Ok(Err(error)) => {
            proxy.metrics.count(IngressCounter::Handshakes);
            tracing::debug!(%error, %from, "a handshake failed");
        }
        Err(_) => proxy.metrics.count(IngressCounter::Handshakes),
    }
}

/// Serves a connection until it ends. After `closing`, or when the connection is idle, current requests are completed as long as
/// they progress, and no new ones accepted.
async fn serve<I>(proxy: Arc<Proxy>, stream: I, client: ClientInfo, closing: CancellationToken, is_h2: bool)
where
    I: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (activity, limits) = (client.activity.clone(), proxy.limits);
    let own = proxy.clone();
    let service = service_fn(move |request| {
        let (proxy, client) = (own.clone(), client.clone());
        async move { Ok::<_, Infallible>(proxy.answer(request, client).await) }
    });
    let closing = async {
        tokio::select! {
            () = closing.cancelled() => {}
            () = activity.idle_for(proxy.timeouts.idle) => {}
        }
    };
    let deadline = async {
        activity.idle_for(proxy.timeouts.idle).await;
        sleep(CLOSE_TIMEOUT).await;
    };
    let stream = TokioIo::new(stream);
    let result = if is_h2 {
        let max_head = u32::try_from(limits.head).unwrap_or(u32::MAX);
        let settings = server::http2(TokioExecutor::new(), MAX_CONCURRENT_STREAMS, max_head);
        let connection = pin!(settings.serve_connection(stream, service));
        server::drain_after(connection, |one| one.graceful_shutdown(), closing, deadline).await
    } else {
        let mut settings = server::http1(proxy.timeouts.header);
        settings
            .max_header_size(limits.head)
            .max_headers(limits.headers)
            .max_buf_size(READ_BUFFER.max(limits.head));
        let connection = pin!(settings.serve_connection(stream, service).with_upgrades());
        server::drain_after(connection, |one| one.graceful_shutdown(), closing, deadline).await
    };
    if let Err(error) = result {
        if error.is_parse() || error.is_timeout() {
            proxy.metrics.count(IngressCounter::Malformed);
        }
        tracing::debug!(%error, "a connection ended early");
    }
}
