//! Gives a restored claim its volume. The servers bind only the volume that the deleted claim had, so that no user can ask for
//! another's data.
use super::author::conflict;
use crate::{
    history::{Entry, retention},
    node_clients::NodeClients,
    volumes::deleted,
};
use sampan_api::{
    ApiError, Key, Object, Operation, Plan, Selection, Write,
    rbac::{Action, ResourceAction},
    storage,
    views::{PersistentVolumeClaimSpec, PersistentVolumeClaimStatus, PersistentVolumeSpec},
};
use sampan_auth::{authorization, pki::Identity};
use sampan_state::Snapshot;
use serde_json::json;
use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

/// The volume of a deleted claim.
pub struct Volume {
    key: Key,
    /// The volume's last form, if it was deleted.
    pub deleted: Option<Object>,
}

fn claim_uid(volume: &Object) -> String {
    let spec = volume.field_value("spec");
    PersistentVolumeSpec::new(&spec).claim_ref().uid().to_owned()
}

/// Returns whether a volume's data is deleted after its claim.
pub fn loses_data(volume: &Object) -> bool {
    let spec = volume.field_value("spec");
    let spec = PersistentVolumeSpec::new(&spec);
    spec.csi().is_set() && spec.persistent_volume_reclaim_policy() == "Delete"
}

fn is_ending(volume: &Object) -> bool {
    volume.metadata.deletion_timestamp.is_some() || loses_data(volume)
}

/// Returns the volumes of the claims with these uids that are about to be deleted.
pub fn being_reclaimed(claims: &HashSet<&str>, state: &Snapshot) -> Vec<(Key, Arc<Object>)> {
    let is_reclaimed = |volume: &Object| claims.contains(&*claim_uid(volume)) && is_ending(volume);
    let all = Selection::of(storage::VOLUMES);
    state.list(&all).filter(|(_, volume)| is_reclaimed(volume)).collect()
}

/// The kept PersistentVolumes by the uids of their claims, each with the record of its deletion.
pub struct Deleted<'a>(HashMap<String, (&'a Entry, Object)>);

impl<'a> Deleted<'a> {
    pub fn new(volumes: impl Iterator<Item = (&'a Entry, Object)>) -> Self {
        Deleted(
            volumes
                .map(|(entry, volume)| (claim_uid(&volume), (entry, volume)))
                .collect(),
        )
    }

    /// Returns the volume of a deleted claim, if it had one. `new_uid` is that of the claim if an earlier undo has restored it.
    pub fn of_claim(
        &self,
        claim: &Object,
        new_uid: &str,
        who: &Identity,
        state: &Snapshot,
    ) -> Result<Option<Volume>, String> {
        let spec = claim.field_value("spec");
        let name = PersistentVolumeClaimSpec::new(&spec).volume_name();
        let is_pending = PersistentVolumeClaimStatus::new(&claim.field_value("status")).phase() == "Pending";
        let key = Key::new(storage::VOLUMES, "", name);
        if name.is_empty() || is_pending && !self.0.contains_key(&claim.metadata.uid) {
            return Ok(None);
        }

        if let Some(live) = state.get(&key) {
            return match claim_uid(&live) {
                uid if uid == claim.metadata.uid && is_ending(&live) => Err(format!(
                    "its volume {name} is still being deleted: `sampan describe pv/{name}` says what that waits for"
                )),
                uid if uid == claim.metadata.uid => Ok(Some(Volume { key, deleted: None })),
                uid if uid == new_uid => Ok(None),
                _ => Err(format!("its volume {name} was released for other claims")),
            };
        }

        let found = self.0.get(&claim.metadata.uid).filter(|(entry, _)| entry.key == key);
        let (entry, volume) = found.ok_or_else(|| format!("its volume {name} is no longer kept"))?;
        let creation = Action::Resource(ResourceAction::on("create", &key));
        if retention::is_by_user(entry.record.origin.as_ref())
            && !authorization::decide(who, &creation, state).is_allowed()
        {
            return Err(format!(
                "its volume {name} was deleted separately, and you may not create PersistentVolumes"
            ));
        }
        let deleted = Some(volume.clone());
        Ok(Some(Volume { key, deleted }))
    }
}

fn node_of(volume: &Object) -> Option<&str> {
    let node = volume.metadata.labels.get(storage::NODE_LABEL)?;
    storage::has_driver(volume).then_some(node.as_str())
}

/// Asks the nodes for the data of deleted volumes. Returns why it cannot come back, by the uid of each such volume.
pub async fn losses(volumes: &[&Object], nodes: &NodeClients) -> HashMap<String, String> {
    let names: BTreeSet<&str> = volumes.iter().filter_map(|volume| node_of(volume)).collect();
    let questions = Vec::from_iter(names.iter().map(|name| deleted::on_node(nodes, name)));
    let answers: HashMap<_, _> = names
        .into_iter()
        .zip(futures::future::join_all(questions).await)
        .collect();

    let mut losses = HashMap::new();
    for volume in volumes {
        let name = &volume.metadata.name;
        let why = match node_of(volume).and_then(|node| answers.get(node)) {
            Some(Err(error)) => format!("the node of its volume {name} cannot be asked: {error}"),
            Some(Ok(kept)) if deleted::has_data(volume, kept) => continue,
            None if deleted::has_data(volume, &[]) => continue,
            _ => format!("the data of its volume {name} is erased"),
        };
        losses.insert(volume.metadata.uid.clone(), why);
    }
    losses
}

impl Volume {
    /// Returns the plan that reserves the volume for the restored claim.
    pub fn plan(&self, old_uid: &str, new_uid: &str, state: &Snapshot) -> Result<Plan, ApiError> {
        let key = self.key.clone();
        let write = match (&self.deleted, state.get(&key)) {
            (_, Some(live)) if claim_uid(&live) == new_uid => return Ok(Plan { writes: Vec::new() }),
            (Some(old), None) => Write::new(
                key,
                Operation::Create(Object::from_value(&deleted::restoring(old, new_uid))?),
            ),
            (None, Some(live)) if claim_uid(&live) == old_uid => {
                let patch = json!({"spec": {"claimRef": {"uid": new_uid, "resourceVersion": null}}});
                Write::new(key, Operation::Merge(patch)).expecting(live.metadata.resource_version)
            }
            _ => return Err(conflict(format!("its volume {} has changed meanwhile", key.name))),
        };
        Ok(Plan::from(write))
    }
}
