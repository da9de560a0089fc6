//! The keys of the tokens of ServiceAccounts. The public keys are in the Cluster object, and the one private key is shared.
use crate::keys::shared::{SharedKeys, lacking, listed};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::{
    digest::{SHA256, digest},
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ALGORITHM, EcdsaKeyPair, KeyPair},
};
use sampan_api::{
    ApiError, Object, Operation, Reason, Selection, Write,
    rpc::RotateTokenKeyResponse,
    service_account::SECRET_TYPE,
    time::Timestamp,
    views::{ClusterStatus, MemberStatus, Secret},
};
use sampan_replica::{clock, peers};
use sampan_state::{Snapshot, features};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::time::Duration;

const PURPOSE: &str = "tokens";

/// Time for the other servers to store a new key.
const SHARE_TIMEOUT: Duration = Duration::from_secs(20);

/// A key that verifies tokens.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TokenKey {
    /// The `kid` of its tokens.
    #[serde(rename = "keyID")]
    pub id: String,
    /// An uncompressed point on P-256, in base64url.
    pub public_key: String,
    /// The id of the private key, as long as it signs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<Timestamp>,
}

impl TokenKey {
    pub fn of(signer: &EcdsaKeyPair) -> Self {
        let point = signer.public_key().as_ref();
        TokenKey {
            id: URL_SAFE_NO_PAD.encode(digest(&SHA256, point)),
            public_key: URL_SAFE_NO_PAD.encode(point),
            shared_key: None,
            until: None,
        }
    }

    /// Returns the time from which its tokens are refused, in milliseconds since the Unix epoch.
    pub fn end(&self) -> u64 {
        self.until.map_or(u64::MAX, Timestamp::as_millis)
    }
}

/// The key that signs, and the earlier ones.
pub struct TokenKeys {
    pub signing: TokenKey,
    earlier: Vec<TokenKey>,
}

impl From<TokenKey> for TokenKeys {
    fn from(signing: TokenKey) -> Self {
        let earlier = Vec::new();
        TokenKeys { signing, earlier }
    }
}

impl TokenKeys {
    /// Reads a cluster's keys; `None` while the authority's key signs its tokens.
    pub fn of(state: &Snapshot) -> Option<Self> {
        let stored = state.get(&features::key())?.field_value("status")[ClusterStatus::TOKEN_KEYS].take();
        let mut keys = serde_json::from_value::<Vec<TokenKey>>(stored).ok()?.into_iter();
        Some(TokenKeys {
            signing: keys.next()?,
            earlier: keys.collect(),
        })
    }

    /// Returns the keys that are accepted at a time in milliseconds since the Unix epoch.
    pub fn accepted(&self, now: u64) -> impl Iterator<Item = &TokenKey> {
        let earlier = self.earlier.iter().filter(move |key| now < key.end());
        std::iter::once(&self.signing).chain(earlier)
    }
}

/// Reads a private key in PKCS #8.
pub fn signer(pkcs8: impl AsRef<[u8]>) -> Result<EcdsaKeyPair, ApiError> {
    EcdsaKeyPair::from_pkcs8(&ALGORITHM, pkcs8.as_ref(), &SystemRandom::new())
        .map_err(|_| ApiError::internal("tokens need a P-256 key: create one with `sampan token rotate-key`"))
}

/// Gives a key to a new cluster, and to an only server that lacks its cluster's, as after a restore. An upgraded cluster keeps the
/// authority's: its public key may be registered elsewhere.
pub async fn ensure(shared: &SharedKeys, is_new: bool) -> Result<(), ApiError> {
    let state = shared.replica.snapshot();
    let id = TokenKeys::of(&state).and_then(|keys| keys.signing.shared_key);
    let is_lost = id.is_some_and(|id| shared.get(&id).is_none()) && peers::members(&state).len() == 1;
    if is_lost {
        tracing::warn!("the key of tokens is not on this server: it creates another, and refuses earlier tokens");
    }
    if is_lost || is_new {
        rotate(shared, None, 0, &|_, _| Ok(None)).await?;
    }
    Ok(())
}

/// Returns a write that records the end of the key that has signed so far.
pub type Retire<'a> = &'a (dyn Fn(&TokenKey, &Snapshot) -> Result<Option<Write>, ApiError> + Sync);

/// Lets a new key sign, and ends all earlier ones within the grace period. In an upgraded cluster `authority` is the first of them.
///
/// One plan makes the change. An interrupted rotation leaves an unused key, which the next one erases.
pub async fn rotate(
    shared: &SharedKeys,
    authority: Option<TokenKey>,
    grace_seconds: u32,
    retire: Retire<'_>,
) -> Result<RotateTokenKeyResponse, ApiError> {
    let secret = EcdsaKeyPair::generate_pkcs8(&ALGORITHM, &SystemRandom::new());
    let secret = secret.map_err(|_| ApiError::internal("cannot create a key: there is no randomness"))?;
    let mut new = TokenKey::of(&signer(&secret)?);

    let id = shared.add(PURPOSE, secret.as_ref()).await?;
    new.shared_key = Some(id.clone());
    wait_for_servers(shared, &id).await?;

    let now = clock::now_millis();
    let until = now + u64::from(grace_seconds) * 1000;
    loop {
        let state = shared.replica.snapshot();
        let mut erased = Map::from_iter(listed(&state, PURPOSE).into_iter().map(|id| (id, Value::Null)));
        if erased.remove(&id).is_none() {
            return Err(ApiError::new(
                Reason::Conflict,
                "the key of tokens was rotated by another call just now",
            ));
        }

        let before = TokenKeys::of(&state).or_else(|| authority.clone().map(TokenKeys::from));
        let record = before.as_ref().map(|before| retire(&before.signing, &state));
        let record = record.transpose()?.flatten();
        let mut keys = vec![new.clone()];
        if let Some(before) = before.filter(|_| grace_seconds > 0) {
            keys.extend(before.accepted(now).map(|key| TokenKey {
                shared_key: None,
                until: Some(Timestamp::from_millis(key.end().min(until))),
                ..key.clone()
            }));
        }

        let patch = Operation::MergeStatus(json!({"status": {"tokenKeys": keys, "keys": erased}}));
        let revision = state.require(&features::key())?.metadata.resource_version;
        let write = Write::new(features::key(), patch).expecting(revision);
        match shared
            .replica
            .commit_one(Vec::from_iter([write].into_iter().chain(record)).into())
            .await
        {
            Ok(_) => break,
            Err(error) if error.reason == Reason::Conflict => {}
            Err(error) => return Err(error),
        }
    }

    Ok(RotateTokenKeyResponse {
        key_id: new.id,
        until: Timestamp::from_millis(until).to_string(),
        secrets: token_secrets(&shared.replica.snapshot()),
    })
}

fn token_secrets(state: &Snapshot) -> Vec<String> {
    let secrets = Selection::of("secrets");
    let found = state
        .list(&secrets)
        .filter(|(_, secret)| secret.field_value(Secret::TYPE.name) == SECRET_TYPE);
    found
        .map(|(key, _)| format!("{}/{}", key.namespace, key.name))
        .collect()
}

/// Waits until the other servers have a key. Those that are unavailable receive it when they return.
async fn wait_for_servers(shared: &SharedKeys, id: &str) -> Result<(), ApiError> {
    let replica = &shared.replica;
    let own = replica.status().member;
    let deadline = tokio::time::Instant::now() + SHARE_TIMEOUT;
    loop {
        let state = replica.snapshot();
        let is_available =
            |member: &Object| MemberStatus::new(&member.field_value("status")).unavailable() != Some(true);
        let serves = |id| peers::member(&state, id).is_some_and(|(_, member)| is_available(&member));
        let Some(peer) = lacking(&state, id)
            .into_iter()
            .find(|peer| peer.id != own && serves(peer.id))
        else {
            return Ok(());
        };
        let changed = replica.changed_since(state, &[peers::RESOURCE]);
        if tokio::time::timeout_at(deadline, changed).await.is_err() {
            let why = shared.push_errors.lock().get(&peer.id).map(|why| format!(" ({why})"));
            return Err(ApiError::unavailable(format!(
                "server \"{}\" has not stored the new key{}, so the old one still signs: repair or stop that server, and try \
                 again. A stopped server gets the key when it returns",
                peer.name,
                why.unwrap_or_default()
            )));
        }
    }
}

/// Returns the id of the key that signs; an empty one while that is the authority's.
pub fn signing_id(state: &Snapshot) -> String {
    TokenKeys::of(state).map(|keys| keys.signing.id).unwrap_or_default()
}
