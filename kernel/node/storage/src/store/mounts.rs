//! Mounts and unmounts the volumes of the store.
use super::{ATTACHED, Entry, FILES, IMAGE, MOUNT, SHARE, SYNC_FAILED, Store, found, is_directory};
use crate::{ioctl, mount_flags::mount_flags};
use rustix::{
    io::Errno,
    mount::{self, UnmountFlags},
};
use sampan_atomic_file::private_dir;
use sampan_mount_table::is_mount_point;
use sampan_node_plugins::storage::{Backing, Layout, MountFlag};
use std::{
    ffi::CString,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

impl Store {
    /// Returns the names of the images that have a mount point, and optionally those of all other volumes.
    fn mounted(&self, others_too: bool) -> Vec<String> {
        let mut names = self.having(MOUNT);
        names.retain(|name| others_too || self.root.join(name).join(IMAGE).exists());
        names
    }

    /// Goes on after an error, and returns the first.
    pub fn unmount_unused(&self, memory_too: bool) -> io::Result<()> {
        let uses = self.uses()?;
        let mut result = self.remove_unused_overlays(&uses);
        for name in self.mounted(memory_too) {
            // The lock of a used volume may be held for a long copy.
            if !uses.iter().any(|(used, _)| used.volume == name) {
                result = result.and(self.lock(&name).and_then(|entry| entry.unmount_if_unused()));
            }
        }
        result
    }

    /// Thaws the images that a killed agent was copying. Goes on after an error, and returns the first.
    pub fn thaw_all(&self) -> io::Result<()> {
        let thaw = |name: &String| {
            let entry = self.lock(name)?;
            entry
                .mounted_at()?
                .map_or(Ok(()), |path| ioctl::thaw(&File::open(path)?))
        };
        let results: Vec<_> = self.mounted(false).iter().map(thaw).collect();
        results.into_iter().collect()
    }
}

impl Entry<'_> {
    pub(super) fn mounted_at(&self) -> io::Result<Option<PathBuf>> {
        let path = self.dir.join(MOUNT);
        Ok(is_mount_point(&path)?.then_some(path))
    }

    /// Mounts the volume unless it is mounted, and returns the directory of its files.
    pub fn mount(&self, layout: &Layout, flags: &[MountFlag]) -> io::Result<PathBuf> {
        if is_directory(layout) {
            return Ok(self.dir.join(FILES));
        }
        let path = self.dir.join(MOUNT);
        if self.mounted_at()?.is_none() {
            if layout.backing == Backing::Remote {
                return Err(io::Error::other(
                    "the volume is on a file server, and no pod on the node uses it",
                ));
            }
            private_dir(&path)?;
            if let Backing::Image(image) = &layout.backing {
                self.image().mount(image, &path, mount_flags(flags))?;
            } else {
                let options = CString::new(format!("mode=777,size={}", layout.bytes))?;
                mount::mount("tmpfs", &path, "tmpfs", mount_flags(flags), options.as_c_str())?;
            }
        }
        Ok(path)
    }

    /// Linux reports a failed write only once, so the result is kept until the next sync.
    fn record_sync(&self, result: Result<(), Errno>) -> Result<(), Errno> {
        let path = self.dir.join(SYNC_FAILED);
        let recorded = match result {
            Ok(()) => found(fs::remove_file(path)).map(drop),
            Err(_) => File::create(path).map(drop),
        };
        if let Err(error) = recorded {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot record the result of a volume's sync");
        }
        result
    }

    /// Refuses the copy of an image that may lack its last writes.
    pub fn check_synced(&self) -> io::Result<()> {
        if self.dir.join(SYNC_FAILED).exists() && self.mounted_at()?.is_none() {
            return Err(io::Error::other(
                "the last writes to the volume have failed, and may be lost: free or repair the node's disk, and check \
                 the files with a pod that uses the volume",
            ));
        }
        Ok(())
    }

    pub(super) fn unmount_if_unused(&self) -> io::Result<()> {
        if self.users()?.is_empty() {
            self.unmount()
        } else {
            Ok(())
        }
    }

    pub(super) fn unmount(&self) -> io::Result<()> {
        let path = self.dir.join(MOUNT);
        self.remove_overlays(&[])?;
        detach(&self.dir.join(SHARE))?;
        // A remote volume is detached without any other access, since its file server may not answer.
        if self.dir.join(ATTACHED).exists() {
            return detach(&path);
        }
        // Another process may keep the file system alive, and the image must be complete for a copy.
        let root = self.mounted_at().ok().flatten().and_then(|root| File::open(root).ok());
        let synced = root.map_or(Ok(()), |root| self.record_sync(rustix::fs::syncfs(root)));
        // A file system that has shut down fails `stat`, so it is not asked whether it is mounted.
        match mount::unmount(&path, UnmountFlags::NOFOLLOW) {
            Ok(()) | Err(Errno::INVAL | Errno::NOENT | Errno::PERM) => {}
            // A child process has a copy of a descriptor until it calls exec.
            Err(Errno::BUSY) => mount::unmount(&path, UnmountFlags::NOFOLLOW | UnmountFlags::DETACH)?,
            Err(error) => return Err(error.into()),
        }
        // The shims of other pods have copies of the mount. Linux detaches those when the mount point is removed.
        found(fs::remove_dir(path))?;
        // The volume is unmounted all the same, so that a failed disk blocks nothing for good.
        synced.map_err(|error| {
            tracing::error!(dir = %self.dir.display(), %error, "the last writes to a volume have failed, and may be lost");
            io::Error::other(format!("the last writes to the volume have failed, and may be lost: {error}"))
        })
    }
}

/// Unmounts without waiting for the file system, and removes the mount point. That fails while anything is mounted there.
pub fn detach(path: &Path) -> io::Result<()> {
    while mount::unmount(path, UnmountFlags::NOFOLLOW | UnmountFlags::DETACH).is_ok() {}
    found(fs::remove_dir(path)).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_is_not_copied_between_a_failed_sync_and_a_good_one() {
        let root = tempfile::tempdir().unwrap();
        let store = Store {
            root: root.path().to_owned(),
            pods: root.path().join("pods"),
            daemons: Default::default(),
            locked: Default::default(),
            unlocked: Default::default(),
            deleted: Default::default(),
        };
        let [entry, copy] = ["volume", "copy"].map(|name| store.lock(name).unwrap());
        private_dir(&entry.dir).unwrap();
        assert_eq!(entry.record_sync(Err(Errno::IO)), Err(Errno::IO));
        entry.unmount().unwrap();
        assert!(entry.copy_to(&copy).unwrap_err().to_string().contains("may be lost"));
        let entry = store.lock("volume").unwrap();
        entry.record_sync(Ok(())).unwrap();
        entry.check_synced().unwrap();
    }
}
