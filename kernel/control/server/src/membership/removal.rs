//! Detects that this server was removed from its cluster, or that its build is too old. It must not answer from its state
//! then.
use crate::{StartError, own_objects::cluster_object::Build};
use sampan_auth::pki::PkiError;
use sampan_replica::{
    ReplicaHandle,
    peers::{Peers, member, members},
};
use sampan_state::features;
use sampan_tls::files::{read_small, write_private};
use std::{path::Path, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// File with the feature level in force, so that an older build finds it before it opens anything else.
const FILE: &str = "level";

/// Interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// After this time without a leader the server asks the others whether it is still a member.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the reason once this server is no longer part of its cluster; None when the server closes.
///
/// A server learns of its removal from its own state or, if that ends before the removal, from another server: the leader
/// sends a removed member nothing more.
pub async fn wait_until_removed(
    replica: &ReplicaHandle,
    peers: &Arc<Peers>,
    build: &Build,
    data: &Path,
    closing: &CancellationToken,
) -> Option<String> {
    let own = peers.own();
    let mut was_named = false;
    let mut noted = 0;
    loop {
        let state = replica.snapshot();
        let status = replica.status();
        if let Err(error) = build.check(&state) {
            return Some(error.message);
        }

        let level = features::in_force(&state);
        if noted != level {
            match write_private(&data.join(FILE), level.to_string().as_bytes()) {
                Ok(()) => noted = level,
                // Probably a full disk. It is retried, and the state's level is checked at the start, too.
                Err(error) => tracing::debug!(%error, "cannot record the feature level"),
            }
        }

        let named = member(&state, own.member).is_some();
        let others = !members(&state).is_empty();
        if was_named && !named && others {
            return Some(taken_out(&own.name, "according to its own state"));
        }
        was_named |= named;

        let leads = status.leader == own.member;
        let is_leader_silent = status.leader == 0 || peers.silence(status.leader) > LEADER_TIMEOUT;
        let look = async {
            if !leads
                && (is_leader_silent || !named && others)
                && let Some(why) = peers.refusal().await
            {
                return Some(taken_out(&own.name, &why));
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
            None
        };
        match closing.run_until_cancelled(look).await {
            None => return None,
            Some(Some(why)) => return Some(why),
            Some(None) => {}
        }
    }
}

fn taken_out(name: &str, how: &str) -> String {
    format!(
        "server \"{name}\" was removed from the cluster ({how}): to bring it back, stop it and join again with an empty \
         --data-dir, or with --rejoin, which keeps its volumes and images"
    )
}

/// Checks the feature level recorded in a data directory against this build, without changing anything.
///
/// # Errors
/// I/O, or a build that is too old.
pub fn check(data: &Path, build: &Build) -> Result<(), StartError> {
    let path = data.join(FILE);
    let text = match read_small(&path, 64) {
        // The state has the level, too.
        Err(error) if error.kind() == std::io::ErrorKind::InvalidData => None,
        text => text.map_err(|source| PkiError::Io { path, source })?,
    };
    let noted = text.and_then(|text| text.trim().parse().ok()).unwrap_or(0);
    if noted > build.level {
        Err(StartError::TooOld(build.too_old(noted)))
    } else {
        Ok(())
    }
}
