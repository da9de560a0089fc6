//! Connector for gRPC channels that does the TLS itself, so that each handshake uses the current certificate, and a
//! rejected peer is reported with the reason.
//!
//! Endpoints that use it have the scheme `http`: the channel does not see the TLS.
use crate::{
    Credentials, Socket,
    authorities::Authorities,
    credentials::{Resolver, client_config, host_name},
    credentials_error::CredentialsError,
    socket::WRITE_LIMIT,
    verify_error::{CertificateRejected, chain},
};
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::{CertificateError, ClientConfig, OtherError};
use rustls_pki_types::ServerName;
use std::{
    error::Error,
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tower::Service;

/// Why a connection failed.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    #[error(transparent)]
    Io(io::Error),
    /// The peer's certificate was rejected.
    #[error(transparent)]
    Refused(Box<CertificateRejected>),
    #[error("TLS: {0}")]
    Tls(rustls::Error),
}

/// Connector that adds TLS to the connections of another.
#[derive(Clone)]
pub struct Dialer<C> {
    pub(crate) inner: C,
    config: Arc<ClientConfig>,
    host: ServerName<'static>,
    /// None for a client without a certificate.
    credentials: Option<Arc<Credentials>>,
}

impl<C> Dialer<C> {
    pub(crate) fn new(
        inner: C,
        config: Arc<ClientConfig>,
        host: ServerName<'static>,
        credentials: Option<Arc<Credentials>>,
    ) -> Self {
        Dialer {
            inner,
            config,
            host,
            credentials,
        }
    }

    /// Creates a connector for a client that has no certificate yet, but knows the authority.
    ///
    /// # Errors
    /// If the authority's certificate cannot be used, or `host` is not a valid host name.
    pub fn of_nobody(ca_pem: &str, inner: C, host: &str) -> Result<Self, CredentialsError> {
        let config = Arc::new(client_config(Authorities::parse(ca_pem)?.shared())?);
        Ok(Dialer::new(inner, config, host_name(host)?, None))
    }

    /// As [`Dialer::handshake`], for a connection that [`Credentials::close_refused`] can close.
    ///
    /// # Errors
    /// As [`Dialer::handshake`].
    pub async fn handshake_tcp(&self, stream: TcpStream) -> Result<TlsStream<Socket>, DialError> {
        self.connect(Socket::new(stream), |socket| Some(socket)).await
    }

    /// Adds TLS to a connection that the caller has made.
    ///
    /// # Errors
    /// If the connection fails, or the peer's certificate is rejected.
    pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> Result<TlsStream<S>, DialError> {
        self.connect(stream, |_| None).await
    }

    async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        socket: fn(&mut S) -> Option<&mut Socket>,
    ) -> Result<TlsStream<S>, DialError> {
        let connecting = TlsConnector::from(self.config.clone()).connect(self.host.clone(), stream);
        let mut stream = connecting.await.map_err(DialError::of)?;
        stream.get_mut().1.set_buffer_limit(Some(WRITE_LIMIT));
        if let Some(credentials) = &self.credentials {
            let (inner, session) = stream.get_mut();
            credentials.admit(socket(inner), session).map_err(DialError::Io)?;
        }
        Ok(stream)
    }
}

pub(crate) type Dialling<S> = Pin<Box<dyn Future<Output = Result<TokioIo<S>, DialError>> + Send>>;

impl<C> Service<Uri> for Dialer<C>
where
    C: Service<Uri, Response = TokioIo<TcpStream>, Error = io::Error>,
    C::Future: Send + 'static,
{
    type Response = TokioIo<TlsStream<Socket>>;
    type Error = DialError;
    type Future = Dialling<TlsStream<Socket>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), DialError>> {
        self.inner.poll_ready(context).map_err(DialError::Io)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connecting = self.inner.call(uri);
        let tls = Dialer::new((), self.config.clone(), self.host.clone(), self.credentials.clone());
        Box::pin(async move {
            let stream = connecting.await.map_err(DialError::Io)?.into_inner();
            tls.handshake_tcp(stream).await.map(TokioIo::new)
        })
    }
}

impl DialError {
    fn of(error: io::Error) -> Self {
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
        match tls {
            None => DialError::Io(error),
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner)))) => {
                match inner.downcast_ref::<CertificateRejected>() {
                    Some(refused) => DialError::Refused(Box::new(refused.clone())),
                    None => DialError::Io(error),
                }
            }
            Some(other) => DialError::Tls(other.clone()),
        }
    }
}

/// Connects to one address, `HOST:PORT`, whatever URI the channel requests.
#[derive(Clone, Debug)]
pub struct Tcp(pub String);

impl Service<Uri> for Tcp {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<TcpStream>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let address = self.0.clone();
        Box::pin(async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(TokioIo::new(stream))
        })
    }
}

/// Returns whether a call has failed because its response is JSON. The Kubernetes API has the certificate of its server, so a
/// channel connects to it as well.
pub fn is_json_response(status: &tonic::Status) -> bool {
    // tonic reads the `{` as the first byte of a message.
    status.code() == tonic::Code::Internal && status.message().contains("invalid compression flag: 123")
}

impl Credentials {
    /// Returns a connector over the connections of `inner`, to servers with a certificate for `host`.
    ///
    /// # Errors
    /// If `host` is not a valid host name.
    pub fn dialer<C>(self: &Arc<Self>, inner: C, host: &str) -> Result<Dialer<C>, CredentialsError> {
        let mut config = client_config(self.authorities.clone())?;
        config.client_auth_cert_resolver = Arc::new(Resolver(self.clone()));
        Ok(Dialer::new(
            inner,
            Arc::new(config),
            host_name(host)?,
            Some(self.clone()),
        ))
    }
}

/// Finds a rejected certificate in an error's chain of sources.
pub fn refused<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a CertificateRejected> {
    chain(error).find_map(|error| match error.downcast_ref() {
        Some(DialError::Refused(refused)) => Some(&**refused),
        _ => None,
    })
}
