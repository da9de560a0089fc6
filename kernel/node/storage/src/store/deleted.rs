//! The data of deleted volumes, in `_deleted/UID`, which only the agent's user can enter. All functions block.
//!
//! A volume gets its record, and is then renamed to there. An erasure removes the record first. So a directory with a record is
//! complete, and one without is what an interrupted erasure has left.
//!
//! The locks are taken in this order: a volume's, `erasing`, a deleted volume's.
//!
//! Keeps the invariant V10 of `docs/internals/storage.md`.
mod record;
mod share;
mod space;
#[cfg(test)]
mod tests;

pub use record::{Record, Time};
pub use space::FreeSpace;

use super::{ARCHIVED, Entry, Store, found, list};
use crate::disk_usage::disk_usage;
use parking_lot::Mutex;
use sampan_atomic_file::{private_dir, sync_dir};
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::sync::watch;

/// The folder in the store. Names of volumes have no underscore.
const FOLDER: &str = "_deleted";
const RECORD: &str = "deleted.json";

/// The most deleted volumes of a node. Older ones expire.
const MAX_RECORDS: usize = 2000;

/// The records of a store's deleted volumes.
#[derive(Default)]
pub struct DeletedVolumes {
    /// The oldest first.
    records: Mutex<Vec<Record>>,
    /// The sum of the measured volumes on the node's disk.
    pub disk_bytes: Arc<AtomicU64>,
    /// Held during an erasure, so that two callers do not erase two volumes where one is enough.
    erasing: Mutex<()>,
    pub changes: watch::Sender<()>,
    /// The node's data directory, and the free space of its disk below which the node evicts pods.
    eviction: (PathBuf, FreeSpace),
}

impl DeletedVolumes {
    /// Reads the records below the root of a store. A volume whose record cannot be read stays untouched.
    pub(super) fn load(root: &Path, eviction: (PathBuf, FreeSpace)) -> Self {
        let read = |dir: fs::DirEntry| {
            let path = dir.path().join(RECORD);
            let record = fs::read(&path).and_then(|json| Ok(serde_json::from_slice::<Record>(&json)?));
            found(record).unwrap_or_else(|error| {
                tracing::warn!(path = %path.display(), %error, "cannot read the record of a deleted volume: remove its directory");
                None
            })
        };
        let mut records: Vec<Record> = list(&root.join(FOLDER)).filter_map(read).collect();
        records.sort_by_key(|record| record.number);

        let volumes = DeletedVolumes {
            eviction,
            ..Self::default()
        };
        volumes.change(|all| *all = records);
        volumes
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Record>)) {
        let mut records = self.records.lock();
        change(&mut records);
        let local = records.iter().filter(|record| record.is_local());
        let bytes = local.filter_map(|record| record.disk_bytes).sum();
        self.disk_bytes.store(bytes, Relaxed);
        self.changes.send_replace(());
    }

    fn forget(&self, uid: &str) {
        self.change(|records| records.retain(|record| record.uid != uid));
    }

    /// Returns all records, the oldest first.
    pub fn all(&self) -> Vec<Record> {
        self.records.lock().clone()
    }

    /// Returns the oldest record that is wanted.
    pub fn find(&self, is_wanted: impl Fn(&Record) -> bool) -> Option<Record> {
        self.records.lock().iter().find(|record| is_wanted(record)).cloned()
    }

    /// Returns the volumes whose time is over, and the oldest ones beyond the most that a node keeps.
    pub fn expired(&self, now: &Time) -> Vec<Record> {
        let records = self.records.lock();
        let excess = records.len().saturating_sub(MAX_RECORDS);
        let numbered = records.iter().enumerate();
        let expired = numbered.filter(|(at, record)| *at < excess || record.seconds_left(now) == 0);
        expired.map(|(_, record)| record.clone()).collect()
    }
}

impl Store {
    fn lock_deleted(&self, uid: &str) -> io::Result<Entry<'_>> {
        if !sampan_api::is_name(uid) {
            return Err(io::Error::other(format!("\"{uid}\" is not the uid of a volume")));
        }
        let mut entry = self.lock(&format!("deleted_{uid}"))?;
        entry.dir = self.root.join(FOLDER).join(uid);
        Ok(entry)
    }

    /// Erases a deleted volume from the node's disk. Of a remote volume that is only the record.
    pub fn erase(&self, uid: &str) -> io::Result<()> {
        let _one_at_a_time = self.deleted.erasing.lock();
        self.lock_deleted(uid)?.erase(uid)
    }

    /// Finishes the erasures that were interrupted or have failed. Goes on after an error, and returns the first.
    pub fn erase_remains(&self) -> io::Result<()> {
        let dirs = list(&self.root.join(FOLDER));
        let remains = dirs.filter(|dir| matches!(dir.path().join(RECORD).try_exists(), Ok(false)));
        let erase = |uid: String| {
            let _one_at_a_time = self.deleted.erasing.lock();
            let entry = self.lock_deleted(&uid)?;
            // The volume may have been restored during the listing, and deleted again.
            if entry.dir.join(RECORD).try_exists()? {
                return Ok(());
            }
            entry.delete()
        };
        let uids = remains.filter_map(|dir| dir.file_name().into_string().ok());
        Vec::from_iter(uids.map(erase)).into_iter().collect()
    }

    /// Measures a deleted volume on the node's disk. The walk holds no lock, so the volume can be restored meanwhile.
    pub fn measure_deleted(&self, record: &Record) -> io::Result<()> {
        let bytes = disk_usage(&self.root.join(FOLDER).join(&record.uid)).bytes;
        self.note_size(&record.uid, bytes)
    }

    fn note_size(&self, uid: &str, bytes: u64) -> io::Result<()> {
        let entry = self.lock_deleted(uid)?;
        let mut measured = None;
        self.deleted.change(|records| {
            if let Some(record) = records.iter_mut().find(|record| record.uid == uid) {
                record.disk_bytes = Some(bytes);
                measured = Some(record.clone());
            }
        });
        measured.map_or(Ok(()), |record| entry.write_record(&record))
    }
}

impl Entry<'_> {
    /// Deletes a volume on the node's disk, and keeps its data. On a full disk it erases older volumes to make room for the
    /// record, and at last this one.
    pub fn keep(&self, mut record: Record) -> io::Result<()> {
        self.release()?;
        found(sampan_mount_table::unmount_below(&self.dir))?;
        self.number(&mut record);

        let mut kept = Ok(());
        let mut lacks_space = || {
            kept = self.write_record(&record).and_then(|()| self.move_aside(&record));
            kept.as_ref().is_err_and(is_full)
        };
        if lacks_space() {
            self.store.erase_while(lacks_space);
        }
        match kept {
            Err(error) if is_full(&error) => self.delete(),
            kept => kept,
        }
    }

    fn number(&self, record: &mut Record) {
        let records = self.store.deleted.records.lock();
        record.number = records.last().map_or(0, |last| last.number + 1);
    }

    fn write_record(&self, record: &Record) -> io::Result<()> {
        self.write(RECORD, &serde_json::to_vec(record)?)
    }

    /// Renames a volume that has its record into the folder of deleted volumes.
    fn move_aside(&self, record: &Record) -> io::Result<()> {
        let kept = self.store.lock_deleted(&record.uid)?;
        let folder = self.store.root.join(FOLDER);
        private_dir(&folder)?;
        // An operator may have copied the data back by hand.
        if kept.dir.try_exists()? {
            kept.erase(&record.uid)?;
        }

        fs::rename(&self.dir, &kept.dir)?;
        self.store.deleted.change(|records| records.push(record.clone()));
        sync_dir(&folder).and_then(|()| sync_dir(&self.store.root))
    }

    /// Gives this volume the data that the node has kept under this uid, if it was this volume's and the volume has none.
    pub fn take_back(&self, uid: &str) -> io::Result<()> {
        let kept = self.store.lock_deleted(uid)?;
        let is_its = |record: &Record| record.uid == uid && record.volume == self.name && record.is_local();
        if self.store.deleted.find(is_its).is_none() || self.store.layout(&self.name)?.is_some() {
            return Ok(());
        }

        fs::rename(&kept.dir, &self.dir)?;
        self.store.deleted.forget(uid);
        sync_dir(&self.store.root).and_then(|()| sync_dir(&self.store.root.join(FOLDER)))?;
        // A record that a crash leaves here means nothing, and the next deletion replaces it.
        fs::remove_file(self.dir.join(RECORD))
    }

    /// Gives this volume its archived data, if there is some on the node's disk and the volume has none.
    pub fn take_back_archive(&self) -> io::Result<()> {
        if self.store.layout(&self.name)?.is_some() {
            return Ok(());
        }
        let archive = self.store.root.join(format!("{ARCHIVED}{}", self.name));
        found(sampan_atomic_file::rename(&archive, &self.dir)).map(drop)
    }

    /// Erases the deleted volume whose lock this is. After a failure it counts as erased, so that it hides no lack of space.
    fn erase(&self, uid: &str) -> io::Result<()> {
        self.store.deleted.forget(uid);
        if found(fs::remove_file(self.dir.join(RECORD)))?.is_some() {
            sync_dir(&self.dir)?;
        }
        self.delete()?;

        // Btrfs counts the space as free only after its next commit, and more volumes would be erased until then.
        let disk = File::open(&self.store.root)?;
        if rustix::fs::fstatfs(&disk)?.f_type == libc::BTRFS_SUPER_MAGIC as rustix::fs::FsWord {
            rustix::fs::syncfs(&disk)?;
        }
        Ok(())
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
