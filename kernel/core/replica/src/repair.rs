//! Replaces a replica's damaged files by another state: a peer's, or the part of its own that is intact.
//!
//! A replica with a replaced state has forgotten votes and entries. It must continue as the only member, or under a new id.
use crate::{
    CHECKPOINTS, DAMAGED, LOG, Lock, OpenError, ReplicaConfig, checkpoints,
    driver::recovery::read_log,
    io_error,
    peers::{Peer, is_other_member},
    watermark::{self, Watermark},
};
use sampan_api::{Key, Object};
use sampan_atomic_file::sync_dir;
use sampan_state::{Header, REVISION_GAP, Store, genesis, reset_to_single_member, skip_used_revisions};
use sampan_tls::files::{private_dir, write_private};
use std::{
    cell::RefCell,
    fs, io,
    path::{Path, PathBuf},
};

/// The state before the first lost entry, as that of a group of one. Its revision is above all that were used.
pub struct Salvage {
    pub store: Store,
    pub header: Header,
    /// The other members that the state had.
    pub others: Vec<Peer>,
    /// Number of applied entries that it lacks, at least; `None` without a watermark.
    pub lost_entries: Option<u64>,
}

impl Salvage {
    /// Reads the intact part of a damaged directory; `None` if there is none.
    ///
    /// # Errors
    /// If a file cannot be read, or a newer build has written it.
    pub fn read(config: &ReplicaConfig, _: &Lock) -> Result<Option<Self>, OpenError> {
        for dir in [LOG, CHECKPOINTS].map(|part| config.dir.join(part)) {
            private_dir(&dir).map_err(io_error(&dir))?;
        }

        let reached = Watermark::read(&config.dir);
        let (store, header) = match checkpoints::newest_intact(&config.dir.join(CHECKPOINTS), &config.keys)? {
            Some((store, header, _)) => (store, header),
            // The first checkpoint is empty, unless the cluster was restored, which shows in its revision.
            None if (1..REVISION_GAP).contains(&reached.revision) => genesis(&config.cluster, Default::default()),
            None => return Ok(None),
        };

        let (mut recovered, _) = read_log(&config.dir.join(LOG), header, reached, &config.keys, |_, _| {})?;
        let committed = std::mem::take(&mut recovered.hard_state.commit).max(reached.applied);

        let others = RefCell::new(Vec::new());
        let keep = |key: &Key, object: &Object| {
            let is_other = is_other_member(key, object, config.member);
            if is_other {
                others.borrow_mut().extend(Peer::of(object));
            }
            !is_other
        };
        let (mut store, mut header) = reset_to_single_member(store, recovered, config.member, keep)?;
        skip_used_revisions(&mut store, &mut header, reached.revision);

        Ok((!store.snapshot().is_empty()).then(|| Salvage {
            lost_entries: (reached.applied > 0).then(|| committed.saturating_sub(header.index)),
            others: others.into_inner(),
            store,
            header,
        }))
    }
}

/// Replaces the log and the checkpoints by a state, and returns the directory that keeps the old files. After an interruption
/// the replica's directory has that state, or still counts as damaged.
///
/// # Errors
/// If the directory cannot be written.
pub fn replace_state(config: &ReplicaConfig, _: &Lock, header: &Header, store: &Store) -> Result<PathBuf, OpenError> {
    let dir = &config.dir;
    // The name is the same in each attempt.
    let aside = dir.join(format!("{DAMAGED}{}", Watermark::read(dir).revision));
    let replace = || {
        for part in [LOG, CHECKPOINTS] {
            link_files(&dir.join(part), &aside.join(part))?;
        }
        sync_dir(&aside).and_then(|()| sync_dir(dir))?;
        checkpoints::replace_all(&dir.join(CHECKPOINTS), header, store, &config.keys)?;
        fs::read_dir(dir.join(LOG))?.try_for_each(|segment| fs::remove_file(segment?.path()))?;
        sync_dir(&dir.join(LOG))?;
        write_private(&dir.join(watermark::FILE), &[])
    };
    replace().map_err(io_error(dir))?;
    Ok(aside)
}

/// Gives the files of a directory second names in another, which takes no room. On another file system they are copied.
fn link_files(from: &Path, to: &Path) -> io::Result<()> {
    private_dir(from).and_then(|()| private_dir(to))?;
    for file in fs::read_dir(from)? {
        let file = file?;
        let kept = to.join(file.file_name());
        if !kept.exists() && fs::hard_link(file.path(), &kept).is_err() {
            write_private(&kept, &fs::read(file.path())?)?;
        }
    }
    sync_dir(to)
}
