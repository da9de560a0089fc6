//! Decides for each object of a cascade whether it can come back, as far as that needs no write.
use super::{
    author::{conflict, step},
    manifests,
    selection::{Cascade, NAMESPACES, Successors},
    volumes::{self, Volume},
};
use crate::{
    history::{Entry, retention},
    node_clients::NodeClients,
};
use sampan_api::{
    ApiError, Key, Object, Reason,
    rbac::{Action, ResourceAction},
    rpc::{KeptObject, UndoStep, undo_step::Outcome},
    storage,
};
use sampan_auth::{authorization, pki::Identity};
use sampan_state::Snapshot;
use std::collections::HashMap;

/// The roles `edit` and `admin` may only read these.
const CONTROLLER_REVISIONS: &str = "controllerrevisions.apps";

/// An object that comes back, or that an earlier undo has brought back.
pub struct Member {
    pub key: Key,
    pub old: Object,
    pub is_named: bool,
    /// The uid, old or new, of the only namespace that may get it. Empty for an object without a namespace.
    pub namespace_uid: String,
    pub volume: Option<Volume>,
}

/// Why an object gets no write.
type Verdict = (Outcome, String);

fn refused(why: impl Into<String>) -> Verdict {
    (Outcome::Refused, why.into())
}

/// Returns the error for the named object, without which nothing is restored.
pub fn cannot_restore(key: &Key, why: &str) -> ApiError {
    conflict(format!("{key} cannot be restored: {why}"))
}

pub struct Sources<'a> {
    pub who: &'a Identity,
    pub state: &'a Snapshot,
    pub cascade: &'a Cascade<'a>,
    pub objects: &'a HashMap<String, KeptObject>,
    pub successors: &'a Successors,
}

impl Sources<'_> {
    /// Returns the members, and the steps of the other objects.
    pub async fn members(&self, nodes: &NodeClients) -> Result<(Vec<Member>, Vec<UndoStep>), ApiError> {
        let (readable, hidden) = self.readable()?;
        let mut judged = self.judge(&readable);

        let members = judged.iter().filter_map(|member| member.as_ref().ok());
        let deleted = Vec::from_iter(members.filter_map(deleted_volume));
        let losses = volumes::losses(&deleted, nodes).await;
        for member in &mut judged {
            let volume = member.as_ref().ok().and_then(deleted_volume);
            if let Some(why) = volume.and_then(|volume| losses.get(&volume.metadata.uid)) {
                *member = Err(refused(why));
            }
        }

        let mut members = Vec::new();
        let mut settled = Vec::from_iter(hidden);
        for (entry, member) in readable.into_iter().zip(judged) {
            match member {
                Ok(member) => members.push(member),
                Err((_, why)) if self.is_named(entry) => return Err(cannot_restore(&entry.key, &why)),
                Err((outcome, why)) => settled.push(step(Some(&entry.key), outcome, why)),
            }
        }
        Ok((members, settled))
    }

    fn is_named(&self, entry: &Entry) -> bool {
        self.cascade
            .members
            .first()
            .is_some_and(|root| root.record.uid == entry.record.uid)
    }

    fn object(&self, entry: &Entry) -> Option<Object> {
        Object::from_stored(&self.objects.get(&entry.record.uid)?.before).ok()
    }

    /// Returns the entries that the caller may get, and one step for all others.
    fn readable(&self) -> Result<(Vec<&Entry>, Option<UndoStep>), ApiError> {
        let may_get = |key: &Key| authorization::may_get(self.who, key, self.state);
        let entries = self.cascade.members.iter().copied();
        let (readable, hidden): (Vec<_>, Vec<_>) = entries.partition(|entry| may_get(&entry.guarded_key()));

        // The creator of a namespace may be given all rights in it, and with them its past.
        let has_namespace = readable.iter().any(|entry| entry.key.resource == NAMESPACES);
        if has_namespace && !(hidden.is_empty() && may_get(&Key::new("secrets", "", ""))) {
            let why =
                "restoring a namespace needs the right to get its kinds of objects, and Secrets, in all namespaces";
            return Err(ApiError::new(Reason::Forbidden, why));
        }

        let why = format!("you may not get {} of the objects", hidden.len());
        Ok((
            readable,
            (!hidden.is_empty()).then(|| step(None, Outcome::Refused, why)),
        ))
    }

    fn judge(&self, entries: &[&Entry]) -> Vec<Result<Member, Verdict>> {
        let volumes = self.cascade.volumes.iter();
        let volumes = volumes::Deleted::new(volumes.filter_map(|entry| Some((*entry, self.object(entry)?))));
        let namespaces = entries.iter().filter(|entry| entry.key.resource == NAMESPACES);
        let namespaces: HashMap<&str, &str> = namespaces.map(|entry| (&*entry.key.name, &*entry.record.uid)).collect();

        let member = |entry: &&Entry| -> Result<Member, Verdict> {
            let Entry { key, record, .. } = *entry;
            let old = self.object(entry).ok_or_else(|| refused("it is no longer kept"))?;
            let is_named = self.is_named(entry);
            self.check(key, &old, is_named)?;

            let namespace_uid = match namespaces.get(&*key.namespace) {
                Some(uid) => (*uid).to_owned(),
                None if entry.is_of_earlier_namespace => {
                    return Err((Outcome::Skipped, "its namespace was deleted since".to_owned()));
                }
                None => {
                    let namespace = self.state.get(&Key::new(NAMESPACES, "", &key.namespace));
                    namespace
                        .map(|namespace| namespace.metadata.uid.clone())
                        .unwrap_or_default()
                }
            };

            let mut volume = None;
            if key.resource == storage::CLAIMS {
                let new_uid = self.successors.latest(&record.uid);
                volume = volumes.of_claim(&old, new_uid, self.who, self.state).map_err(refused)?;
            }
            Ok(Member {
                key: key.clone(),
                old,
                is_named,
                namespace_uid,
                volume,
            })
        };
        entries.iter().map(member).collect()
    }

    fn may_create(&self, key: &Key) -> bool {
        let creation = Action::Resource(ResourceAction::on("create", key));
        authorization::decide(self.who, &creation, self.state).is_allowed()
    }

    /// Checks an object by its kind, and against the object that has its name now.
    fn check(&self, key: &Key, old: &Object, is_named: bool) -> Result<(), Verdict> {
        let old_uid = &old.metadata.uid;
        let new_uid = self.successors.0.get(old_uid);
        let live = self.state.get(key);
        let is_back = live
            .as_ref()
            .is_some_and(|live| new_uid == Some(&live.metadata.uid) && live.metadata.deletion_timestamp.is_none());
        if is_back {
            return Ok(());
        }
        if new_uid.is_some() {
            return Err((
                Outcome::Unchanged,
                "it was restored before, and deleted again".to_owned(),
            ));
        }
        if let Some(why) = manifests::why_skipped(key, old).filter(|_| !is_named) {
            return Err((Outcome::Skipped, why.to_owned()));
        }
        if key.resource == CONTROLLER_REVISIONS && !is_named && !self.may_create(key) {
            let why = "you may not create it, so only the latest template revision comes back";
            return Err((Outcome::Skipped, why.to_owned()));
        }
        if let Some(why) = manifests::why_lost(key, old) {
            return Err(refused(why));
        }

        match live {
            Some(live) if live.metadata.uid == *old_uid => Err(refused(waits_for(key, &live))),
            Some(_) if key.resource == storage::CLAIMS => Err(refused(
                "another claim has its name now. Delete that one only if `sampan volume ls` still lists the old data",
            )),
            Some(live) if !retention::is_bare_account(key, &live) => {
                Err(refused("another object has its name now: delete that first"))
            }
            _ => Ok(()),
        }
    }
}

fn deleted_volume(member: &Member) -> Option<&Object> {
    member.volume.as_ref()?.deleted.as_ref()
}

/// Says what a deletion under way waits for.
fn waits_for(key: &Key, live: &Object) -> String {
    let what = match &*key.resource {
        storage::CLAIMS => "the pods that use it: scale their workload to 0".to_owned(),
        NAMESPACES => format!(
            "its objects: `sampan describe namespace/{}` lists them. Let them end",
            key.name
        ),
        _ if live.metadata.finalizers.is_empty() => "its grace period. Let that pass".to_owned(),
        _ => format!(
            "the finalizers {}. Let them finish",
            live.metadata.finalizers.join(", ")
        ),
    };
    format!("its deletion cannot be stopped, and still waits for {what}, and run undo again")
}
