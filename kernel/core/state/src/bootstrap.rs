//! The initial state of a Raft group: empty, or reset to a single surviving member.
//!
//! Keeps the invariant S17 of `docs/internals/backup.md`.
use crate::{
    checkpoint::Header,
    log::{Log, Recovered},
    replica::{DecodedEntry, ReplicaError},
    store::Store,
};
use raft::{Storage as _, eraftpb::ConfState};
use sampan_api::{Key, Object, Revision};

/// Revisions skipped where history is cut off. Clients may have seen revisions of the lost part: none of them may be
/// used again for other changes, and a watch from there must end with *Expired*. No lost part has this many revisions.
pub const REVISION_GAP: u64 = 1_000_000_000;

/// Returns the initial state of a group: an empty state at index 1 instead of an empty log. So a member that joins
/// later with an empty log receives a snapshot, and with it the first members, which no log entry names.
pub fn genesis(cluster: &str, members: ConfState) -> (Store, Header) {
    let mut store = Store::new(cluster);
    store.index = 1;
    let header = Header {
        cluster: cluster.to_owned(),
        index: 1,
        term: 1,
        members: Some(members),
        ..Header::default()
    };
    (store, header)
}

/// Returns the state of one member as the initial state of a single-member group, for when the other members are lost.
/// Its whole log counts as committed: acknowledged entries cannot be told from others, and must not be lost.
///
/// # Errors
/// If the log is inconsistent or has an entry that cannot be read.
pub fn reset_to_single_member(
    mut store: Store,
    recovered: Recovered,
    member: u64,
    keep: impl Fn(&Key, &Object) -> bool,
) -> Result<(Store, Header), ReplicaError> {
    let log = Log::new(recovered).map_err(|gap| ReplicaError::Log(gap.to_string()))?;
    for entry in log.all() {
        DecodedEntry::of(entry)?.apply(&mut store);
    }
    skip_revisions(&mut store, keep);
    let term = log.term(store.applied())?;
    let header = header(&store, term, member);
    Ok((store, header))
}

/// Raises the revision of a state that was reset beyond `used`, a revision that a lost state had reached.
pub fn skip_used_revisions(store: &mut Store, header: &mut Header, used: Revision) {
    store.state.revision = store.state.revision.max(used.saturating_add(REVISION_GAP));
    store.state.clear_history();
    (header.revision, header.compacted) = (store.state.revision, store.state.compacted);
}

fn header(store: &Store, term: u64, member: u64) -> Header {
    Header {
        cluster: store.cluster.clone(),
        index: store.index,
        term,
        members: Some(ConfState {
            voters: vec![member],
            ..ConfState::default()
        }),
        revision: store.state.revision,
        compacted: store.state.compacted,
    }
}

fn skip_revisions(store: &mut Store, keep: impl Fn(&Key, &Object) -> bool) {
    let state = &mut store.state;
    let gone = state.objects.iter().filter(|(key, object)| !keep(key, object));
    let gone: Vec<Key> = gone.map(|(key, _)| key.clone()).collect();
    gone.iter().for_each(|key| state.put(key, None));
    state.revision = state.revision.saturating_add(REVISION_GAP);
    state.clear_history();
}
