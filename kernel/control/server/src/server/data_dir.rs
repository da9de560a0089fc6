//! Opens a server's directory: checks that its files belong together, and has damaged ones repaired.
use super::{ServerConfig, certificate::require_authority, own_id, repair};
use crate::{StartError, membership::FIRST_MEMBER};
use sampan_auth::keys::{DiskKeys, ENCRYPTED_LEVEL};
use sampan_replica::{Damage, Lock, OpenError, ReplicaConfig, ReplicaHandle, holds_state, peers::Peers};
use sampan_tls::files::{read_small, write_private};
use std::{
    path::Path,
    sync::{Arc, OnceLock},
};

/// The file with the cluster's id, on the server that has created the cluster.
const CLUSTER: &str = "cluster";

/// Opens the replica, which sends its messages through `post`. Returns it with the cluster's id and its keys.
pub async fn open(
    config: &ServerConfig,
    post: &Arc<OnceLock<Arc<Peers>>>,
) -> Result<(ReplicaHandle, String, DiskKeys), StartError> {
    if config.alone && !config.repair && !holds_state(&config.data) {
        return Err(OpenError::NothingLeft(config.data.clone()).into());
    }
    let mut own = replica_config(config)?;
    if own.joins && !holds_state(&own.dir) {
        // The whole directory may be gone, and a member must not start without the entries that it has confirmed.
        require_authority(&own.dir).map_err(|_| StartError::Emptied(own.dir.clone()))?;
    }

    let keys = open_keys(config, &mut own)?;
    let replica = open_or_repair(config, &mut own, post).await?;

    let checked = check_identity(&own, &replica).await;
    if checked.is_err() {
        replica.shutdown().await;
    }
    checked.map(|cluster| (replica, cluster, keys))
}

fn replica_config(config: &ServerConfig) -> Result<ReplicaConfig, StartError> {
    let joined = config.enrolled.as_ref();
    let first_id = joined.map_or(FIRST_MEMBER, |enrolled| enrolled.member);
    Ok(ReplicaConfig {
        dir: config.data.clone(),
        cluster: match joined {
            Some(enrolled) => enrolled.cluster.clone(),
            None => cluster_id(&config.data, &config.cluster_name)?,
        },
        member: own_id::load(&config.data, first_id)?,
        joins: joined.is_some(),
        alone: config.alone,
        quota_bytes: config.quota_bytes,
        keys: Default::default(),
    })
}

/// Opens the keys that encrypt the server's files, and gives them to the replica.
fn open_keys(config: &ServerConfig, own: &mut ReplicaConfig) -> Result<DiskKeys, StartError> {
    let keys = {
        let _lock = Lock::take(&own.dir)?;
        DiskKeys::open(&own.dir, config.encryption_key_file.as_deref(), true)?
    };
    own.keys = keys.in_use().clone();
    if !own.joins && !holds_state(&own.dir) && config.build.level >= ENCRYPTED_LEVEL {
        // The keys of a new cluster are never on the disk in plain.
        keys.files().begin_encryption();
    }
    Ok(keys)
}

/// Opens the replica. Damaged files are repaired first, and an interrupted repair is finished.
async fn open_or_repair(
    config: &ServerConfig,
    own: &mut ReplicaConfig,
    post: &Arc<OnceLock<Arc<Peers>>>,
) -> Result<ReplicaHandle, StartError> {
    // Builds that keep no watermark record no members either.
    let has_lost_watermark = repair::has_had_state(&own.dir) && !own.has_watermark();
    repair::resume(config, own).await?;

    let replica = match open_replica(own, post) {
        Err(OpenError::Damaged(damage)) => {
            repair::run(config, own, damage.to_string()).await?;
            open_replica(own, post)?
        }
        Ok(replica) if has_lost_watermark => {
            let damage = format!(
                "{} is missing or damaged, so the last writes may be lost unnoticed",
                own.dir.join("watermark").display()
            );
            // Other servers have what this one lacks, and --force-new-cluster has raised the revision.
            if is_alone(own, &replica) && !own.alone {
                replica.shutdown().await;
                repair::raise_revision(own, &damage)?;
                open_replica(own, post)?
            } else {
                tracing::warn!("{damage} on this server");
                replica
            }
        }
        opened => opened?,
    };
    Ok(replica)
}

fn open_replica(own: &ReplicaConfig, post: &Arc<OnceLock<Arc<Peers>>>) -> Result<ReplicaHandle, OpenError> {
    if repair::has_had_state(&own.dir) && !holds_state(&own.dir) {
        return Err(Damage::NoCheckpoint(own.dir.clone()).into());
    }

    let post = post.clone();
    let send = move |message| {
        if let Some(peers) = post.get() {
            peers.post(message);
        }
    };
    ReplicaHandle::open_in_group(own, Box::new(send))
}

fn is_alone(own: &ReplicaConfig, replica: &ReplicaHandle) -> bool {
    let status = replica.status();
    status.voters == [own.member] && status.learners.is_empty()
}

/// Checks that the authority and the cluster's id are those of the state, and returns the id.
async fn check_identity(own: &ReplicaConfig, replica: &ReplicaHandle) -> Result<String, StartError> {
    let (header, _) = replica.state().await.map_err(StartError::Bootstrap)?;
    let is_alone = is_alone(own, replica);
    // The only server gets a new authority if both files were moved away. A start that was interrupted between the two has
    // created no Member yet.
    let has_served = !sampan_replica::peers::members(&replica.snapshot()).is_empty();
    if !is_alone || has_served && own.dir.join("ca.key").exists() {
        require_authority(&own.dir)?;
    }
    if header.cluster == own.cluster {
        return Ok(header.cluster);
    }
    let path = own.dir.join(CLUSTER);
    if !is_alone {
        let cluster = header.cluster;
        return Err(StartError::OtherCluster { path, cluster });
    }
    tracing::warn!(path = %path.display(), "the cluster's id was missing or damaged, and is taken from the state");
    write_private(&path, header.cluster.as_bytes()).map_err(|source| StartError::io(&path, source))?;
    Ok(header.cluster)
}

/// Reads the cluster's id, or creates a unique one at the first start.
fn cluster_id(dir: &Path, name: &str) -> Result<String, StartError> {
    let path = dir.join(CLUSTER);
    let failed = |source| StartError::io(&path, source);
    match read_small(&path, 4096) {
        Ok(Some(id)) if !id.trim().is_empty() => Ok(id.trim().to_owned()),
        Err(error) if error.kind() != std::io::ErrorKind::InvalidData => Err(failed(error)),
        _ => {
            let id = crate::backup::new_cluster(name);
            write_private(&path, id.as_bytes()).map_err(failed)?;
            Ok(id)
        }
    }
}
