//! Finds in the journal the record to take back, and the deletions that a deletion has taken along.
use super::author::conflict;
use crate::history::{Entry, Excerpt, retention};
use sampan_api::{
    ApiError, Key, Reason, Revision, definition,
    pod_model::well_known::MAINTENANCES,
    rpc::{self, HistoryRecord, history_record::Action},
    storage,
    time::Timestamp,
};
use sampan_auth::revocation;
use sampan_state::Snapshot;
use std::collections::{HashMap, HashSet};

pub const NAMESPACES: &str = "namespaces";

/// The garbage collector deletes a dependent within this time after its owner.
const COLLECTION_MS: u64 = 1000;

/// Returns whether the deletion of such an object deletes others that it does not own.
fn is_container(resource: &str) -> bool {
    matches!(resource, NAMESPACES | definition::RESOURCE)
}

fn restores(record: &HistoryRecord) -> Option<&str> {
    Some(record.origin.as_ref()?.restores.as_str()).filter(|uid| !uid.is_empty())
}

/// Returns the test for the records that the undo of an object may need.
pub fn relevant_to(key: &Key) -> impl Fn(&HistoryRecord) -> bool + Send + use<> {
    let named = rpc::Key::from(key);
    move |record: &HistoryRecord| {
        let Some(key) = &record.key else { return false };
        let is_near = named.namespace.is_empty() || key.namespace.is_empty() || key.namespace == named.namespace;
        let is_deletion = retention::is_deletion(record)
            && (record.kept || is_container(&key.resource) || key.resource == storage::CLAIMS);
        *key == named || is_near && (is_deletion || restores(record).is_some())
    }
}

/// Returns the record of an object with this revision, or else its last deletion or change by a user. For a deletion it is the
/// record of the first step. If an undo has made the last write, it is the record that the undo has taken back, so that a
/// repetition completes it and goes no further.
pub fn target<'a>(excerpt: &'a Excerpt, key: &Key, revision: Revision) -> Result<&'a Entry, ApiError> {
    let rpc::HistoryResponse { server, problem, .. } = &excerpt.reach;
    if !problem.is_empty() {
        let message = format!("the journal of the server {server} lacks the latest changes, because {problem}");
        return Err(conflict(message));
    }

    let own = Vec::from_iter(excerpt.entries.iter().filter(|entry| entry.key == *key));
    let numbered = |revision: Revision| own.iter().copied().find(|entry| entry.record.revision == revision);
    let deletion_of = |uid: &str| {
        let mut deletions = own
            .iter()
            .copied()
            .filter(|entry| retention::is_deletion(&entry.record));
        deletions.find(|entry| entry.record.uid == uid)
    };
    let latest = |entry: &&'a Entry| {
        let record = &entry.record;
        let undoes = record.origin.as_ref().map_or(0, |origin| origin.undoes);
        match (deletion_of(&record.uid), restores(record)) {
            (Some(deletion), _) => Some(deletion),
            (None, Some(uid)) => deletion_of(uid).or(Some(*entry)),
            _ if undoes != 0 => numbered(undoes),
            _ => {
                (record.action() == Action::Created || retention::is_by_user(record.origin.as_ref())).then_some(*entry)
            }
        }
    };

    let found = match numbered(revision) {
        Some(entry) if retention::is_deletion(&entry.record) => deletion_of(&entry.record.uid),
        None if revision == 0 => own.iter().rev().find_map(latest),
        found => found,
    };
    let found = found.ok_or_else(|| {
        let what = match revision {
            0 => "no deletion and no change by a user".to_owned(),
            _ => format!("no revision {revision}"),
        };
        let message =
            format!("the journal of the server {server} has {what} of {key}: `sampan history` lists its records");
        ApiError::new(Reason::NotFound, message)
    })?;
    why_not(found, &own).map_or(Ok(found), |why| Err(conflict(why)))
}

/// Returns why a record cannot be taken back. `own` are the records of its key.
fn why_not(entry: &Entry, own: &[&Entry]) -> Option<String> {
    let Entry { key, record, .. } = entry;
    let revision = record.revision;
    let is_deletion = retention::is_deletion(record);
    let mut earlier = own.iter().rev().map(|entry| &entry.record);
    let earlier = earlier.find(|other| other.revision < revision && retention::is_deletion(other));

    Some(match (record.action(), earlier) {
        (Action::Created, Some(deletion)) => format!(
            "{key} was deleted, and a new one was created at {}. To get the old one back, delete the new one, and run undo with --to {}",
            Timestamp::from_millis(record.time_ms),
            deletion.revision
        ),
        (Action::Created, None) => {
            format!("the revision {revision} has created {key}, and undo deletes nothing: use `sampan delete`")
        }
        _ if entry.is_of_earlier_namespace => format!(
            "{key} belongs to a namespace that was deleted. It comes back only with that one: see `sampan history namespace/{}`",
            key.namespace
        ),
        _ if is_deletion && revocation::is_machine(key) => {
            format!("the deletion of {key} has revoked the machine's certificates: join it again")
        }
        _ if key.resource == MAINTENANCES => {
            format!(
                "{key} runs commands on machines, which undo never starts: use `sampan maintain` or `sampan upgrade`"
            )
        }
        _ if record.kept => return None,
        _ if is_deletion => format!(
            "{key} was not kept. The servers keep no objects that controllers create again, no Secrets without encryption, and none \
             from before version 0.6"
        ),
        _ => {
            format!("{key} was not kept at revision {revision}: only changes by users since version 0.6 can be undone")
        }
    })
}

/// The uids of the objects that undos have created, by those of the deleted ones.
#[derive(Clone, Default)]
pub struct Successors(pub HashMap<String, String>);

impl Successors {
    pub fn of(excerpt: &Excerpt) -> Self {
        let pair = |entry: &Entry| Some((restores(&entry.record)?.to_owned(), entry.record.uid.clone()));
        Successors(excerpt.entries.iter().filter_map(pair).collect())
    }

    /// Returns the uid that an object has after all its restorations.
    pub fn latest<'a>(&'a self, uid: &'a str) -> &'a str {
        let chain = std::iter::successors(Some(uid), |uid| self.0.get(*uid).map(String::as_str));
        chain.take(self.0.len() + 1).last().unwrap_or(uid)
    }
}

/// Returns the record with the object that a step of a deletion removes. The deletion of a claim in use may have begun long before,
/// and its data goes only with the last step.
fn kept_deletion<'a>(step: &'a Entry, excerpt: &'a Excerpt) -> Option<&'a Entry> {
    let is_kept = |entry: &&Entry| entry.record.kept && retention::is_deletion(&entry.record);
    if is_kept(&step) || step.key.resource != storage::CLAIMS || step.record.action() != Action::Deleted {
        return Some(step).filter(is_kept);
    }
    let mut own = excerpt
        .entries
        .iter()
        .filter(|entry| entry.record.uid == step.record.uid);
    own.find(is_kept)
}

/// A deletion with all that it has taken along.
pub struct Cascade<'a> {
    /// The first steps of the deletions. That of the named object is first.
    pub members: Vec<&'a Entry>,
    /// The deletions of all PersistentVolumes that may be those of the members.
    pub volumes: Vec<&'a Entry>,
    /// The time after which the journal may lack members.
    pub gap: Option<Timestamp>,
}

impl<'a> Cascade<'a> {
    pub fn of(excerpt: &'a Excerpt, root: &'a Entry) -> Self {
        // Another tenant may have got the namespace within a gap, so nothing after it counts.
        let mut gaps = excerpt.reach.gaps.iter().map(|gap| gap.from_ms);
        let gap_ms = gaps.find(|from_ms| *from_ms >= root.record.time_ms);
        let later = excerpt.entries.iter().filter(|entry| {
            entry.record.revision >= root.record.revision && gap_ms.is_none_or(|gap| entry.record.time_ms <= gap)
        });

        let mut members = vec![root];
        let mut uids = HashSet::from([root.record.uid.as_str()]);
        // The namespaces and definitions among the members, each with the last revision of its deletion.
        let mut containers: HashMap<(&str, &str), Revision> = HashMap::new();
        for entry in later {
            let Entry { key, record, .. } = entry;
            let around = [(NAMESPACES, &*key.namespace), (definition::RESOURCE, &*key.resource)];
            let is_within =
                |container: &(&str, &str)| containers.get(container).is_some_and(|end| record.revision <= *end);
            let is_taken =
                around.iter().any(is_within) || record.owners.iter().any(|owner| uids.contains(owner.as_str()));
            if is_taken
                && let Some(first_step) = kept_deletion(entry, excerpt)
                && uids.insert(record.uid.as_str())
            {
                members.push(first_step);
            }

            if is_container(&key.resource) && uids.contains(record.uid.as_str()) {
                let has_ended = record.action() == Action::Deleted;
                let end = if has_ended { record.revision } else { Revision::MAX };
                containers.insert((&*key.resource, &*key.name), end);
            }
        }

        let last_ms = members.last().map_or(0, |last| last.record.time_ms);
        let is_open = containers.values().any(|end| *end == Revision::MAX);
        let gap = gap_ms.filter(|gap| is_open || *gap < last_ms + COLLECTION_MS);

        let has_claims = members.iter().any(|entry| entry.key.resource == storage::CLAIMS);
        let is_volume = |entry: &&Entry| {
            entry.key.resource == storage::VOLUMES && entry.record.kept && retention::is_deletion(&entry.record)
        };
        Cascade {
            volumes: excerpt
                .entries
                .iter()
                .filter(|entry| has_claims && is_volume(entry))
                .collect(),
            gap: gap.map(Timestamp::from_millis),
            members,
        }
    }

    /// Returns the objects, with their uids, that the deletion has yet to remove and that the undo needs to be gone.
    pub fn under_way(&self, state: &Snapshot) -> Vec<(Key, String)> {
        let mut left = Vec::new();
        for Entry { key, record, .. } in &self.members {
            let live = state.get(key).filter(|live| live.metadata.uid == record.uid);
            left.extend(live.map(|live| (key.clone(), live)));
            let dependents = state.owned_by(&record.uid).into_iter();
            left.extend(dependents.filter(|(key, object)| !retention::is_derived(key, object)));
        }

        let claims = self
            .members
            .iter()
            .filter(|entry| entry.key.resource == storage::CLAIMS);
        let claims: HashSet<&str> = claims.map(|entry| entry.record.uid.as_str()).collect();
        if !claims.is_empty() {
            left.extend(super::volumes::being_reclaimed(&claims, state));
        }
        left.into_iter()
            .map(|(key, object)| (key, object.metadata.uid.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests;
