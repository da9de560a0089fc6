//! Connector that races the handshakes with several servers, as Happy Eyeballs (RFC 8305) does with addresses. The machine of
//! a stopped server still accepts TCP connections, so only a handshake shows that a server runs.
//!
//! It is for commands. Thousands of nodes would multiply the handshakes of servers that are already overloaded.
use crate::{
    Socket,
    coalescing::Coalescing,
    dial::{DialError, Dialer, Dialling},
    servers::{Servers, none_known},
};
use http::Uri;
use hyper_util::rt::TokioIo;
use std::{
    collections::VecDeque,
    io,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{task::JoinSet, time::timeout};
use tokio_rustls::client::TlsStream;

/// Time without a result after which the next server is tried too.
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Time that slow servers get before the client returns to the server that it has left, or reports a rejected certificate.
/// Otherwise a near server without a leader would win each race.
const FALLBACK_DELAY: Duration = Duration::from_secs(2);

/// Connects to the server that first completes a handshake. The caller limits the time.
#[derive(Clone)]
pub struct RacingDialer(pub Dialer<Servers>);

enum Attempt {
    Connected(String, Box<TlsStream<Socket>>),
    Unreachable(io::Error),
    HandshakeFailed(DialError),
}

impl RacingDialer {
    async fn connect(self) -> Result<TlsStream<Socket>, DialError> {
        let servers = &self.0.inner;
        let left = servers.last_tried();
        let mut waiting = VecDeque::from(servers.next_order());
        let mut unreachable = none_known();
        let mut handshake_error = None::<DialError>;
        let mut attempts = JoinSet::new();

        loop {
            if let Some(server) = waiting.pop_front() {
                attempts.spawn(self.clone().attempt(server));
            }

            let delay = match waiting.front() {
                Some(next) if Some(next) != left.as_ref() => ATTEMPT_DELAY,
                _ => FALLBACK_DELAY,
            };
            let is_rejected = matches!(handshake_error, Some(DialError::Refused(_)));
            let ended = match timeout(delay, attempts.join_next()).await {
                Ok(Some(ended)) => ended.map_err(|error| DialError::Io(error.into()))?,
                Ok(None) => break,
                Err(_) if is_rejected && waiting.is_empty() => break,
                Err(_) => continue,
            };

            match ended {
                Attempt::Connected(server, stream) => {
                    servers.continue_after(Some(server));
                    return Ok(*stream);
                }
                Attempt::Unreachable(error) => unreachable = error,
                Attempt::HandshakeFailed(_) if is_rejected => {}
                Attempt::HandshakeFailed(error) => handshake_error = Some(error),
            }
        }

        if let Some(error) = handshake_error {
            return Err(error);
        }
        let stream = servers
            .connect_through_proxy(unreachable)
            .await
            .map_err(DialError::Io)?;
        self.0.handshake_tcp(stream).await
    }

    async fn attempt(self, server: String) -> Attempt {
        let stream = match self.0.inner.connect_directly(&server).await {
            Ok(stream) => stream,
            Err(error) => return Attempt::Unreachable(error),
        };
        match self.0.handshake_tcp(stream).await {
            Ok(stream) => Attempt::Connected(server, Box::new(stream)),
            Err(error) => Attempt::HandshakeFailed(error),
        }
    }
}

impl tower::Service<Uri> for RacingDialer {
    type Response = TokioIo<Coalescing<TlsStream<Socket>>>;
    type Error = DialError;
    type Future = Dialling<Coalescing<TlsStream<Socket>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let dialer = self.clone();
        Box::pin(async move { Ok(TokioIo::new(Coalescing::new(dialer.connect().await?))) })
    }
}
