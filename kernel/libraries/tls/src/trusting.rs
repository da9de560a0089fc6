//! TLS client for servers outside the cluster, with the authorities that a user names or that the machine has.
use crate::provider::provider;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject};
use std::sync::Arc;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// Returns the certificates of a PEM text, up to the first that is damaged.
pub fn authorities_in(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).map_while(Result::ok).collect()
}

/// Reads the authorities that the machine trusts. Blocks.
pub fn machine_authorities() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// Returns the configuration of a client that accepts a certificate which one of `authorities` has signed, or which is
/// itself one of them, as Go and OpenSSL do. `openssl req -x509` marks a self-signed certificate as an authority, which
/// rustls alone refuses for a server.
///
/// # Errors
/// If the TLS library supports no protocol version.
pub fn trusting(authorities: Vec<CertificateDer<'static>>) -> Result<ClientConfig, Error> {
    trusting_names(authorities, Vec::new())
}

/// A subject alternative name of a certificate.
#[derive(Debug)]
pub enum AlternativeName {
    Dns(String),
    Uri(String),
}

impl AlternativeName {
    fn is_in(&self, certificate: &[u8], parsed: &ParsedCertificate<'_>) -> bool {
        let literal = match self {
            AlternativeName::Dns(name) => match ServerName::try_from(name.as_str()) {
                Ok(name) => return verify_server_name(parsed, &name).is_ok(),
                // A wildcard matches only itself.
                Err(_) => GeneralName::DNSName(name),
            },
            AlternativeName::Uri(uri) => GeneralName::URI(uri),
        };
        let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
            return false;
        };
        let names = certificate.subject_alternative_name().ok().flatten();
        names.is_some_and(|names| names.value.general_names.contains(&literal))
    }
}

/// Like [`trusting`]. If there are `names`, the certificate needs one of them in place of the server's name.
///
/// # Errors
/// As [`trusting`].
pub fn trusting_names(
    authorities: Vec<CertificateDer<'static>>,
    names: Vec<AlternativeName>,
) -> Result<ClientConfig, Error> {
    let provider = provider();
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    let verifier = Verifier {
        roots,
        authorities,
        names,
        algorithms: provider.signature_verification_algorithms,
    };
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth())
}

#[derive(Debug)]
struct Verifier {
    roots: RootCertStore,
    authorities: Vec<CertificateDer<'static>>,
    names: Vec<AlternativeName>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Checks the dates and the purpose of a certificate that needs no chain.
fn check_alone(certificate: &[u8], now: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < parsed.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > parsed.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    let usage = parsed.extended_key_usage().map_err(|_| CertificateError::BadEncoding)?;
    if usage.is_some_and(|usage| !usage.value.server_auth && !usage.value.any) {
        return Err(CertificateError::InvalidPurpose);
    }
    Ok(())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        if self.authorities.iter().any(|trusted| trusted[..] == own[..]) {
            check_alone(own, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, self.algorithms.all)?;
        }
        if self.names.is_empty() {
            verify_server_name(&parsed, name)?;
        } else if !self.names.iter().any(|name| name.is_in(own, &parsed)) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, own, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, own, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn self_signed(change: fn(&mut rcgen::CertificateParams)) -> CertificateDer<'static> {
        let mut parameters = rcgen::CertificateParams::new(vec!["a.example".to_owned()]).unwrap();
        parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        change(&mut parameters);
        let key = rcgen::KeyPair::generate().unwrap();
        parameters.self_signed(&key).unwrap().der().clone()
    }

    #[test]
    fn a_trusted_certificate_needs_its_name_dates_and_purpose() {
        let good = self_signed(|_| {});
        let old = self_signed(|it| it.not_after = rcgen::date_time_ymd(2000, 1, 1));
        let early = self_signed(|it| it.not_before = rcgen::date_time_ymd(4000, 1, 1));
        let client = self_signed(|it| it.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth]);
        let verifier = Verifier {
            roots: RootCertStore::empty(),
            authorities: vec![good.clone(), old.clone(), early.clone(), client.clone()],
            names: Vec::new(),
            algorithms: provider().signature_verification_algorithms,
        };
        let accepts = |own: &CertificateDer<'_>, name: &'static str| {
            let name = ServerName::try_from(name).unwrap();
            let verified = verifier.verify_server_cert(own, &[], &name, &[], UnixTime::now());
            verified.is_ok()
        };
        assert!(accepts(&good, "a.example"));
        assert!(!accepts(&good, "b.example"));
        for refused in [old, early, client, self_signed(|_| {})] {
            assert!(!accepts(&refused, "a.example"));
        }
    }
}
