//! Accepts TLS connections, and serves HTTP/1.1 and HTTP/2 on them.
use crate::{
    backend::Backend,
    config::GatewayConfig,
    deadline,
    encoding::Encoding,
    metrics::{self, Measurement},
    response, router, streams,
    unauthenticated::Client,
};
use futures::StreamExt;
use http::StatusCode;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use sampan_api::rest::RestRequest;
use sampan_http::{listen, server};
use sampan_tasks::supervision::spawn_loop;
use sampan_tls::{ClientCertificate, Clients, Coalescing, CredentialsError, Socket, TlsIncoming};
use sampan_traces::SharedSpan;
use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};
use tokio::net::TcpListener;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::{CancellationToken, DropGuard};

const KEEP_ALIVE: Duration = Duration::from_secs(30);

/// Time for the head of a request in HTTP/1.1. An idle connection ends after it, too.
const HEADER_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_HEADER_BYTES: u32 = 64 << 10;
const MAX_STREAMS: u32 = 1000;

/// A running gateway. Dropping it closes its listeners and connections.
pub struct Gateway {
    _closing: DropGuard,
}

impl Gateway {
    /// Serves the Kubernetes API on these listeners.
    ///
    /// # Errors
    /// If the credentials cannot be used.
    pub fn start(listeners: Vec<TcpListener>, config: GatewayConfig) -> Result<Self, CredentialsError> {
        let connections = listen::incoming(listeners);
        // Clients with a token have no certificate.
        let mut incoming = TlsIncoming::new(connections, &config.credentials, Clients::Anybody)?
            .with_http1()
            .admitting_revoked();
        metrics::set_build_info();
        let config = Arc::new(config);
        let closing = CancellationToken::new();
        let token = closing.clone();
        let accept = async move {
            while let Some(stream) = incoming.next().await {
                tokio::spawn(token.clone().run_until_cancelled_owned(serve(stream, config.clone())));
            }
        };
        spawn_loop(closing.clone().run_until_cancelled_owned(accept));
        Ok(Gateway {
            _closing: closing.drop_guard(),
        })
    }
}

async fn serve(stream: TlsStream<Socket>, config: Arc<GatewayConfig>) {
    let (socket, session) = stream.get_ref();
    let peer = socket.peer_addr().ok();
    let is_http2 = session.alpn_protocol() == Some(b"h2");
    let shown = session.peer_certificates().and_then(<[_]>::first);
    let certificate = shown.map(|certificate| ClientCertificate(Arc::new(certificate.clone())));
    let client = Arc::new(Client::new(certificate.is_some()));

    let of_requests = client.clone();
    let service = service_fn(move |mut request: http::Request<hyper::body::Incoming>| {
        streams::take_protocol_token(request.headers_mut());
        let uri = request.uri().clone();
        let encoding = Encoding::of(request.headers());

        let mut api = Backend::new(config.services.clone(), certificate.clone(), request.headers());
        let target = request.uri().path_and_query().map_or("", |target| target.as_str());
        let rest = Arc::new(RestRequest::new(request.method().as_str(), target));
        let span = config.is_traced.then(SharedSpan::default);
        api.peer = peer;
        api.request = Some(rest.clone());
        api.span = span.clone();

        let config = config.clone();
        let client = of_requests.clone();
        let has_credentials = api.has_credentials();
        // Boxed, so that the task of a watch does not keep room for the state of its request.
        Box::pin(async move {
            let mut measurement = Measurement::start(request.method(), request.uri().path());
            // Boxed, so that the futures around it do not each have room for the largest handler.
            let routed = Box::pin(router::route(api, &config, request, &mut measurement));
            let answer = deadline::within(&uri, routed).await;

            let is_refused = matches!(&answer, Err(failure) if failure.code == StatusCode::UNAUTHORIZED);
            client.note(&rest, has_credentials && !is_refused);

            let answer = answer.unwrap_or_else(|failure| failure.response());
            let mut answer = response::after_flow_control(encoding.apply(answer).await, &rest);
            if rest.method == "HEAD" {
                response::remove_body(&mut answer);
            }

            end_span(span, answer.status());
            Ok::<_, Infallible>(measurement.finish(answer, &rest))
        })
    });

    let served = if is_http2 {
        let connection = server::http2(TokioExecutor::new(), MAX_STREAMS, MAX_HEADER_BYTES)
            .keep_alive_interval(KEEP_ALIVE)
            .serve_connection(TokioIo::new(Coalescing::new(stream)), service);
        let connection = pin!(connection);
        server::drain_after(
            connection,
            |it| it.graceful_shutdown(),
            client.closing(),
            client.deadline(),
        )
        .await
    } else {
        let connection = server::http1(HEADER_TIMEOUT).serve_connection(TokioIo::new(stream), service);
        connection.with_upgrades().await
    };

    if let Err(error) = served {
        tracing::debug!(%error, "a connection to the Kubernetes API failed");
    }
}

/// Ends the span of a request when its response begins. Later calls, as of a watch, are not sampled.
fn end_span(shared: Option<SharedSpan>, status: StatusCode) {
    if let Some(mut span) = shared.and_then(|shared| shared.lock().replace(Default::default())) {
        span.set_number("http.response.status_code", status.as_u16().into());
        if status.is_server_error() {
            span.fail(status);
        }
    }
}
