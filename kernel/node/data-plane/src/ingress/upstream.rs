//! The connections to one backend, which are reused, and whether it was reachable recently.
use super::{IngressTimeouts, body::Body, h2c};
use http::{Request, Response};
use hyper::{
    body::Incoming,
    client::conn::{TrySendError, http1},
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use sampan_node_plugins::ingress::Protocol;
use std::{
    io,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{net::TcpStream, time::timeout};

/// Maximum number of unused connections.
const MAX_IDLE_CONNECTIONS: usize = 64;

/// Maximum time for which an unused connection is kept: less than on most servers, since a request may meet a
/// connection that is closing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// Time for which an unreachable backend is avoided, if there are others.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum size of the head of a response, in bytes, and maximum number of its headers.
pub const MAX_HEAD_SIZE: usize = 64 << 10;
const MAX_HEADERS: usize = 256;

/// A backend and its protocol.
pub struct Upstream {
    pub address: SocketAddr,
    pub protocol: Protocol,
    idle: Mutex<Vec<(http1::SendRequest<Body>, Instant)>>,
    h2c: h2c::Connections,
    failed: Mutex<Option<Instant>>,
}

/// A request without a response.
#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// Nothing was sent: another backend may be tried.
    #[error("{1}")]
    Unsent(Box<Request<Body>>, String),
    /// The backend may have received the request.
    #[error("{0}")]
    Sent(hyper::Error),
    /// The backend may have received it, too.
    #[error("its node has become silent")]
    Silent,
}

impl From<TrySendError<Request<Body>>> for UpstreamError {
    fn from(mut error: TrySendError<Request<Body>>) -> Self {
        match error.take_message() {
            Some(request) => UpstreamError::Unsent(request.into(), error.error().to_string()),
            None => UpstreamError::Sent(error.into_error()),
        }
    }
}

impl Upstream {
    pub fn new(address: SocketAddr, protocol: Protocol) -> Arc<Self> {
        Arc::new(Upstream {
            address,
            protocol,
            idle: Mutex::default(),
            h2c: h2c::Connections::default(),
            failed: Mutex::default(),
        })
    }

    /// Returns whether the backend was unreachable recently.
    pub fn is_unreachable(&self) -> bool {
        self.failed.lock().is_some_and(|at| at.elapsed() < UNREACHABLE_TIMEOUT)
    }

    /// Sends a request, over a new connection, or with `may_reuse` over an unused one.
    ///
    /// # Errors
    /// Why there is no response, with the request if nothing of it was sent.
    pub async fn send(
        self: &Arc<Self>,
        request: Request<Body>,
        timeouts: &IngressTimeouts,
        may_reuse: bool,
    ) -> Result<Response<Incoming>, UpstreamError> {
        match self.protocol {
            Protocol::Http1 => self.send_http1(request, timeouts, may_reuse).await,
            Protocol::H2c => self.send_h2c(request, timeouts).await,
        }
    }

    async fn send_http1(
        self: &Arc<Self>,
        mut request: Request<Body>,
        timeouts: &IngressTimeouts,
        may_reuse: bool,
    ) -> Result<Response<Incoming>, UpstreamError> {
        // The backend may have closed the connection meanwhile. Then nothing was sent, and the next one is tried.
        while may_reuse && let Some(sender) = self.take_idle() {
            match self.send_over(sender, request).await {
                Err(UpstreamError::Unsent(unsent, _)) => request = *unsent,
                result => return result,
            }
        }
        let connected = async {
            let stream = self.connect(timeouts).await?;
            let mut builder = http1::Builder::new();
            builder.max_header_size(MAX_HEAD_SIZE).max_headers(MAX_HEADERS);
            let (sender, connection) = builder
                .handshake(TokioIo::new(stream))
                .await
                .map_err(io::Error::other)?;
            tokio::spawn(connection.with_upgrades());
            Ok::<_, io::Error>(sender)
        };
        match connected.await {
            Ok(sender) => self.send_over(sender, request).await,
            Err(error) => Err(UpstreamError::Unsent(request.into(), error.to_string())),
        }
    }

    async fn send_over(
        self: &Arc<Self>,
        mut sender: http1::SendRequest<Body>,
        request: Request<Body>,
    ) -> Result<Response<Incoming>, UpstreamError> {
        let response = sender.try_send_request(request).await?;
        let upstream = self.clone();
        // The connection can be reused once the response was read completely.
        tokio::spawn(async move {
            if sender.ready().await.is_ok() {
                upstream.keep(sender);
            }
        });
        Ok(response)
    }

    async fn send_h2c(
        &self,
        request: Request<Body>,
        timeouts: &IngressTimeouts,
    ) -> Result<Response<Incoming>, UpstreamError> {
        let (mut sender, permit) = match self.h2c.stream(self.connect(timeouts)).await {
            Ok(stream) => stream,
            Err(error) => return Err(UpstreamError::Unsent(request.into(), error.to_string())),
        };
        if let Err(error) = sender.ready().await {
            return Err(UpstreamError::Unsent(request.into(), error.to_string()));
        }
        let mut response = sender.try_send_request(request).await?;
        response.extensions_mut().insert(permit);
        Ok(response)
    }

    async fn connect(&self, timeouts: &IngressTimeouts) -> io::Result<TcpStream> {
        let connected = timeout(timeouts.connect, TcpStream::connect(self.address)).await;
        let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        *self.failed.lock() = connected.is_err().then(Instant::now);
        let stream = connected?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    /// Returns the connection that was used last, so that the others expire.
    fn take_idle(&self) -> Option<http1::SendRequest<Body>> {
        let mut idle = self.idle.lock();
        loop {
            let (sender, since) = idle.pop()?;
            if since.elapsed() < IDLE_TIMEOUT && sender.is_ready() {
                return Some(sender);
            }
        }
    }

    fn keep(&self, sender: http1::SendRequest<Body>) {
        let mut idle = self.idle.lock();
        if idle.len() < MAX_IDLE_CONNECTIONS {
            idle.push((sender, Instant::now()));
        }
    }

    /// Closes connections that were unused for too long.
    pub fn sweep(&self) {
        self.h2c.sweep(IDLE_TIMEOUT);
        self.idle
            .lock()
            .retain(|(sender, since)| since.elapsed() < IDLE_TIMEOUT && sender.is_ready());
    }
}
