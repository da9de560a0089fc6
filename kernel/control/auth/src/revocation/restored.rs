//! Brings back the revocations that are newer than the snapshot of a restored cluster.
//!
//! They have two sources. The files of the server's own machine count before the server accepts a call. Each node hands in the
//! last list that it has received, which is signed, so that a node cannot lock anybody out.
//!
//! Keeps the invariant B3 of `docs/internals/backup.md`.
use super::{creation_as, stored};
use crate::pki::{Authority, Generation, signer::Signer};
use base64::{Engine, engine::general_purpose::STANDARD};
use ring::{digest, hmac};
use sampan_api::{ApiError, Plan, Reason};
use sampan_replica::{ReplicaHandle, clock::now_millis};
use sampan_tls::{
    Revocation,
    files::{read_small, write_private},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, io, path::Path};

/// The file in a server's directory with the revocations that its restore has found.
const PENDING: &str = "restored-revocations.json";

const MAX_FILE: u64 = 64 << 20;

/// A longer list would not fit into the node's call.
const MAX_SIGNED_BYTES: usize = 1 << 20;

/// The revocations that were in force in a cluster.
#[derive(Serialize, Deserialize)]
struct List {
    cluster: String,
    revocations: Vec<Revocation>,
}

/// Reads a file with a list of revocations. A missing file has none.
///
/// # Errors
/// If it cannot be read, or is damaged.
pub fn read_stored(path: &Path) -> io::Result<Vec<Revocation>> {
    let text = read_small(path, MAX_FILE)?;
    Ok(serde_json::from_str(text.as_deref().unwrap_or("[]"))?)
}

/// Stores revocations in the directory of a restored server. No revocation from before the restore covers the certificates that
/// this server issues, whenever a node reports it.
///
/// # Errors
/// I/O.
pub fn keep_for_first_start(dir: &Path, revocations: &[Revocation]) -> io::Result<()> {
    let generations = revocations.iter().map(|one| one.generation);
    Generation::write(dir, generations.fold(now_millis().max(Generation::read(dir)), u64::max))?;
    write_private(&dir.join(PENDING), &serde_json::to_vec(revocations)?)
}

/// Commits the revocations of [`keep_for_first_start`], if there are any.
///
/// # Errors
/// If they cannot be read or committed. The server must not start then.
pub async fn take_over_at_start(replica: &ReplicaHandle, dir: &Path) -> Result<(), ApiError> {
    let path = dir.join(PENDING);
    let failed = |error| ApiError::internal(format!("{}: {error}", path.display()));
    if path.exists() {
        take_over(replica, &read_stored(&path).map_err(failed)?).await?;
        sampan_atomic_file::remove(&path).map_err(failed)?;
    }
    Ok(())
}

/// Creates the revocations that the state lacks.
pub(super) async fn take_over(replica: &ReplicaHandle, revocations: &[Revocation]) -> Result<(), ApiError> {
    let known = BTreeSet::from_iter(stored(&replica.snapshot()).into_iter().map(|(_, spec)| spec.revoked));
    let mut plans = Vec::new();
    for revoked in revocations.iter().filter(|one| !known.contains(one)) {
        tracing::info!(user = revoked.user, "taking over a revocation from before the restore");
        let write = creation_as(&name_of(revoked), revoked.clone(), "revoked before the restore", None)?;
        plans.push(Plan::from(write));
    }
    if plans.is_empty() {
        return Ok(());
    }

    for result in replica.commit(plans).await? {
        match result {
            Err(error) if error.reason == Reason::AlreadyExists => {}
            other => drop(other?),
        }
    }
    Ok(())
}

/// Returns a name that depends only on the content, since many nodes report a revocation at once.
fn name_of(revoked: &Revocation) -> String {
    let content = format!("{} {} {}", revoked.generation, revoked.lineage, revoked.user);
    let digest = digest::digest(&digest::SHA256, content.as_bytes());
    let start = digest.as_ref().iter().take(8);
    format!("{:016x}", start.fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn signing_key(signer: &Signer) -> hmac::Key {
    let authority = hmac::Key::new(hmac::HMAC_SHA256, signer.issuer.key().serialized_der());
    hmac::Key::new(
        hmac::HMAC_SHA256,
        hmac::sign(&authority, b"sampan revocations").as_ref(),
    )
}

/// Returns a cluster's revocations as the line `SIGNATURE JSON`; an empty text if they are too many.
pub(super) fn sign(authority: &Authority, cluster: &str, revocations: &[Revocation]) -> String {
    let list = List {
        cluster: cluster.to_owned(),
        revocations: revocations.to_vec(),
    };
    let json = serde_json::json!(list).to_string();
    if json.len() > MAX_SIGNED_BYTES {
        return String::new();
    }

    let signature = hmac::sign(&signing_key(&authority.signers().current), json.as_bytes());
    format!("{} {json}", STANDARD.encode(signature))
}

/// Returns the revocations of a text of [`sign`], if an earlier cluster with this authority has written it. The cluster's own
/// lists do not count: an administrator may have deleted a revocation since.
pub(super) fn of_earlier_cluster(authority: &Authority, cluster: &str, signed: &str) -> Option<Vec<Revocation>> {
    let (signature, json) = signed.split_once(' ')?;
    let signature = STANDARD.decode(signature).ok()?;
    let verifies = |signer: &Signer| hmac::verify(&signing_key(signer), json.as_bytes(), &signature).is_ok();
    if !authority.signers().all().any(|signer| verifies(signer)) {
        return None;
    }

    let list: List = serde_json::from_str(json).ok()?;
    (list.cluster != cluster).then_some(list.revocations)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_list_of_an_earlier_cluster_counts() {
        let [own, other] = ["lab", "other"].map(|name| Authority::make(name).unwrap());
        let revocations = vec![Revocation {
            user: "anna".to_owned(),
            generation: 7,
            lineage: String::new(),
        }];
        let signed = sign(&own, "lab-1", &revocations);

        assert_eq!(of_earlier_cluster(&own, "lab-2", &signed), Some(revocations));
        assert_eq!(of_earlier_cluster(&own, "lab-1", &signed), None);
        assert_eq!(of_earlier_cluster(&other, "lab-2", &signed), None);
        assert_eq!(of_earlier_cluster(&own, "lab-2", &signed.replace("anna", "ben")), None);
        assert_eq!(of_earlier_cluster(&own, "lab-2", ""), None);
    }
}
