//! Mounts the `VOLUME`s of an image without copying files.
//!
//! An empty one becomes a directory of the node, because programs such as a nested container runtime cannot keep their
//! data on an overlay. One with files is mounted over itself, so the overlay copies a file when it is changed.
use crate::{
    error::{ErrorContext, SetupError},
    paths::{FileKind, Root, attach, clone_tree},
    sys,
};
use rustix::{
    fd::{AsFd, AsRawFd, OwnedFd},
    fs::{CWD, fstat},
};
use std::{
    fs, io,
    os::unix::fs::{PermissionsExt, chown},
    path::Path,
};

/// Makes `target` a mount of its own, with the image's owner, mode and files. `dir` is its directory on the node.
pub fn mount(root: &Root, target: &str, dir: &Path, privileged: bool) -> Result<(), SetupError> {
    let place = root.make(target, FileKind::Directory)?;
    let mount = || -> io::Result<()> {
        let found = fstat(&place)?;
        let top = fstat(root.as_fd())?;
        if (found.st_dev, found.st_ino) == (top.st_dev, top.st_ino) {
            return Err(io::Error::other("it is the root directory"));
        }
        let tree = if is_empty_directory(&place) {
            fs::create_dir_all(dir)?;
            chown(dir, Some(found.st_uid), Some(found.st_gid))?;
            fs::set_permissions(dir, fs::Permissions::from_mode(found.st_mode))?;
            clone_tree(CWD, dir, false)?
        } else {
            clone_tree(place.as_fd(), Path::new(""), true)?
        };
        if !privileged {
            sys::set_mount_attributes(tree.as_fd(), libc::MOUNT_ATTR_NODEV, false)?;
        }
        Ok(attach(&tree, place.as_fd())?)
    };
    mount().doing(|| format!("cannot mount the image's VOLUME {target}"))
}

fn is_empty_directory(place: &OwnedFd) -> bool {
    fs::read_dir(format!("/proc/self/fd/{}", place.as_raw_fd())).is_ok_and(|mut entries| entries.next().is_none())
}
