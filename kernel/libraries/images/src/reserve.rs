//! Stops a download or an unpacking before it takes the last free space of the disk, which a server's log and journal need.

use crate::error::{ImageError, Result};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

/// The space that stays free, but no more than a fifth of the disk. It is twice what the journal needs.
const RESERVE_BYTES: u64 = 256 << 20;

/// The inodes that stay free, but no more than a fiftieth of all.
const RESERVE_INODES: u64 = 10_000;

/// A writer looks at the disk each time that it has written this much. So a small image always fits.
const STEP_BYTES: u64 = 1 << 20;

/// Frees space on the disk of a directory for as long as the function says that it is short. It may block.
pub type FreeSpace = Box<dyn Fn(&Path, &dyn Fn() -> bool) + Send + Sync>;

/// The reserve of a store. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Reserve(Arc<OnceLock<FreeSpace>>);

impl Reserve {
    pub(crate) fn set_free_space(&self, free: FreeSpace) {
        let _ = self.0.set(free);
    }

    /// Returns the meter of one writer below this directory.
    pub(crate) fn meter(&self, dir: &Path) -> Meter {
        Meter {
            reserve: self.clone(),
            dir: dir.to_owned(),
            unchecked_bytes: 0,
        }
    }
}

/// Counts the bytes of one writer.
pub(crate) struct Meter {
    reserve: Reserve,
    dir: PathBuf,
    unchecked_bytes: u64,
}

impl Meter {
    /// Fails if these bytes must not be written. Blocks.
    pub(crate) fn spend(&mut self, bytes: u64) -> Result<()> {
        self.unchecked_bytes = self.unchecked_bytes.saturating_add(bytes);
        if self.unchecked_bytes < STEP_BYTES {
            return Ok(());
        }
        self.unchecked_bytes = 0;

        let is_short = || is_short(&self.dir, bytes);
        if !is_short() {
            return Ok(());
        }
        if let Some(free) = self.reserve.0.get() {
            free(&self.dir, &is_short);
        }
        if is_short() {
            return Err(ImageError::NoSpace {
                action: "keeping a reserve free on the disk of",
                path: self.dir.clone(),
            });
        }
        Ok(())
    }
}

/// A disk that gives no figures is not short: the write then tells.
fn is_short(dir: &Path, more_bytes: u64) -> bool {
    rustix::fs::statvfs(dir).is_ok_and(|disk| {
        let free = disk.f_bavail.saturating_mul(disk.f_frsize);
        let size = disk.f_blocks.saturating_mul(disk.f_frsize);
        let lacks_bytes = free.saturating_sub(more_bytes) < RESERVE_BYTES.min(size / 5);
        lacks_bytes || disk.f_favail < RESERVE_INODES.min(disk.f_files / 50)
    })
}
