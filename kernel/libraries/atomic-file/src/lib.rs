//! Files that are written under a temporary name and then renamed, so that readers see the old or the new content.
//!
//! Temporary files are private, and are removed when they are dropped. A killed process leaves its temporary file
//! behind, so callers choose a name that their next write reuses or their cleanup finds.
mod syncing;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
};
pub use syncing::Syncing;
pub use system::private_dir;
pub use tempfile::NamedTempFile;
use tempfile::TempPath;

/// The syncs of a commit, which decide what a power failure leaves. No sync is needed against a crash of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fsync {
    /// The file may be empty or torn.
    Nothing,
    /// `fdatasync` before the rename: the old or the new content remains.
    Data,
    /// The new content remains, if the caller has synced it.
    Directory,
    /// The new content remains.
    FileAndDirectory,
}

/// Replaces the file at `path`, by way of `temporary`.
///
/// # Errors
/// As [`commit`].
pub fn write(path: &Path, temporary: &Path, content: &[u8], fsync: Fsync) -> io::Result<()> {
    let file = create(temporary)?;
    file.as_file().write_all(content)?;
    commit(file, path, fsync).map(drop)
}

/// Creates a temporary file, or truncates the one that a killed process left.
pub fn create(temporary: &Path) -> io::Result<NamedTempFile> {
    open(temporary, false)
}

/// Creates a temporary file.
///
/// # Errors
/// I/O, or if it exists.
pub fn create_new(temporary: &Path) -> io::Result<NamedTempFile> {
    open(temporary, true)
}

/// Creates a temporary file whose name is `prefix` and random characters.
pub fn create_in(dir: &Path, prefix: &str) -> io::Result<NamedTempFile> {
    tempfile::Builder::new()
        .prefix(prefix)
        .make_in(dir, |path| system::create_private(path, true))
}

fn open(path: &Path, is_new: bool) -> io::Result<NamedTempFile> {
    let file = system::create_private(path, is_new)?;
    Ok(NamedTempFile::from_parts(file, TempPath::try_from_path(path)?))
}

/// Renames a temporary file to `path`, and returns it, still open.
///
/// # Errors
/// Of the kind `Other` if the file has its new name, but a power failure may undo that. After an error of any other kind
/// the previous file remains.
pub fn commit(file: NamedTempFile, path: &Path, fsync: Fsync) -> io::Result<File> {
    with_syncs(file, path, fsync, |file| Ok(file.persist(path)?))
}

/// As [`commit`], but replaces no file.
///
/// # Errors
/// As [`commit`]; of the kind `AlreadyExists` if `path` exists.
pub fn commit_new(file: NamedTempFile, path: &Path, fsync: Fsync) -> io::Result<File> {
    with_syncs(file, path, fsync, |file| Ok(file.persist_noclobber(path)?))
}

fn with_syncs(
    file: NamedTempFile,
    path: &Path,
    fsync: Fsync,
    rename: impl FnOnce(NamedTempFile) -> io::Result<File>,
) -> io::Result<File> {
    match fsync {
        Fsync::Nothing | Fsync::Directory => {}
        Fsync::Data => file.as_file().sync_data()?,
        Fsync::FileAndDirectory => file.as_file().sync_all()?,
    }
    let file = rename(file)?;
    if matches!(fsync, Fsync::Directory | Fsync::FileAndDirectory) {
        sync_name(path)?;
    }
    Ok(file)
}

/// Renames a synced file, and syncs its new directory.
///
/// # Errors
/// As [`commit`].
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_name(to)
}

/// Removes a file so that no power failure brings it back. A missing file is no error.
pub fn remove(path: &Path) -> io::Result<()> {
    ignoring(
        io::ErrorKind::NotFound,
        fs::remove_file(path).and_then(|()| sync_name(path)),
    )
}

fn sync_name(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), sync_dir).map_err(io::Error::other)
}

/// Syncs the names in a directory. The empty path is the current directory.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    let is_current = dir.as_os_str().is_empty();
    system::sync_dir(if is_current { Path::new(".") } else { dir })
}

/// Turns an error of one kind into a success, so that a step that a killed process has done can be repeated.
pub fn ignoring(harmless: io::ErrorKind, result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == harmless { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_write_replaces_the_file_and_reuses_a_temporary_file_that_was_left() {
        let dir = tempfile::tempdir().unwrap();
        let (path, temporary) = (dir.path().join("file"), dir.path().join("file.new"));
        fs::write(&path, "old").unwrap();
        fs::write(&temporary, "left by a killed process").unwrap();
        write(&path, &temporary, b"new", Fsync::FileAndDirectory).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
        assert!(!temporary.exists());
    }

    #[test]
    fn a_new_file_is_private_and_replaces_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let (path, temporary) = (dir.path().join("file"), dir.path().join("file.new"));
        let file = commit_new(create_new(&temporary).unwrap(), &path, Fsync::Nothing).unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let error = commit_new(create_new(&temporary).unwrap(), &path, Fsync::Nothing).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AlreadyExists);
        assert!(!temporary.exists());
    }
}
