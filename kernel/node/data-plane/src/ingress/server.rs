//! Serves HTTP on a client's connection.
//!
//! Keeps the invariants I5 and I9 of `docs/internals/networking.md`.
use super::{
    body::Body, certificates::Version, client::ClientInfo, head_timer::HeadTimer, linger, metrics::IngressCounter,
    state::Proxy,
};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use http::{Request, Response, header};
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
            let ends_by_close = &AtomicBool::new(false);
            let service = service_fn(|request: Request<Incoming>| {
                has_body.store(!request.body().is_end_stream(), Ordering::Relaxed);
                let lacks_chunks = request.version() == http::Version::HTTP_10;
                proxy.answer(request, client).map(move |response| {
                    if lacks_chunks && !has_length(&response) {
                        ends_by_close.store(true, Ordering::Relaxed);
                    }
                    Ok::<_, Infallible>(response)
                })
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
            let mut is_overdue = false;
            let deadline = deadline.map(|()| is_overdue = true);
            let result = server::drain_after(served, |one| one.graceful_shutdown(), closing, deadline).await;

            // Only a reset tells the client that such a body is incomplete.
            let must_reset = ends_by_close.load(Ordering::Relaxed) && (result.is_err() || is_overdue);
            if must_reset {
                client.activity.fail();
            }

            let may_be_sending = result
                .as_ref()
                .map_or_else(hyper::Error::is_parse, |()| has_body.load(Ordering::Relaxed));
            let unread = connection.into_parts().map(|parts| parts.io.into_inner());
            (result, unread.filter(|_| may_be_sending && !must_reset))
        };

        if let Err(error) = result {
            note_failure(proxy, &error);
        }
        if let Some(stream) = unread {
            Box::pin(linger::close(stream, client)).await;
        }
    }
}

fn note_failure(proxy: &Proxy, error: &hyper::Error) {
    if error.is_parse() || error.is_timeout() {
        proxy.metrics.count(IngressCounter::Malformed);
    }
    tracing::debug!(%error, "a connection ended early");
}

fn has_length(response: &Response<Body>) -> bool {
    response.body().size_hint().exact().is_some() || response.headers().contains_key(header::CONTENT_LENGTH)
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
