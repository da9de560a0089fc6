//! A server's key for its log, its checkpoints and the cluster's keys, and the steps of its replacement.
//!
//! A key is in the key file before any file uses it, and leaves it only when none does. The files' headers show how far a
//! replacement has come, so it goes on after a crash.
use crate::keys::{
    error::{KeyError, io_error},
    files::{self, KeyFiles},
    key_file::{self, KEY_BYTES},
};
use sampan_replica::{CHECKPOINTS, DAMAGED, EncryptionKeys, KeyId, LOG};
use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The key file in the server's directory, unless another is named.
const DEFAULT_FILE: &str = "encryption.key";

/// The keys of a server's directory.
pub struct DiskKeys {
    dir: PathBuf,
    pub(crate) file: PathBuf,
    keys: EncryptionKeys,
    files: KeyFiles,
}

impl DiskKeys {
    /// Reads the keys of a locked directory. It creates a `named` file that is missing, and with `encrypts_new` the key of a
    /// directory without a state.
    ///
    /// # Errors
    /// If a file needs a key that is missing. Nothing has changed then.
    pub fn open(dir: &Path, named: Option<&Path>, encrypts_new: bool) -> Result<Self, KeyError> {
        let default = dir.join(DEFAULT_FILE);
        let file = named.unwrap_or(&default).to_owned();
        let mut secrets = key_file::read(&file)?;
        let exists = !secrets.is_empty();
        let ids = Vec::from_iter(secrets.iter().map(|secret| Some(KeyId::of(secret))));
        if named.is_some() {
            // The key may be moving out of the directory.
            secrets.extend(key_file::read(&default)?);
        }

        let mut files = state_files(dir)?;
        let is_new = files.is_empty();
        files.extend(files::NAMES.map(|name| dir.join(name)));
        for encrypted in &files {
            let is_missing = |id: &KeyId| secrets.iter().all(|secret| KeyId::of(secret) != *id);
            if let Some(id) = KeyId::of_file(encrypted).filter(is_missing) {
                return Err(KeyError::Missing {
                    encrypted: encrypted.clone(),
                    id,
                    path: file,
                    exists,
                });
            }
        }

        // A directory that was moved goes on with its file.
        let is_in_use = || files.iter().any(|one| ids.contains(&KeyId::of_file(one)));
        if named.is_some() && key_file::is_of_another(&file, dir) && !is_in_use() {
            return Err(KeyError::OfAnother(file));
        }

        let dir = dir.to_owned();
        let keys = EncryptionKeys::default();
        secrets.iter().rev().for_each(|secret| keys.push(secret));
        let files = KeyFiles::new(&dir, keys.clone());
        let disk = DiskKeys { dir, file, keys, files };

        if exists {
            disk.sync_key_file()?;
            if disk.file.metadata().is_ok_and(|meta| meta.mode() & 0o006 != 0) {
                tracing::warn!(path = %disk.file.display(), "the encryption key is open to all users: run `chmod o=` on it");
            }
        } else if named.is_some() || is_new && encrypts_new {
            disk.begin_new_key()?;
        }
        Ok(disk)
    }

    pub fn files(&self) -> &KeyFiles {
        &self.files
    }

    /// Returns the keys for the replica.
    pub fn in_use(&self) -> &EncryptionKeys {
        &self.keys
    }

    /// An editor, or a process that was killed, may have left the key only in the page cache.
    fn sync_key_file(&self) -> Result<(), KeyError> {
        for path in [&self.file, &self.file.with_file_name(".")] {
            // A directory may be closed to listing, and a read-only file system may have no sync.
            let synced = fs::File::open(path).map_or(Ok(()), |file| file.sync_all());
            let synced = sampan_atomic_file::ignoring(io::ErrorKind::ReadOnlyFilesystem, synced);
            sampan_atomic_file::ignoring(io::ErrorKind::InvalidInput, synced).map_err(io_error(path))?;
        }
        Ok(())
    }

    /// Encrypts new files with another key: the one that the operator has put first into the file, or else a random one.
    pub(crate) fn begin_new_key(&self) -> Result<(), KeyError> {
        let mut secrets = key_file::read(&self.file)?;
        if secrets.first().is_some_and(|first| !self.is_current(first)) {
            self.sync_key_file()?;
        } else if key_file::is_own(&self.file, &self.dir) {
            secrets.insert(0, rand::random::<[u8; KEY_BYTES]>().to_vec());
            key_file::write(&self.file, &self.dir, &secrets)?;
        } else {
            return Err(KeyError::NotOwn(self.file.clone()));
        }
        self.keys.push(&secrets[0]);
        Ok(())
    }

    fn is_current(&self, secret: &[u8]) -> bool {
        self.keys.current() == Some(KeyId::of(secret))
    }

    /// Returns whether the next start would not find the key in use.
    pub(crate) fn is_key_lost(&self) -> bool {
        let has_it = |secrets: Vec<Vec<u8>>| secrets.iter().any(|secret| self.is_current(secret));
        self.keys.current().is_some() && !key_file::read(&self.file).is_ok_and(has_it)
    }

    fn has_old_files(&self, dir: &Path) -> Result<bool, KeyError> {
        Ok(state_files(dir)?
            .iter()
            .any(|file| KeyId::of_file(file) != self.keys.current()))
    }

    /// Erases the earlier keys, unless the replica still has files without the current one. Returns whether it has none.
    /// Such files of a repair are removed if `removes_damaged`, and an error otherwise.
    pub(crate) fn complete(&self, removes_damaged: bool) -> Result<bool, KeyError> {
        if self.has_old_files(&self.dir)? {
            return Ok(false);
        }
        for kept in entries(&self.dir)? {
            let name = kept.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with(DAMAGED) && kept.is_dir() && self.has_old_files(&kept)? {
                if !removes_damaged {
                    return Err(KeyError::LeftByRepair(kept));
                }
                fs::remove_dir_all(&kept).map_err(io_error(&kept))?;
                tracing::warn!(path = %kept.display(), "removed the files of a repair, which lacked the current key");
            }
        }
        // A power failure must not bring back a file whose key is gone.
        for dir in [LOG, CHECKPOINTS, "."].map(|part| self.dir.join(part)) {
            sampan_atomic_file::sync_dir(&dir).map_err(io_error(&dir))?;
        }
        self.erase_earlier_keys()?;
        Ok(true)
    }

    /// The cluster's keys are the last files that may need them.
    fn erase_earlier_keys(&self) -> Result<(), KeyError> {
        let secrets = key_file::read(&self.file)?;
        if self.keys.current().is_some() && !secrets.iter().any(|secret| self.is_current(secret)) {
            return Err(KeyError::Gone(self.file.clone()));
        }
        self.files.rewrite().map_err(io_error(&self.dir))?;
        if !secrets.first().is_some_and(|first| self.is_current(first)) {
            return Ok(());
        }
        if secrets.len() > 1 && key_file::is_own(&self.file, &self.dir) {
            key_file::write(&self.file, &self.dir, &secrets[..1])?;
        }
        let default = self.dir.join(DEFAULT_FILE);
        let inode = |path: &Path| path.metadata().ok().map(|meta| (meta.dev(), meta.ino()));
        if inode(&default)
            .zip(inode(&self.file))
            .is_some_and(|(one, other)| one != other)
        {
            sampan_atomic_file::remove(&default).map_err(io_error(&default))?;
        }
        Ok(())
    }
}

impl KeyFiles {
    /// Reads the keys from the directory and from a `named` key file. It changes nothing, so the server may be running.
    ///
    /// # Errors
    /// If a key file cannot be read.
    pub fn open(dir: &Path, named: Option<&Path>) -> io::Result<Self> {
        let default = dir.join(DEFAULT_FILE);
        let keys = EncryptionKeys::default();
        for file in [default.as_path()].into_iter().chain(named) {
            let secrets = key_file::read(file).map_err(io::Error::other)?;
            secrets.iter().rev().for_each(|secret| keys.push(secret));
        }
        Ok(Self::new(dir, keys))
    }
}

/// Returns the segments and checkpoints below a directory, with those that are being written.
fn state_files(dir: &Path) -> Result<Vec<PathBuf>, KeyError> {
    let mut files = [entries(&dir.join(CHECKPOINTS))?, entries(&dir.join(LOG))?].concat();
    // The replica names its files by numbers, and never replaces others.
    files.retain(|file| u64::from_str_radix(&file.file_stem().unwrap_or_default().to_string_lossy(), 16).is_ok());
    Ok(files)
}

fn entries(dir: &Path) -> Result<Vec<PathBuf>, KeyError> {
    match fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.map_err(io_error(dir)),
    }
}
