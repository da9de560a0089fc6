//! Gives the files of a volume to a pod's `fsGroup`. Other pods may change them meanwhile, so each file is opened once,
//! without following links, and changed through that descriptor.
use crate::claimed::is_backup;
use k8s_openapi::api::core::v1::Pod;
use rustix::{
    fs::{self, AtFlags, FileType, Gid, Mode, OFlags, ResolveFlags},
    io::Errno,
};
use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
    path::Path,
};

/// Limit of nested directories, since each level holds two descriptors.
const MAX_DEPTH: usize = 256;

#[derive(Clone, Copy, Debug)]
pub struct FsGroup {
    group: u32,
    /// `fsGroupChangePolicy: OnRootMismatch`
    trusts_root: bool,
}

impl FsGroup {
    pub fn of(pod: &Pod) -> Option<Self> {
        // The application runs, and may have given its files other modes.
        if is_backup(pod) {
            return None;
        }
        let context = pod.spec.as_ref()?.security_context.as_ref()?;
        Some(FsGroup {
            group: u32::try_from(context.fs_group?)
                .ok()
                .filter(|group| *group != u32::MAX)?,
            trusts_root: context.fs_group_change_policy.as_deref() == Some("OnRootMismatch"),
        })
    }

    pub fn apply(self, root: &Path) -> io::Result<()> {
        let root = fs::open(root, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        self.change(&root, 0)
            .map_err(|error| io::Error::other(format!("cannot apply fsGroup: {error}")))
    }

    /// Changes a directory after its content, so a root that matches means that all was changed.
    fn change(self, file: &OwnedFd, depth: usize) -> io::Result<()> {
        let stat = fs::fstat(file)?;
        let kind = FileType::from_raw_mode(stat.st_mode);
        let mode = stat.st_mode | if kind.is_dir() { 0o2770 } else { 0o660 };
        let matches = stat.st_gid == self.group && stat.st_mode == mode;
        if matches && self.trusts_root && depth == 0 {
            return Ok(());
        }

        if depth > MAX_DEPTH {
            return Err(io::Error::other(format!(
                "directories are nested more than {MAX_DEPTH} deep"
            )));
        }

        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        if kind.is_dir() {
            for entry in unless_refused(std::fs::read_dir(&path))?.into_iter().flatten() {
                let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                match fs::openat2(file, entry?.file_name(), flags, Mode::empty(), ResolveFlags::NO_XDEV) {
                    Err(Errno::NOENT | Errno::XDEV | Errno::ACCESS) => {}
                    child => self.change(&child?, depth + 1)?,
                }
            }
        }

        if !matches {
            let changed = fs::chownat(file, "", None, Some(Gid::from_raw(self.group)), AtFlags::EMPTY_PATH);
            unless_refused(changed.map_err(Into::into))?;
            if !kind.is_symlink() {
                unless_refused(fs::chmod(&path, Mode::from_raw_mode(mode)).map_err(Into::into))?;
            }
        }

        Ok(())
    }
}

/// A file server that squashes root refuses changes. As in Kubernetes, the pod then gets the files as they are.
fn unless_refused<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error)
            if matches!(
                Errno::from_io_error(&error),
                Some(Errno::PERM | Errno::ACCESS | Errno::NOTSUP)
            ) =>
        {
            tracing::debug!(%error, "cannot apply fsGroup to a file");
            Ok(None)
        }
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{MetadataExt, symlink};

    #[test]
    fn a_refused_change_is_no_error() {
        // Not even root may change the mode of this file.
        let group = rustix::process::getegid().as_raw();
        FsGroup {
            group,
            trusts_root: false,
        }
        .apply(Path::new("/proc/self/status"))
        .unwrap();
    }

    #[test]
    fn links_are_not_followed_and_a_matching_root_can_be_trusted() {
        let dir = tempfile::tempdir().unwrap();
        let (root, outside) = (dir.path().join("volume"), dir.path().join("outside"));
        let create = |path: &Path| drop(fs::open(path, OFlags::CREATE, Mode::RUSR).unwrap());
        let mode = |path: &Path| path.metadata().unwrap().mode() & 0o777;
        let group = rustix::process::getegid().as_raw();
        std::fs::create_dir(&root).unwrap();
        create(&outside);
        symlink(&outside, root.join("file")).unwrap();
        symlink("..", root.join("up")).unwrap();
        for (name, trusts_root, expected) in [("a", true, 0o660), ("b", true, 0o400), ("c", false, 0o660)] {
            create(&root.join(name));
            FsGroup { group, trusts_root }.apply(&root).unwrap();
            assert_eq!((mode(&root.join(name)), mode(&outside)), (expected, 0o400), "{name}");
        }
    }
}
