//! The TLS handshakes of clients: reads the hello, chooses a certificate, and validates the client's.
//!
//! Keeps the invariants I5 and I9 of `docs/internals/networking.md`.
use super::{
    activity::TrackedStream,
    certificates::{CertificateStore, Certificates, Version, names_host},
    client::{ClientCertificate, ClientInfo},
};
use rustls::{
    DigitallySignedStruct, DistinguishedName, RootCertStore, ServerConfig, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::{self, CryptoProvider},
    pki_types::{CertificateDer, UnixTime},
    server::{
        Accepted, Acceptor, ClientHello, NoServerSessionStorage, ServerSessionMemoryCache, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
};
use sampan_node_plugins::ingress::{ClientValidation, ClientValidationMode, Reference, Termination};
use sampan_tls::KeyPair;
use sampan_wasm::BoxError;
use std::sync::Arc;
use tokio::io::AsyncReadExt;
use tokio_rustls::{StartHandshake, server::TlsStream};

/// The usual and the maximum size of a hello, in bytes.
const USUAL_HELLO: usize = 2 << 10;
const MAX_HELLO: usize = 64 << 10;

/// Sessions that the clients of a socket can resume.
const MAX_SESSIONS: usize = 256;

/// Reads a client's hello, and returns it with all bytes that were read.
pub async fn read_hello(stream: &mut TrackedStream) -> Result<(Accepted, Vec<u8>), BoxError> {
    let mut acceptor = Acceptor::default();
    let mut bytes = Vec::with_capacity(USUAL_HELLO);
    let mut passed = 0;
    while bytes.len() < MAX_HELLO && stream.read_buf(&mut bytes).await? > 0 {
        while passed < bytes.len() {
            passed += acceptor.read_tls(&mut &bytes[passed..])?;
        }
        if let Some(hello) = acceptor.accept().map_err(|(error, _)| error)? {
            return Ok((hello, bytes));
        }
    }
    Err("the hello is incomplete".into())
}

/// Makes the handshakes of one socket.
pub struct Handshaker {
    provider: Arc<CryptoProvider>,
    sessions: Arc<ServerSessionMemoryCache>,
    /// For names without a certificate. Clients then report an untrusted certificate, not a failed handshake.
    fallback: Option<Arc<CertifiedKey>>,
}

impl Handshaker {
    pub fn new(has_fallback: bool) -> Result<Self, BoxError> {
        Ok(Handshaker {
            provider: sampan_tls::provider(),
            sessions: ServerSessionMemoryCache::new(MAX_SESSIONS),
            fallback: has_fallback.then(fallback).transpose()?.map(Arc::new),
        })
    }

    /// Completes a handshake, and records its validation in `client`. Also returns the version of the authorities.
    pub async fn terminate(
        &self,
        start: StartHandshake<TrackedStream>,
        Termination {
            certificates: secrets,
            clients,
        }: &Termination,
        certificates: &Certificates,
        client: &mut ClientInfo,
    ) -> Result<(TlsStream<TrackedStream>, Version), BoxError> {
        let authorities = clients.as_ref().map_or(&[][..], |clients| &clients.authorities);
        let is_complete = |store: &CertificateStore| {
            secrets.iter().all(|secret| store.knows(secret)) && (authorities.is_empty() || store.has_any(authorities))
        };
        certificates.arrival(is_complete).await;

        let (key, verifier, version) = {
            let store = certificates.current();
            let key = self
                .key(&store, secrets, &start.client_hello())
                .ok_or("the host has no certificate")?;
            let verifier = clients.as_ref().map(|clients| self.verifier(&store, clients));
            (key, verifier, store.version(authorities, None))
        };

        let stream = start
            .into_stream(self.config(key, verifier.clone(), client.https)?)
            .await?;

        if let (Some(verifier), Some([own, chain @ ..])) = (verifier, stream.get_ref().1.peer_certificates()) {
            let is_verified = !verifier.admits_all() || verifier.verify(own, chain, UnixTime::now()).is_ok();
            client.certificate = Some(ClientCertificate {
                der: own.clone(),
                is_verified,
            });
        }

        client.validation = clients.clone();
        Ok((stream, version))
    }

    /// Returns the first certificate that suits a client, or else the first that comes closest.
    fn key(
        &self,
        store: &CertificateStore,
        secrets: &[Reference],
        hello: &ClientHello<'_>,
    ) -> Option<Arc<CertifiedKey>> {
        let has_name = |key: &CertifiedKey| hello.server_name().is_some_and(|name| names_host(key, name));
        let keys = secrets.iter().filter_map(|secret| store.key(secret));
        let best = keys.min_by_key(|key| {
            (
                key.key.choose_scheme(hello.signature_schemes()).is_none(),
                !has_name(key),
            )
        });
        // While a Secret is unknown the handshake fails: clients then try another node, and warn of no certificate.
        best.or_else(|| {
            self.fallback
                .clone()
                .filter(|_| secrets.iter().all(|secret| store.knows(secret)))
        })
    }

    fn verifier(&self, store: &CertificateStore, clients: &ClientValidation) -> Arc<Verifier> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(store.roots(&clients.authorities));
        let chains = WebPkiClientVerifier::builder_with_provider(roots.into(), self.provider.clone());
        Arc::new(Verifier {
            chains: chains.build().ok(),
            mode: clients.mode,
            algorithms: self.provider.signature_verification_algorithms,
        })
    }

    fn config(
        &self,
        key: Arc<CertifiedKey>,
        verifier: Option<Arc<Verifier>>,
        is_http: bool,
    ) -> Result<Arc<ServerConfig>, BoxError> {
        let builder =
            ServerConfig::builder_with_provider(self.provider.clone()).with_safe_default_protocol_versions()?;
        let builder = match verifier.clone() {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
        config.session_storage = match verifier {
            // A resumed session would skip the validation.
            Some(_) => Arc::new(NoServerSessionStorage {}),
            None => self.sessions.clone(),
        };
        if is_http {
            config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        }
        Ok(Arc::new(config))
    }
}

/// Returns a self-signed certificate that is valid for no real host.
fn fallback() -> Result<CertifiedKey, BoxError> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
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

/// Validates the certificates of clients. In every mode a client must prove that it has the key.
#[derive(Debug)]
struct Verifier {
    /// None: no authority is usable.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    mode: ClientValidationMode,
    algorithms: crypto::WebPkiSupportedAlgorithms,
}

impl Verifier {
    fn admits_all(&self) -> bool {
        self.mode == ClientValidationMode::Unverified
    }

    fn verify(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let chains = self.chains.as_ref().ok_or(rustls::CertificateError::UnknownIssuer)?;
        chains.verify_client_cert(own, chain, now)
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.mode == ClientValidationMode::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.as_ref().map_or(&[], |chains| chains.root_hint_subjects())
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        if self.admits_all() {
            return Ok(ClientCertVerified::assertion());
        }
        self.verify(own, chain, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, own, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, own, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
