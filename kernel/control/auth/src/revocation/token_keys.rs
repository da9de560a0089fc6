//! Keeps a restore from bringing back a retired key of tokens, which may have leaked.
//!
//! A rotation leaves a revocation for the old key, and revocations outlast a restore. A server that finds its signing key revoked
//! rotates it again, without a grace period.
use super::{RESOURCE, creation, of_user, stored};
use crate::keys::{SharedKeys, TokenKey, TokenKeys, rotate_token_key};
use sampan_api::{ApiError, rpc::RotateTokenKeyResponse};
use sampan_replica::ReplicaHandle;
use sampan_state::Snapshot;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const RETRY_DELAY: Duration = Duration::from_secs(1);

fn user_of(key: &TokenKey) -> String {
    format!("system:token-key:{}", key.id)
}

/// Replaces the key that signs. `authority` is that key in a cluster that has never had another.
///
/// # Errors
/// If a server does not store the new key, or another call rotates at the same time.
pub async fn rotate(
    shared: &SharedKeys,
    authority: Option<TokenKey>,
    grace_seconds: u32,
) -> Result<RotateTokenKeyResponse, ApiError> {
    let revoke = |key: &TokenKey, state: &Snapshot| {
        creation(of_user(user_of(key), state, 0), "the key of tokens was rotated", None).map(Some)
    };
    rotate_token_key(shared, authority, grace_seconds, &revoke).await
}

/// Replaces the key that signs if it is revoked.
///
/// # Errors
/// As [`rotate`].
pub async fn replace_revoked(
    shared: &SharedKeys,
    authority: Option<TokenKey>,
    state: &Snapshot,
) -> Result<(), ApiError> {
    let Some(signing) = TokenKeys::of(state).map(|keys| keys.signing).or(authority) else {
        return Ok(());
    };
    let user = user_of(&signing);
    if stored(state).iter().any(|(_, spec)| spec.revoked.user == user) {
        tracing::warn!(
            "the key of tokens was retired before the restore: creating another, and refusing earlier tokens"
        );
        rotate_token_key(shared, None, 0, &|_, _| Ok(None)).await?;
    }
    Ok(())
}

/// Calls [`replace_revoked`] whenever the revocations change, until the server closes. A node may hand in a revocation late.
pub async fn keep(
    shared: Arc<SharedKeys>,
    authority: Option<TokenKey>,
    replica: ReplicaHandle,
    closing: CancellationToken,
) {
    let keeping = async {
        loop {
            let state = replica.snapshot();
            match replace_revoked(&shared, authority.clone(), &state).await {
                Ok(()) => replica.changed_since(state, &[RESOURCE]).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot replace the retired key of tokens");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    };
    closing.run_until_cancelled(keeping).await;
}
