//! The certificate that a process uses, and the authorities that it trusts, for its listener and all its connections.
use crate::{
    authorities::{Authorities, ClientVerifier, SharedAuthorities},
    certificate::Certificate,
    certified_key::{KeyPair, certified_key},
    connections::OpenConnections,
    credentials_error::CredentialsError,
    provider::provider,
    revocation::{Lineage, Revocations},
    socket::Socket,
    verify_error::ReportingVerifier,
};
use parking_lot::RwLock;
use rustls::{
    ClientConfig, ServerConfig, SignatureScheme, SupportedCipherSuite,
    client::{ResolvesClientCert, Resumption},
    crypto::ring::cipher_suite,
    server::{ClientHello, NoServerSessionStorage, ResolvesServerCert},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject};
use std::{fmt, sync::Arc, time::Duration};
use tokio::sync::watch;

/// AES-128 comes first: it has ten rounds per block where AES-256, rustls' default, has fourteen, and no practical
/// attack on either is known.
const QUIC_CIPHERS: [SupportedCipherSuite; 3] = [
    cipher_suite::TLS13_AES_128_GCM_SHA256,
    cipher_suite::TLS13_AES_256_GCM_SHA384,
    cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
];

/// The certificate in use.
struct CurrentCertificate {
    certificate: Arc<Certificate>,
    /// Shown to servers: the certificate alone.
    as_client: Arc<CertifiedKey>,
    /// Shown to clients: the certificate, the cross-signed authorities above it, and the first trusted authority. A machine
    /// that joins knows that only by its digest.
    as_server: Arc<CertifiedKey>,
    cross_signed: Vec<Certificate>,
    /// Number of earlier changes of the certificate or the authorities.
    generation: u64,
}

/// The certificate that a process uses, and the authorities that it trusts.
pub struct Credentials {
    /// Locked after `shown` and `pair`.
    pub(crate) authorities: SharedAuthorities,
    shown: RwLock<Arc<CurrentCertificate>>,
    /// The same certificate in PEM.
    pair: watch::Sender<KeyPair>,
    /// What a node gives its data plane; `None` until it has that.
    pub overlay_pair: watch::Sender<Option<KeyPair>>,
    revocations: watch::Sender<Revocations>,
    connections: OpenConnections,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.certificate().user)
    }
}

impl Credentials {
    /// Creates credentials from the authorities' certificates and the first certificate to use.
    ///
    /// # Errors
    /// If one of them is invalid, or the key does not match the certificate.
    pub fn new(ca_pem: &str, own: &KeyPair) -> Result<Arc<Self>, CredentialsError> {
        let authorities = Authorities::parse(ca_pem)?;
        let shown = RwLock::new(Arc::new(CurrentCertificate::new(own, &[], &authorities.first, 0)?));
        Ok(Arc::new(Credentials {
            authorities: authorities.shared(),
            shown,
            pair: watch::Sender::new(own.clone()),
            overlay_pair: watch::Sender::default(),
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
        *shown = Arc::new(shown.next(own, &self.authority())?);
        self.pair.send_replace(own.clone());
        Ok(())
    }

    /// Trusts other authorities from the next handshake on, and returns whether they have changed. Open connections stay until
    /// [`Credentials::close_refused`].
    ///
    /// # Errors
    /// If they are invalid. The previous ones then stay.
    pub fn set_authorities(&self, ca_pem: &str) -> Result<bool, CredentialsError> {
        let next = Authorities::parse(ca_pem)?;
        let mut shown = self.shown.write();
        if self.authorities.read().all == next.all {
            return Ok(false);
        }
        *shown = Arc::new(shown.next(&self.pair.borrow(), &next.first)?);
        self.authorities.write().replace(next);
        self.pair.send_modify(|_| {});
        Ok(true)
    }

    /// Sets certificates of authorities, each signed by the next and older one, for clients that trust only an older one.
    ///
    /// # Errors
    /// None that [`Credentials::replace`] has not returned before.
    pub fn set_cross_signed(&self, pem: &str) -> Result<(), CredentialsError> {
        let links = Certificate::all_of_pem(pem);
        let mut shown = self.shown.write();
        *shown = Arc::new(CurrentCertificate::new(
            &self.pair.borrow(),
            &links,
            &self.authority(),
            shown.generation,
        )?);
        Ok(())
    }

    /// Returns the certificate in use with its key, and its successors, for another process. It also signals new authorities.
    pub fn pairs(&self) -> watch::Receiver<KeyPair> {
        self.pair.subscribe()
    }

    /// Checks whether this certificate could replace the current one: it must be valid, and for the same user.
    pub fn check(&self, own: &KeyPair) -> Result<(), CredentialsError> {
        let next = CurrentCertificate::new(own, &[], &self.authority(), 0)?.certificate;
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

    /// Returns the oldest of the trusted authorities.
    pub fn authority(&self) -> Arc<Certificate> {
        self.authorities.read().first.clone()
    }

    /// Returns all trusted authorities.
    pub fn authority_pem(&self) -> String {
        self.authorities.read().pem.clone()
    }

    /// Returns the certificates of users that have connected, with the time since then: zero while a connection is open.
    pub fn seen_clients(&self) -> Vec<(Certificate, Duration)> {
        self.connections.clients()
    }

    /// Counts a certificate that was issued just now among [`Credentials::seen_clients`].
    pub fn note_client(&self, cert_pem: &str) {
        if let Ok(client) = Certificate::of_pem(cert_pem) {
            self.connections.note(&client);
        }
    }

    /// Returns a number that increases with each new certificate, and with new authorities. A connection that was made at a
    /// lower generation should be replaced.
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
        self.is_revoked(&peer.user, peer.lineage) || self.authorities.read().have_retired(peer)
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
        if peer.is_for_overlay {
            return Err(std::io::Error::other(format!(
                "the certificate of \"{}\" is only for the overlay",
                peer.user
            )));
        }

        // Before the check, so that no revocation falls between the two.
        if let Some(socket) = socket {
            self.connections.add(socket, peer.clone());
        }

        if self.authorities.read().have_retired(&peer) {
            // That has happened during the handshake, and a listener that admits revoked clients would keep the connection.
            self.close_refused();
            return Err(std::io::Error::other(format!(
                "the authority of \"{}\" was retired",
                peer.user
            )));
        }
        if self.is_revoked(&peer.user, peer.lineage) {
            return Err(std::io::Error::other(format!(
                "the certificate of \"{}\" was revoked",
                peer.user
            )));
        }
        Ok(())
    }

    /// Returns the client and server configurations for QUIC, where each end may be either. Both ends must have a
    /// certificate of the authority and speak `protocol`. The ciphers are ordered by their cost per packet.
    ///
    /// # Errors
    /// If the authority's certificate cannot be used.
    pub fn quic(self: &Arc<Self>, protocol: &[u8]) -> Result<(ClientConfig, ServerConfig), CredentialsError> {
        let mut provider = crate::provider::ring();
        provider.cipher_suites = QUIC_CIPHERS.to_vec();
        let provider = Arc::new(provider);
        let only = &[&rustls::version::TLS13];
        let mut asks = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(only)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ReportingVerifier(self.authorities.clone())))
            .with_client_cert_resolver(Arc::new(Resolver(self.clone())));
        asks.alpn_protocols = vec![protocol.to_vec()];
        asks.resumption = Resumption::disabled();
        let mut answers = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(only)?
            .with_client_cert_verifier(self.client_verifier(true, true))
            .with_cert_resolver(Arc::new(Resolver(self.clone())));
        answers.alpn_protocols = vec![protocol.to_vec()];
        answers.session_storage = Arc::new(NoServerSessionStorage {});
        answers.send_tls13_tickets = 0;
        Ok((asks, answers))
    }

    fn client_verifier(&self, is_mandatory: bool, is_of_overlay: bool) -> Arc<ClientVerifier> {
        let authorities = self.authorities.clone();
        Arc::new(ClientVerifier {
            authorities,
            is_mandatory,
            is_of_overlay,
        })
    }

    /// Returns the configuration of a listener. With `optional`, clients without a certificate are accepted too.
    pub fn server_config(self: &Arc<Self>, optional: bool) -> Result<Arc<ServerConfig>, CredentialsError> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(self.client_verifier(!optional, false))
            .with_cert_resolver(Arc::new(Resolver(self.clone())));
        config.alpn_protocols = vec![b"h2".to_vec()];
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }
}

/// Returns the configuration of a client without a certificate.
pub(crate) fn client_config(authorities: SharedAuthorities) -> Result<ClientConfig, CredentialsError> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(ReportingVerifier(authorities)))
        .with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}

pub(crate) fn host_name(host: &str) -> Result<ServerName<'static>, CredentialsError> {
    ServerName::try_from(host.to_owned()).map_err(|_| CredentialsError::Host(host.to_owned()))
}

impl CurrentCertificate {
    fn next(&self, own: &KeyPair, authority: &Certificate) -> Result<Self, CredentialsError> {
        Self::new(own, &self.cross_signed, authority, self.generation + 1)
    }

    fn new(
        own: &KeyPair,
        cross_signed: &[Certificate],
        authority: &Certificate,
        generation: u64,
    ) -> Result<Self, CredentialsError> {
        let certificate = Certificate::of_pem(&own.cert_pem)?;
        let key = |chain: &[&Certificate]| {
            let failed = |error: &dyn fmt::Display| CredentialsError::Key(error.to_string());
            let key = PrivateKeyDer::from_pem_slice(own.key_pem.as_bytes()).map_err(|error| failed(&error))?;
            let chain = chain.iter().map(|link| CertificateDer::from(link.der().to_owned()));
            let key = certified_key(chain.collect(), key);
            key.map(Arc::new).map_err(|error| failed(&error))
        };
        let links = cross_signed.iter().skip_while(|link| link.user != certificate.issuer);
        let chain = Vec::from_iter([&certificate].into_iter().chain(links).chain([authority]));
        Ok(CurrentCertificate {
            as_client: key(&[&certificate])?,
            as_server: key(&chain)?,
            cross_signed: cross_signed.to_vec(),
            certificate: Arc::new(certificate),
            generation,
        })
    }
}

/// Returns the current certificate to each handshake.
#[derive(Debug)]
pub(crate) struct Resolver(pub Arc<Credentials>);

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
