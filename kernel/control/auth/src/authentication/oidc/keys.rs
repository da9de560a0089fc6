//! Fetches the public keys of an OpenID Connect provider by its discovery document, and verifies signatures with them.
use crate::authentication::jwt::{self, Jwt, TokenError};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::rt::TokioIo;
use parking_lot::RwLock;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use rustls_pki_types::ServerName;
use sampan_tls::{Proxies, retry_after};
use serde_json::Value;
use std::{
    error::Error,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::Mutex;
use tokio_rustls::TlsConnector;
use url::{Position, Url};

/// The algorithms of signatures that can be verified (RFC 7518).
pub const ALGORITHMS: [&str; 8] = ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384"];

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_DOCUMENT_BYTES: usize = 256 << 10;
const MAX_KEYS: usize = 64;
const MAX_REDIRECTS: usize = 10;

/// Shortest time between two fetches, since anybody can send tokens with unknown keys.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Age at which the keys are fetched again, so that a withdrawn key stops working.
const MAX_AGE: Duration = Duration::from_secs(600);

type FetchError = Box<dyn Error + Send + Sync>;

#[derive(Debug, thiserror::Error)]
#[error("{url} answered with {status}")]
struct Refusal {
    url: Url,
    status: http::StatusCode,
    retry_after: Option<Duration>,
}

pub struct IssuerKeys {
    issuer: String,
    ca_pem: Option<String>,
    /// The keys, and the end of the last attempt to fetch them. They stay while the provider does not answer.
    known: RwLock<(Arc<[Value]>, Option<Instant>)>,
    /// Held during a fetch. It has the end of the delay that the provider has asked for.
    fetching: Mutex<Option<Instant>>,
}

impl IssuerKeys {
    pub fn new(issuer: String, ca_pem: Option<String>) -> Self {
        IssuerKeys {
            issuer,
            ca_pem,
            known: RwLock::default(),
            fetching: Mutex::new(None),
        }
    }

    pub async fn verify(&self, token: &Jwt) -> Result<(), TokenError> {
        // The provider may have a new key.
        for max_age in [MAX_AGE, RETRY_DELAY] {
            let keys = self.keys(max_age).await;
            if keys.iter().any(|key| has_signed(key, token).is_some()) {
                return Ok(());
            }
        }
        let has_keys = !self.known.read().0.is_empty();
        Err(if has_keys {
            TokenError::Signature
        } else {
            TokenError::NoKeys
        })
    }

    async fn keys(&self, max_age: Duration) -> Arc<[Value]> {
        let fresh = || {
            let known = self.known.read();
            known.1.filter(|at| at.elapsed() < max_age).map(|_| known.0.clone())
        };
        if let Some(keys) = fresh() {
            return keys;
        }
        let mut not_before = self.fetching.lock().await;
        if let Some(keys) = fresh() {
            return keys;
        }
        if not_before.is_some_and(|end| Instant::now() < end) {
            return self.known.read().0.clone();
        }
        let fetched = tokio::time::timeout(TIMEOUT, self.fetch()).await;
        let mut known = self.known.write();
        match fetched.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(keys) => known.0 = keys,
            Err(error) => {
                tracing::warn!(issuer = self.issuer, %error, "cannot fetch the keys of the OIDC provider");
                let delay = error.downcast_ref::<Refusal>().and_then(|refusal| refusal.retry_after);
                *not_before = delay.map(|delay| Instant::now() + delay.min(MAX_AGE));
            }
        }
        known.1 = Some(Instant::now());
        known.0.clone()
    }

    async fn fetch(&self) -> Result<Arc<[Value]>, FetchError> {
        let tls = self.connector()?;
        let url = format!("{}/.well-known/openid-configuration", self.issuer.trim_end_matches('/'));
        let document = get(&tls, &url).await?;
        if document["issuer"] != self.issuer {
            return Err(format!("{url} names the issuer {}", document["issuer"]).into());
        }
        let set = get(
            &tls,
            document["jwks_uri"]
                .as_str()
                .ok_or("the discovery document has no jwks_uri")?,
        )
        .await?;
        let keys = set["keys"].as_array().ok_or("the key set has no list of keys")?;
        Ok(keys.iter().take(MAX_KEYS).cloned().collect())
    }

    fn connector(&self) -> Result<TlsConnector, FetchError> {
        let authorities = match &self.ca_pem {
            Some(pem) => sampan_tls::authorities_in(pem.as_bytes()),
            None => sampan_tls::machine_authorities(),
        };
        Ok(Arc::new(sampan_tls::trusting(authorities)?).into())
    }
}

enum Fetched {
    Document(Value),
    Redirect(Url),
}

/// Fetches a document. Redirects are followed, but only to https URLs.
async fn get(tls: &TlsConnector, first: &str) -> Result<Value, FetchError> {
    let mut url = Url::parse(first)?;
    for _ in 0..=MAX_REDIRECTS {
        let answer = request(tls, &url).await?;
        match answer {
            Fetched::Document(document) => return Ok(document),
            Fetched::Redirect(next) => url = next,
        }
    }
    Err(format!("{first} redirects more than {MAX_REDIRECTS} times").into())
}

async fn request(tls: &TlsConnector, url: &Url) -> Result<Fetched, FetchError> {
    let host = url.host_str().filter(|_| url.scheme() == "https");
    let host = host
        .ok_or_else(|| format!("{url} is no https URL"))?
        .trim_matches(['[', ']']);
    let stream = Proxies::from_env().connect(host, url.port().unwrap_or(443)).await?;
    let stream = tls.connect(ServerName::try_from(host.to_owned())?, stream).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = http::Request::get(&url[Position::BeforePath..Position::AfterQuery])
        .header("host", &url[Position::BeforeHost..Position::AfterPort])
        .header("accept", "application/json")
        .body(Empty::<Bytes>::new())?;
    // The connection ends when its task is aborted.
    let _connection = tokio_util::task::AbortOnDropHandle::new(tokio::spawn(connection));
    let response = sender.send_request(request).await?;
    if response.status().is_redirection()
        && let Some(location) = response.headers().get("location")
    {
        return Ok(Fetched::Redirect(url.join(location.to_str()?)?));
    }
    if !response.status().is_success() {
        return Err(Box::new(Refusal {
            url: url.clone(),
            status: response.status(),
            retry_after: retry_after(response.status(), response.headers()),
        }));
    }
    let (mut body, mut json) = (Limited::new(response.into_body(), MAX_DOCUMENT_BYTES), Vec::new());
    while let Some(frame) = body.frame().await {
        match frame {
            Ok(frame) => json.extend_from_slice(&frame.into_data().unwrap_or_default()),
            // Some servers end a response by closing the connection without TLS' `close_notify`. JSON shows if it is whole.
            Err(error) => return serde_json::from_slice(&json).map(Fetched::Document).map_err(|_| error),
        }
    }
    Ok(Fetched::Document(serde_json::from_slice(&json)?))
}

/// Returns `Some` if a JSON Web Key has made a token's signature.
fn has_signed(key: &Value, token: &Jwt) -> Option<()> {
    let differs = |field: &str| {
        key.get(field)
            .zip(token.header.get(field))
            .is_some_and(|(own, its)| own != its)
    };
    if differs("kid") || differs("alg") || key.get("use").is_some_and(|purpose| purpose != "sig") {
        return None;
    }
    let (signed, part) = (token.signed.as_bytes(), |name: &str| jwt::decode(key[name].as_str()?));
    let rsa = |parameters: &signature::RsaParameters| {
        // Some providers write the modulus with a sign byte.
        let n: Vec<u8> = part("n")?.into_iter().skip_while(|byte| *byte == 0).collect();
        RsaPublicKeyComponents { n, e: part("e")? }
            .verify(parameters, signed, &token.signature)
            .ok()
    };
    let ecdsa = |algorithm: &'static signature::EcdsaVerificationAlgorithm| {
        let point = [vec![4], part("x")?, part("y")?].concat();
        UnparsedPublicKey::new(algorithm, point)
            .verify(signed, &token.signature)
            .ok()
    };
    match token.header["alg"].as_str()? {
        "RS256" => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => rsa(&signature::RSA_PSS_2048_8192_SHA256),
        "PS384" => rsa(&signature::RSA_PSS_2048_8192_SHA384),
        "PS512" => rsa(&signature::RSA_PSS_2048_8192_SHA512),
        "ES256" => ecdsa(&signature::ECDSA_P256_SHA256_FIXED),
        "ES384" => ecdsa(&signature::ECDSA_P384_SHA384_FIXED),
        _ => None,
    }
}
