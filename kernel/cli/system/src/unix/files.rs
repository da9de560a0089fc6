//! The names, owners, modes and locks of files.
use rustix::fs::{AtFlags, FileType, Mode, OFlags, RawMode, fchmod, mkdirat, openat, statat};
use std::{
    fs::{File, Metadata, Permissions},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt, fchown},
    path::Path,
};

/// The characters that the name of a file cannot have.
pub const RESERVED: &[char] = &['/'];

/// Returns the mode of a file to which other users have access.
pub fn shared_mode(file: &Metadata) -> Option<u32> {
    Some(file.mode() & 0o777).filter(|mode| mode & 0o077 != 0)
}

/// Gives a private file the mode of the one that it replaces, and returns true, if both have the same group.
pub fn keep_mode(new: &File, old: &Metadata) -> bool {
    let has_group = new.metadata().is_ok_and(|new| new.gid() == old.gid());
    if has_group {
        // Some file systems have no modes.
        let _ = new.set_permissions(Permissions::from_mode(old.mode() & 0o777));
    }
    has_group
}

/// Under sudo a user's file stays the user's, but not in a directory such as /tmp, where anyone could have put it.
pub fn keep_owner(new: &File, old: &Metadata, dir: &Path) {
    if dir.metadata().is_ok_and(|dir| dir.uid() == old.uid()) {
        // Only root may give a file away.
        let _ = fchown(new, Some(old.uid()), Some(old.gid()));
    }
}

/// Opens the file whose lock stands for a directory.
pub fn lock_of(dir: &Path) -> io::Result<File> {
    File::open(dir)
}

/// Creates a directory in `dir`, in which its owner can write.
pub fn create_dir(dir: &File, name: &Path, mode: u32) -> io::Result<()> {
    Ok(mkdirat(dir, name, Mode::from_raw_mode(mode as RawMode) | Mode::RWXU)?)
}

/// Creates the file `temporary` in `dir`, which the caller renames to `name`. `mode` is for a file that replaces none.
pub fn create_replacement(dir: &File, temporary: &Path, name: &Path, mode: u32) -> io::Result<File> {
    let old = statat(dir, name, AtFlags::SYMLINK_NOFOLLOW).ok();
    let old = old.filter(|old| FileType::from_raw_mode(old.st_mode) == FileType::RegularFile);
    let mode = if old.is_some() { 0o600 } else { mode as RawMode };
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = openat(dir, temporary, flags, Mode::from_raw_mode(mode))?;
    // A replaced file keeps its owner and mode, as far as this user may set them. Another group gets none of its rights.
    if let Some(old) = old {
        let chown = |owner| fchown(&file, owner, Some(old.st_gid));
        let has_group = chown(Some(old.st_uid)).or_else(|_| chown(None)).is_ok();
        let kept = old.st_mode & if has_group { 0o777 } else { 0o707 };
        let _ = fchmod(&file, Mode::from_raw_mode(kept));
    }
    Ok(file.into())
}
