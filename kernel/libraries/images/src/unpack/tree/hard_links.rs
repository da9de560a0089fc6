//! Creates hard links. A link to a file of a layer below gets a copy of that file, since other images share the layer.
//!
//! The layers below are not complete while this one is written. So such a link first leads to an empty file, which later entries
//! can link to or replace like any other, and [`Tree::finish`] fills.

use std::{
    collections::HashMap,
    ffi::OsStr,
    fs::{File, Metadata},
    io::{self, Read},
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{AtFlags, CWD, fgetxattr, flistxattr, linkat, statat},
    io::Errno,
};
use tempfile::TempDir;

use super::{Tree, lookup::is_whiteout, set_attributes};
use crate::{
    error::{ImageError, Result},
    merged,
    reserve::Meter,
    unpack::{
        ExtendedAttributes,
        entry::{Attributes, MAX_ATTRIBUTES},
        keeps_attribute,
        path::EntryPath,
    },
};

/// Limit of the files below that a layer links to. Their paths stay in memory.
const MAX_COPIES: usize = 10_000;

/// The files that stand for those of the layers below.
#[derive(Default)]
pub(super) struct Copies {
    /// Holds a name of each copy, beside the layer, where no entry reaches it.
    directory: Option<TempDir>,
    /// By the path of the original in the image.
    by_target: HashMap<Vec<u8>, PendingCopy>,
}

struct PendingCopy {
    file: PathBuf,
    /// The first entry that links to it, for errors.
    link: Vec<u8>,
}

/// What the entries have left of a layer's limits.
pub(in crate::unpack) struct Allowance {
    pub(in crate::unpack) bytes: u64,
    pub(in crate::unpack) meter: Meter,
}

impl Tree {
    /// Creates a hard link to a file of this layer, or of one below.
    pub(in crate::unpack) fn hard_link(&mut self, path: &EntryPath, target: &[u8]) -> Result<()> {
        let refuse = |reason: &str| refusal(&path.join(), target, reason);
        let clean = EntryPath::parse_target(target).map_err(|_| refuse("which leads out of the layer"))?;
        let Some((target_parent, target_name)) = clean.split() else {
            return Err(refuse("which is the root directory"));
        };
        if clean == *path {
            return Err(refuse("which is itself"));
        }

        let has_target =
            |dir: &_| statat(dir, target_name, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|it| !is_whiteout(&it));
        let target_dir = match self.open_directory(&target_parent) {
            Err(Errno::LOOP) => return Err(refuse("whose path has a loop of symbolic links")),
            Err(Errno::NOENT | Errno::NOTDIR) => None,
            Err(errno) => return Err(self.failed("linking", path, errno)),
            Ok(dir) => Some(dir).filter(has_target),
        };

        let linked = if let Some(dir) = target_dir {
            let name = self.clear(path)?;
            linkat(&dir, target_name, self.parent(), &name, AtFlags::empty())
        } else {
            let directory = self.without_links(&target_parent)?.join();
            let copy = self.copy_of([&directory, b"/".as_slice(), target_name].concat(), path)?;
            let name = self.clear(path)?;
            linkat(CWD, &copy, self.parent(), &name, AtFlags::empty())
        };
        linked.map_err(|errno| match errno {
            Errno::PERM => refuse("which is a directory"),
            errno => self.failed("linking", path, errno),
        })
    }

    /// Returns the file that stands for a path of the layers below.
    fn copy_of(&mut self, target: Vec<u8>, link: &EntryPath) -> Result<PathBuf> {
        let Copies { directory, by_target } = &mut self.copies;
        if let Some(copy) = by_target.get(&target) {
            return Ok(copy.file.clone());
        }
        if by_target.len() == MAX_COPIES {
            let limit = format!("{MAX_COPIES} files");
            return Err(ImageError::too_large(
                "what a layer links to in the layers below",
                limit,
            ));
        }

        let beside = self.path.parent().unwrap_or(&self.path);
        let failed = |error| ImageError::io("creating a file in", beside, error);
        let directory = match directory {
            Some(directory) => directory,
            None => directory.insert(tempfile::tempdir_in(beside).map_err(failed)?),
        };
        let file = directory.path().join(by_target.len().to_string());
        File::create_new(&file).map_err(failed)?;

        let copy = PendingCopy {
            file: file.clone(),
            link: link.join(),
        };
        by_target.insert(target, copy);
        Ok(file)
    }
}

impl Copies {
    /// Gives each copy the content and the attributes of its original. `lowers` are the layers below, topmost first.
    pub(super) fn fill(self, lowers: &[PathBuf], mut allowance: Allowance) -> Result<()> {
        for (target, copy) in &self.by_target {
            let refuse = |reason: &str| refusal(&copy.link, target, reason);
            let found = merged::find_unfollowed(lowers, Path::new(OsStr::from_bytes(target)));
            let found = found.map_err(|error| refuse(&format!("in a layer below: {error}")))?;
            let found = found.ok_or_else(|| refuse("which the image does not have"))?;

            let original = found.open()?;
            let metadata = original.metadata();
            let metadata = metadata.map_err(|error| ImageError::io("reading", found.full_path(), error))?;
            let left = allowance.bytes.checked_sub(metadata.len());
            allowance.bytes = left.ok_or_else(|| refuse("whose copy would make the unpacked layer too large"))?;
            allowance.meter.spend(metadata.len())?;

            let written = write_copy(&original, &metadata, &copy.file);
            written.map_err(|error| ImageError::io("copying", found.full_path(), error))?;
        }
        Ok(())
    }
}

fn write_copy(original: &File, metadata: &Metadata, path: &Path) -> io::Result<()> {
    let mut copy = File::options().write(true).open(path)?;
    io::copy(&mut original.take(metadata.len()), &mut copy)?;

    let attributes = Attributes {
        mode: metadata.mode() & 0o7777,
        uid: metadata.uid(),
        gid: metadata.gid(),
        mtime: (metadata.mtime(), u32::try_from(metadata.mtime_nsec()).unwrap_or(0)),
        extended: extended_attributes(original)?,
    };
    Ok(set_attributes(&copy.into(), &attributes)?)
}

fn extended_attributes(file: &File) -> Result<ExtendedAttributes, Errno> {
    let mut buffer = vec![0; MAX_ATTRIBUTES];
    let length = match flistxattr(file, &mut buffer[..]) {
        Err(Errno::NOTSUP) => 0,
        listed => listed?,
    };
    let names = String::from_utf8_lossy(&buffer[..length]).into_owned();

    let mut found = ExtendedAttributes::new();
    for name in names.split('\0').filter(|name| keeps_attribute(name)) {
        let length = fgetxattr(file, name, &mut buffer[..])?;
        found.insert(name.to_owned(), buffer[..length].to_vec());
    }
    Ok(found)
}

fn refusal(link: &[u8], target: &[u8], reason: &str) -> ImageError {
    let shown = String::from_utf8_lossy(&target[..target.len().min(256)]);
    ImageError::unsafe_entry(link, format!("a hard link to {shown:?}, {reason}"))
}
