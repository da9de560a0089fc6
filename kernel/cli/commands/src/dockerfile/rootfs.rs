//! The root filesystem of a stage. Links are resolved within it, never on this machine.
use crate::pattern::{self, Pattern};
use sampan_images::{FileEntry, FileKind, Files, files_below};
use sampan_manifests::build_error::{Result, refuse};
use std::{
    collections::BTreeSet,
    ffi::OsString,
    path::{Component, Path, PathBuf},
};

/// Linux's limit of links that are followed for a path.
const MAX_LINKS: usize = 40;

/// The files of a stage.
#[derive(Clone, Debug, Default)]
pub struct Rootfs {
    pub files: Files,
    /// The paths that this stage has added or replaced on top of its base image.
    changed: BTreeSet<PathBuf>,
}

/// Where a copy goes.
#[derive(Debug)]
pub struct Destination {
    pub path: PathBuf,
    /// It was written with a slash at its end: files go into it.
    pub is_directory: bool,
}

/// Attributes that copied files get in place of their own.
#[derive(Clone, Copy, Debug, Default)]
pub struct NewAttributes {
    pub owner: Option<(u32, u32)>,
    pub mode: Option<u32>,
}

impl NewAttributes {
    fn apply(self, entry: &FileEntry) -> FileEntry {
        let mut entry = entry.clone();
        if let Some((uid, gid)) = self.owner {
            entry.uid = uid;
            entry.gid = gid;
        }
        // Linux ignores the mode of links.
        if let Some(mode) = self.mode
            && !matches!(entry.kind, FileKind::Symlink(_))
        {
            entry.mode = mode;
        }
        entry
    }
}

/// Returns a path relative to the root. A relative one begins in `directory`. `..` does not lead out of the root.
pub fn clean(directory: &str, path: &str) -> PathBuf {
    let directory = if path.starts_with('/') { "" } else { directory };
    let mut clean = PathBuf::new();
    for name in Path::new(directory).components().chain(Path::new(path).components()) {
        match name {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => {
                clean.pop();
            }
            _ => {}
        }
    }
    clean
}

/// Follows all links in a path, with `/` as the root of these files. The path need not exist.
///
/// # Errors
/// If the links form a loop.
pub fn resolve(files: &Files, path: &Path) -> Result<PathBuf> {
    let names = |path: &Path| -> Vec<OsString> {
        let names = path.components().filter_map(|name| match name {
            Component::Normal(_) | Component::ParentDir => Some(name.as_os_str().to_owned()),
            _ => None,
        });
        names.rev().collect()
    };

    let mut resolved = PathBuf::new();
    let mut links = 0;
    // A stack of the remaining names, with the next one on top.
    let mut left = names(path);
    while let Some(name) = left.pop() {
        if name == ".." {
            resolved.pop();
            continue;
        }

        resolved.push(name);
        if let Some(FileKind::Symlink(target)) = files.get(&resolved).map(|entry| &entry.kind) {
            links += 1;
            if links > MAX_LINKS {
                refuse!(Invalid, "/{} has more than {MAX_LINKS} links", path.display());
            }
            left.extend(names(target));
            if target.is_absolute() {
                resolved.clear();
            } else {
                resolved.pop();
            }
        }
    }
    Ok(resolved)
}

/// Reports whether a path, without links, is a directory.
pub fn is_directory(files: &Files, path: &Path) -> bool {
    path.as_os_str().is_empty() || files.get(path).is_some_and(FileEntry::is_directory)
}

/// Returns the files that a source of `COPY` means: one path, or all that match a pattern.
pub fn find(files: &Files, source: &str) -> Result<Vec<PathBuf>> {
    let path = clean("", source);
    if !pattern::is_pattern(source) {
        return Ok(vec![path]);
    }
    let names: Vec<_> = path.iter().map(|name| name.to_string_lossy()).collect();
    let first = names.iter().position(|name| pattern::is_pattern(name));
    let (before, from) = names.split_at(first.unwrap_or(names.len()));
    let directory = resolve(files, &before.iter().map(|name| &**name).collect::<PathBuf>())?;
    let pattern = Pattern::parse(&from.join("/"), false)?;
    let matches = |path: &Path| {
        let rest = path.strip_prefix(&directory);
        rest.is_ok_and(|rest| pattern.matches(rest))
    };
    let below = files_below(files, &directory).map(|(path, _)| path);
    Ok(below.filter(|path| matches(path)).cloned().collect())
}

impl Rootfs {
    /// Creates the root filesystem of an image that another one is built on.
    pub fn new(files: Files) -> Self {
        Self {
            files,
            changed: BTreeSet::new(),
        }
    }

    /// Copies a file, or the content of a directory, as `COPY` does.
    ///
    /// # Errors
    /// If the source is missing, or a directory and another file would take each other's place.
    pub fn copy(&mut self, from: &Files, source: &Path, to: &Destination, attributes: NewAttributes) -> Result<()> {
        let found = resolve(from, source)?;
        let owner = attributes.owner.unwrap_or_default();
        if is_directory(from, &found) {
            let target = self.make_directory(&to.path, owner)?;
            for (path, entry) in files_below(from, &found) {
                let rest = path.strip_prefix(&found).unwrap_or(path);
                self.put(target.join(rest), attributes.apply(entry))?;
            }
            return Ok(());
        }

        let Some(entry) = from.get(&found) else {
            if found != source {
                refuse!(
                    Invalid,
                    "it leads to /{}, which does not exist there: links are not followed out of it",
                    found.display()
                );
            }
            refuse!(Invalid, "it does not exist");
        };

        let mut target = resolve(&self.files, &to.path)?;
        if to.is_directory || is_directory(&self.files, &target) {
            target.push(source.file_name().unwrap_or_default());
        }
        if let Some(parent) = target.parent() {
            self.make_directory(parent, owner)?;
        }
        self.put(target, attributes.apply(entry))
    }

    /// Adds the entries of an archive below a directory, as `ADD` does.
    ///
    /// # Errors
    /// If a directory and another file would take each other's place.
    pub fn unpack(
        &mut self,
        entries: Vec<(PathBuf, FileEntry)>,
        directory: &Path,
        attributes: NewAttributes,
    ) -> Result<()> {
        let owner = attributes.owner.unwrap_or_default();
        let directory = self.make_directory(directory, owner)?;
        for (path, entry) in entries {
            let parent = directory.join(path.parent().unwrap_or(Path::new("")));
            let parent = self.make_directory(&parent, owner)?;
            self.put(
                parent.join(path.file_name().unwrap_or_default()),
                attributes.apply(&entry),
            )?;
        }
        Ok(())
    }

    /// Creates a directory and those above it where they are missing. Returns its path without links.
    ///
    /// # Errors
    /// If one of them is another type of file.
    pub fn make_directory(&mut self, path: &Path, (uid, gid): (u32, u32)) -> Result<PathBuf> {
        let path = resolve(&self.files, path)?;
        let missing = path.ancestors().take_while(|path| !is_directory(&self.files, path));
        let missing: Vec<PathBuf> = missing.map(Path::to_owned).collect();
        for directory in missing.into_iter().rev() {
            let entry = FileEntry {
                uid,
                gid,
                ..FileEntry::new(FileKind::Directory, 0o755)
            };
            self.put(directory, entry)?;
        }
        Ok(path)
    }

    fn put(&mut self, path: PathBuf, entry: FileEntry) -> Result<()> {
        let old = self.files.get(&path).map(|old| &old.kind);
        match (old, entry.is_directory()) {
            (Some(FileKind::Symlink(target)), true) => refuse!(
                Invalid,
                "/{} is a link to {} in the image, not a directory: copy into that one",
                path.display(),
                target.display()
            ),
            (Some(FileKind::Directory), false) => {
                refuse!(Invalid, "/{} is a directory in the image, not a file", path.display())
            }
            (Some(FileKind::Regular(_) | FileKind::Device { .. }), true) => {
                refuse!(Invalid, "/{} is a file in the image, not a directory", path.display())
            }
            _ => {}
        }
        self.changed.insert(path.clone());
        self.files.insert(path, entry);
        Ok(())
    }

    /// Returns the files for a layer on top of the image below. The directories above them are among these, because
    /// some tools give a directory new attributes if a layer does not have it.
    pub fn layer(&self) -> Files {
        let mut layer = Files::new();
        for path in self.changed.iter().flat_map(|path| path.ancestors()) {
            if !layer.contains_key(path)
                && let Some(entry) = self.files.get(path)
            {
                layer.insert(path.to_owned(), entry.clone());
            }
        }
        layer
    }
}

#[cfg(test)]
mod tests;
