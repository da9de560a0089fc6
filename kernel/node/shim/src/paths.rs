//! Resolves paths within a container's root filesystem, where an image or another container may have placed malicious
//! links.
use crate::{
    error::{ErrorContext, SetupError},
    sys,
};
use rustix::{
    fd::{AsFd, BorrowedFd, OwnedFd},
    fs::{CWD, Mode, OFlags, ResolveFlags, mkdirat, openat, openat2, readlinkat},
    io::Errno,
    mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree},
};
use std::path::Path;

/// Most links in one path, as in Linux.
const MAX_LINKS: usize = 40;

/// Kind of file at the end of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A directory.
    Directory,
    /// Any other kind of file.
    File,
}

/// A container's root directory. The kernel resolves every path as if this were `/`, so no link leads outside.
pub struct Root(OwnedFd);

impl Root {
    pub fn open(path: &Path) -> Result<Root, SetupError> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let opened = openat(CWD, path, flags, Mode::empty());
        opened
            .map(Root)
            .doing(|| format!("cannot open the root filesystem {}", path.display()))
    }

    /// Opens a path, following links within the root.
    pub fn find(&self, path: &str) -> Result<OwnedFd, Errno> {
        self.resolve(path, ResolveFlags::empty())
    }

    /// Opens a path, and fails if it contains a link.
    pub fn find_plain(&self, path: &str) -> Result<OwnedFd, Errno> {
        self.resolve(path, ResolveFlags::NO_SYMLINKS)
    }

    fn resolve(&self, path: &str, more: ResolveFlags) -> Result<OwnedFd, Errno> {
        let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS | more;
        let path = if path.is_empty() { "." } else { path };
        // The kernel returns EAGAIN if something was renamed concurrently.
        for _ in 0..32 {
            match openat2(&self.0, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty(), resolve) {
                Err(Errno::AGAIN) => {}
                done => return done,
            }
        }
        Err(Errno::AGAIN)
    }

    /// Opens a path, and creates it with its parents if it does not exist. A dangling link gets its target created.
    pub fn make(&self, path: &str, leaf: FileKind) -> Result<OwnedFd, SetupError> {
        let what = || format!("cannot make {path} in the root filesystem");
        match self.find(path) {
            Err(Errno::NOENT) => {}
            found => return found.doing(what),
        }
        self.make_missing(path, leaf).doing(what)
    }

    fn make_missing(&self, path: &str, leaf: FileKind) -> Result<OwnedFd, Errno> {
        let reversed = |path: &str| -> Vec<String> {
            let names = path.rsplit('/').filter(|name| !matches!(*name, "" | "."));
            names.map(str::to_owned).collect()
        };

        let mut walked = String::new();
        let mut left = reversed(path);
        let mut links = 0;
        while let Some(name) = left.pop() {
            let next = format!("{walked}/{name}");
            if matches!(self.find(&next), Err(Errno::NOENT)) {
                let parent = self.find(&walked)?;
                if let Ok(target) = readlinkat(&parent, &name, Vec::new()) {
                    links += 1;
                    if links > MAX_LINKS {
                        return Err(Errno::LOOP);
                    }

                    let target = target.to_str().map_err(|_| Errno::ILSEQ)?;
                    if target.starts_with('/') {
                        walked.clear();
                    }
                    left.extend(reversed(target));
                    continue;
                }
                create(parent.as_fd(), &name, !left.is_empty() || leaf == FileKind::Directory)?;
            }
            walked = next;
        }

        self.find(&walked)
    }

    /// Opens a mount point of the runtime, such as `/proc`, and creates it if missing. Fails if the image has a link
    /// there.
    pub fn open_mount_point(&self, path: &str) -> Result<OwnedFd, SetupError> {
        match self.find_plain(path) {
            Err(Errno::NOENT) => self.make(path, FileKind::Directory),
            Err(Errno::LOOP) => Err(SetupError(format!(
                "{path} in the root filesystem is a symbolic link: expected a directory"
            ))),
            found => found.doing(|| format!("cannot open {path} in the root filesystem")),
        }
    }

    pub fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Creates a directory or an empty file, and opens it.
pub fn create(parent: BorrowedFd<'_>, name: &str, directory: bool) -> Result<OwnedFd, Errno> {
    let open = |flags| {
        openat(
            parent,
            name,
            flags | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            Mode::from_raw_mode(0o644),
        )
    };
    if directory {
        match mkdirat(parent, name, Mode::from_raw_mode(0o755)) {
            Ok(()) | Err(Errno::EXIST) => open(OFlags::PATH | OFlags::DIRECTORY),
            Err(error) => Err(error),
        }
    } else {
        open(OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY)
    }
}

/// Attaches a detached mount to `place`.
pub fn attach(mount: &OwnedFd, place: BorrowedFd<'_>) -> Result<(), Errno> {
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    move_mount(mount, "", place, "", flags)
}

/// Returns a detached bind mount of a path on the node, or of the descriptor `base` if the path is empty.
pub fn clone_tree(base: BorrowedFd<'_>, path: &Path, recursive: bool) -> Result<OwnedFd, Errno> {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_EMPTY_PATH;
    if recursive {
        flags |= OpenTreeFlags::AT_RECURSIVE;
    }
    open_tree(base, path, flags)
}

/// Makes a file or directory read-only in place, by a read-only bind mount over itself.
pub fn seal(place: &OwnedFd) -> Result<(), Errno> {
    let tree = clone_tree(place.as_fd(), Path::new(""), true)?;
    sys::set_mount_attributes(tree.as_fd(), libc::MOUNT_ATTR_RDONLY, true)?;
    attach(&tree, place.as_fd())
}
