//! The certificate that a process uses, and the authority that it trusts, for its listener and all its connections.
use crate::{
    certificate::{Certificate, InvalidCertificate},
    certified_key::certified_key,
    connections::OpenConnections,
    dial::Dialer,
    revocation::{Lineage, Revocations},
    socket::Socket,
    verify_error::ReportingVerifier,
};
use parking_lot::RwLock;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig, SignatureScheme, SupportedCipherSuite,
    client::{ResolvesClientCert, Resumption},
    crypto::{CryptoProvider, ring::cipher_suite},
    server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject};
use std::{fmt, sync::Arc};
use tokio::sync::watch;

/// AES-128 comes first: it has ten rounds per block where AES-256, rustls' default, has fourteen, and no practical
/// attack on either is known.
const QUIC_CIPHERS: [SupportedCipherSuite; 3] = [
    cipher_suite::TLS13_AES_128_GCM_SHA256,
    cipher_suite::TLS13_AES_256_GCM_SHA384,
    cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
];

/// A certificate and its key, in PEM.
#[derive(Clone)]
pub struct KeyPair {
    pub cert_pem: String,
    pub key_pem: String,
}

/// Leaves the key out of logs.
impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyPair")
    }
}

/// Why a certificate or an authority cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("the authority's certificate cannot be used: {0}")]
    Authority(String),
    #[error(transparent)]
    Certificate(#[from] InvalidCertificate),
    #[error("the key of the certificate cannot be used: {0}")]
    Key(String),
    #[error("expected a certificate for \"{0}\", but got one for \"{1}\"")]
    AnotherUser(String, String),
    #[error("\"{0}\" is not a valid host name")]
    Host(String),
    #[error("TLS cannot be set up: {0}")]
    Tls(#[from] rustls::Error),
}

/// The certificate in use.
struct CurrentCertificate {
    certificate: Arc<Certificate>,
    /// Shown to servers: the certificate alone.
    as_client: Arc<CertifiedKey>,
    /// Shown to clients: the certificate, followed by the authority's. A machine that joins knows the authority only by
    /// its digest.
    as_server: Arc<CertifiedKey>,
    /// Number of certificates used before this one.
    generation: u64,
}

/// The certificate that a process uses, and the authority that it trusts.
pub struct Credentials {
    authority: Arc<Certificate>,
    authority_pem: String,
    roots: Arc<RootCertStore>,
    shown: RwLock<Arc<CurrentCertificate>>,
    /// The same certificate in PEM.
    pair: watch::Sender<KeyPair>,
    revocations: watch::Sender<Revocations>,
    connections: OpenConnections,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.certificate().user)
    }
}

pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Parses the authority's certificate, and returns it with a root store that holds nothing else.
pub(crate) fn trust(ca_pem: &str) -> Result<(Arc<Certificate>, Arc<RootCertStore>), CredentialsError> {
    let authority = Certificate::of_pem(ca_pem).map_err(|error| CredentialsError::Authority(error.to_string()))?;
    let mut roots = RootCertStore::empty();
    let added = roots.add(CertificateDer::from(authority.der().to_owned()));
    added.map_err(|error| CredentialsError::Authority(error.to_string()))?;
    Ok((Arc::new(authority), Arc::new(roots)))
}

impl Credentials {
    /// Creates credentials from the authority's certificate and the first certificate to use.
    ///
    /// # Errors
    /// If one of them is invalid, or the key does not match the certificate.
    pub fn new(ca_pem: &str, own: &KeyPair) -> Result<Arc<Self>, CredentialsError> {
        let (authority, roots) = trust(ca_pem)?;
        let shown = RwLock::new(Arc::new(CurrentCertificate::new(own, &authority, 0)?));
        Ok(Arc::new(Credentials {
            authority,
            authority_pem: ca_pem.to_owned(),
            roots,
            shown,
            pair: watch::Sender::new(own.clone()),
            revocations: watch::Sender::default(),
            connections: OpenConnections::default(),
        }))
    }

    /// Uses another certificate from the next handshake on.
    ///
    /// # Errors
    /// If it is invalid, or the key does not match it. The previous certificate then stays in use.
    pub fn replace(&self, own: &KeyPair) -> Result<(), CredentialsError> {
        let mut shown = self.shown.write();
        *shown = Arc::new(CurrentCertificate::new(own, &self.authority, shown.generation + 1)?);
        self.pair.send_replace(own.clone());
        Ok(())
    }

    /// Returns the certificate in use with its key, and its successors, for another process.
    pub fn pairs(&self) -> watch::Receiver<KeyPair> {
        self.pair.subscribe()
    }

    /// Checks whether this certificate could replace the current one: it must be valid, and for the same user.
    pub fn check(&self, own: &KeyPair) -> Result<(), CredentialsError> {
        let next = CurrentCertificate::new(own, &self.authority, 0)?.certificate;
        let user = self.certificate().user.clone();
        if next.user == user {
            Ok(())
        } else {
            Err(CredentialsError::AnotherUser(user, next.user.clone()))
        }
    }

    /// Returns the certificate in use.
    pub fn certificate(&self) -> Arc<Certificate> {
        self.shown.read().certificate.clone()
    }

    pub fn authority(&self) -> &Certificate {
        &self.authority
    }

    pub fn authority_pem(&self) -> &str {
        &self.authority_pem
    }

    /// Returns a number that increases with each new certificate. A connection that was made at a lower generation uses
    /// an earlier certificate.
    pub fn generation(&self) -> u64 {
        self.shown.read().generation
    }

    /// Replaces the revocations, and returns whether they have changed. Open connections stay until
    /// [`Credentials::close_refused`].
    pub fn set_revocations(&self, next: Revocations) -> bool {
        self.revocations
            .send_if_modified(|known| std::mem::replace(known, next) != *known)
    }

    /// Returns the revocations and their changes.
    pub fn revocations(&self) -> watch::Receiver<Revocations> {
        self.revocations.subscribe()
    }

    pub fn is_revoked(&self, user: &str, lineage: Lineage) -> bool {
        self.revocations.borrow().cover(user, lineage)
    }

    /// Returns whether a certificate that a handshake has verified is not accepted now.
    pub fn refuses(&self, peer: &Certificate) -> bool {
        self.is_revoked(&peer.user, peer.lineage)
    }

    /// Closes the TCP connections, accepted and dialled, whose peers are refused now.
    pub fn close_refused(&self) {
        self.connections.close(|peer| self.refuses(peer));
    }

    /// Registers a connection for [`Credentials::close_refused`] after its handshake, and fails if its peer is refused already.
    pub(crate) fn admit(&self, socket: Option<&mut Socket>, session: &rustls::CommonState) -> std::io::Result<()> {
        let Some([shown, ..]) = session.peer_certificates() else {
            return Ok(());
        };
        let peer = Certificate::of_der(shown).map_err(std::io::Error::other)?;
        // Before the check, so that no revocation falls between the two.
        if let Some(socket) = socket {
            self.connections.add(socket, peer.clone());
        }
        if self.refuses(&peer) {
            return Err(std::io::Error::other(format!(
                "the certificate of \"{}\" was revoked",
                peer.user
            )));
        }
        Ok(())
    }

    /// Returns a connector over the connections of `inner`, to servers with a certificate for `host`.
    ///
    /// # Errors
    /// If `host` is not a valid host name.
    pub fn dialer<C>(self: &Arc<Self>, inner: C, host: &str) -> Result<Dialer<C>, CredentialsError> {
        let mut config = client_config(&self.authority, &self.roots)?;
        config.client_auth_cert_resolver = Arc::new(Resolver(self.clone()));
        Ok(Dialer::new(
            inner,
            Arc::new(config),
            host_name(host)?,
            Some(self.clone()),
        ))
    }

    /// Returns the client and server configurations for QUIC, where each end may be either. Both ends must have a
    /// certificate of the authority and speak `protocol`. The ciphers are ordered by their cost per packet.
    ///
    /// # Errors
    /// If the authority's certificate cannot be used.
    pub fn quic(self: &Arc<Self>, protocol: &[u8]) -> Result<(ClientConfig, ServerConfig), CredentialsError> {
        let mut provider = rustls::crypto::ring::default_provider();
        provider.cipher_suites = QUIC_CIPHERS.to_vec();
        let provider = Arc::new(provider);
        let only = &[&rustls::version::TLS13];
        let mut asks = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(only)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ReportingVerifier::new(
                self.authority.clone(),
                self.roots.clone(),
            )?))
            .with_client_cert_resolver(Arc::new(Resolver(self.clone())));
        asks.alpn_protocols = vec![protocol.to_vec()];
        asks.resumption = Resumption::disabled();
        let verifier = WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider.clone()).build();
        let verifier = verifier.map_err(|error| CredentialsError::Authority(error.to_string()))?;
        let mut answers = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(only)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(Resolver(self.clone())));
        answers.alpn_protocols = vec![protocol.to_vec()];
        answers.session_storage = Arc::new(NoServerSessionStorage {});
        answers.send_tls13_tickets = 0;
        Ok((asks, answers))
    }

    /// Returns the configuration of a listener. With `optional`, clients without a certificate are accepted too.
    pub fn server_config(self: &Arc<Self>, optional: bool) -> Result<Arc<ServerConfig>, CredentialsError> {
        let provider = provider();
        let verifier = WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider.clone());
        let verifier = if optional {
            verifier.allow_unauthenticated().build()
        } else {
            verifier.build()
        };
        let verifier = verifier.map_err(|error| CredentialsError::Authority(error.to_string()))?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(Resolver(self.clone())));
        config.alpn_protocols = vec![b"h2".to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }
}

/// Returns the configuration of a client without a certificate.
pub(crate) fn client_config(
    authority: &Arc<Certificate>,
    roots: &Arc<RootCertStore>,
) -> Result<ClientConfig, CredentialsError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ReportingVerifier::new(authority.clone(), roots.clone())?))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}

pub(crate) fn host_name(host: &str) -> Result<ServerName<'static>, CredentialsError> {
    ServerName::try_from(host.to_owned()).map_err(|_| CredentialsError::Host(host.to_owned()))
}

impl CurrentCertificate {
    fn new(own: &KeyPair, authority: &Certificate, generation: u64) -> Result<Self, CredentialsError> {
        let certificate = Certificate::of_pem(&own.cert_pem)?;
        let key = |chain: &[&Certificate]| {
            let failed = |error: &dyn fmt::Display| CredentialsError::Key(error.to_string());
            let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).map_err(|error| failed(&error))?;
            let chain = chain.iter().map(|link| CertificateDer::from(link.der().to_owned()));
            let key = certified_key(chain.collect(), key);
            key.map(Arc::new).map_err(|error| failed(&error))
        };
        Ok(CurrentCertificate {
            as_client: key(&[&certificate])?,
            as_server: key(&[&certificate, authority])?,
            certificate: Arc::new(certificate),
            generation,
        })
    }
}

/// Returns the current certificate to each handshake.
#[derive(Debug)]
struct Resolver(Arc<Credentials>);

impl ResolvesServerCert for Resolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.shown.read().as_server.clone())
    }
}

impl ResolvesClientCert for Resolver {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.shown.read().as_client.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
