//! A pod's directory in memory, which has all its files with Secrets and tokens.
//!
//! The pods of a node share one tmpfs, since each mount slows down the start of every shim. It is mounted while it has a pod. A
//! node without root cannot mount, and uses `/dev/shm`. Links in the pod's directory of volumes lead to the files:
//!
//! ```text
//! in.memory -> DATA/memory/UID
//! login     -> in.memory/login
//! ```
//!
//! Keeps the invariant N41 of `docs/internals/node.md`.
use super::{memory_options, mount_memory};
use rustix::mount::{UnmountFlags, unmount};
use sampan_atomic_file::ignoring;
use sampan_images::Digest;
use sampan_mount_table::{is_mount_point, unmount_below};
use std::{
    fs,
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt, MetadataExt, symlink},
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

/// The name of the link. Names of volumes have no dots.
const LINK: &str = "in.memory";

const SHARED_MEMORY: &str = "/dev/shm";

/// The number of a tmpfs in statfs(2).
const TMPFS: i128 = 0x0102_1994;

/// Held while the node's tmpfs gains or loses a pod.
static MOUNTING: Mutex<()> = Mutex::new(());

/// Returns the place for the directory of a pod. `data` is the node's directory.
pub fn place(data: &Path, uid: &str, rootless: bool) -> PathBuf {
    let own = data.join("memory").join(uid);
    if !rootless {
        return own;
    }
    let digest = Digest::of(own.as_os_str().as_encoded_bytes());
    Path::new(SHARED_MEMORY).join(format!("sampan-{:.32}", digest.hex()))
}

/// Creates the directory of the pod whose volumes are in `dir`. The link comes first, since a removal finds the rest by it.
pub(super) fn create(dir: &Path, place: &Path) -> io::Result<()> {
    let link = dir.join(LINK);
    if fs::read_link(&link).ok().as_deref() != Some(place) {
        ignoring(ErrorKind::NotFound, fs::remove_file(&link))?;
        symlink(place, &link)?;
    }
    provide(place)
}

/// Returns a path of the directory. A sandbox of version 0.5 has none, and its shim would not see one.
pub fn path(dir: &Path) -> Option<PathBuf> {
    Some(dir.join(LINK)).filter(|link| link.is_symlink())
}

/// Creates the directory again if it was lost, as that in `/dev/shm` may be when its user logs out. Blocks.
///
/// # Errors
/// If it cannot be in memory, or is another user's.
pub fn restore(dir: &Path) -> io::Result<()> {
    path(dir).map_or(Ok(()), |link| provide(&fs::read_link(link)?))
}

/// Puts the volume of this name into the directory, unless the sandbox has it elsewhere.
pub(super) fn add_volume(dir: &Path, name: &str) -> io::Result<()> {
    let Some(memory) = path(dir) else { return Ok(()) };
    restore(dir)?;
    ignoring(ErrorKind::AlreadyExists, fs::create_dir(memory.join(name)))?;
    ignoring(
        ErrorKind::AlreadyExists,
        symlink(Path::new(LINK).join(name), dir.join(name)),
    )
}

fn provide(place: &Path) -> io::Result<()> {
    if is_own(place) {
        return Ok(());
    }
    let _mounting = MOUNTING.lock().unwrap_or_else(PoisonError::into_inner);

    let parent = place.parent().unwrap_or(place);
    if parent != Path::new(SHARED_MEMORY) && !is_mount_point(parent)? {
        mount(parent)?;
    }
    if i128::from(rustix::fs::statfs(parent)?.f_type) != TMPFS {
        let message = format!("{} is not in memory: mount a tmpfs there", parent.display());
        return Err(io::Error::other(message));
    }

    ignoring(
        ErrorKind::AlreadyExists,
        fs::DirBuilder::new().mode(0o700).create(place),
    )?;
    if !is_own(place) {
        let message = format!("{} is not private to this user: remove it", place.display());
        return Err(io::Error::other(message));
    }
    Ok(())
}

/// Any user may have created a name in `/dev/shm`.
fn is_own(place: &Path) -> bool {
    let user = rustix::process::geteuid().as_raw();
    fs::symlink_metadata(place).is_ok_and(|found| found.is_dir() && found.uid() == user && found.mode() & 0o077 == 0)
}

fn mount(at: &Path) -> io::Result<()> {
    sampan_atomic_file::private_dir(at)?;
    // Only the agent writes there, so the number of pods limits that of the files.
    let options = memory_options(None, 0o700, None) + ",nr_inodes=0";
    // Linux knows `noswap` since 6.4.
    mount_memory(at, format!("{options},noswap")).or_else(|_| mount_memory(at, options))
}

/// Removes the directory, and the node's tmpfs with its last pod.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    let Some(link) = path(dir) else { return Ok(()) };
    let place = fs::read_link(link)?;
    if is_own(&place) {
        unmount_below(&place)?;
        fs::remove_dir_all(&place)?;
    }

    let _mounting = MOUNTING.lock().unwrap_or_else(PoisonError::into_inner);
    let parent = place.parent().unwrap_or(&place);
    if parent != Path::new(SHARED_MEMORY) && is_mount_point(parent)? && fs::read_dir(parent)?.next().is_none() {
        unmount(parent, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_root_only_a_private_directory_is_used() {
        let (dir, foreign) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let place = place(dir.path(), "uid", true);
        symlink(foreign.path(), &place).unwrap();
        let refused = create(dir.path(), &place);
        fs::remove_file(&place).unwrap();
        assert!(refused.unwrap_err().to_string().contains("not private"));

        add_volume(dir.path(), "login").unwrap();
        fs::write(dir.path().join("login/password"), "calm").unwrap();
        let stored = fs::read_to_string(place.join("login/password"));
        remove(dir.path()).unwrap();
        assert_eq!(stored.unwrap(), "calm");
        assert!(!place.exists());
    }
}
