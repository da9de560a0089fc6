//! Issues and verifies the tokens of ServiceAccounts, with the claims that Kubernetes gives them.
//!
//! A key that the servers share signs them. In a cluster of an older version the authority's key does, until the first rotation:
//! the signed text of a token is base64, and can therefore never be read as a certificate.
use super::jwt::{self, Jwt, TokenError};
use crate::pki::{AUTHENTICATED, Authority, BoundObject, Identity, Validity};
use parking_lot::Mutex;
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED, EcdsaKeyPair, UnparsedPublicKey},
};
use sampan_api::{ApiError, Key, Object, Revision, service_account};
use sampan_keys::{SharedKeys, TokenKey, TokenKeys, token_signer};
use sampan_replica::clock;
use sampan_state::{Snapshot, features};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, OnceLock},
};

/// The default issuer of tokens. It is always accepted, also as an audience that stands for the cluster's API.
pub const ISSUER: &str = "https://kubernetes.default.svc.cluster.local";

/// The claim with the objects that a token belongs to.
const OBJECTS: &str = "kubernetes.io";

/// Limit of remembered signatures.
const MAX_VERIFIED: usize = 8192;

/// Prefix of the keys in `extra`.
const EXTRA: &str = "authentication.kubernetes.io/";

/// The names under which others know the cluster's tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssuerConfig {
    /// The first is the issuer of new tokens. All are accepted as issuers and as audiences, beside [`ISSUER`].
    pub issuers: Vec<String>,
    /// The URL of the key set in the discovery document. None: below the issuer.
    pub jwks_uri: Option<String>,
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
    shared: Arc<SharedKeys>,
    keys: Mutex<Option<Arc<CachedKeys>>>,
    /// Digests of tokens with a good signature. Verifying one takes longer than most calls.
    verified: Mutex<HashSet<[u8; 32]>>,
}

impl AccountTokens {
    pub fn new(authority: Arc<Authority>, shared: Arc<SharedKeys>, config: IssuerConfig) -> Self {
        AccountTokens {
            authority,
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
        both.is_some_and(|(token, keys)| token.header["kid"] == keys.public.signing.id)
    }

    /// Returns the key set, or else the document of OpenID Connect Discovery, with its path in the Kubernetes API.
    pub fn document(&self, keys: bool, state: &Snapshot) -> (&'static str, Result<Value, ApiError>) {
        const KEYS: &str = "/openid/v1/jwks";
        if keys {
            let accepted = |keys: &TokenKeys| Vec::from_iter(keys.accepted(clock::now_millis()).filter_map(web_key));
            return (
                KEYS,
                self.keys(state).map(|keys| json!({"keys": accepted(&keys.public)})),
            );
        }
        let below_issuer = || format!("{}{KEYS}", self.issuer().trim_end_matches('/'));
        let jwks_uri = self.config.jwks_uri.clone().unwrap_or_else(below_issuer);
        let document = json!({"issuer": self.issuer(), "jwks_uri": jwks_uri, "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"], "id_token_signing_alg_values_supported": ["ES256"]});
        ("/.well-known/openid-configuration", Ok(document))
    }

    pub fn issue(&self, claims: &Claims<'_>, state: &Snapshot) -> Result<String, ApiError> {
        let keys = self.keys(state)?;
        let (key, account) = (self.signer(&keys)?, &claims.account.metadata);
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
        let header = json!({"alg": "ES256", "kid": keys.public.signing.id});
        let signed = [header, payload].map(|part| jwt::encode(part.to_string())).join(".");
        let signature = key.sign(&SystemRandom::new(), signed.as_bytes());
        let signature = signature.map_err(|_| ApiError::internal("cannot sign a token: there is no randomness"))?;
        Ok(format!("{signed}.{}", jwt::encode(signature)))
    }

    fn check_signature(&self, token: &Jwt, key: &TokenKey) -> Result<(), TokenError> {
        if self.verified.lock().contains(&token.digest) {
            return Ok(());
        }
        let key = jwt::decode(&key.public_key).ok_or(TokenError::Signature)?;
        let checked =
            UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key).verify(token.signed.as_bytes(), &token.signature);
        checked.map_err(|_| TokenError::Signature)?;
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
        let key = keys.public.accepted(now).find(|key| token.header["kid"] == key.id);
        let key = key.ok_or(TokenError::UnknownKey)?;
        self.check_signature(token, key)?;
        token.check_times((now / 1000).cast_signed())?;
        let objects = &token.claims[OBJECTS];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let namespace = text(&objects["namespace"]);
        let mut bound = Vec::new();
        for (claim, resource, namespace) in [
            ("serviceaccount", service_account::RESOURCE, namespace.as_str()),
            ("pod", "pods", &namespace),
            ("secret", "secrets", &namespace),
            ("node", "nodes", ""),
        ] {
            // In the token of a pod, the claim `node` is informational: the token is not bound to the node.
            let Some(named) = objects
                .get(claim)
                .filter(|_| claim != "node" || objects.get("pod").is_none())
            else {
                continue;
            };
            let object = BoundObject {
                claim,
                key: Key::new(resource, namespace, &text(&named["name"])),
                uid: text(&named["uid"]),
            };
            if object.end(state) <= now {
                return Err(TokenError::Gone(claim));
            }
            bound.push(object);
        }
        let mut extra = BTreeMap::from([(
            format!("{EXTRA}credential-id"),
            vec![format!("JTI={}", text(&token.claims["jti"]))],
        )]);
        for claim in ["pod", "node"].into_iter().filter(|claim| objects.get(claim).is_some()) {
            extra.extend(
                ["name", "uid"].map(|field| (format!("{EXTRA}{claim}-{field}"), vec![text(&objects[claim][field])])),
            );
        }
        Ok(Identity {
            uid: text(&objects["serviceaccount"]["uid"]),
            extra,
            token: Some(Arc::new(Validity {
                expires: token.expires(),
                objects: bound,
                key: Some(key.id.clone()),
            })),
            ..Identity::new(text(&token.claims["sub"]), groups_in(&namespace))
        })
    }
}

/// Returns the groups of the ServiceAccounts in a namespace.
pub fn groups_in(namespace: &str) -> Vec<String> {
    let all = "system:serviceaccounts";
    vec![all.to_owned(), format!("{all}:{namespace}"), AUTHENTICATED.to_owned()]
}

/// Returns a key as a JSON Web Key (RFC 7517).
fn web_key(key: &TokenKey) -> Option<Value> {
    let point = jwt::decode(&key.public_key)?;
    // An uncompressed point is the byte 4, then both coordinates.
    let (x, y) = (jwt::encode(point.get(1..33)?), jwt::encode(point.get(33..)?));
    Some(json!({"use": "sig", "kty": "EC", "crv": "P-256", "alg": "ES256", "kid": key.id, "x": x, "y": y}))
}
