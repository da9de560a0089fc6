//! Erases deleted volumes, the oldest first, when the node needs their space.
use super::Record;
use crate::store::Store;
use rustix::fs::{StatVfs, statvfs};
use std::{os::unix::fs::MetadataExt, path::Path, sync::atomic::Ordering::Relaxed};

/// What deleted volumes leave free beyond the thresholds of eviction, so that a pod can go on writing while one is erased. A
/// small disk has a tenth of its bytes and a twentieth of its inodes instead.
const MARGIN: FreeSpace = FreeSpace {
    bytes: 1 << 30,
    inodes: 50_000,
};

/// Free bytes and inodes of a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct FreeSpace {
    pub bytes: u64,
    pub inodes: u64,
}

/// Returns the bytes that can be written before a disk has less than `least` and the margin free; `None` if it has less.
pub(super) fn headroom(disk: &StatVfs, least: FreeSpace) -> Option<u64> {
    let inodes = least.inodes.saturating_add(MARGIN.inodes.min(disk.f_files / 20));
    // Btrfs counts no inodes.
    if disk.f_files > 0 && disk.f_favail < inodes {
        return None;
    }
    let margin = MARGIN.bytes.min(disk.f_blocks * disk.f_frsize / 10);
    (disk.f_bavail * disk.f_frsize).checked_sub(least.bytes.saturating_add(margin))
}

impl Store {
    /// Returns whether a directory is on the disk of the volumes.
    pub fn shares_disk_with(&self, dir: &Path) -> bool {
        let device = |dir: &Path| dir.metadata().map(|found| found.dev()).ok();
        device(dir) == device(&self.root)
    }

    /// Returns the bytes that can be written before the node needs the space of deleted volumes; `None` if it needs that now.
    pub fn headroom(&self) -> Option<u64> {
        let (data, thresholds) = &self.deleted.eviction;
        let least = self.shares_disk_with(data).then_some(*thresholds);
        statvfs(&self.root).map_or(Some(u64::MAX), |disk| headroom(&disk, least.unwrap_or_default()))
    }

    /// Returns whether the node is erasing a deleted volume, or is about to for lack of space.
    pub fn is_freeing_space(&self) -> bool {
        let is_due = self.deleted.find(Record::is_local).is_some() && self.headroom().is_none();
        is_due || self.deleted.erasing.is_locked()
    }

    /// Erases the deleted volumes on the node's disk for as long as the disk is short.
    pub fn erase_while(&self, mut is_short: impl FnMut() -> bool) {
        let _one_at_a_time = self.deleted.erasing.lock();
        while is_short()
            && let Some(Record { uid, volume, .. }) = self.deleted.find(Record::is_local)
        {
            tracing::warn!(volume, "erasing a deleted volume early, since the node needs its space");
            if let Err(error) = self.lock_deleted(&uid).and_then(|entry| entry.erase(&uid)) {
                tracing::warn!(volume, %error, "cannot erase a deleted volume");
                self.deleted.forget(&uid);
            }
        }
    }

    /// Makes room for this many bytes, unless they would not fit without all deleted volumes either.
    pub fn make_room(&self, bytes: u64) {
        let is_short = || self.headroom().is_none_or(|headroom| headroom < bytes);
        let is_unmeasured = |record: &Record| record.is_local() && record.disk_bytes.is_none();
        let most = self.free_bytes().unwrap_or(0) + self.deleted.disk_bytes.load(Relaxed);
        let may_fit = bytes <= most || self.deleted.find(is_unmeasured).is_some();
        if (may_fit || self.deleted.erasing.is_locked()) && is_short() {
            self.erase_while(is_short);
        }
    }
}
