//! Issues and verifies the tokens of ServiceAccounts, with the claims that Kubernetes gives them.
//!
//! A key that the servers share signs them. In a cluster of an older version the authority's key does, until the first rotation:
//! the signed text of a token is base64, and can therefore never be read as a certificate.
use super::{
    external_signer::ExternalSigner,
    jwt::{self, Jwt, TokenError, WebKey},
    oidc::has_signed,
};
use crate::{
    keys::{SharedKeys, TokenKey, TokenKeys, token_signer},
    pki::{AUTHENTICATED, Authority, BoundObject, Identity, Validity},
};
use futures::FutureExt;
use parking_lot::Mutex;
use ring::{rand::SystemRandom, signature::EcdsaKeyPair};
use sampan_api::{ApiError, Key, Object, Revision, service_account, views};
use sampan_replica::clock;
use sampan_state::{Snapshot, features};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::{Arc, OnceLock},
};
use tokio_util::sync::CancellationToken;

/// The default issuer of tokens. It is always accepted, also as an audience that stands for the cluster's API.
pub const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";

/// The claim with the objects that a token belongs to.
const OBJECTS: &str = "kubernetes.io";

/// Limit of remembered signatures.
const MAX_VERIFIED: usize = 8192;

/// Prefix of the keys in `extra`.
const EXTRA: &str = "authentication.kubernetes.io/";

views::declare! {
    /// The claim [`OBJECTS`].
    ObjectsClaim {
        namespace: &'a str;
        account: NamedObject<'a> = "serviceaccount";
    }

    NamedObject {
        name: &'a str;
        uid: &'a str;
    }
}

impl<'a> ObjectsClaim<'a> {
    /// Returns the object of a kind in lower case. A null names one that does not exist, so that it cannot unbind a token.
    fn named(self, kind: &str) -> Option<NamedObject<'a>> {
        self.json().get(kind).map(NamedObject::new)
    }
}

/// The names under which others know the cluster's tokens, and their signer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssuerConfig {
    /// The first is the issuer of new tokens. All are accepted as issuers and as audiences, beside [`ISSUER`].
    pub issuers: Vec<String>,
    /// The URL of the key set in the discovery document. None: below the issuer.
    pub jwks_uri: Option<String>,
    /// The socket of an external signer.
    pub signing_endpoint: Option<String>,
}

/// The content of a new token.
pub struct Claims<'a> {
    pub account: &'a Object,
    pub audiences: &'a [String],
    /// Seconds since the Unix epoch.
    pub issued: i64,
    /// None: the token ends only with its objects.
    pub expires: Option<i64>,
    /// The end that was requested, if `expires` is later.
    pub warn_after: Option<i64>,
    /// The Pod, Secret or Node that the token is bound to, and the Node of such a pod.
    pub objects: &'a [Arc<Object>],
}

/// The keys at one revision of the Cluster object.
struct CachedKeys {
    revision: Revision,
    public: TokenKeys,
    signer: OnceLock<EcdsaKeyPair>,
}

pub struct AccountTokens {
    authority: Arc<Authority>,
    config: IssuerConfig,
    pub(super) external: Option<ExternalSigner>,
    shared: Arc<SharedKeys>,
    keys: Mutex<Option<Arc<CachedKeys>>>,
    /// Digests of tokens with a good signature. Verifying one takes longer than most calls.
    verified: Mutex<HashSet<[u8; 32]>>,
}

impl AccountTokens {
    pub fn new(authority: Arc<Authority>, shared: Arc<SharedKeys>, config: IssuerConfig) -> Self {
        AccountTokens {
            authority,
            external: config.signing_endpoint.clone().map(ExternalSigner::new),
            config,
            shared,
            keys: Mutex::default(),
            verified: Mutex::default(),
        }
    }

    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// Returns the issuer of new tokens, which is also their default audience.
    pub fn issuer(&self) -> &str {
        self.config.issuers.first().map_or(ISSUER, String::as_str)
    }

    /// Returns the accepted issuers, which are also the audiences of the API.
    pub fn issuers(&self) -> impl Iterator<Item = &str> {
        let named = self.config.issuers.iter().map(String::as_str);
        named.filter(|issuer| *issuer != ISSUER).chain([ISSUER])
    }

    /// Returns whether this is an issuer of the cluster, and thus an audience of its API.
    pub fn is_own(&self, name: &str) -> bool {
        self.issuers().any(|issuer| issuer == name)
    }

    /// Returns the authority's key as a key of tokens.
    pub fn key_of_authority(&self) -> Result<TokenKey, ApiError> {
        Ok(TokenKey::of(&token_signer(self.authority.key_der())?))
    }

    fn keys(&self, state: &Snapshot) -> Result<Arc<CachedKeys>, ApiError> {
        let cluster = state.get(&features::key());
        let revision = cluster.map_or(0, |cluster| cluster.metadata.resource_version);
        let mut cached = self.keys.lock();
        if let Some(keys) = cached.as_ref().filter(|keys| keys.revision == revision) {
            return Ok(keys.clone());
        }
        let public = TokenKeys::of(state).map_or_else(|| self.key_of_authority().map(TokenKeys::from), Ok)?;
        let signer = OnceLock::new();
        Ok(cached
            .insert(Arc::new(CachedKeys {
                revision,
                public,
                signer,
            }))
            .clone())
    }

    fn signer<'a>(&self, keys: &'a CachedKeys) -> Result<&'a EcdsaKeyPair, ApiError> {
        if let Some(signer) = keys.signer.get() {
            return Ok(signer);
        }
        let lacking =
            "this server has not received the key of tokens yet: if no server has it, run `sampan token rotate-key`";
        let signer = match &keys.public.signing.shared_key {
            Some(id) => token_signer(self.shared.get(id).ok_or_else(|| ApiError::unavailable(lacking))?),
            None => token_signer(self.authority.key_der()),
        }?;
        Ok(keys.signer.get_or_init(|| signer))
    }

    /// Returns whether a token names the key that signs now.
    pub fn has_current_key(&self, token: &str, state: &Snapshot) -> bool {
        let both = Jwt::parse(token).ok().zip(self.keys(state).ok());
        both.is_some_and(|(token, keys)| token.header().key_id() == Some(keys.public.signing.id.as_str()))
    }

    /// Returns the key set, or else the document of OpenID Connect Discovery, with its path in the Kubernetes API.
    pub fn document(&self, keys: bool, state: &Snapshot) -> (&'static str, Result<Value, ApiError>) {
        const KEYS: &str = "/openid/v1/jwks";
        let published = self
            .external
            .as_ref()
            .map(ExternalSigner::published)
            .unwrap_or_default();
        if keys {
            let set = self.keys(state).map(|keys| {
                let own = keys.public.accepted(clock::now_millis()).filter_map(web_key);
                json!({"keys": Vec::from_iter(published.signing_keys().cloned().chain(own))})
            });
            return (KEYS, set);
        }

        let algorithms = published.signing_keys().filter_map(|key| WebKey::new(key).algorithm());
        let algorithms = BTreeSet::from_iter(algorithms.chain(["ES256"]));
        let below_issuer = || format!("{}{KEYS}", self.issuer().trim_end_matches('/'));
        let jwks_uri = self.config.jwks_uri.clone().unwrap_or_else(below_issuer);
        let document = json!({"issuer": self.issuer(), "jwks_uri": jwks_uri, "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"], "id_token_signing_alg_values_supported": algorithms});
        ("/.well-known/openid-configuration", Ok(document))
    }

    /// Follows the keys of the external signer, if there is one, until the server closes.
    pub async fn follow_signer(self: Arc<Self>, closing: CancellationToken) {
        if let Some(signer) = &self.external {
            closing.run_until_cancelled(signer.keep_refreshed()).await;
        }
    }

    /// Returns the longest lifetime of a requested token, in seconds.
    pub async fn max_lifetime(&self) -> Result<i64, ApiError> {
        let Some(signer) = &self.external else {
            return Ok(i64::MAX);
        };
        signer.max_lifetime().boxed().await
    }

    /// Returns the token for a TokenRequest. With an external signer, the cluster's key never signs one.
    pub async fn issue_requested(&self, claims: &Claims<'_>, state: &Snapshot) -> Result<String, ApiError> {
        let Some(signer) = &self.external else {
            return self.issue(claims, state);
        };
        signer.sign(&self.payload(claims)).boxed().await
    }

    fn payload(&self, claims: &Claims<'_>) -> Value {
        let account = &claims.account.metadata;
        let mut objects = json!({"namespace": account.namespace});
        for object in claims.objects.iter().map(|object| &**object).chain([claims.account]) {
            objects[object.kind.to_lowercase()] = json!({"name": object.metadata.name, "uid": object.metadata.uid});
        }
        if let Some(warn_after) = claims.warn_after {
            objects["warnafter"] = warn_after.into();
        }

        let mut payload = json!({
            "iss": ISSUER, "sub": service_account::user(&account.namespace, &account.name), "aud": claims.audiences,
            "iat": claims.issued, "jti": crate::random_id::random_id(), OBJECTS: objects,
        });
        // A token without an end is never replaced, so it must not depend on the clock and the flags of its server.
        if let Some(expires) = claims.expires {
            payload["iss"] = self.issuer().into();
            payload["nbf"] = claims.issued.into();
            payload["exp"] = expires.into();
        }
        payload
    }

    /// Returns a token that the cluster's key has signed.
    pub fn issue(&self, claims: &Claims<'_>, state: &Snapshot) -> Result<String, ApiError> {
        let keys = self.keys(state)?;
        let payload = self.payload(claims);
        let key = self.signer(&keys)?;

        let header = json!({"alg": "ES256", "kid": keys.public.signing.id});
        let signed = [header, payload].map(|part| jwt::encode(part.to_string())).join(".");
        let signature = key.sign(&SystemRandom::new(), signed.as_bytes());
        let signature = signature.map_err(|_| ApiError::internal("cannot sign a token: there is no randomness"))?;
        Ok(format!("{signed}.{}", jwt::encode(signature)))
    }

    fn check_signature(&self, token: &Jwt, key: impl FnOnce() -> Option<Value>) -> Result<(), TokenError> {
        if self.verified.lock().contains(&token.digest) {
            return Ok(());
        }
        key()
            .and_then(|key| has_signed(WebKey::new(&key), token))
            .ok_or(TokenError::Signature)?;
        let mut verified = self.verified.lock();
        if verified.len() == MAX_VERIFIED {
            verified.clear();
        }
        verified.insert(token.digest);
        Ok(())
    }

    /// Returns the user of a token, whatever its audience. `now` is in milliseconds since the Unix epoch.
    pub fn verify(&self, token: &Jwt, state: &Snapshot, now: u64) -> Result<Identity, TokenError> {
        let keys = self.keys(state).map_err(|_| TokenError::Signature)?;
        let key_id = token.header().key_id();
        let key = keys.public.accepted(now).find(|key| key_id == Some(key.id.as_str()));
        if let Some(key) = key {
            self.check_signature(token, || web_key(key))?;
        } else {
            let published = self.external.as_ref().ok_or(TokenError::UnknownKey)?.published();
            let key = published.key_of(token).ok_or(TokenError::UnknownKey)?;
            self.check_signature(token, || Some(key.clone()))?;
        }
        token.check_times((now / 1000).cast_signed())?;

        let objects = ObjectsClaim::new(&token.claims[OBJECTS]);
        let validity = Validity {
            expires: token.expires(),
            objects: bound_objects(objects, state, now)?,
            key: key.map(|key| key.id.clone()),
        };

        let user = token.registered_claims().subject().to_owned();
        Ok(Identity {
            uid: objects.account().uid().to_owned(),
            extra: extra_of(token, objects),
            token: Some(Arc::new(validity)),
            ..Identity::new(user, groups_in(objects.namespace()))
        })
    }
}

/// Returns the objects in the claim [`OBJECTS`] with which a token ends. Fails if one of them has ended.
fn bound_objects(objects: ObjectsClaim<'_>, state: &Snapshot, now: u64) -> Result<Vec<BoundObject>, TokenError> {
    let namespace = objects.namespace();
    let mut bound = Vec::new();
    for (claim, resource, namespace) in [
        ("serviceaccount", service_account::RESOURCE, namespace),
        ("pod", "pods", namespace),
        ("secret", "secrets", namespace),
        ("node", "nodes", ""),
    ] {
        // In the token of a pod, the claim `node` is informational: the token is not bound to the node.
        let binds = claim != "node" || objects.named("pod").is_none();
        let Some(named) = objects.named(claim).filter(|_| binds) else {
            continue;
        };

        let object = BoundObject {
            claim,
            key: Key::new(resource, namespace, named.name()),
            uid: named.uid().to_owned(),
        };
        if object.end(state) <= now {
            return Err(TokenError::Gone(claim));
        }
        bound.push(object);
    }
    Ok(bound)
}

/// Returns the `extra` of a token's user: the id of the token, and its pod and node.
fn extra_of(token: &Jwt, objects: ObjectsClaim<'_>) -> BTreeMap<String, Vec<String>> {
    let id = format!("JTI={}", token.registered_claims().id());
    let mut extra = BTreeMap::from([(format!("{EXTRA}credential-id"), vec![id])]);

    for claim in ["pod", "node"] {
        let Some(named) = objects.named(claim) else {
            continue;
        };
        for (field, value) in [("name", named.name()), ("uid", named.uid())] {
            extra.insert(format!("{EXTRA}{claim}-{field}"), vec![value.to_owned()]);
        }
    }
    extra
}

/// Returns the groups of the ServiceAccounts in a namespace.
pub fn groups_in(namespace: &str) -> Vec<String> {
    let all = "system:serviceaccounts";
    vec![all.to_owned(), format!("{all}:{namespace}"), AUTHENTICATED.to_owned()]
}

fn web_key(key: &TokenKey) -> Option<Value> {
    jwt::elliptic_key(&key.id, &jwt::decode(&key.public_key)?)
}
