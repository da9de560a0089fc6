//! Repairs a server whose log or checkpoint is damaged: from the other servers, or with `--repair` from its intact records.
//!
//! The server may have lost votes and entries that the others count on, so it never speaks under its old Raft id again. It
//! writes a new id into its Member object, which takes a majority without it, and downloads the state. To Raft, one member is
//! removed and a learner added.
//!
//! Keeps the invariant S19 of `docs/internals/state.md`.
use super::{
    ServerConfig,
    certificate::require_authority,
    own_id::{self, MEMBERS, read, read_id},
};
use crate::{PendingRepair, StartError, membership};
use sampan_api::{
    ApiError, Key, Operation, Plan, Reason, SERVERS_HOST, Write,
    rpc::{self, cluster_client::ClusterClient, objects_client::ObjectsClient, plan_result},
};
use sampan_auth::pki::Authority;
use sampan_replica::{
    Lock, ReplicaConfig, ReplicaHandle, Salvage, clock,
    peers::{self, MAX_MESSAGE_BYTES, Peer, members},
    replace_state,
};
use sampan_state::{Decoder, Header, Store, skip_used_revisions};
use sampan_tls::{Credentials, Tcp, files::write_private, grpc};
use serde_json::json;
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

/// The file with the Raft id of an unfinished repair. The replica is not opened while it exists.
const NEXT_ID: &str = "next-member-id";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of a call, and of each chunk of the state.
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Returns whether a server has run with a state in this directory.
pub fn has_had_state(dir: &Path) -> bool {
    dir.join(MEMBERS).exists()
}

/// Keeps the file with the members up to date until the server closes.
pub async fn record_members(replica: ReplicaHandle, own: u64, data: PathBuf, closing: CancellationToken) {
    let mut recorded = Vec::new();
    let record = async {
        loop {
            let state = replica.snapshot();
            let current = members(&state);
            if current != recorded {
                let listed = own_id::list(&current, own);
                let path = data.join(MEMBERS);
                let text = json!(listed).to_string();
                let written = sampan_tasks::spawn_blocking(move || write_private(&path, text.as_bytes())).await;
                if !matches!(written, Ok(Ok(()))) {
                    tracing::debug!(?written, "cannot record the members");
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                recorded = current;
            }
            membership::changed(&replica, state).await;
        }
    };
    closing.run_until_cancelled(record).await;
}

/// Completes a repair that was interrupted, or gives it up if the server is to go on alone.
pub async fn resume(config: &ServerConfig, own: &mut ReplicaConfig) -> Result<(), StartError> {
    let path = own.dir.join(NEXT_ID);
    if !path.exists() {
        Ok(())
    } else if config.alone {
        let _lock = Lock::take(&own.dir)?;
        fs::remove_file(&path).map_err(|source| StartError::io(&path, source))
    } else {
        run(
            config,
            own,
            "the repair of this server's state is not complete".to_owned(),
        )
        .await
    }
}

/// Replaces a damaged state, and changes `own` so that it opens the new one.
pub async fn run(config: &ServerConfig, own: &mut ReplicaConfig, damage: String) -> Result<(), StartError> {
    let lock = Lock::take(&own.dir)?;
    let others = other_servers(config, own, &lock)?;
    if !others.is_empty() && !config.alone {
        let repair = PendingRepair {
            own: own.clone(),
            lock,
            others,
            damage,
        };
        own.member = repair.complete().await?;
        return Ok(());
    }
    let Some(salvage) = Salvage::read(own, &lock)? else {
        return Err(StartError::Destroyed { damage });
    };
    let lost_entries = salvage.lost_entries;
    if !config.repair {
        return Err(StartError::Damaged { damage, lost_entries });
    }
    continue_with(salvage, own, &lock, &damage)?;
    own.alone = false;
    Ok(())
}

/// Raises the revision of the only server, whose log may have lost its end unnoticed.
pub fn raise_revision(own: &ReplicaConfig, damage: &str) -> Result<(), StartError> {
    let lock = Lock::take(&own.dir)?;
    Salvage::read(own, &lock)?.map_or(Ok(()), |salvage| continue_with(salvage, own, &lock, damage))
}

/// Makes the intact records the state, at a revision that was never used.
fn continue_with(mut salvage: Salvage, own: &ReplicaConfig, lock: &Lock, damage: &str) -> Result<(), StartError> {
    let lost_entries = salvage.lost_entries;
    skip_used_revisions(&mut salvage.store, &mut salvage.header, clock::now_as_revision());
    let kept = replace_state(own, lock, &salvage.header, &salvage.store)?;
    let kept = kept.display();
    let revision = salvage.header.revision;
    tracing::warn!(
        lost_entries,
        revision,
        "{damage}: continuing with the intact records. The old files are in {kept}"
    );
    Ok(())
}

/// Returns the other servers. An earlier build has left no file with them, and the file may be damaged, too.
fn other_servers(config: &ServerConfig, own: &ReplicaConfig, lock: &Lock) -> Result<Vec<Peer>, StartError> {
    let mut known: Vec<Peer> = read(&own.dir.join(MEMBERS)).ok().flatten().unwrap_or_default();
    if known.is_empty() {
        known = match Salvage::read(own, lock)? {
            Some(salvage) => salvage.others,
            None => config.enrolled.iter().flat_map(|joined| joined.peers.clone()).collect(),
        };
    }
    known.retain(|peer| peer.id != own.member);
    Ok(known)
}

enum Attempt {
    /// With the new Raft id.
    Repaired(u64),
    /// With the error of each server.
    Waits(Vec<String>),
}

impl PendingRepair {
    /// Tries the repair again, and returns whether it must wait on. Otherwise the next start succeeds, or reports why not.
    pub async fn still_waits(&self) -> bool {
        matches!(self.attempt().await, Ok(Attempt::Waits(_)))
    }

    /// Returns the new Raft id.
    async fn complete(self) -> Result<u64, StartError> {
        match self.attempt().await? {
            Attempt::Repaired(id) => Ok(id),
            Attempt::Waits(failures) => Err(StartError::RepairWaits {
                damage: self.damage.clone(),
                failures: failures.join("; "),
                intact: Salvage::read(&self.own, &self.lock)?.map_or(0, |salvage| salvage.header.index),
                repair: Box::new(self),
            }),
        }
    }

    async fn attempt(&self) -> Result<Attempt, StartError> {
        let PendingRepair {
            own,
            lock,
            others,
            damage,
        } = self;
        require_authority(&own.dir)?;
        let authority = Authority::open_in(&sampan_auth::keys::KeyFiles::new(&own.dir, own.keys.clone()), "")?;
        let credentials = Credentials::new(&authority.ca_pem(), &authority.issue_recovery()?)?;

        let next = own.dir.join(NEXT_ID);
        let failed = |source| StartError::io(&next, source);
        // Joins draw ids of 32 bits, so these never meet one of theirs.
        let id = read_id(&next)?.unwrap_or_else(|| (1 << 32) + u64::from(rand::random::<u32>()));

        let mut failures = Vec::new();
        for peer in others {
            let fetched = match find_member(peer, &credentials, [own.member, id]).await {
                Ok((_, None)) => return Err(StartError::DamagedAndRemoved { damage: damage.clone() }),
                Ok((channel, Some(member))) => {
                    write_private(&next, id.to_string().as_bytes()).map_err(failed)?;
                    take_id_and_state(channel, member, id).await
                }
                Err(error) => Err(error),
            };

            match fetched {
                Ok((store, header)) => {
                    let kept = replace_state(own, lock, &header, &store)?;
                    // The old id must lose its mark before the new one counts, or a start would go back to it.
                    let listed = own.dir.join(MEMBERS);
                    write_private(&listed, json!(members(&store.snapshot())).to_string().as_bytes())
                        .map_err(|source| StartError::io(&listed, source))?;
                    let renamed = fs::rename(&next, own.dir.join(own_id::FILE));
                    renamed
                        .and_then(|()| fs::File::open(&own.dir)?.sync_all())
                        .map_err(failed)?;

                    let name = &peer.name;
                    let kept = kept.display();
                    tracing::warn!("{damage}: repaired from server \"{name}\". The old files are in {kept}");
                    return Ok(Attempt::Repaired(id));
                }
                Err(error) => failures.push(format!("\"{}\" at {}: {}", peer.name, peer.address, error.message)),
            }
        }
        Ok(Attempt::Waits(failures))
    }
}

/// Connects to a server, and returns the key and the revision of the Member that has one of these ids now.
async fn find_member(
    peer: &Peer,
    credentials: &Arc<Credentials>,
    ids: [u64; 2],
) -> Result<(Channel, Option<(Key, u64)>), ApiError> {
    let away = |error: tonic::transport::Error| ApiError::unavailable(sampan_tls::origin(&error));
    let dialer = credentials.dialer(Tcp(peer.address.clone()), SERVERS_HOST);
    let dialer = dialer.map_err(|error| ApiError::internal(error.to_string()))?;
    let endpoint = Endpoint::from_shared(format!("http://{}", peer.address)).map_err(away)?;
    let endpoint = endpoint.connect_timeout(CONNECT_TIMEOUT).timeout(CALL_TIMEOUT);
    let channel = grpc::Connector::new(dialer).connect(&endpoint).await.map_err(away)?;
    let request = rpc::ListRequest {
        selection: Some(rpc::Selection {
            resource: peers::RESOURCE.to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let listed = ObjectsClient::new(channel.clone()).list(request).await?;
    for member in &listed.get_ref().objects {
        let object = member.object()?;
        if Peer::of(&object).is_some_and(|peer| ids.contains(&peer.id)) {
            let key = Key::new(peers::RESOURCE, "", &object.metadata.name);
            return Ok((channel, Some((key, object.metadata.resource_version))));
        }
    }
    Ok((channel, None))
}

/// Gives a Member another id, and downloads a state that includes this change.
async fn take_id_and_state(
    channel: Channel,
    (key, revision): (Key, u64),
    id: u64,
) -> Result<(Store, Header), ApiError> {
    let write = Write::new(key, Operation::Merge(json!({"spec": {"id": id}}))).expecting(revision);
    let request = rpc::CommitRequest {
        plans: vec![rpc::Plan::from(&Plan::from(write))],
        ..Default::default()
    };
    let mut answer = ObjectsClient::new(channel.clone()).commit(request).await?.into_inner();
    if let Some(plan_result::Result::Failure(failure)) = answer.results.pop().and_then(|plan| plan.result) {
        return Err((&failure).into());
    }
    let mut client = ClusterClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let mut chunks = client.snapshot(rpc::SnapshotRequest::default()).await?.into_inner();
    let late = |_| ApiError::new(Reason::Timeout, "its state has stopped arriving");
    let unusable = |error| ApiError::internal(format!("its state cannot be used: {error}"));
    let mut decoder = Decoder::default();
    while let Some(chunk) = tokio::time::timeout(CALL_TIMEOUT, chunks.message())
        .await
        .map_err(late)??
    {
        decoder.push(&chunk.data).map_err(unusable)?;
    }
    decoder.finish().map_err(unusable)
}
