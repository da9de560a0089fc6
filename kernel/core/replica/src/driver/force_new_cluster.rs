//! Recovery from the loss of a majority: one member continues alone with its state.
use crate::{OpenError, ReplicaConfig, checkpoints, clock, io_error, peers};
use sampan_api::{Key, Object, Selection};
use sampan_state::{
    Recovered, Store,
    eraftpb::{ConfState, EntryType},
    reset_to_single_member, skip_used_revisions,
};
use std::path::Path;

/// Makes this member the only one, by writing a checkpoint of the whole state on disk. The caller must hold the directory's
/// lock. If interrupted, nothing has changed. The log stays; entries that the checkpoint includes are skipped.
pub fn force_new_cluster(
    config: &ReplicaConfig,
    snapshots: &Path,
    store: Store,
    recovered: Recovered,
) -> Result<(Store, Recovered), OpenError> {
    let others = |key: &Key, object: &Object| peers::is_other_member(key, object, config.member);
    let changed = |recovered: &Recovered| {
        let mut entries = recovered.entries.iter();
        entries.any(|entry| entry.entry_type() != EntryType::EntryNormal)
    };
    let alone = recovered.members.voters == [config.member] && !changed(&recovered);
    let state = store.snapshot();
    if alone
        && !state
            .list(&Selection::of(peers::RESOURCE))
            .any(|(key, object)| others(&key, &object))
    {
        return Err(OpenError::AloneAlready);
    }

    let hard_state = recovered.hard_state.clone();
    let (mut store, mut header) =
        reset_to_single_member(store, recovered, config.member, |key, object| !others(key, object))?;
    // Another member may have gone on alone before, from the same revision.
    skip_used_revisions(&mut store, &mut header, clock::now_as_revision());
    // An older checkpoint and the log would bring back the other members, and revisions that were used.
    checkpoints::replace_all(snapshots, &header, &store, &config.keys).map_err(io_error(snapshots))?;

    tracing::warn!(
        index = header.index,
        revision = header.revision,
        "this server continues as the only member: writes that only the other servers had are lost. Never start those \
         again with their data"
    );

    let recovered = Recovered {
        hard_state,
        members: ConfState {
            voters: vec![config.member],
            ..ConfState::default()
        },
        checkpoint_index: header.index,
        checkpoint_term: header.term,
        entries: Vec::new(),
    };
    Ok((store, recovered))
}
