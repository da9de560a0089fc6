//! Opens and creates the parent directories of entries, and removes files that an entry replaces. Follows no link out
//! of the layer.

use std::{
    ffi::{OsStr, OsString},
    os::{fd::OwnedFd, unix::ffi::OsStrExt},
};

use rustix::{
    fs::{
        AtFlags, FileType, Gid, Mode, OFlags, ResolveFlags, Stat, Uid, XattrFlags, fchmod, fchown, fsetxattr, fstat,
        mkdirat, openat2, readlinkat, statat, unlinkat,
    },
    io::Errno,
};

use super::{DIRECTORY, OPAQUE, Tree};
use crate::{
    error::{ImageError, Result},
    unpack::path::EntryPath,
};

/// Linux's limit of the symbolic links in a path.
const MAX_LINKS: usize = 40;

impl Tree {
    /// Returns the current directory.
    pub(super) fn parent(&self) -> &OwnedFd {
        self.last.as_ref().map_or(&self.root, |(_, dir)| dir)
    }

    pub(super) fn open_directory(&self, path: &EntryPath) -> Result<OwnedFd, Errno> {
        open_beneath(&self.root, path, DIRECTORY)
    }

    pub(super) fn stat(&self, name: &OsStr) -> Result<Stat, Errno> {
        statat(self.parent(), name, AtFlags::SYMLINK_NOFOLLOW)
    }

    /// Makes this the current directory. Creates it and its parents if they are missing.
    pub(super) fn enter(&mut self, path: &EntryPath) -> Result<()> {
        if self.last.as_ref().is_some_and(|(last, _)| last == path) {
            return Ok(());
        }
        let dir = match self.open_directory(path) {
            Ok(dir) => dir,
            Err(Errno::NOENT | Errno::NOTDIR) => {
                let real = self.without_links(path)?;
                self.make_implied(&real)?
            }
            Err(errno) => return Err(self.refused(path, errno)),
        };
        self.last = Some((path.clone(), dir));
        Ok(())
    }

    /// Resolves the symbolic links of a path, also those whose targets this layer does not have yet.
    pub(super) fn without_links(&self, path: &EntryPath) -> Result<EntryPath> {
        let mut rest: Vec<Vec<u8>> = path.components().iter().rev().cloned().collect();
        let mut done = Vec::<Vec<u8>>::new();
        let mut links = 0;
        while let Some(name) = rest.pop() {
            if name == b".." {
                done.pop();
            }
            if matches!(name.as_slice(), b"" | b"." | b"..") {
                continue;
            }
            let parent = self.open_directory(&EntryPath::parse(&done.join(&b'/'), self.max_depth)?);
            let Ok(target) = parent.and_then(|dir| readlinkat(&dir, name.as_slice(), Vec::new())) else {
                done.push(name);
                continue;
            };
            links += 1;
            if links > MAX_LINKS {
                return Err(self.refused(path, Errno::LOOP));
            }
            if target.as_bytes().starts_with(b"/") {
                done.clear();
            }
            rest.extend(target.as_bytes().rsplit(|byte| *byte == b'/').map(<[u8]>::to_vec));
        }
        EntryPath::parse(&done.join(&b'/'), self.max_depth)
    }

    pub(super) fn make_implied(&mut self, path: &EntryPath) -> Result<OwnedFd> {
        for depth in 1..=path.components().len() {
            let prefix = path.prefix(depth);
            match self.open_directory(&prefix) {
                Ok(_) => continue,
                Err(Errno::NOENT | Errno::NOTDIR) => {}
                Err(errno) => return Err(self.refused(&prefix, errno)),
            }
            let parent = path.prefix(depth - 1);
            let dir = self
                .open_directory(&parent)
                .map_err(|errno| self.refused(&parent, errno))?;
            self.last = Some((parent, dir));
            let name = OsStr::from_bytes(&path.components()[depth - 1]).to_owned();
            self.make_directory(&name, &prefix, false)?;
            self.note_implied(&prefix)?;
        }
        self.open_directory(path).map_err(|errno| self.refused(path, errno))
    }

    /// Creates a directory in the current one unless it exists. Only an entry of its own may replace another file.
    pub(super) fn make_directory(&mut self, name: &OsStr, path: &EntryPath, may_replace: bool) -> Result<()> {
        let make = |tree: &Self| mkdirat(tree.parent(), name, Mode::from_raw_mode(0o755));
        match make(self) {
            Ok(()) => return Ok(()),
            Err(Errno::EXIST) => {}
            Err(errno) => return Err(self.failed("making directory", path, errno)),
        }
        let found = self
            .stat(name)
            .map_err(|errno| self.failed("making directory", path, errno))?;
        if is_directory(&found) {
            return Ok(());
        }
        let hidden = is_whiteout(&found);
        if !hidden && !may_replace {
            let reason = "a parent directory of it is another type of file in this layer";
            return Err(ImageError::unsafe_entry(&path.join(), reason));
        }
        let replace = || {
            unlinkat(self.parent(), name, AtFlags::empty())?;
            make(self)?;
            if hidden {
                let dir = open_beneath(&self.root, path, DIRECTORY)?;
                fsetxattr(&dir, OPAQUE, b"y", XattrFlags::empty())?;
            }
            Ok(())
        };
        replace().map_err(|errno| self.failed("making directory", path, errno))
    }

    /// Enters the entry's directory, and returns its name there.
    pub(super) fn enter_parent(&mut self, path: &EntryPath) -> Result<OsString> {
        let Some((parent, name)) = path.split() else {
            return Err(ImageError::unsafe_entry(b"./", "it would replace the root directory"));
        };
        self.enter(&parent)?;
        Ok(OsStr::from_bytes(name).to_owned())
    }

    /// Enters the entry's directory and removes the file that it replaces.
    pub(super) fn clear(&mut self, path: &EntryPath) -> Result<OsString> {
        let name = self.enter_parent(path)?;
        let cleared = match self.stat(&name) {
            Err(Errno::NOENT) => return Ok(name),
            Err(errno) => Err(errno),
            Ok(found) if is_directory(&found) => unlinkat(self.parent(), &name, AtFlags::REMOVEDIR),
            Ok(_) => unlinkat(self.parent(), &name, AtFlags::empty()),
        };
        match cleared {
            Ok(()) => Ok(name),
            Err(Errno::NOTEMPTY) => Err(ImageError::unsafe_entry(
                &path.join(),
                "it would replace a directory that is not empty",
            )),
            Err(errno) => Err(self.failed("replacing", path, errno)),
        }
    }

    pub(super) fn note_implied(&mut self, path: &EntryPath) -> Result<()> {
        let found = self.open_directory(path).and_then(fstat);
        let found = found.map_err(|errno| self.refused(path, errno))?;
        self.implied.insert(found.st_ino, path.clone());
        Ok(())
    }

    /// Copies owner and mode from the layers below to a directory without an entry of its own, since it hides theirs.
    pub(super) fn copy_attributes_from_below(&self, inode: u64, path: &EntryPath, lowers: &[OwnedFd]) -> Result<()> {
        // A later entry may have replaced the directory.
        let is_same = |dir: &OwnedFd| fstat(dir).is_ok_and(|found| found.st_ino == inode);
        let dir = match self.open_directory(path) {
            Ok(dir) if is_same(&dir) => dir,
            Ok(_) | Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(()),
            Err(errno) => return Err(self.refused(path, errno)),
        };
        let below = lowers.iter().find_map(|lower| {
            let dir = open_beneath(lower, path, DIRECTORY | OFlags::NOFOLLOW).ok()?;
            fstat(&dir).ok()
        });
        let (mode, uid, gid) = below.map_or((0o755, 0, 0), |found| {
            (found.st_mode & 0o7777, found.st_uid, found.st_gid)
        });
        let set = || {
            fchown(&dir, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
            fchmod(&dir, Mode::from_raw_mode(mode))
        };
        set().map_err(|errno| self.failed("making directory", path, errno))
    }

    /// Explains why a parent directory cannot be entered.
    pub(super) fn refused(&self, path: &EntryPath, errno: Errno) -> ImageError {
        match errno {
            Errno::LOOP => ImageError::unsafe_entry(&path.join(), "a symbolic link in its path forms a loop"),
            Errno::NOENT | Errno::NOTDIR | Errno::EXIST => {
                ImageError::unsafe_entry(&path.join(), "part of its path is not a directory")
            }
            errno => self.failed("entering", path, errno),
        }
    }

    pub(super) fn failed(&self, action: &'static str, path: &EntryPath, errno: Errno) -> ImageError {
        if errno == Errno::PERM && !rustix::process::geteuid().is_root() {
            return ImageError::unsupported("unpacking a container image without root", "run the node as root");
        }
        ImageError::io(action, self.path.join(OsStr::from_bytes(&path.join())), errno)
    }
}

fn open_beneath(root: &OwnedFd, path: &EntryPath, flags: OFlags) -> Result<OwnedFd, Errno> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
    let path = path.join();
    let path: &[u8] = if path.is_empty() { b"." } else { &path };
    openat2(root, path, flags | OFlags::RDONLY, Mode::empty(), resolve)
}

pub(super) fn is_directory(found: &Stat) -> bool {
    FileType::from_raw_mode(found.st_mode) == FileType::Directory
}

pub(super) fn is_whiteout(found: &Stat) -> bool {
    FileType::from_raw_mode(found.st_mode) == FileType::CharacterDevice && found.st_rdev == 0
}
