//! Sources of mounts that propagate in both directions.
//!
//! The pod's mounts are slaves of the node's, and a copy of a slave passes nothing back. So such a source is cloned in
//! the node's mount namespace, which makes the clone a peer of the node's mount.
use super::open_source;
use crate::{
    error::{ErrorContext, SetupError},
    paths::clone_tree,
    protocol::{Mount, MountSource, Propagation},
};
use rustix::{
    fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use std::{fs, io, path::Path};

/// Returns an entry for each mount: the detached clone of its source if it has [`Propagation::Both`]. `node` is the
/// node's mount namespace, if there is such a mount. After an error the caller may be left in it, and must exit.
pub fn clone_sources(mounts: &[Mount], node: Option<BorrowedFd<'_>>) -> Result<Vec<Option<OwnedFd>>, SetupError> {
    let Some(node) = node else {
        return Ok(mounts.iter().map(|_| None).collect());
    };
    let what = || "cannot change the mount namespace".to_owned();
    let own = fs::File::open("/proc/self/ns/mnt").doing(what)?;
    move_into_link_name_space(node, Some(LinkNameSpaceType::Mount)).doing(what)?;
    let trees = mounts.iter().map(clone_source).collect();
    move_into_link_name_space(own.as_fd(), Some(LinkNameSpaceType::Mount)).doing(what)?;
    trees
}

fn clone_source(mount: &Mount) -> Result<Option<OwnedFd>, SetupError> {
    let (MountSource::Bind(source), Propagation::Both) = (&mount.source, mount.propagation) else {
        return Ok(None);
    };
    let what = || format!("cannot mount {} at {}", source.display(), mount.target);
    let place = open_source(mount, source)?;
    if !is_shared(&place).doing(what)? {
        return Err(SetupError(format!(
            "{}: it is not on a shared mount, which Bidirectional needs: run `mount --make-rshared /` on the node",
            what()
        )));
    }
    clone_tree(place.as_fd(), Path::new(""), true).doing(what).map(Some)
}

/// Returns whether the mount of an open file has a peer group.
fn is_shared(file: &OwnedFd) -> io::Result<bool> {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", file.as_raw_fd()))?;
    let id = info
        .lines()
        .find_map(|line| line.strip_prefix("mnt_id:"))
        .map(str::trim);
    let table = fs::read("/proc/self/mountinfo")?;
    let table = String::from_utf8_lossy(&table);
    let line = table.lines().find(|line| line.split(' ').next() == id);
    let mut tags = line
        .unwrap_or_default()
        .split(' ')
        .skip(6)
        .take_while(|field| *field != "-");
    Ok(tags.any(|tag| tag.starts_with("shared:")))
}
