//! Loads a replica's state from disk, or creates that of a new one.
use crate::{
    Damage, EncryptionKeys, OpenError, ReplicaConfig, checkpoints, io_error,
    watermark::Watermark,
    write_ahead_log::{Scan, Segments},
};
use prost::Message as _;
use sampan_state::{
    DecodedEntry, Header, Recovered, ReplicaError, Settings, Store,
    eraftpb::{ConfState, Entry},
    genesis,
};
use std::path::Path;

/// Committed entries are applied whenever this many bytes of the log have been read.
const REPLAY_BYTES: usize = 2 << 20;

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
    let (mut store, header, checkpoint_bytes) = match checkpoints::newest(snapshots, &config.keys)? {
        Some(checkpoint) => checkpoint,
        None if reached.applied > 0 => return Err(Damage::NoCheckpoint(snapshots.to_owned()).into()),
        None if config.alone => return Err(OpenError::NothingLeft(config.dir.clone())),
        // A joining member receives the state from the leader.
        None if config.joins => (Store::new(&config.cluster), Header::default(), 0),
        None => first_state(config, dir, snapshots)?,
    };
    let kept_bytes = Settings::seeded(0).kept_bytes;
    let (recovered, scan) = replay(dir, header, reached, &config.keys, &mut store, kept_bytes)?;
    Ok(OnDisk {
        store,
        recovered,
        log: Segments::open(dir, scan)?,
        checkpoint_bytes,
    })
}

/// As [`read_log`], while other threads decode and apply the committed entries before the last `kept_bytes`. So a log, which
/// may be as large as the state, is not in memory as a whole.
fn replay(
    dir: &Path,
    header: Header,
    reached: Watermark,
    keys: &EncryptionKeys,
    store: &mut Store,
    kept_bytes: usize,
) -> Result<(Recovered, Scan), OpenError> {
    let read = |send: &mut dyn FnMut(Vec<Entry>) -> bool| {
        let mut unsent = 0;
        read_log(dir, header, reached, keys, |recovered, bytes| {
            unsent += bytes;
            if unsent >= REPLAY_BYTES {
                send(recovered.take_committed(kept_bytes));
                unsent = 0;
            }
        })
    };
    let decode = |entries: Vec<Entry>| entries.iter().map(DecodedEntry::of).collect();
    let apply = |entries: Result<Vec<DecodedEntry>, ReplicaError>| {
        entries.map(|entries| entries.into_iter().for_each(|entry| drop(entry.apply(store))))
    };
    let (read, applied) = sampan_tasks::pipeline::run(read, decode, apply).map_err(io_error(dir))?;
    applied?;
    read
}

/// Reads the entries that continue a checkpoint, up to the first missing one. Calls `absorbed` with the size of each record.
pub fn read_log(
    dir: &Path,
    header: Header,
    reached: Watermark,
    keys: &EncryptionKeys,
    mut absorbed: impl FnMut(&mut Recovered, usize),
) -> Result<(Recovered, Scan), OpenError> {
    let mut recovered = Recovered {
        members: header.members.unwrap_or_default(),
        checkpoint_index: header.index,
        checkpoint_term: header.term,
        ..Recovered::default()
    };

    let last_index = |read: &Recovered| read.entries.last().map_or(read.checkpoint_index, |entry| entry.index);
    let mut has_gap = false;
    let mut scan = Scan::read(dir, reached.synced, keys, |batch| {
        has_gap |= batch
            .entries
            .first()
            .is_some_and(|entry| entry.index > last_index(&recovered) + 1);
        if !has_gap {
            let bytes = batch.encoded_len();
            recovered.absorb(batch);
            absorbed(&mut recovered, bytes);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CHECKPOINTS, LOG, ReplicaHandle};
    use sampan_api::{Object, Operation, Write, kinds};

    #[tokio::test]
    async fn a_long_log_is_applied_while_it_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let config = ReplicaConfig::first_member(dir.path(), "test");
        let replica = ReplicaHandle::open(&config).unwrap();
        for name in ["a", "b", "c", "d", "e"] {
            let object = Object::new(kinds::of_resource("namespaces").unwrap(), "", name);
            let object = object.with_field("spec", &"x".repeat(REPLAY_BYTES / 2));
            let write = Write::new(object.key().unwrap(), Operation::Create(object));
            replica.commit_one(write.into()).await.unwrap();
        }
        let (_, written) = replica.state().await.unwrap();
        replica.shutdown().await;

        let newest = checkpoints::newest(&dir.path().join(CHECKPOINTS), &config.keys);
        let (mut store, header, _) = newest.unwrap().unwrap();
        let (log, reached) = (dir.path().join(LOG), Watermark::read(dir.path()));
        let (recovered, scan) = replay(&log, header, reached, &config.keys, &mut store, 0).unwrap();
        assert!(scan.damage.is_none() && store.snapshot().len() >= 3);
        assert_eq!(store.applied(), recovered.checkpoint_index);
        for entry in &recovered.entries {
            DecodedEntry::of(entry).unwrap().apply(&mut store);
        }
        assert_eq!(store.digest(), written.digest());
    }
}
