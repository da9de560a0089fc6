//! The connections to one backend, which are reused, and whether it was reachable recently.
use super::{
    IngressTimeouts, backend_tls,
    body::Body,
    certificates::{Certificates, Version},
    exchange::UpstreamError,
    headers::{self, PreparedHeaders},
    http1_connection::{self, Stream},
    http2,
};
use crate::failures::Outcomes;
use futures::TryFutureExt;
use http::{Request, Response, header};
use parking_lot::Mutex;
use rustix::net::sockopt;
use sampan_http::Connection;
use sampan_node_plugins::ingress::{BackendTls, Protocol};
use sampan_wasm::BoxError;
use std::{
    io,
    net::SocketAddr,
    num::Wrapping,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{net::TcpStream, time::timeout};
use tokio_util::either::Either;

/// Time for which an unreachable backend is avoided, if there are others.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval of TCP's keepalive, and the milliseconds without an acknowledgement after which a connection of HTTP/2 ends.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const USER_TIMEOUT_MILLIS: u32 = 30_000;

pub struct Upstream {
    pub address: SocketAddr,
    pub tls: Option<Arc<BackendTls>>,
    pub outcomes: Arc<Outcomes>,
    connections: Connections,
    created: Instant,
    failed: Mutex<Option<Instant>>,
}

enum Connections {
    Http1(Arc<http1_connection::IdleConnections>),
    Http2(http2::Connections),
}

/// A failed handshake with a backend that accepts connections.
#[derive(Debug, thiserror::Error)]
#[error("TLS: {0}")]
pub struct HandshakeError(BoxError);

impl Upstream {
    pub fn new(address: SocketAddr, protocol: Protocol, tls: Option<Arc<BackendTls>>) -> Arc<Self> {
        let connections = match protocol {
            Protocol::Http1 => Connections::Http1(Arc::default()),
            Protocol::Http2 => Connections::Http2(http2::Connections::default()),
        };
        Arc::new(Upstream {
            address,
            tls,
            outcomes: Arc::default(),
            connections,
            created: Instant::now(),
            failed: Mutex::default(),
        })
    }

    /// Returns whether the backend was unreachable recently.
    pub fn is_unreachable(&self) -> bool {
        self.failed.lock().is_some_and(|at| at.elapsed() < UNREACHABLE_TIMEOUT)
    }

    /// Sends a request, over a new connection, or with `may_reuse` over an unused one. The request keeps its head, and also
    /// its body if nothing was sent. `client`: the headers that the request still lacks.
    pub async fn send(
        &self,
        certificates: &Certificates,
        timeouts: &IngressTimeouts,
        request: &mut Request<Body>,
        client: Option<&PreparedHeaders>,
        may_reuse: bool,
    ) -> Result<Response<Body>, UpstreamError> {
        let tls = self.tls.as_deref();
        let of_tls = tls.map_or(Version::default(), |tls| {
            backend_tls::version(tls, &certificates.current())
        });
        // A connection of another version gets no more requests, so each period begins with new ones.
        let now = Instant::now();
        let period = now.duration_since(self.created).div_duration_f64(timeouts.reuse) as u64;
        let version = of_tls + Wrapping(period);

        // The boxes keep this future small, which every request copies.
        let connect =
            |protocols: &'static [&'static str]| Box::pin(self.connect(certificates, timeouts, tls, protocols));
        let lines = client.map_or(&[][..], |client| &client.lines);
        match &self.connections {
            Connections::Http1(idle) => {
                let connection = match may_reuse.then(|| idle.take(version, now)).flatten() {
                    Some(connection) => connection,
                    None => http1_connection::Connection::new(
                        connect(&["http/1.1"]).await.map_err(UpstreamError::Unsent)?,
                        version,
                    ),
                };
                headers::join_cookies(request.headers_mut());
                connection.send(request, lines, self.address, idle).await
            }
            // HTTP/2 has no upgrades. A server that offers gRPC and WebSockets on one port speaks both versions.
            Connections::Http2(_) if headers::has_token(request.headers(), header::UPGRADE, b"websocket") => {
                let stream = connect(&["http/1.1"]).await.map_err(UpstreamError::Unsent)?;
                let connection = http1_connection::Connection::new(stream, version);
                let idle = Arc::default();
                Box::pin(connection.send(request, lines, self.address, &idle)).await
            }
            Connections::Http2(open) => {
                let connect = || connect(&["h2"]).map_ok(|stream| Box::new(stream) as Connection);
                let stream = Box::pin(open.stream(version, connect))
                    .await
                    .map_err(UpstreamError::Unsent)?;
                if let Some(client) = client {
                    request.headers_mut().extend(client.map.clone());
                }
                Box::pin(stream.send(request, self.address, tls.is_some())).await
            }
        }
    }

    /// Opens a connection. With `tls` it offers `protocols` (ALPN).
    pub async fn connect(
        &self,
        certificates: &Certificates,
        timeouts: &IngressTimeouts,
        tls: Option<&BackendTls>,
        protocols: &[&str],
    ) -> Result<Stream, BoxError> {
        let connected = timeout(timeouts.connect, async {
            let stream = self.connect_tcp().await?;
            let Some(tls) = tls else {
                return Ok(Either::Left(stream));
            };
            let stream = backend_tls::connect(tls, certificates, protocols, stream).await;
            stream
                .map(Either::Right)
                .map_err(|error| BoxError::from(HandshakeError(error)))
        });
        let connected = connected.await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        *self.failed.lock() = connected.is_err().then(Instant::now);
        connected
    }

    async fn connect_tcp(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, KEEPALIVE_INTERVAL)?;
        sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
        if matches!(self.connections, Connections::Http2(_)) {
            sockopt::set_tcp_user_timeout(&stream, USER_TIMEOUT_MILLIS)?;
        }
        Ok(stream)
    }

    /// Closes connections that were unused for too long.
    pub fn sweep(&self) {
        match &self.connections {
            Connections::Http1(idle) => idle.sweep(),
            Connections::Http2(open) => open.sweep(),
        }
    }
}
