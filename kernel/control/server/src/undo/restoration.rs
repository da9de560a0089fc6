//! Creates the objects of a cascade in waves.
//!
//! A dependent comes before its owner, whose controller would otherwise make a fresh one: a ReplicaSet, an empty claim, a new
//! password. It gets the reference to the owner's new uid at the end. Each write first looks at the state, so a repetition does
//! only what is missing.
use super::{
    author::{Author, conflict, step},
    manifests::{self, FIRST_ACTIVE_WAVE},
    members::{Member, cannot_restore},
    selection::{NAMESPACES, Successors},
};
use crate::history::retention;
use futures::future::join_all;
use sampan_api::{
    ApiError, Key, Object, OwnerReference, Reason, definition, kinds,
    rpc::{UndoStep, undo_step::Outcome},
};
use sampan_state::Snapshot;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// Writes that are under way at once, so that they share entries of the log.
const MAX_CONCURRENT: usize = 128;

/// Owners of a greater depth, and those in a circle, get no wave of their own.
const MAX_DEPTH: usize = 8;

#[derive(Clone)]
pub struct Restoration {
    members: Vec<Arc<Member>>,
    /// The steps of the objects that get no write.
    settled: Vec<UndoStep>,
    successors: Successors,
}

impl Restoration {
    pub fn new(members: Vec<Member>, settled: Vec<UndoStep>, successors: Successors, state: &Snapshot) -> Self {
        let mut restoration = Restoration {
            members: members.into_iter().map(Arc::new).collect(),
            settled,
            successors,
        };
        restoration.skip_orphans(state);
        restoration
    }

    /// Returns the objects that come back, as they were.
    pub fn objects(&self) -> impl Iterator<Item = (&Key, &Object)> {
        self.members.iter().map(|member| (&member.key, &member.old))
    }

    /// Leaves out the members whose owners all stay deleted, as the garbage collector would.
    fn skip_orphans(&mut self, state: &Snapshot) {
        loop {
            let uids: HashSet<String> = self
                .members
                .iter()
                .map(|member| member.old.metadata.uid.clone())
                .collect();
            let is_orphan = |member: &mut Arc<Member>| {
                let owners = &member.old.metadata.owner_references;
                let is_owned = owners.iter().any(|owner| uids.contains(&owner.uid))
                    || !living_owners(member, &self.successors, state).is_empty();
                !member.is_named && !owners.is_empty() && !is_owned
            };
            let orphans = Vec::from_iter(self.members.extract_if(.., is_orphan));
            if orphans.is_empty() {
                return;
            }
            let skipped = |orphan: &Arc<Member>| step(Some(&orphan.key), Outcome::Skipped, "its owner stays deleted");
            self.settled.extend(orphans.iter().map(skipped));
        }
    }

    /// Leaves out the members that a rehearsal has refused, with their dependents, and corrects the rehearsal's steps.
    pub fn leave_out_refused(&mut self, steps: &mut Vec<UndoStep>, state: &Snapshot) {
        let key_of = |step: &UndoStep| step.key.as_ref().map(Key::from);
        steps.truncate(self.members.len());
        self.settled
            .extend(steps.extract_if(.., |step| step.outcome() == Outcome::Refused));
        let passed: HashSet<Key> = steps.iter().filter_map(key_of).collect();
        self.members.retain(|member| passed.contains(&member.key));
        self.skip_orphans(state);

        let left: HashSet<&Key> = self.members.iter().map(|member| &member.key).collect();
        steps.retain(|step| key_of(step).is_some_and(|key| left.contains(&key)));
        steps.extend(self.settled.iter().cloned());
    }

    /// Returns the members in the order of their writes, each with its wave.
    fn waves(&self) -> Vec<(usize, &Member)> {
        let mut waves = Vec::from_iter(
            self.members
                .iter()
                .map(|member| (manifests::wave(&member.key), &**member)),
        );
        let places = self.members.iter().enumerate();
        let places: HashMap<&str, usize> = places.map(|(at, member)| (&*member.old.metadata.uid, at)).collect();
        for _ in 0..MAX_DEPTH {
            for (at, member) in self.members.iter().enumerate() {
                let owners = member.old.metadata.owner_references.iter();
                for &owner in owners.filter_map(|owner| places.get(&*owner.uid)) {
                    if waves[owner].0 >= FIRST_ACTIVE_WAVE {
                        waves[owner].0 = waves[owner].0.max(waves[at].0 + 1);
                    }
                }
            }
        }
        waves.sort_by_key(|(wave, member)| (*wave, member.key.clone()));
        waves
    }

    /// Returns a step for each member, and then the settled ones. Outside of a rehearsal a refusal ends it.
    pub async fn run(&self, author: &Author<'_>, is_rehearsal: bool) -> Result<Vec<UndoStep>, ApiError> {
        let refusal = |member: &Member, error: ApiError| {
            let key = &member.key;
            if !is_rehearsal {
                let message = format!("the undo has stopped at {key}: {error}. Repeat it to restore the rest");
                Err(ApiError::new(error.reason, message))
            } else if member.is_named {
                Err(ApiError::new(error.reason, cannot_restore(key, &error.message).message))
            } else {
                Ok(step(Some(key), Outcome::Refused, error.to_string()))
            }
        };

        let waves = self.waves();
        let mut batches = Vec::new();
        for wave in waves.chunk_by(|one, next| one.0 == next.0) {
            batches.extend(wave.chunks(MAX_CONCURRENT));
        }

        let mut successors = self.successors.clone();
        let mut steps = Vec::new();
        for batch in batches {
            let writes = Vec::from_iter(batch.iter().map(|(_, member)| restore(member, &successors, author)));
            let results = join_all(writes).await;
            for ((_, member), result) in batch.iter().zip(results) {
                match result {
                    Ok((uid, step)) => {
                        successors.0.insert(member.old.metadata.uid.clone(), uid);
                        steps.push(step);
                    }
                    Err(error) => steps.push(refusal(member, error)?),
                }
            }
        }

        for (batch, steps) in waves.chunks(MAX_CONCURRENT).zip(steps.chunks_mut(MAX_CONCURRENT)) {
            let writes = Vec::from_iter(batch.iter().map(|(_, member)| link(member, &successors, author)));
            let results = join_all(writes).await;
            for (((_, member), step), result) in batch.iter().zip(steps).zip(results) {
                if let Err(error) = result {
                    *step = refusal(member, error)?;
                }
            }
        }
        steps.extend(self.settled.iter().cloned());
        Ok(steps)
    }
}

/// Creates a member unless that is done, and completes it. Returns its new uid.
async fn restore(
    member: &Member,
    successors: &Successors,
    author: &Author<'_>,
) -> Result<(String, UndoStep), ApiError> {
    let Member { key, old, .. } = member;
    let old_uid = &old.metadata.uid;
    let namespace = author.state().get(&Key::new(NAMESPACES, "", &key.namespace));
    let namespace_uid = namespace.as_ref().map_or("", |namespace| &namespace.metadata.uid);
    if namespace_uid != successors.latest(&member.namespace_uid) {
        return Err(conflict("its namespace is not restored"));
    }

    let (uid, mut done) = match successors.0.get(old_uid) {
        Some(uid) => (uid.clone(), step(Some(key), Outcome::Unchanged, "")),
        None => create(member, successors, &author.restoring(old_uid)).await?,
    };

    let state = author.state();
    let live = state.require(key)?;
    if let Some(plan) = manifests::finish_job(key, old, &live) {
        author.restoring(old_uid).complete(plan).await?;
    }
    if let Some(volume) = &member.volume {
        let plan = volume.plan(old_uid, &uid, &state)?;
        let volume_uid = volume.deleted.as_ref().map_or("", |volume| &volume.metadata.uid);
        if !plan.writes.is_empty() {
            author.restoring(volume_uid).complete(plan).await?;
        }
        done = step(Some(key), Outcome::Restored, "with the data of its volume");
    }
    Ok((uid, done))
}

async fn create(member: &Member, successors: &Successors, author: &Author<'_>) -> Result<(String, UndoStep), ApiError> {
    let Member { key, old, .. } = member;
    let state = author.state();
    let (mut object, mut note) = manifests::of(key, old, &state);
    object.metadata.owner_references = living_owners(member, successors, &state).into();
    if member.is_named && object.metadata.owner_references.len() < old.metadata.owner_references.len() {
        "without the owner that was deleted".clone_into(&mut note);
    }

    let created = author.create(&object).await;
    let live = author
        .state()
        .get(key)
        .filter(|live| retention::is_bare_account(key, live));
    let uid = match (created, live) {
        // The servers give each namespace this account at once.
        (Err(error), Some(live)) if error.reason == Reason::AlreadyExists => {
            let edit = |stored: &Object| Ok(retention::is_bare_account(key, stored).then(|| object.clone()));
            if !author.change(key, &live.metadata.uid, &edit).await? {
                return Err(error);
            }
            live.metadata.uid.clone()
        }
        (created, _) => created?,
    };
    Ok((uid, step(Some(key), Outcome::Restored, note)))
}

/// Gives a restored member the references to the owners that came after it. Their controllers may have adopted it already.
async fn link(member: &Member, successors: &Successors, author: &Author<'_>) -> Result<(), ApiError> {
    let old_uid = &member.old.metadata.uid;
    let owners = living_owners(member, successors, &author.state());
    let Some(uid) = successors.0.get(old_uid).filter(|_| !owners.is_empty()) else {
        return Ok(());
    };

    let edit = |live: &Object| {
        let known = &live.metadata.owner_references;
        let is_missing = |owner: &&OwnerReference| {
            let is_rival = owner.controller == Some(true) && live.metadata.controller().is_some();
            !is_rival && known.iter().all(|other| other.uid != owner.uid)
        };
        let mut next = live.clone();
        next.metadata
            .owner_references
            .extend(owners.iter().filter(is_missing).cloned());
        Ok((next.metadata.owner_references.len() > known.len()).then_some(next))
    };
    match author.restoring(old_uid).change(&member.key, uid, &edit).await {
        // A finished Job may have outlived its time.
        Err(error) if error.reason == Reason::NotFound => Ok(()),
        result => result.map(drop),
    }
}

/// Returns the references of a member to the owners that exist, with their present uids.
fn living_owners(member: &Member, successors: &Successors, state: &Snapshot) -> Vec<OwnerReference> {
    let living = |owner: &OwnerReference| {
        let uid = successors.latest(&owner.uid).to_owned();
        // The garbage collector leaves an object alone whose owner has an unknown kind.
        let exists = owner_key(owner, &member.key.namespace, state)
            .is_none_or(|key| state.get(&key).is_some_and(|live| live.metadata.uid == uid));
        exists.then(|| OwnerReference { uid, ..owner.clone() })
    };
    member.old.metadata.owner_references.iter().filter_map(living).collect()
}

fn owner_key(owner: &OwnerReference, namespace: &str, state: &Snapshot) -> Option<Key> {
    let key = |resource: &str, is_namespaced: bool| {
        Key::new(resource, if is_namespaced { namespace } else { "" }, &owner.name)
    };
    if let Ok(kind) = kinds::of_manifest(&owner.api_version, &owner.kind) {
        return Some(key(kind.resource, kind.namespaced));
    }
    let mut custom = state.custom_kinds_in(definition::group_of(&owner.api_version));
    let kind = custom.find(|kind| kind.definition.names.kind == owner.kind)?;
    Some(key(&kind.resource, kind.definition.is_namespaced()))
}
