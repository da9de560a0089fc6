//! TLS certificates, by the Secrets that contain them. Each handshake uses the current certificate.
//!
//! Keeps the invariant I3 of `docs/internals/networking.md`.
use super::proxy::Proxy;
use rustls::{
    ServerConfig,
    server::{Acceptor, ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use sampan_node_plugins::ingress::Secret;
use sampan_tls::KeyPair;
use std::{
    collections::HashMap,
    fmt, io,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

const SECRET_TIMEOUT: Duration = Duration::from_secs(1);
const SECRET_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The certificates that the agent has read. None: the Secret has no usable one.
pub type CertifiedKeys = HashMap<Secret, Option<Arc<CertifiedKey>>>;

/// Selects the current certificate for the requested host name.
struct Resolver {
    proxy: Weak<Proxy>,
    /// For names without a certificate. Clients then report an untrusted certificate, not a failed handshake.
    fallback: Arc<CertifiedKey>,
}

/// Returns a self-signed certificate that is valid for no real host.
fn fallback() -> Result<CertifiedKey, Box<dyn std::error::Error>> {
    let key = rcgen::KeyPair::generate()?;
    let mut params = rcgen::CertificateParams::new(["ingress.invalid".to_owned()])?;
    params
        .distinguished_name
        .push(rcgen::DnType::CommonName, "Sampan ingress fallback certificate");
    let pair = KeyPair {
        cert_pem: params.self_signed(&key)?.pem(),
        key_pem: key.serialize_pem(),
    };
    Ok(pair.certified()?)
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Resolver")
    }
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // While the Secret is unknown the handshake fails: clients then try another node, and warn of no certificate.
        let own = key_for(&*self.proxy.upgrade()?, &hello)?;
        Some(own.unwrap_or_else(|| self.fallback.clone()))
    }
}

/// Returns the entry of [`CertifiedKeys`] for a client's host name. None: the agent has not read its Secret.
fn key_for(proxy: &Proxy, hello: &ClientHello<'_>) -> Option<Option<Arc<CertifiedKey>>> {
    let name = hello.server_name().unwrap_or_default().to_ascii_lowercase();
    let routing = proxy.routing.read().clone();
    match routing.table.certificate(name.trim_end_matches('.')) {
        Some(secret) => proxy.keys.read().get(secret).cloned(),
        None => Some(None),
    }
}

/// Makes a handshake. It waits briefly for a Secret, which arrives after the route that names it.
pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    proxy: &Proxy,
    config: Arc<ServerConfig>,
    stream: S,
) -> io::Result<TlsStream<S>> {
    let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let deadline = Instant::now() + SECRET_TIMEOUT;
    while key_for(proxy, &start.client_hello()).is_none() && Instant::now() < deadline {
        tokio::time::sleep(SECRET_POLL_INTERVAL).await;
    }
    start.into_stream(config).await
}

/// Returns the TLS configuration of the listeners.
pub fn server_config(proxy: &Arc<Proxy>) -> Result<Arc<ServerConfig>, rustls::Error> {
    let fallback = fallback().map_err(|error| rustls::Error::General(error.to_string()))?;
    let resolver = Resolver {
        proxy: Arc::downgrade(proxy),
        fallback: Arc::new(fallback),
    };
    let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
