//! TLS listener: a stream of connections that have completed their handshakes.
use crate::{
    AnonymousConnections, Socket, credentials::Credentials, credentials_error::CredentialsError, socket::WRITE_LIMIT,
};
use rustls::pki_types::CertificateDer;
use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::Stream;

/// A client that has not finished the handshake by then is disconnected.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Concurrent handshakes. Further connections wait in the system's backlog.
const MAX_CONCURRENT: usize = 1024;

/// Limits on reading from a rejected client before its connection is closed.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_DISCARDED_BYTES: u64 = 64 << 10;

/// Clients that a listener accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clients {
    /// Clients with a certificate of the authority.
    Known,
    /// Also clients without a certificate. What they may do is checked elsewhere.
    Anybody,
}

/// The certificate that a client has shown in its handshake, for a request that is passed on within the process.
#[derive(Clone, Debug)]
pub struct ClientCertificate(pub Arc<CertificateDer<'static>>);

/// Stream of connections after their handshakes. Dropping it drops the listener and the handshakes in progress.
pub struct TlsIncoming<S> {
    incoming: S,
    acceptor: TlsAcceptor,
    credentials: Arc<Credentials>,
    admits_revoked: bool,
    anonymous: Option<Arc<AnonymousConnections>>,
    under_way: JoinSet<io::Result<TlsStream<Socket>>>,
}

impl<S> TlsIncoming<S> {
    /// Accepts the connections of `incoming`.
    ///
    /// # Errors
    /// If the authority's certificate cannot be used.
    pub fn new(incoming: S, credentials: &Arc<Credentials>, clients: Clients) -> Result<Self, CredentialsError> {
        let config = credentials.server_config(clients == Clients::Anybody)?;
        Ok(TlsIncoming {
            incoming,
            acceptor: config.into(),
            credentials: credentials.clone(),
            admits_revoked: false,
            anonymous: None,
            under_way: JoinSet::new(),
        })
    }

    /// Offers HTTP/1.1 beside HTTP/2.
    #[must_use]
    pub fn with_http1(mut self) -> Self {
        let mut config = rustls::ServerConfig::clone(self.acceptor.config());
        config.alpn_protocols.push(b"http/1.1".to_vec());
        self.acceptor = Arc::new(config).into();
        self
    }

    /// Lets clients with a revoked certificate connect, for a service that checks each request and can tell them why.
    #[must_use]
    pub fn admitting_revoked(mut self) -> Self {
        self.admits_revoked = true;
        self
    }

    /// Bounds the connections of clients that show no certificate.
    #[must_use]
    pub fn with_limit(mut self, anonymous: Arc<AnonymousConnections>) -> Self {
        self.anonymous = Some(anonymous);
        self
    }
}

impl<S: Stream<Item = TcpStream> + Unpin> Stream for TlsIncoming<S> {
    type Item = TlsStream<Socket>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        while this.under_way.len() < MAX_CONCURRENT {
            match Pin::new(&mut this.incoming).poll_next(context) {
                Poll::Ready(Some(stream)) => {
                    let acceptor = this.acceptor.clone();
                    let anonymous = this.anonymous.clone();
                    let credentials = this.credentials.clone();
                    let admits_revoked = this.admits_revoked;
                    this.under_way.spawn(async move {
                        let mut stream = handshake(acceptor, anonymous, stream).await?;
                        let (socket, session) = stream.get_mut();
                        match credentials.admit(Some(socket), session) {
                            Err(error) if !admits_revoked => Err(error),
                            _ => Ok(stream),
                        }
                    });
                }
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => break,
            }
        }

        loop {
            match this.under_way.poll_join_next(context) {
                Poll::Ready(Some(Ok(Ok(stream)))) => return Poll::Ready(Some(stream)),
                Poll::Ready(Some(Ok(Err(error)))) => tracing::info!(why = %error, "a client's TLS handshake failed"),
                Poll::Ready(Some(Err(error))) => tracing::error!(%error, "the task of a TLS handshake failed"),
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
    }
}

async fn handshake(
    acceptor: TlsAcceptor,
    anonymous: Option<Arc<AnonymousConnections>>,
    stream: TcpStream,
) -> io::Result<TlsStream<Socket>> {
    let greeting = acceptor.accept(Socket::new(stream)).into_fallible();
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, greeting).await {
        Ok(Ok(mut stream)) => {
            let (socket, session) = stream.get_mut();
            session.set_buffer_limit(Some(WRITE_LIMIT));
            if let Some(anonymous) = anonymous.filter(|_| session.peer_certificates().is_none()) {
                socket._idle_timer = Some(anonymous.add(socket)?);
            }
            Ok(stream)
        }
        Ok(Err((error, mut stream))) => {
            // The TLS alert tells the client why. Closing a socket with unread bytes resets the connection and may
            // discard the alert, so they are read first.
            let shutdown = async {
                stream.shutdown().await?;
                tokio::io::copy(&mut (&mut stream).take(MAX_DISCARDED_BYTES), &mut tokio::io::sink()).await
            };
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, shutdown).await;
            Err(error)
        }
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    }
}
