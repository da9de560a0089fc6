//! Detailed reasons why a peer's certificate was rejected.
use crate::{authorities::SharedAuthorities, certificate::Certificate};
use jiff::Timestamp;
use rustls::{
    AlertDescription, CertificateError, DigitallySignedStruct, OtherError, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::{error::Error, fmt, io, sync::Arc};

/// Reason why a certificate was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RejectReason {
    Expired,
    NotYetValid,
    /// It was issued by an authority that is not trusted.
    Foreign,
    /// It is not valid for this host, to which the connection was made.
    WrongName(String),
    Other(String),
}

/// A rejected certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateRejected {
    pub certificate: Certificate,
    pub why: RejectReason,
    /// Common name of the trusted authority.
    pub trusted: String,
    /// Wall clock time of the check.
    pub now: Timestamp,
}

impl Error for CertificateRejected {}

impl fmt::Display for CertificateRejected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Certificate {
            user,
            issuer,
            not_before,
            not_after,
            ..
        } = &self.certificate;
        let now = seconds(self.now);

        match &self.why {
            RejectReason::Expired => write!(
                f,
                "the certificate of \"{user}\" is valid from {not_before} to {not_after}, but this machine's clock says \
                 {now}: it has expired, or the clock is ahead"
            ),
            RejectReason::NotYetValid => write!(
                f,
                "the certificate of \"{user}\" is valid from {not_before} to {not_after}, but this machine's clock says \
                 {now}: this clock is probably behind, or the issuer's clock was ahead"
            ),
            RejectReason::Foreign => write!(
                f,
                "the certificate of \"{user}\" (valid from {not_before} to {not_after}) was issued by \"{issuer}\", which \
                 is another authority than the trusted \"{}\": it belongs to another cluster, even if the names are equal",
                self.trusted
            ),
            RejectReason::WrongName(host) => write!(f, "the certificate of \"{user}\" is not valid for \"{host}\""),
            RejectReason::Other(why) => write!(f, "the certificate of \"{user}\" was rejected: {why}"),
        }
    }
}

/// Drops the fraction of a second.
fn seconds(moment: Timestamp) -> Timestamp {
    Timestamp::from_second(moment.as_second()).unwrap_or(moment)
}

/// Iterates over an error and its sources.
pub(crate) fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    // This dereferences to the error itself, which lives longer than the reference to it.
    std::iter::successors(Some(error), |error: &&'a (dyn Error + 'static)| (**error).source())
}

/// Returns the message of an error's root cause.
pub fn origin(error: &(dyn Error + 'static)) -> String {
    let message = chain(error).last().map(ToString::to_string).unwrap_or_default();
    // What rustls says when the peer has exited. h2 keeps only the text of that error.
    if message.contains("without sending TLS close_notify") {
        return "the connection was lost".to_owned();
    }
    message
}

/// Finds a TLS alert that the peer sent in an error's chain of sources.
pub fn alert(error: &(dyn Error + 'static)) -> Option<AlertDescription> {
    chain(error).find_map(|error| {
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let inner = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>());
        match inner.or_else(|| error.downcast_ref()) {
            Some(rustls::Error::AlertReceived(alert)) => Some(*alert),
            _ => alert_in(&error.to_string()),
        }
    })
}

/// Returns whether the peer has said that it does not trust the issuer of this side's certificate.
pub fn is_issuer_refused(error: &(dyn Error + 'static)) -> bool {
    matches!(
        alert(error),
        Some(AlertDescription::UnknownCA | AlertDescription::DecryptError)
    )
}

/// Alerts that reject a certificate.
const REFUSALS: [AlertDescription; 8] = [
    AlertDescription::CertificateExpired,
    AlertDescription::UnknownCA,
    AlertDescription::DecryptError,
    AlertDescription::BadCertificate,
    AlertDescription::UnsupportedCertificate,
    AlertDescription::CertificateRevoked,
    AlertDescription::CertificateUnknown,
    AlertDescription::CertificateRequired,
];

/// Finds an alert by its text, since HTTP/2 keeps only the text of a TLS error.
fn alert_in(text: &str) -> Option<AlertDescription> {
    let is = |alert: &AlertDescription| text.ends_with(&rustls::Error::AlertReceived(*alert).to_string());
    REFUSALS.into_iter().find(is)
}

/// Verifies servers' certificates as rustls does, and adds details to the errors.
#[derive(Debug)]
pub(crate) struct ReportingVerifier(pub SharedAuthorities);

impl ReportingVerifier {
    fn inner(&self) -> Arc<WebPkiServerVerifier> {
        self.0.read().servers.clone()
    }

    fn refused(
        &self,
        leaf: &CertificateDer<'_>,
        host: &ServerName<'_>,
        now: UnixTime,
        error: rustls::Error,
    ) -> rustls::Error {
        let rustls::Error::InvalidCertificate(wrong) = &error else {
            return error;
        };
        let Ok(certificate) = Certificate::of_der(leaf) else {
            return error;
        };

        let why = match wrong {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => RejectReason::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => RejectReason::NotYetValid,
            // Authorities of two clusters may have the same name: then the signature does not verify.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => RejectReason::Foreign,
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                RejectReason::WrongName(host.to_str().into_owned())
            }
            other => RejectReason::Other(format!("{other:?}")),
        };

        let refused = CertificateRejected {
            certificate,
            why,
            trusted: self.0.read().first.user.clone(),
            now: i64::try_from(now.as_secs())
                .ok()
                .and_then(|now| Timestamp::from_second(now).ok())
                .unwrap_or_default(),
        };
        rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(refused))))
    }
}

impl ServerCertVerifier for ReportingVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let verified = self.inner().verify_server_cert(leaf, rest, host, ocsp, now);
        verified.map_err(|error| self.refused(leaf, host, now, error))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alert_is_found_however_deep_it_is() {
        let received = rustls::Error::AlertReceived(AlertDescription::UnknownCA);
        let text = io::Error::other(received.to_string());
        assert_eq!(alert(&text), Some(AlertDescription::UnknownCA));
        let kept = io::Error::new(io::ErrorKind::InvalidData, received);
        assert_eq!(alert(&kept), Some(AlertDescription::UnknownCA));
        assert_eq!(alert(&io::Error::other("received fatal alert: Nonsense")), None);
    }

    #[test]
    fn a_peer_that_exits_is_a_lost_connection() {
        let error = io::Error::other("peer closed connection without sending TLS close_notify: https://docs.rs/rustls");
        assert_eq!(origin(&error), "the connection was lost");
    }
}
