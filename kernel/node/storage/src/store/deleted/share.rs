//! Deleted volumes on a file server. The files stay in the share as `deleted_UID/files`, and the node that has deleted the volume
//! has the record. Other users of the server may replace a directory with a link, so none is followed.
use super::{Record, is_full, space};
use crate::{
    disk_usage::disk_usage,
    drivers::Staging,
    store::{ARCHIVED, ATTACHED, Entry, FILES, Store, found},
};
use rustix::fs::{AtFlags, CWD, Mode, OFlags, renameat, statat};
use std::{
    fs::{self, DirBuilder},
    io,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::fs::DirBuilderExt,
    },
    path::{Path, PathBuf},
};

fn folder(share: &Path, record: &Record) -> PathBuf {
    share.join(format!("deleted_{}", record.uid))
}

fn open(folder: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(rustix::fs::open(folder, flags, Mode::empty())?)
}

/// Opens the folder of a deleted volume, if that has its files.
fn open_filled(folder: &Path) -> io::Result<Option<OwnedFd>> {
    found(open(folder).and_then(|dir| {
        statat(&dir, FILES, AtFlags::SYMLINK_NOFOLLOW)?;
        Ok(dir)
    }))
}

/// Moves the files of a volume into its folder, unless an earlier attempt has. A full share loses them instead.
fn keep_in(share: &Path, record: &Record) -> io::Result<()> {
    let files = share.join(&record.volume);
    let folder = folder(share, record);
    if found(fs::symlink_metadata(&files))?.is_none() {
        return Ok(());
    }

    found(fs::remove_dir_all(&folder))?;
    let made = DirBuilder::new().mode(0o700).create(&folder);
    match made.and_then(|()| Ok(renameat(CWD, &files, open(&folder)?, FILES)?)) {
        Err(error) if is_full(&error) => fs::remove_dir_all(files),
        kept => kept,
    }
}

impl Entry<'_> {
    /// Deletes a remote volume, and keeps its data.
    pub fn keep_remote(&self, mut record: Record, staging: &Staging) -> io::Result<()> {
        self.release()?;
        found(fs::remove_file(self.dir.join(ATTACHED)))?;
        self.number(&mut record);
        self.write_record(&record)?;
        self.with_share(staging, |share| keep_in(share, &record))?;
        self.move_aside(&record)
    }

    /// Gives the archived files in the share their volume's name again.
    pub fn take_back_remote_archive(&self, staging: &Staging) -> io::Result<()> {
        self.with_share(staging, |share| {
            let files = share.join(&self.name);
            if found(fs::symlink_metadata(&files))?.is_some() {
                return Ok(());
            }
            found(fs::rename(share.join(format!("{ARCHIVED}{}", self.name)), files)).map(drop)
        })
    }
}

impl Store {
    /// Works in the share of a deleted volume, and then removes its record.
    fn finish_remote(
        &self,
        record: &Record,
        staging: &Staging,
        work: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let entry = self.lock_deleted(&record.uid)?;
        if self.deleted.find(|known| known.uid == record.uid).is_none() {
            return Ok(());
        }
        entry.with_share_of(&record.volume, staging, work)?;
        entry.erase(&record.uid)
    }

    /// Gives the files of a deleted volume its name again, if the share still has them.
    pub fn take_back_remote(&self, record: &Record, staging: &Staging) -> io::Result<()> {
        self.finish_remote(record, staging, |share| {
            let folder = folder(share, record);
            if let Some(dir) = open_filled(&folder)? {
                renameat(dir, FILES, CWD, share.join(&record.volume))?;
            }
            found(fs::remove_dir(folder)).map(drop)
        })
    }

    pub fn erase_remote(&self, record: &Record, staging: &Staging) -> io::Result<()> {
        self.finish_remote(record, staging, |share| {
            let folder = folder(share, record);
            // Half of a volume must not be restored.
            if let Some(dir) = open_filled(&folder)? {
                renameat(&dir, FILES, &dir, "erasing")?;
            }
            found(fs::remove_dir_all(folder)).map(drop)
        })
    }

    /// Erases a deleted volume if its share needs the space or has lost it. Otherwise measures it, unless it is measured.
    pub fn check_remote(&self, record: &Record, staging: &Staging) -> io::Result<()> {
        let mut opened = None;
        let entry = self.lock_deleted(&record.uid)?;
        if self.deleted.find(|known| known.uid == record.uid).is_none() {
            return Ok(());
        }
        entry.with_share_of(&record.volume, staging, |share| {
            opened = open_filled(&folder(share, record))?;
            Ok(())
        })?;
        // The descriptor keeps the share mounted, so the walk needs no lock.
        drop(entry);

        let has_room = |dir: &OwnedFd| {
            rustix::fs::fstatvfs(dir).map_or(true, |disk| space::headroom(&disk, Default::default()).is_some())
        };
        let Some(dir) = opened.filter(has_room) else {
            return self.erase_remote(record, staging);
        };
        if record.disk_bytes.is_some() {
            return Ok(());
        }
        let files = PathBuf::from(format!("/proc/self/fd/{}/{FILES}", dir.as_raw_fd()));
        self.note_size(&record.uid, disk_usage(&files).bytes)
    }
}
