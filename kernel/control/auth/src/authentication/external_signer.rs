//! The client of a program that signs the tokens of ServiceAccounts, on a Unix socket. A server starts while the signer is down,
//! and keeps the keys that it has.
pub mod messages;

use super::{
    jwt::{self, Jwt, WebKey},
    oidc::has_signed,
};
use messages::{KeysResponse, MetadataResponse, SignRequest, SignResponse};
use parking_lot::RwLock;
use prost::Message;
use sampan_api::{ApiError, service_account::LIFETIMES};
use sampan_metrics::Distribution;
use serde_json::{Value, json};
use std::{
    error::Error,
    fmt::Display,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::Mutex;
use tonic::{Code, Request, Status, client::Grpc, transport::Endpoint};
use tonic_prost::ProstCodec;
use x509_parser::{prelude::FromDer, public_key::PublicKey, x509::SubjectPublicKeyInfo};

const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Shortest time between two fetches, since anybody can send tokens with unknown keys.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

static CALLS: Distribution<2> = Distribution::new(
    "apiserver_externaljwt_request_duration_seconds",
    "Calls to the external signer of tokens",
    ["method", "code"],
    sampan_metrics::SECONDS,
);

/// The signer's last answers about itself.
#[derive(Default)]
pub struct Published {
    /// JSON Web Keys, each with whether it may sign, and so belongs into the key set of the discovery.
    keys: Vec<(Value, bool)>,
    refresh_interval: Duration,
    /// Seconds; 0 before the first answer.
    max_lifetime: i64,
}

impl Published {
    pub fn signing_keys(&self) -> impl Iterator<Item = &Value> {
        self.keys.iter().filter(|(_, may_sign)| *may_sign).map(|(key, _)| key)
    }

    pub(super) fn key_of(&self, token: &Jwt) -> Option<&Value> {
        self.keys
            .iter()
            .map(|(key, _)| key)
            .find(|key| WebKey::new(key).id() == token.header().key_id())
    }
}

pub struct ExternalSigner {
    /// A path, or `@` and an abstract name.
    socket: String,
    published: RwLock<Arc<Published>>,
    /// Held during a fetch. It has the beginning and the result of the last one.
    fetching: Mutex<Option<(Instant, Result<(), ApiError>)>>,
}

impl ExternalSigner {
    pub fn new(socket: String) -> Self {
        ExternalSigner {
            socket,
            published: RwLock::default(),
            fetching: Mutex::new(None),
        }
    }

    pub fn published(&self) -> Arc<Published> {
        self.published.read().clone()
    }

    fn failure(&self, why: impl Display) -> ApiError {
        ApiError::unavailable(format!("the signer of tokens at {} {why}", self.socket))
    }

    async fn call<Q: Message + 'static, R: Message + Default + 'static>(
        &self,
        method: &str,
        request: Q,
    ) -> Result<R, ApiError> {
        let path = format!("/v1.ExternalJWTSigner/{method}");
        let started = Instant::now();
        let socket = self
            .socket
            .strip_prefix('@')
            .map_or_else(|| self.socket.clone(), |name| format!("\0{name}"));
        let call = async {
            let mut client = Grpc::new(format!("unix:{socket}").parse::<Endpoint>()?.connect_lazy());
            client.ready().await?;
            let answer = client.unary(Request::new(request), path.parse()?, ProstCodec::<Q, R>::default());
            Ok::<_, Box<dyn Error + Send + Sync>>(answer.await?.into_inner())
        };
        let answer = match tokio::time::timeout(TIMEOUT, Box::pin(call)).await {
            Ok(answer) => answer.map_err(Status::from_error),
            Err(_) => Err(Status::deadline_exceeded("it did not answer in time")),
        };
        let code = match answer.as_ref().map_or_else(Status::code, |_| Code::Ok) {
            Code::Ok => "OK".to_owned(),
            other => format!("{other:?}"),
        };
        CALLS.time([path.as_str(), code.as_str()], started.elapsed());
        answer.map_err(|status| self.failure(format!("failed at {method} ({code}): {:.200}", status.message())))
    }

    async fn fetch(&self) -> Result<Published, ApiError> {
        let metadata: MetadataResponse = self.call("Metadata", ()).await?;
        if metadata.max_token_expiration_seconds < *LIFETIMES.start() {
            return Err(self.failure("must allow tokens of 600 seconds"));
        }
        let answer: KeysResponse = self.call("FetchKeys", ()).await?;
        if answer.keys.is_empty() || answer.refresh_hint_seconds <= 0 {
            return Err(self.failure("must name a key, and a positive refresh_hint_seconds"));
        }
        let keys = answer
            .keys
            .iter()
            .map(|key| Some((web_key(key)?, !key.exclude_from_oidc_discovery)));
        let unusable = || self.failure("has a key without an id, or one that is not of RSA, P-256 or P-384");
        Ok(Published {
            keys: keys.collect::<Option<_>>().ok_or_else(unusable)?,
            refresh_interval: Duration::from_secs(answer.refresh_hint_seconds.cast_unsigned()),
            max_lifetime: metadata.max_token_expiration_seconds,
        })
    }

    /// Fetches the keys. Callers that wait together share one fetch.
    pub(super) async fn refresh(&self) -> Result<(), ApiError> {
        let asked = Instant::now();
        let mut last = self.fetching.lock().await;
        match &*last {
            Some((begun, result)) if *begun > asked => return result.clone(),
            Some((begun, _)) => tokio::time::sleep(MIN_INTERVAL.saturating_sub(begun.elapsed())).await,
            None => {}
        }
        let begun = Instant::now();
        let result = self
            .fetch()
            .await
            .map(|published| *self.published.write() = Arc::new(published));
        *last = Some((begun, result.clone()));
        result
    }

    /// Fetches the keys as often as the signer asks, so that a withdrawn one stops working.
    pub(super) async fn keep_refreshed(&self) {
        loop {
            let refreshed = self.refresh().await.inspect_err(|error| tracing::warn!("{error}"));
            tokio::time::sleep(refreshed.map_or(RETRY_DELAY, |()| self.published().refresh_interval)).await;
        }
    }

    pub(super) async fn max_lifetime(&self) -> Result<i64, ApiError> {
        if self.published().max_lifetime == 0 {
            self.refresh().await?;
        }
        Ok(self.published().max_lifetime)
    }

    /// Returns a token, after a check that it can be verified.
    pub(super) async fn sign(&self, payload: &Value) -> Result<String, ApiError> {
        let claims = jwt::encode(payload.to_string());
        let SignResponse { header, signature } = self.call("Sign", SignRequest { claims: claims.clone() }).await?;
        let text = format!("{header}.{claims}.{signature}");

        let is_plain = |token: &Jwt| {
            let header = token.header();
            *header.json() == json!({"alg": header.algorithm(), "kid": header.key_id(), "typ": "JWT"})
        };
        let token = Jwt::parse(&text).ok().filter(is_plain);
        let token =
            token.ok_or_else(|| self.failure("must send a header of alg, kid and the typ JWT, in base64url"))?;

        if self.published().key_of(&token).is_none() {
            self.refresh().await?;
        }
        if !self
            .published()
            .signing_keys()
            .any(|key| has_signed(WebKey::new(key), &token).is_some())
        {
            return Err(self.failure("has not signed with a key that it publishes for the discovery"));
        }
        Ok(text)
    }
}

/// Converts a key from PKIX to a JSON Web Key (RFC 7517).
fn web_key(key: &messages::Key) -> Option<Value> {
    let (_, info) = SubjectPublicKeyInfo::from_der(&key.key).ok()?;
    let id = Some(&key.key_id).filter(|id| (1..=1024).contains(&id.len()))?;
    match info.parsed().ok()? {
        PublicKey::RSA(rsa) => {
            let [n, e] =
                [rsa.modulus, rsa.exponent].map(|number| jwt::encode(number.strip_prefix(&[0]).unwrap_or(number)));
            Some(json!({"use": "sig", "kty": "RSA", "alg": "RS256", "kid": id, "n": n, "e": e}))
        }
        PublicKey::EC(point) => jwt::elliptic_key(id, point.data()),
        _ => None,
    }
}
