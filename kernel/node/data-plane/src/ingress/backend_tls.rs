//! TLS to backends, with the current authorities and client certificate of their pool.
use super::certificates::{CertificateStore, Certificates, Version};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, Error, client::Resumption, pki_types::ServerName,
    sign::SingleCertAndKey,
};
use sampan_http::Connection;
use sampan_node_plugins::ingress::{Authority, BackendTls, ServerValidation, SubjectName};
use sampan_tls::AlternativeName;
use sampan_wasm::BoxError;
use std::{io, sync::Arc};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

fn authorities(tls: &BackendTls) -> &[Authority] {
    tls.validation
        .as_ref()
        .map_or(&[], |validation| &validation.authorities)
}

/// Returns whether the Secrets and ConfigMaps have arrived.
pub fn is_complete(tls: &BackendTls, store: &CertificateStore) -> bool {
    (authorities(tls).is_empty() || store.has_any(authorities(tls)))
        && tls.client_certificate.iter().all(|secret| store.knows(secret))
}

/// A connection of another version takes no more requests.
pub fn version(tls: &BackendTls, store: &CertificateStore) -> Version {
    store.version(authorities(tls), tls.client_certificate.as_ref())
}

/// Makes a handshake in which it offers `protocols` (ALPN).
pub async fn connect(
    tls: &BackendTls,
    certificates: &Certificates,
    protocols: &[&str],
    stream: TcpStream,
) -> Result<Connection, BoxError> {
    let mut config = config(tls, &certificates.current())?;
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    let name = match &tls.server_name {
        Some(name) => ServerName::try_from(name.clone())?,
        None => stream.peer_addr()?.ip().into(),
    };
    let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
    Ok(Box::new(stream.map_err(with_remedy)?))
}

/// Explains the failures with backends that clients built on OpenSSL accept.
fn with_remedy(error: io::Error) -> BoxError {
    let remedy = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(Error::AlertReceived(AlertDescription::HandshakeFailure) | Error::PeerIncompatible(_)) => {
            "unless the backend wants a client certificate, give it TLS 1.3, or ECDHE with AES-GCM or ChaCha20, and a key of \
             RSA, P-256, P-384 or Ed25519"
        }
        Some(Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => {
            "the backend's certificate needs the name among its subject alternative names, since the common name is not read"
        }
        _ => return error.into(),
    };
    format!("{error}: {remedy}").into()
}

fn config(tls: &BackendTls, store: &CertificateStore) -> Result<ClientConfig, BoxError> {
    let mut config = match &tls.validation {
        None => sampan_tls::unverified(&[])?,
        Some(ServerValidation { authorities, names }) => {
            let names = names.iter().cloned().map(|name| match name {
                SubjectName::Dns(name) => AlternativeName::Dns(name),
                SubjectName::Uri(uri) => AlternativeName::Uri(uri),
            });
            sampan_tls::trusting_names(store.roots(authorities), names.collect())?
        }
    };
    // The configuration serves one connection.
    config.resumption = Resumption::disabled();
    if let Some(secret) = &tls.client_certificate {
        match store.key(secret) {
            Some(key) => config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key)),
            // ingress-nginx takes both from one Secret, which often has only the authority.
            None if tls.validation.is_none() || authorities(tls).contains(&Authority::Secret(secret.clone())) => {}
            None => return Err("the Secret of the client certificate is missing or invalid".into()),
        }
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_handshake_names_its_remedy() {
        let text = |error: Error| with_remedy(io::Error::new(io::ErrorKind::InvalidData, error)).to_string();
        assert!(text(Error::AlertReceived(AlertDescription::HandshakeFailure)).contains("P-256"));
        assert!(text(CertificateError::NotValidForName.into()).contains("common name"));
        assert_eq!(text(Error::DecryptError), Error::DecryptError.to_string());
    }
}
