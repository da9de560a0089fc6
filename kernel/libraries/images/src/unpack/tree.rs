//! Creates files for untrusted archive entries. Linux resolves every path with `RESOLVE_IN_ROOT`, so a link leads where
//! it does in the container and never out of the directory. The last component is never followed.

mod hard_links;
mod lookup;

use std::{
    collections::HashMap,
    ffi::OsStr,
    io::Read,
    os::{fd::OwnedFd, unix::ffi::OsStrExt},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{
        AtFlags, FileType, Mode, OFlags, XattrFlags, chmodat, chownat, fchmod, fchown, fsetxattr, fstat, futimens,
        makedev, mknodat, open, openat, symlinkat, syncfs, utimensat,
    },
    io::Errno,
};
use tar::EntryType;

use super::{entry::Attributes, path::EntryPath};
use crate::{
    error::{ImageError, Result},
    merged::OPAQUE,
};
pub(super) use hard_links::Allowance;
use hard_links::Copies;
use lookup::is_directory;

const DIRECTORY: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC);
/// Size in bytes of the buffer for content.
const CHUNK: usize = 128 << 10;

/// The directory into which a layer is unpacked.
pub(super) struct Tree {
    root: OwnedFd,
    path: PathBuf,
    /// The directories without an entry of their own, by inode. They get their attributes once the layers below are complete.
    implied: HashMap<u64, EntryPath>,
    /// Limit of the components of a path, also after its links were resolved.
    max_depth: usize,
    /// The directory of the last entry, since the next is often in the same one.
    last: Option<(EntryPath, OwnedFd)>,
    /// Times of directories, which are set after all entries were written.
    times: HashMap<Vec<u8>, Attributes>,
    buffer: Vec<u8>,
    copies: Copies,
}

impl Tree {
    pub(super) fn open(target: &Path, max_depth: usize) -> Result<Self> {
        let mut tree = Self {
            root: open_layer(target)?,
            path: target.to_owned(),
            implied: HashMap::new(),
            max_depth,
            last: None,
            times: HashMap::new(),
            buffer: vec![0; CHUNK],
            copies: Copies::default(),
        };
        tree.note_implied(&EntryPath::parse(b"", 0)?)?;
        Ok(tree)
    }

    /// Creates a directory, or sets the attributes of the layer's root.
    pub(super) fn directory(&mut self, path: &EntryPath, attributes: &Attributes) -> Result<()> {
        if let Some((parent, name)) = path.split() {
            let name = OsStr::from_bytes(name).to_owned();
            self.enter(&parent)?;
            self.make_directory(&name, path, true)?;
        }
        let dir = self.open_directory(path).map_err(|errno| self.refused(path, errno))?;
        let set = || {
            let (uid, gid) = attributes.owner();
            fchown(&dir, uid, gid)?;
            fchmod(&dir, Mode::from_raw_mode(attributes.mode))?;
            set_extended(&dir, attributes)?;
            fstat(&dir)
        };
        let found = set().map_err(|errno| self.failed("making directory", path, errno))?;
        self.implied.remove(&found.st_ino);
        self.times.insert(path.join(), attributes.clone());
        Ok(())
    }

    /// Creates a regular file. `spend` is called before each piece is written.
    pub(super) fn file(
        &mut self,
        path: &EntryPath,
        attributes: &Attributes,
        content: &mut dyn Read,
        spend: &mut dyn FnMut(u64) -> Result<()>,
    ) -> Result<()> {
        let name = self.enter_parent(path)?;
        let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let create = |tree: &Self| openat(tree.parent(), &name, flags, Mode::from_raw_mode(0o600));
        let mut made = create(self);
        if matches!(made, Err(Errno::EXIST)) {
            self.clear(path)?;
            made = create(self);
        }
        let file = made.map_err(|errno| self.failed("creating", path, errno))?;

        let mut buffer = std::mem::take(&mut self.buffer);
        loop {
            let count = content.read(&mut buffer);
            let count = count.map_err(|error| {
                ImageError::unsafe_entry(&path.join(), format!("its content cannot be read: {error}"))
            })?;
            if count == 0 {
                break;
            }
            spend(count as u64)?;
            write_all(&file, &buffer[..count]).map_err(|errno| self.failed("writing", path, errno))?;
        }
        self.buffer = buffer;

        set_attributes(&file, attributes).map_err(|errno| self.failed("setting attributes of", path, errno))
    }

    /// Creates a symbolic link. Its target is resolved in the container, not here.
    pub(super) fn symlink(&mut self, path: &EntryPath, target: &[u8], attributes: &Attributes) -> Result<()> {
        let name = self.clear(path)?;
        let parent = self.parent();
        let make = || {
            let (uid, gid) = attributes.owner();
            symlinkat(target, parent, &name)?;
            chownat(parent, &name, uid, gid, AtFlags::SYMLINK_NOFOLLOW)?;
            utimensat(parent, &name, &attributes.times(), AtFlags::SYMLINK_NOFOLLOW)
        };
        make().map_err(|errno| self.failed("linking", path, errno))
    }

    /// Creates a device or a pipe. Skips the device that overlayfs takes for a whiteout.
    pub(super) fn node(
        &mut self,
        path: &EntryPath,
        kind: EntryType,
        device: (u32, u32),
        attributes: &Attributes,
    ) -> Result<()> {
        let kind = match kind {
            EntryType::Char if device == (0, 0) => return Ok(()),
            EntryType::Char => FileType::CharacterDevice,
            EntryType::Block => FileType::BlockDevice,
            _ => FileType::Fifo,
        };

        let name = self.clear(path)?;
        let parent = self.parent();
        let make = || {
            let (uid, gid) = attributes.owner();
            mknodat(
                parent,
                &name,
                kind,
                Mode::from_raw_mode(0o600),
                makedev(device.0, device.1),
            )?;
            chownat(parent, &name, uid, gid, AtFlags::SYMLINK_NOFOLLOW)?;
            chmodat(parent, &name, Mode::from_raw_mode(attributes.mode), AtFlags::empty())?;
            utimensat(parent, &name, &attributes.times(), AtFlags::SYMLINK_NOFOLLOW)
        };
        make().map_err(|errno| self.failed("making node", path, errno))
    }

    /// Hides a path of the layers below. This layer's own files stay.
    pub(super) fn white_out(&mut self, path: &EntryPath) -> Result<()> {
        let Some((parent, name)) = path.split() else {
            return Ok(());
        };
        self.enter(&parent)?;
        let name = OsStr::from_bytes(name);
        match self.stat(name) {
            Ok(found) if is_directory(&found) => self.make_opaque(path),
            Ok(_) => Ok(()),
            Err(_) => {
                let made = mknodat(
                    self.parent(),
                    name,
                    FileType::CharacterDevice,
                    Mode::empty(),
                    makedev(0, 0),
                );
                made.map_err(|errno| self.failed("hiding", path, errno))
            }
        }
    }

    /// Hides a directory's content in the layers below.
    pub(super) fn make_opaque(&mut self, path: &EntryPath) -> Result<()> {
        self.enter(path)?;
        let set = fsetxattr(self.parent(), OPAQUE, b"y", XattrFlags::empty());
        set.map_err(|errno| self.failed("hiding what is below", path, errno))
    }

    /// Completes the hard links and the directories, and syncs the filesystem. `lowers` are the layers below, topmost first.
    pub(super) fn finish(mut self, lowers: &[PathBuf], allowance: Allowance) -> Result<()> {
        std::mem::take(&mut self.copies).fill(lowers, allowance)?;

        let lowers: Vec<_> = lowers.iter().map(|path| open_layer(path)).collect::<Result<_>>()?;
        for (inode, path) in &self.implied {
            self.copy_attributes_from_below(*inode, path, &lowers)?;
        }
        for (path, attributes) in &self.times {
            let path = EntryPath::parse(path, usize::MAX)?;
            // A later entry may have replaced the directory.
            if let Ok(dir) = self.open_directory(&path) {
                futimens(&dir, &attributes.times())
                    .map_err(|errno| self.failed("setting the time of", &path, errno))?;
            }
        }
        syncfs(&self.root).map_err(|errno| ImageError::io("syncing", &self.path, errno))
    }
}

fn open_layer(path: &Path) -> Result<OwnedFd> {
    open(path, DIRECTORY | OFlags::RDONLY, Mode::empty()).map_err(|error| ImageError::io("opening", path, error))
}

fn set_attributes(file: &OwnedFd, attributes: &Attributes) -> Result<(), Errno> {
    // Changing the owner clears the setuid bit and capabilities, so these are set afterwards.
    let (uid, gid) = attributes.owner();
    fchown(file, uid, gid)?;
    fchmod(file, Mode::from_raw_mode(attributes.mode))?;
    set_extended(file, attributes)?;
    futimens(file, &attributes.times())
}

fn set_extended(file: &OwnedFd, attributes: &Attributes) -> Result<(), Errno> {
    for (name, value) in &attributes.extended {
        match fsetxattr(file, name.as_str(), value, XattrFlags::empty()) {
            // Some filesystems have no user attributes. Capabilities, however, must not be lost.
            Err(Errno::NOTSUP) if name.starts_with("user.") => {}
            result => result?,
        }
    }
    Ok(())
}

fn write_all(file: &OwnedFd, mut bytes: &[u8]) -> Result<(), Errno> {
    while !bytes.is_empty() {
        match rustix::io::write(file, bytes) {
            Err(Errno::INTR) => {}
            result => bytes = &bytes[result?..],
        }
    }
    Ok(())
}
