//! The authorities that a process trusts: one, or two while the cluster replaces it. Each handshake reads them anew.
use crate::{certificate::Certificate, credentials_error::CredentialsError, provider::provider};
use parking_lot::RwLock;
use rustls::{
    DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme,
    client::{WebPkiServerVerifier, danger::HandshakeSignatureValid},
    server::{
        WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use rustls_pki_types::{CertificateDer, UnixTime};
use std::{fmt::Display, sync::Arc};

pub(crate) type SharedAuthorities = Arc<RwLock<Authorities>>;

#[derive(Debug)]
pub(crate) struct Authorities {
    pub pem: String,
    /// The oldest of `all`.
    pub first: Arc<Certificate>,
    pub all: Vec<Certificate>,
    /// The process has dropped an authority, so an open connection may have one of its certificates.
    has_retired: bool,
    pub servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
}

impl Authorities {
    pub fn parse(pem: &str) -> Result<Self, CredentialsError> {
        let first = Certificate::of_pem(pem).map_err(unusable)?;
        let all = Certificate::all_of_pem(pem);
        let mut roots = RootCertStore::empty();
        for authority in &all {
            roots.add(authority.der().into()).map_err(unusable)?;
        }
        let roots = Arc::new(roots);
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider());
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider());
        Ok(Authorities {
            pem: pem.to_owned(),
            first: Arc::new(first),
            all,
            has_retired: false,
            servers: servers.build().map_err(unusable)?,
            clients: clients.build().map_err(unusable)?,
        })
    }

    pub fn replace(&mut self, next: Self) {
        let has_retired = self.has_retired || self.all.iter().any(|old| !next.all.contains(old));
        *self = Authorities { has_retired, ..next };
    }

    pub fn shared(self) -> SharedAuthorities {
        Arc::new(RwLock::new(self))
    }

    /// Returns whether a certificate that a handshake has verified has lost its authority since.
    pub fn have_retired(&self, peer: &Certificate) -> bool {
        self.has_retired && !self.all.iter().any(|authority| peer.is_issued_by(authority))
    }
}

fn unusable(error: impl Display) -> CredentialsError {
    CredentialsError::Authority(error.to_string())
}

/// Returns whether two lists of authorities in PEM are those of one cluster: equal, or with a common authority.
pub fn share_authority(one: &str, other: &str) -> bool {
    let others = Certificate::all_of_pem(other);
    one.trim() == other.trim() || Certificate::all_of_pem(one).iter().any(|own| others.contains(own))
}

/// Verifies clients' certificates as rustls does, with the authorities of the moment.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    pub authorities: SharedAuthorities,
    pub is_mandatory: bool,
    /// It also accepts the certificates that are only for the overlay.
    pub is_of_overlay: bool,
}

impl ClientVerifier {
    fn inner(&self) -> Arc<dyn ClientCertVerifier> {
        self.authorities.read().clients.clone()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    /// None, since they could not change. A client then sends the certificate that it has.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.inner().verify_client_cert(leaf, rest, now)?;
        if !self.is_of_overlay && Certificate::of_der(leaf).is_ok_and(|shown| shown.is_for_overlay) {
            return Err(rustls::CertificateError::InvalidPurpose.into());
        }
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner().verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.inner().verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner().supported_verify_schemes()
    }
}
