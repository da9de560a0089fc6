//! Serves HTTP on a client's connection.
//!
//! Keeps the invariants I5 and I9 of `docs/internals/networking.md`.
use super::{certificates::Version, client::ClientInfo, head_timer::HeadTimer, metrics::IngressCounter, state::Proxy};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use http::Request;
use hyper::{
    body::{Body as _, Incoming},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use sampan_http::{Connection, server};
use std::{
    convert::Infallible,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

/// Time in which an idle connection may close properly.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The rest of a request is discarded for at most this time, and until the client is silent for this time.
const LINGER_TIMEOUT: Duration = Duration::from_secs(30);
const LINGER_SILENCE: Duration = Duration::from_secs(5);

/// The bytes that are discarded at a time.
const LINGER_BUFFER: usize = 16 << 10;

/// Buffer of a connection in each direction, in bytes.
const BUFFER: usize = 64 << 10;

/// Maximum number of concurrent requests of an HTTP/2 connection.
const MAX_CONCURRENT_STREAMS: u32 = 128;

pub struct HttpConnection {
    pub stream: Connection,
    pub is_h2: bool,
    /// The authorities that the client's certificate was validated with.
    pub authorities: Version,
}

impl HttpConnection {
    /// Serves the connection until it ends. Once it is closing, current requests are completed as long as they progress.
    pub async fn serve(self, proxy: &Arc<Proxy>, client: &Arc<ClientInfo>) {
        // The set polls its future only after that was woken, which spares each request its locks.
        let closing = FuturesUnordered::from_iter([closing(proxy, client, self.authorities)]);
        let closing = StreamExt::into_future(closing).map(drop);
        let deadline = client.slot.holder.aborted.run_until_cancelled(async {
            client.activity.idle_for(proxy.timeouts.idle).await;
            tokio::time::sleep(CLOSE_TIMEOUT).await;
        });
        let deadline = deadline.map(drop);

        let stream = TokioIo::new(self.stream);
        let limits = proxy.limits;
        let (result, unread) = if self.is_h2 {
            let service = service_fn(|request| {
                let proxy = proxy.clone();
                let client = client.clone();
                async move {
                    let slot = proxy.streams.take(client.slot.holder.for_request(), &proxy.metrics);
                    let response = proxy.answer(request, &client).await;
                    Ok::<_, Infallible>(response.map(|body| body.holding(slot)))
                }
            });
            let max_head = u32::try_from(limits.head).unwrap_or(u32::MAX);
            let mut settings = server::http2(TokioExecutor::new(), MAX_CONCURRENT_STREAMS, max_head);
            settings.max_send_buf_size(BUFFER);
            let connection = pin!(settings.serve_connection(stream, service));
            let result = server::drain_after(connection, |one| one.graceful_shutdown(), closing, deadline).await;
            (result, None)
        } else {
            let has_body = AtomicBool::new(false);
            let service = service_fn(|request: Request<Incoming>| {
                has_body.store(!request.body().is_end_stream(), Ordering::Relaxed);
                proxy.answer(request, client).map(Ok::<_, Infallible>)
            });
            let mut settings = server::http1(proxy.timeouts.header);
            settings
                .timer(HeadTimer::new(client.activity.clone(), proxy.timeouts.header))
                .max_header_size(limits.head)
                .max_headers(limits.headers)
                .max_buf_size(BUFFER.max(limits.head))
                // hyper must queue the pieces of a body, since a copy of a placeholder would not be known as one.
                .writev(true);
            let mut connection = settings.serve_connection(stream, service).with_upgrades();
            let served = Pin::new(&mut connection);
            let result = server::drain_after(served, |one| one.graceful_shutdown(), closing, deadline).await;
            let may_be_sending = result
                .as_ref()
                .map_or_else(hyper::Error::is_parse, |()| has_body.load(Ordering::Relaxed));
            let unread = connection.into_parts().map(|parts| parts.io.into_inner());
            (result, unread.filter(|_| may_be_sending))
        };

        if let Err(error) = result {
            if error.is_parse() || error.is_timeout() {
                proxy.metrics.count(IngressCounter::Malformed);
            }
            tracing::debug!(%error, "a connection ended early");
        }
        if let Some(stream) = unread {
            Box::pin(linger(stream, client)).await;
        }
    }
}

/// Discards what a client still sends after the last response (RFC 9112, 9.6). Closing a socket with unread bytes resets the
/// connection, and a client that sends its whole request before it reads would never see the response.
async fn linger(mut stream: Connection, client: &ClientInfo) {
    let discard = async {
        let mut buffer = vec![0; LINGER_BUFFER];
        let _ = stream.shutdown().await;
        while let Ok(Ok(1..)) = timeout(LINGER_SILENCE, stream.read(&mut buffer)).await {}
    };
    tokio::select! {
        _ = timeout(LINGER_TIMEOUT, discard) => {}
        () = client.closing.cancelled() => {}
        () = client.slot.holder.aborted.cancelled() => {}
    }
}

/// Returns once a connection must take no new requests.
async fn closing(proxy: &Proxy, client: &ClientInfo, validated: Version) {
    let authorities = client
        .validation
        .as_ref()
        .map_or(&[][..], |clients| &clients.authorities);
    let outdated = proxy
        .certificates
        .until(|store| store.version(authorities, None) != validated);
    tokio::select! {
        () = client.closing.cancelled() => {}
        () = client.slot.holder.aborted.cancelled() => {}
        () = client.activity.idle_for(proxy.timeouts.idle) => {}
        () = outdated, if !authorities.is_empty() => {}
    }
}
