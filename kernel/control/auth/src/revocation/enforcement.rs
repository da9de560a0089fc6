//! Enforces the revocations of the state on a server, and removes those that have expired.
//!
//! Keeps the invariant C9 of `docs/internals/security.md`.
use super::{Awake, RESOURCE, expired, generation, stored};
use crate::pki::{Generation, Identity};
use sampan_api::{ApiError, Operation, Plan, Reason, Revision, Write, plan::Deletion};
use sampan_replica::{ReplicaHandle, clock::now_millis, peers};
use sampan_state::features;
use sampan_tls::Credentials;
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Time in which the connections of a revoked certificate still carry responses, such as that to the revocation itself.
const CLOSE_DELAY: Duration = Duration::from_millis(500);

/// Least time between two lists of revocations, each of which goes to all agents.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// A revocation is removed once it has been expired for this long, in which a clock that is far ahead can be corrected.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(12 * 60 * 60);

/// Checks the user of a certificate.
///
/// # Errors
/// `Unauthorized` with the next step, if the certificate is revoked. For a server `Forbidden`, which makes it stop serving.
pub fn check(who: &Identity, credentials: &Credentials) -> Result<(), ApiError> {
    if !credentials.is_revoked(&who.user, who.lineage) {
        return Ok(());
    }
    Err(match (who.node(), who.server()) {
        (Some(node), _) => ApiError::revoked(&format!(
            "node \"{node}\" was deleted, and comes back only with `sampan join HOST:PORT --token TOKEN --rejoin`"
        )),
        (None, Some(server)) => ApiError {
            reason: Reason::Forbidden,
            ..ApiError::revoked(&format!("server \"{server}\" was removed from the cluster"))
        },
        (None, None) => ApiError::revoked(&format!(
            "user {:?} needs a new one from an administrator, or from `sudo sampan certificate renew --data-dir DIR` on a server",
            who.user
        )),
    })
}

/// Raises the generation of this server's certificates to that of its state, unless the server was removed.
pub fn update_generation(issued: &Generation, replica: &ReplicaHandle) {
    let state = replica.snapshot();
    if peers::member(&state, replica.status().member).is_some() || peers::members(&state).is_empty() {
        issued.raise(generation(&state));
    }
}

/// Puts the state's revocations in force at once, and returns the task that follows them. `dir` is the server's directory.
pub fn enforce(
    replica: ReplicaHandle,
    credentials: Arc<Credentials>,
    issued: Generation,
    dir: PathBuf,
    awake: Awake,
    closing: CancellationToken,
) -> impl Future<Output = ()> {
    let mut applied = apply(&replica, &credentials, &issued);
    async move {
        let following = async {
            loop {
                let resources = [RESOURCE, features::RESOURCE].map(str::to_owned).to_vec();
                if let Some(Ok(mut changes)) = applied.map(|revision| replica.watch_only(revision, resources)) {
                    changes.next().await;
                }
                applied = apply(&replica, &credentials, &issued);
                sleep(MIN_INTERVAL).await;
            }
        };

        let catch_up = || async {
            let is_current = replica.barrier().await.is_ok();
            apply(&replica, &credentials, &issued);
            is_current
        };

        tokio::select! {
            () = closing.cancelled() => {}
            () = following => {}
            () = awake.tick(catch_up) => {}
            () = issued.keep_stored(dir) => {}
            () = remove_expired(&replica) => {}
        }
    }
}

/// Returns the revision whose revocations are in force now; none while one of them waits for Raft.
fn apply(replica: &ReplicaHandle, credentials: &Arc<Credentials>, issued: &Generation) -> Option<Revision> {
    let state = replica.snapshot();
    let voters = replica.status().voters;
    update_generation(issued, replica);
    // Raft may need the vote of a removed server to commit its removal.
    let is_leaving = |id: u64| voters.contains(&id) && peers::member(&state, id).is_none();
    let specs = stored(&state).into_iter().map(|(_, spec)| spec);
    let (waiting, due): (Vec<_>, Vec<_>) = specs.partition(|spec| spec.member.is_some_and(is_leaving));
    if credentials.set_revocations(Vec::from_iter(due.into_iter().map(|spec| spec.revoked)).into()) {
        let credentials = credentials.clone();
        tokio::spawn(async move {
            sleep(CLOSE_DELAY).await;
            credentials.close_refused();
        });
    }
    waiting.is_empty().then(|| state.revision())
}

async fn remove_expired(replica: &ReplicaHandle) {
    loop {
        let before = now_millis();
        sleep(EXPIRY_INTERVAL).await;
        let keys = expired(&replica.snapshot(), before.min(now_millis()));
        let deletion = |key| Plan::from(Write::new(key, Operation::Delete(Deletion::default())));
        let plans = Vec::from_iter(keys.into_iter().map(deletion));
        let leads = replica.leadership().borrow().is_some();
        if leads
            && !plans.is_empty()
            && let Err(error) = replica.commit(plans).await
        {
            tracing::debug!(%error, "cannot remove expired revocations now");
        }
    }
}
