//! Atomic file writes: the data goes to a private temporary file, which is renamed once it is on disk.
use anyhow::{Context, Result, anyhow, bail};
use sampan_atomic_file::{Fsync, NamedTempFile, commit, commit_new};
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

/// A file that is being written. Dropping it removes the temporary file.
pub struct AtomicFile {
    temporary: NamedTempFile,
    dir: PathBuf,
    place: PathBuf,
    force: bool,
}

impl AtomicFile {
    /// Creates the temporary file, whose name has this prefix, in the directory of `place`. With `force`, an existing
    /// file is replaced in the end.
    ///
    /// # Errors
    /// If the file exists and `force` is not set, or the directory is not writable.
    pub fn begin(place: &Path, prefix: &str, force: bool) -> Result<Self> {
        if place.is_dir() {
            bail!("{} is a directory: specify a file in it", place.display());
        }
        if place.exists() && !force {
            return Err(taken(place));
        }
        let dir = match place.parent() {
            Some(dir) if dir != Path::new("") => dir,
            _ => Path::new("."),
        };
        let temporary = sampan_atomic_file::create_in(dir, prefix);
        Ok(AtomicFile {
            temporary: temporary.with_context(|| cannot(dir))?,
            dir: dir.to_owned(),
            place: place.to_owned(),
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

fn cannot(dir: &Path) -> String {
    format!("cannot write in {}", dir.display())
}

fn taken(place: &Path) -> anyhow::Error {
    anyhow!(
        "{} already exists: choose another name, or overwrite it with --force",
        place.display()
    )
}
