//! The keys that all servers share outside of Raft.
//!
//! The Cluster object lists their digests, and each Member those that its server holds. A holder pushes a key to the recorded
//! address of each member that lacks it. No call asks for one: a removed server knows the authority's key, and could ask under
//! any name.
use crate::keys::{
    error::{KeyError, io_error},
    files::{KeyFiles, SHARED_KEYS_FILE as FILE},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use sampan_api::{
    ApiError, Object, Operation, Selection, Write,
    json::FieldValue,
    rpc::{PushKeysRequest, keys_client::KeysClient},
    views::{ClusterStatus, MemberStatus},
};
use sampan_replica::{
    ReplicaHandle,
    peers::{self, Peer, Peers},
};
use sampan_state::{Snapshot, digest_of, features};
use serde_json::{Value, json};
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio_util::sync::CancellationToken;

const PUSH_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_secs(1);

type ById = BTreeMap<String, Bytes>;

/// The shared keys that this server holds.
pub struct SharedKeys {
    pub(crate) replica: ReplicaHandle,
    held: watch::Sender<ById>,
    changes: watch::Sender<()>,
    /// The errors of the last push of keys, by the id of the server.
    pub(crate) push_errors: parking_lot::Mutex<BTreeMap<u64, String>>,
    /// The server's directory. It stays locked until a new key is listed, since unlisted keys are erased.
    dir: Arc<Mutex<KeyFiles>>,
}

/// Replaces the shared keys in a server's directory.
pub fn store(files: &KeyFiles, keys: &[Bytes]) -> io::Result<()> {
    let by_id = BTreeMap::from_iter(keys.iter().map(|key| (digest_of(key), STANDARD.encode(key))));
    files.write(FILE, &serde_json::to_string(&by_id)?)
}

fn parse(text: &str) -> Option<ById> {
    let decode = |(id, text): (String, String)| {
        let key = STANDARD.decode(text).ok().filter(|key| digest_of(key) == id)?;
        Some((id, Bytes::from(key)))
    };
    let by_id: BTreeMap<String, String> = serde_json::from_str(text).ok()?;
    by_id.into_iter().map(decode).collect()
}

/// Returns the purposes of all keys, by their ids.
fn purposes(state: &Snapshot) -> Value {
    let cluster = state.get(&features::key());
    cluster.map_or(Value::Null, |cluster| {
        cluster.field_value("status")[ClusterStatus::KEYS].take()
    })
}

/// Returns the ids of the keys with a purpose.
pub fn listed(state: &Snapshot, purpose: &str) -> Vec<String> {
    let all = purposes(state);
    let matching = all.entries().filter(|(_, its)| its.text() == purpose);
    matching.map(|(id, _)| id.to_owned()).collect()
}

fn reported(member: &Object) -> Vec<String> {
    let status = member.field_value("status");
    MemberStatus::new(&status).keys().iter().map(str::to_owned).collect()
}

/// Returns the members that have not reported a key as being on their disks.
pub fn lacking(state: &Snapshot, id: &str) -> Vec<Peer> {
    let members = Selection::of(peers::RESOURCE);
    let lacks = |member: &Object| reported(member).iter().all(|held| held != id);
    let found = state.list(&members).filter(|(_, member)| lacks(member));
    found.filter_map(|(_, member)| Peer::of(&member)).collect()
}

impl SharedKeys {
    /// Reads the keys in a server's directory, if it has any.
    pub fn open(files: &KeyFiles, replica: ReplicaHandle) -> Result<Self, KeyError> {
        let path = files.dir().join(FILE);
        let held = match files.read(FILE) {
            Ok(text) => parse(text.as_deref().unwrap_or("{}")),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            Err(error) => return Err(io_error(&path)(error)),
        };
        Ok(SharedKeys {
            replica,
            held: watch::Sender::new(held.ok_or(KeyError::SharedDamaged(path))?),
            changes: watch::Sender::new(()),
            push_errors: Default::default(),
            dir: Arc::new(Mutex::new(files.clone())),
        })
    }

    pub fn get(&self, id: &str) -> Option<Bytes> {
        self.held.borrow().get(id).cloned()
    }

    /// Returns all keys, for a server that joins.
    pub fn all(&self) -> Vec<Bytes> {
        self.held.borrow().values().cloned().collect()
    }

    /// Watches the arrival and the removal of keys.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Stores a key, lists it for the other servers, and returns its id. [`lacking`] tells when they have it.
    pub async fn add(&self, purpose: &str, secret: &[u8]) -> Result<String, ApiError> {
        let dir = self.dir.clone().lock_owned().await;
        let id = digest_of(secret);
        let mut keys = self.held.borrow().clone();
        keys.insert(id.clone(), Bytes::copy_from_slice(secret));
        let _locked = self.replace(dir, keys).await?;
        self.list(&id, Some(purpose)).await?;
        Ok(id)
    }

    /// Makes all servers erase a key.
    pub async fn remove(&self, id: &str) -> Result<(), ApiError> {
        self.list(id, None).await
    }

    async fn list(&self, id: &str, purpose: Option<&str>) -> Result<(), ApiError> {
        let patch = Operation::MergeStatus(json!({"status": {"keys": {id: purpose}}}));
        self.replica
            .commit_one(Write::new(features::key(), patch).into())
            .await
            .map(drop)
    }

    /// Keeps those of the held and the received keys that the cluster lists now.
    pub async fn update(&self, received: Vec<Bytes>) -> Result<(), ApiError> {
        let dir = self.dir.clone().lock_owned().await;
        self.replica.barrier().await?;
        let listed = purposes(&self.replica.snapshot());
        let mut keys = self.held.borrow().clone();
        keys.extend(received.into_iter().map(|key| (digest_of(&key), key)));
        keys.retain(|id, _| listed.get(id).is_some());
        self.replace(dir, keys).await.map(drop)
    }

    /// The thread takes the lock with it, so a cancelled call leaves no second writer of the file.
    async fn replace(&self, dir: OwnedMutexGuard<KeyFiles>, keys: ById) -> Result<OwnedMutexGuard<KeyFiles>, ApiError> {
        if *self.held.borrow() == keys {
            return Ok(dir);
        }
        let held = self.held.clone();
        let changes = self.changes.clone();
        let write = move || {
            let path = dir.dir().join(FILE);
            let failed = |error| ApiError::unavailable(format!("cannot write {}: {error}", path.display()));
            store(&dir, &Vec::from_iter(keys.values().cloned())).map_err(failed)?;
            held.send_replace(keys);
            changes.send_replace(());
            Ok(dir)
        };
        let written = sampan_tasks::spawn_blocking(write).await;
        written.map_err(|error| ApiError::internal(error.to_string()))?
    }

    /// Erases unlisted keys, and writes the ids of the others into this server's Member object.
    pub async fn report(&self) -> Result<(), ApiError> {
        let listed = purposes(&self.replica.snapshot());
        let ids = || Vec::from_iter(self.held.borrow().keys().cloned());
        if ids().iter().any(|id| listed.get(id).is_none()) {
            self.update(Vec::new()).await?;
        }
        let own = peers::member(&self.replica.snapshot(), self.replica.status().member);
        if let Some((key, _)) = own.filter(|(_, member)| reported(member) != ids()) {
            let patch = Operation::MergeStatus(json!({"status": {"keys": ids()}}));
            self.replica.commit_one(Write::new(key, patch).into()).await?;
        }
        Ok(())
    }

    async fn push(&self, peers: &Peers) -> Result<(), ApiError> {
        let mut pushes = Vec::new();
        for (id, key) in self.held.borrow().iter() {
            let others = lacking(&self.replica.snapshot(), id).into_iter();
            let others = others.filter(|peer| peer.id != peers.own().member);
            pushes.extend(others.map(|peer| {
                let id = peer.id;
                let push = push_to(peers, peer, key.clone());
                async move { Some((id, push.await.err()?)) }
            }));
        }
        let errors = Vec::from_iter(futures::future::join_all(pushes).await.into_iter().flatten());
        *self.push_errors.lock() = errors.iter().map(|(id, error)| (*id, error.message.clone())).collect();
        errors.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Erases, reports and pushes keys until the server closes.
    pub async fn keep(self: Arc<Self>, peers: Arc<Peers>, closing: CancellationToken) {
        let mut changes = self.changes();
        let keep = async {
            loop {
                let state = self.replica.snapshot();
                if let Err(error) = self.report().await.and(self.push(&peers).await) {
                    tracing::debug!(%error, "cannot share the keys now");
                    tokio::time::sleep(RETRY_DELAY).await;
                    continue;
                }
                tokio::select! {
                    () = self.replica.changed_since(state, &[features::RESOURCE, peers::RESOURCE]) => {}
                    _ = changes.changed() => {}
                }
            }
        };
        closing.run_until_cancelled(keep).await;
    }
}

async fn push_to(peers: &Peers, recorded: Peer, key: Bytes) -> Result<(), ApiError> {
    let failed = |why: &str| ApiError::unavailable(format!("server \"{}\" {why}", recorded.name));
    // The address book also believes what a caller says about its address.
    if peers.book().get(recorded.id).as_ref() != Some(&recorded) {
        return Err(failed("is not at its recorded address"));
    }
    let push = async {
        let mut client = KeysClient::new(peers.channel(recorded.id).await?);
        client.push(PushKeysRequest { keys: vec![key] }).await?;
        Ok(())
    };
    let pushed = tokio::time::timeout(PUSH_TIMEOUT, push).await;
    pushed.unwrap_or_else(|_| Err(failed("has not answered in time")))
}
