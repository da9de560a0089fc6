//! Serves HTTP on a client's connection.
//!
//! Keeps the invariants I5 and I9 of `docs/internals/networking.md`.
use super::{certificates::Version, client::ClientInfo, metrics::IngressCounter, state::Proxy};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use sampan_http::{Connection, server};
use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

/// Time in which an idle connection may close properly.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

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
        let (stream, limits, deadline) = (TokioIo::new(self.stream), proxy.limits, deadline.map(drop));
        let result = if self.is_h2 {
            let service = service_fn(|request| {
                let (proxy, client) = (proxy.clone(), client.clone());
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
            server::drain_after(connection, |one| one.graceful_shutdown(), closing, deadline).await
        } else {
            let service = service_fn(|request| proxy.answer(request, client).map(Ok::<_, Infallible>));
            let mut settings = server::http1(proxy.timeouts.header);
            settings
                .max_header_size(limits.head)
                .max_headers(limits.headers)
                .max_buf_size(BUFFER.max(limits.head))
                // A copy and send(2) cost less than writev(2).
                .writev(false);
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
