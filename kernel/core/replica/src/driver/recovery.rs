//! Loads a replica's state from disk, or creates that of a new one.
use crate::{
    Damage, EncryptionKeys, OpenError, ReplicaConfig, checkpoints, io_error,
    watermark::Watermark,
    write_ahead_log::{Scan, Segments},
};
use sampan_state::{Header, Recovered, Store, eraftpb::ConfState, genesis};
use std::path::Path;

/// The state of a replica, read from disk.
pub struct OnDisk {
    pub store: Store,
    pub recovered: Recovered,
    pub log: Segments,
    /// Size of the newest checkpoint.
    pub checkpoint_bytes: u64,
}

/// Reads the state from disk, or creates it. Damaged files stay as they are.
pub fn recover(config: &ReplicaConfig, snapshots: &Path, dir: &Path, reached: Watermark) -> Result<OnDisk, OpenError> {
    let (store, header, checkpoint_bytes) = match checkpoints::newest(snapshots, &config.keys)? {
        Some(checkpoint) => checkpoint,
        None if reached.applied > 0 => return Err(Damage::NoCheckpoint(snapshots.to_owned()).into()),
        None if config.alone => return Err(OpenError::NothingLeft(config.dir.clone())),
        // A joining member receives the state from the leader.
        None if config.joins => (Store::new(&config.cluster), Header::default(), 0),
        None => first_state(config, dir, snapshots)?,
    };
    let (recovered, scan) = read_log(dir, header, reached, &config.keys)?;
    Ok(OnDisk {
        store,
        recovered,
        log: Segments::open(dir, scan)?,
        checkpoint_bytes,
    })
}

/// Reads the entries that continue a checkpoint, up to the first missing one.
pub fn read_log(
    dir: &Path,
    header: Header,
    reached: Watermark,
    keys: &EncryptionKeys,
) -> Result<(Recovered, Scan), OpenError> {
    let mut recovered = Recovered {
        members: header.members.unwrap_or_default(),
        checkpoint_index: header.index,
        checkpoint_term: header.term,
        ..Recovered::default()
    };
    let last_index = |recovered: &Recovered| recovered.entries.last().map_or(header.index, |entry| entry.index);
    let mut has_gap = false;
    let mut scan = Scan::read(dir, reached.synced, keys, |batch| {
        has_gap |= batch
            .entries
            .first()
            .is_some_and(|entry| entry.index > last_index(&recovered) + 1);
        if !has_gap {
            recovered.absorb(batch);
        }
    })?;
    let last = last_index(&recovered);
    if has_gap || last < recovered.hard_state.commit.max(reached.applied) {
        let path = dir.to_owned();
        scan.damage.get_or_insert(Damage::Gap { path, last });
    }
    Ok((recovered, scan))
}

/// Writes the first checkpoint of a new group.
fn first_state(config: &ReplicaConfig, log: &Path, snapshots: &Path) -> Result<(Store, Header, u64), OpenError> {
    if log.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(Damage::NoCheckpoint(snapshots.to_owned()).into());
    }
    let members = ConfState {
        voters: vec![config.member],
        ..ConfState::default()
    };
    let (store, header) = genesis(&config.cluster, members);
    let written = checkpoints::write(snapshots, &header, &store, &config.keys).map_err(io_error(snapshots))?;
    Ok((store, header, written.bytes))
}
