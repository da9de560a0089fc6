//! Atomic file writes: the data goes to a private temporary file, which is renamed once it is on disk.
use anyhow::{Context, Result, anyhow, bail};
use sampan_atomic_file::{Fsync, NamedTempFile, commit, commit_new};
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

/// Limit of a chain of symbolic links, as in Linux.
const MAX_LINKS: usize = 40;

/// A file that is being written. Dropping it removes the temporary file.
pub struct AtomicFile {
    temporary: NamedTempFile,
    dir: PathBuf,
    place: PathBuf,
    force: bool,
}

impl AtomicFile {
    /// Creates the temporary file, whose name has this prefix, in the directory of `place`. With `force`, an existing
    /// file is replaced in the end. A symbolic link stays, and the file that it leads to is written.
    ///
    /// # Errors
    /// If the file exists and `force` is not set, or the directory is not writable.
    pub fn begin(place: &Path, prefix: &str, force: bool) -> Result<Self> {
        if place.is_dir() {
            bail!("{} is a directory: specify a file in it", place.display());
        }
        let existing = place.metadata().ok();
        if existing.as_ref().is_some_and(|found| !found.is_file()) {
            bail!(
                "{} exists and is not a regular file: specify another name",
                place.display()
            );
        }
        if existing.is_some() && !force {
            return Err(taken(place));
        }
        let place = follow_links(place)?;
        let dir = directory_of(&place);
        let temporary = sampan_atomic_file::create_in(dir, prefix).with_context(|| cannot(dir))?;
        if let Some(old) = &existing {
            sampan_system::files::keep_owner(temporary.as_file(), old, dir);
        }
        Ok(AtomicFile {
            temporary,
            dir: dir.to_owned(),
            place,
            force,
        })
    }

    pub fn file(&mut self) -> &mut File {
        self.temporary.as_file_mut()
    }

    /// Error message for a failed write.
    pub fn cannot(&self) -> String {
        cannot(&self.dir)
    }

    /// Syncs the file to disk and renames it to its final name.
    ///
    /// # Errors
    /// If the file exists by now and `force` is not set, or the disk fails.
    pub fn keep(self) -> Result<()> {
        let rename = if self.force { commit } else { commit_new };
        match rename(self.temporary, &self.place, Fsync::FileAndDirectory) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(taken(&self.place)),
            kept => kept.map(drop).with_context(|| cannot(&self.dir)),
        }
    }
}

/// Returns the path that a chain of symbolic links leads to, even if no file is there yet.
pub(crate) fn follow_links(path: &Path) -> Result<PathBuf> {
    // The kernel refuses loops, and the links of strangers in directories such as /tmp.
    if let Some(error) = path
        .metadata()
        .err()
        .filter(|error| error.kind() != io::ErrorKind::NotFound)
    {
        return Err(error).with_context(|| format!("cannot write {}", path.display()));
    }
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        let Ok(target) = fs::read_link(&path) else { break };
        path = directory_of(&path).join(target);
    }
    Ok(path)
}

pub(crate) fn directory_of(path: &Path) -> &Path {
    path.parent()
        .filter(|dir| *dir != Path::new(""))
        .unwrap_or(Path::new("."))
}

fn cannot(dir: &Path) -> String {
    format!("cannot write in {}", dir.display())
}

fn taken(place: &Path) -> anyhow::Error {
    anyhow!(
        "{} already exists: choose another name, or overwrite it with --force",
        place.display()
    )
}
