//! Fetches the public keys of an OpenID Connect provider by its discovery document, and verifies signatures with them.
use crate::authentication::{
    jwt::{self, Jwt, TokenError, WebKey},
    metrics,
};
use parking_lot::RwLock;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use rustls::ClientConfig;
use sampan_http::{
    body,
    redirect::{Get, Policy},
    retry_after,
};
use sampan_metrics::Share;
use sampan_replica::clock;
use sampan_tls::Proxies;
use serde_json::Value;
use std::{
    error::Error,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::Mutex;
use url::Url;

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
    pub issuer_hash: String,
    /// The series with the hash of the keys.
    key_set: RwLock<Option<Share>>,
    discovery_url: String,
    ca_pem: Option<String>,
    /// The keys, and the end of the last attempt to fetch them. They stay while the provider does not answer.
    known: RwLock<(Arc<[Value]>, Option<Instant>)>,
    /// Held during a fetch. It has the end of the delay that the provider has asked for.
    fetching: Mutex<Option<Instant>>,
}

impl IssuerKeys {
    pub fn new(issuer: String, discovery_url: Option<String>, ca_pem: Option<String>) -> Self {
        let usual = || format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        IssuerKeys {
            discovery_url: discovery_url.unwrap_or_else(usual),
            issuer_hash: metrics::hash(&issuer),
            key_set: RwLock::default(),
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
            if keys.iter().any(|key| has_signed(WebKey::new(key), token).is_some()) {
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
        let outcome = metrics::outcome(matches!(fetched, Ok(Ok(_))));
        let issuer = self.issuer_hash.as_str();
        metrics::LAST_FETCH.set([outcome, issuer], clock::now_millis() / 1000);

        let mut known = self.known.write();
        match fetched.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(keys) => {
                let hash = metrics::hash(&Value::from(&keys[..]).to_string());
                *self.key_set.write() = Some(metrics::KEY_SET.share([issuer, hash.as_str()], 1));
                known.0 = keys;
            }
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
        let tls = self.tls()?;
        let url = &self.discovery_url;
        let document = get(&tls, url).await?;
        if document["issuer"] != self.issuer {
            return Err(format!("{url} names the issuer {}", document["issuer"]).into());
        }

        let keys_url = document["jwks_uri"].as_str();
        let set = get(&tls, keys_url.ok_or("the discovery document has no jwks_uri")?).await?;
        let keys = set["keys"].as_array().ok_or("the key set has no list of keys")?;
        Ok(keys.iter().take(MAX_KEYS).cloned().collect())
    }

    fn tls(&self) -> Result<Arc<ClientConfig>, FetchError> {
        let authorities = match &self.ca_pem {
            Some(pem) => sampan_tls::authorities_in(pem.as_bytes()),
            None => sampan_tls::machine_authorities(),
        };
        Ok(Arc::new(sampan_tls::trusting(authorities)?))
    }
}

/// Fetches a document. Redirects are followed, but only to https URLs.
async fn get(tls: &Arc<ClientConfig>, url: &str) -> Result<Value, FetchError> {
    let url = Url::parse(url)?;
    if url.scheme() != "https" {
        return Err(format!("{url} is no https URL").into());
    }
    let mut get = Get::new(url, &[("accept", "application/json")], Policy::Https, MAX_REDIRECTS);
    let response = get.fetch(&Proxies::from_env(), tls).await?;
    if response.status().is_redirection() {
        return Err(format!("{} redirects to no https URL", get.url()).into());
    }
    if !response.status().is_success() {
        return Err(Box::new(Refusal {
            url: get.url().clone(),
            status: response.status(),
            retry_after: retry_after(response.status(), response.headers()),
        }));
    }
    // Some servers end a response by closing the connection without TLS' `close_notify`. JSON shows if it is whole.
    let (json, cut_off) = body::read_prefix(response.into_body(), MAX_DOCUMENT_BYTES).await;
    serde_json::from_slice(&json).map_err(|error| cut_off.map_or_else(|| error.into(), FetchError::from))
}

/// Returns false if a key is not for signatures, or has another id or algorithm than the token. A field that is null or of the
/// wrong type counts as present.
fn is_meant_for(key: WebKey<'_>, token: &Jwt) -> bool {
    let key = key.json();
    let agrees = |field: &str| {
        let both = key.get(field).zip(token.header.get(field));
        both.is_none_or(|(own, its)| own == its)
    };
    agrees("kid") && agrees("alg") && key.get("use").is_none_or(|purpose| purpose == "sig")
}

/// Returns `Some` if a JSON Web Key has made a token's signature.
pub fn has_signed(key: WebKey<'_>, token: &Jwt) -> Option<()> {
    if !is_meant_for(key, token) {
        return None;
    }

    let signed = token.signed.as_bytes();
    let rsa = |parameters: &signature::RsaParameters| {
        // Some providers write the modulus with a sign byte.
        let n: Vec<u8> = jwt::decode(key.modulus()?)?
            .into_iter()
            .skip_while(|byte| *byte == 0)
            .collect();
        let e = jwt::decode(key.exponent()?)?;
        RsaPublicKeyComponents { n, e }
            .verify(parameters, signed, &token.signature)
            .ok()
    };
    let ecdsa = |algorithm: &'static signature::EcdsaVerificationAlgorithm| {
        let point = [vec![4], jwt::decode(key.x()?)?, jwt::decode(key.y()?)?].concat();
        UnparsedPublicKey::new(algorithm, point)
            .verify(signed, &token.signature)
            .ok()
    };

    match token.header().algorithm()? {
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
