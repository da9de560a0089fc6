//! Remote volumes: a directory with the volume's name in a share. The whole share is mounted only for a moment, and pods get
//! a mount of that directory alone. Other users of the server may replace it with a link, so none is followed.
use super::{ARCHIVED, ATTACHED, Entry, LAYOUT, MOUNT, SHARE, Store, detach, found};
use crate::{drivers::Staging, share};
use rustix::{
    fs::{CWD, Mode, OFlags, ResolveFlags},
    io::Errno,
    mount::{MoveMountFlags, OpenTreeFlags},
};
use sampan_atomic_file::{ignoring, private_dir};
use sampan_mount_table::is_mount_point;
use sampan_node_plugins::storage::{Backing, Layout, Removal};
use std::{
    fs::{self, File},
    io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
};

const LOG: &str = "fuse.log";

impl Store {
    /// Returns the volumes with the note of an attachment that no pod uses.
    pub fn attached_unused(&self) -> io::Result<Vec<String>> {
        let mut names = self.having(ATTACHED);
        if !names.is_empty() {
            let uses = self.uses()?;
            names.retain(|name| !uses.iter().any(|(used, _)| used.volume == *name));
        }
        Ok(names)
    }

    /// Returns the remote volumes that have a record here: all of them, or `only` one.
    pub fn remote(&self, only: Option<&str>) -> Vec<String> {
        let mut names = only.map_or_else(|| self.having(LAYOUT), |name| vec![name.to_owned()]);
        names.retain(|name| self.is_remote(name));
        names
    }

    fn is_remote(&self, name: &str) -> bool {
        matches!(self.layout(name), Ok(Some(layout)) if layout.backing == Backing::Remote)
    }

    /// Returns false if the volume is used, or busy with a server that may not answer.
    pub fn unmount_remote(&self, name: &str) -> io::Result<bool> {
        if self.locked.lock().contains(name) {
            return Ok(false);
        }
        let entry = self.lock(name)?;
        entry.unmount_if_unused()?;
        Ok(entry.mounted_at()?.is_none())
    }
}

impl Entry<'_> {
    /// Stores the layout of a volume that another node has created.
    pub fn adopt(&self, layout: &Layout) -> io::Result<()> {
        if self.store.layout(&self.name)?.is_some() {
            return Ok(());
        }
        self.create_with(layout, || Ok(()))
    }

    pub fn note_attachment(&self, layout: &Layout) -> io::Result<()> {
        private_dir(&self.dir)?;
        self.write(ATTACHED, b"")?;
        self.adopt(layout)
    }

    /// A node keeps the layout only of its own volumes.
    pub fn forget_attachment(&self, is_own: bool) -> io::Result<()> {
        let note = self.dir.join(ATTACHED);
        if !is_own && note.exists() {
            return self.delete();
        }
        found(fs::remove_file(note)).map(drop)
    }

    /// The record of an attached volume goes when it is detached.
    pub fn forget_unless_attached(&self) -> io::Result<()> {
        if self.dir.join(ATTACHED).exists() || !self.store.is_remote(&self.name) {
            return Ok(());
        }
        self.delete()
    }

    /// As with an `emptyDir`, every user of a pod can write to a new volume.
    pub fn create_remote(&self, layout: &Layout, staging: &Staging) -> io::Result<()> {
        self.with_share(staging, |share| {
            ignoring(io::ErrorKind::AlreadyExists, fs::create_dir(share.join(&self.name)))?;
            Ok(rustix::fs::fchmod(self.open_in(share)?, Mode::from_raw_mode(0o777))?)
        })?;
        self.adopt(layout)
    }

    /// Fails unless the share has the volume's directory.
    pub fn find_remote(&self, layout: &Layout, staging: &Staging) -> io::Result<()> {
        self.with_share(staging, |share| self.open_in(share).map(drop))?;
        self.adopt(layout)
    }

    pub fn delete_remote(&self, removal: Removal, staging: &Staging) -> io::Result<()> {
        self.release()?;
        self.with_share(staging, |share| {
            let files = share.join(&self.name);
            found(match removal {
                Removal::Erase => fs::remove_dir_all(files),
                Removal::Archive => fs::rename(files, share.join(format!("{ARCHIVED}{}", self.name))),
            })
            .map(drop)
        })?;
        self.delete()
    }

    /// Mounts the volume unless it has a mount that works, and returns the directory of its files.
    pub fn mount_remote(&self, staging: &Staging) -> io::Result<PathBuf> {
        let path = self.dir.join(MOUNT);
        let is_broken = |error| [Errno::NOTCONN, Errno::CONNABORTED, Errno::STALE, Errno::IO].contains(&error);
        if is_mount_point(&path)? && !rustix::fs::statvfs(&path).is_err_and(is_broken) {
            return Ok(path);
        }
        detach(&path)?;
        self.with_share(staging, |share| {
            let flags =
                OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_EMPTY_PATH;
            let tree = rustix::mount::open_tree(self.open_in(share)?, "", flags)?;
            private_dir(&path)?;
            let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
            Ok(rustix::mount::move_mount(tree, "", CWD, &path, flags)?)
        })?;
        Ok(path)
    }

    fn open_in(&self, share: &Path) -> io::Result<OwnedFd> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        let opened = rustix::fs::openat2(File::open(share)?, &self.name, flags, Mode::empty(), resolve);
        opened.map_err(|error| io::Error::other(format!("no directory {}: {error}", self.name)))
    }

    pub(super) fn with_share(&self, staging: &Staging, work: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        self.with_share_of(&self.name, staging, work)
    }

    /// Mounts the share of the volume with this name in this entry, for the time of the work.
    pub(super) fn with_share_of(
        &self,
        volume: &str,
        staging: &Staging,
        work: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let path = self.dir.join(SHARE);
        detach(&path)?;
        private_dir(&path)?;
        let done = share::mount(staging, volume, &path, &self.dir.join(LOG), &self.store.daemons)
            .and_then(|()| work(&path).map_err(|error| io::Error::other(format!("in the share: {error}"))));
        done.and(detach(&path))
    }
}
