//! Reads and writes the config file.
use super::{Contexts, edit};
use crate::atomic_file::{AtomicFile, directory_of, follow_links};
use anyhow::{Context, Result, anyhow, bail};
use sampan_system::files;
use std::{
    fs::{File, TryLockError},
    io::{ErrorKind, Read, Write},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Maximum size of the config file. Bytes.
const MAX_FILE: u64 = 4 << 20;

/// Maximum number of values in it, after the expansion of aliases.
const MAX_NODES: usize = 250_000;

/// Longest wait for another writer. A lock that lasts longer is that of some other program, and is ignored.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(10);

impl Contexts {
    /// As [`Contexts::read`], and warns if other users can read the keys in the file.
    pub fn load(path: &Path) -> Result<Self> {
        if let Some(mode) = path.metadata().ok().as_ref().and_then(files::shared_mode) {
            let path = path.display();
            sampan_output::terminal::warn(&format!(
                "{path} contains keys and can be read by other users (mode {mode:o}): run `chmod 600 {path}`"
            ));
        }
        Self::read(path)
    }

    /// Reads the file; a missing file is like an empty one.
    ///
    /// # Errors
    /// If the file cannot be read or is malformed, with line and column.
    pub fn read(path: &Path) -> Result<Self> {
        Self::parse(&read_text(path)?).map_err(|why| invalid(path, &why))
    }

    fn parse(text: &str) -> Result<Self> {
        let options = sampan_yaml::options(text, sampan_manifests::manifest::MAX_BYTES, MAX_NODES);
        let parsed = serde_saphyr::from_multiple_with_options::<Self>(text, options);
        let mut documents = parsed.map_err(|error| anyhow!("{}", error.without_snippet()))?;
        if documents.len() > 1 {
            bail!("it has several documents: merge them, or move the later ones to other files");
        }
        let contexts = documents.pop().unwrap_or_default();
        if !matches!(contexts.kind.as_str(), "" | "Config") {
            bail!("its kind is {}, not Config", contexts.kind);
        }
        Ok(contexts)
    }

    /// Reads the file, and edits it if `change` succeeds and changes it. Other processes that do so wait meanwhile.
    pub fn update<T>(path: &Path, change: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let _lock = lock(&create_directory(path)?);
        let source = read_text(path)?;
        let before = Self::parse(&source).map_err(|why| invalid(path, &why))?;

        let mut after = before.clone();
        let result = change(&mut after)?;
        if after == before {
            return Ok(result);
        }

        let old = serde_json::to_value(&before)?;
        let new = serde_json::to_value(&after)?;
        // An edit may mean something else than intended, as within an anchor that another entry uses.
        let is_exact = |text: &String| Self::parse(text).is_ok_and(|read| read == after);
        let text = match edit::edited(&source, &old, &new).filter(is_exact) {
            Some(text) => text,
            None => {
                if before != Self::default() {
                    let path = path.display();
                    sampan_output::terminal::warn(&format!(
                        "{path} cannot be edited in place, so it is formatted anew: check values that have no quotes"
                    ));
                }
                edit::with_comments_of(&source, &after.to_text()?)
            }
        };

        let has_new_key = after
            .keys()
            .any(|key| !key.is_empty() && before.keys().all(|known| known != key));
        write(path, text.as_bytes(), !has_new_key)?;
        Ok(result)
    }

    fn keys(&self) -> impl Iterator<Item = &str> {
        self.users.iter().map(|known| known.user.client_key_data.as_str())
    }

    /// Replaces the file atomically, with mode 0600.
    pub fn save(&self, path: &Path) -> Result<()> {
        create_directory(path)?;
        write(path, self.to_text()?.as_bytes(), false)
    }

    /// Returns the text of a new file.
    pub fn to_text(&self) -> Result<String> {
        Ok(sampan_manifests::yaml::to_text(&serde_json::to_value(self)?)?)
    }
}

/// Reads a file; a missing one is empty.
fn read_text(path: &Path) -> Result<String> {
    let what = || format!("cannot read {}", path.display());
    let file = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(String::new()),
        file => file.with_context(what)?,
    };
    let mut bytes = Vec::new();
    if file.take(MAX_FILE + 1).read_to_end(&mut bytes).with_context(what)? as u64 > MAX_FILE {
        bail!(
            "{} is larger than {} MiB: use another file",
            path.display(),
            MAX_FILE >> 20
        );
    }
    let text = sampan_manifests::manifest::decode(&bytes).map_err(|error| invalid(path, &error))?;
    Ok(text.into_owned())
}

fn invalid(path: &Path, why: &dyn std::fmt::Display) -> anyhow::Error {
    anyhow!("{} is not a valid config file: {why}", path.display())
}

/// Replaces a file. It gets mode 0600, unless those who could read the old one may read this one.
fn write(path: &Path, bytes: &[u8], may_share: bool) -> Result<()> {
    let what = || format!("cannot write {}", path.display());
    let mut file = AtomicFile::begin(path, ".config-", true)?;
    file.file().write_all(bytes).with_context(what)?;
    if let Ok(old) = path.metadata() {
        let is_kept = may_share && files::keep_mode(file.file(), &old);
        if !is_kept && let Some(mode) = files::shared_mode(&old) {
            let path = path.display();
            sampan_output::terminal::warn(&format!(
                "{path} contains keys, so its mode is now 600 and not {mode:o}"
            ));
        }
    }
    file.keep()
}

/// Creates the directory of a file, and returns it.
fn create_directory(file: &Path) -> Result<PathBuf> {
    let dir = directory_of(&follow_links(file)?).to_owned();
    let created = sampan_atomic_file::private_dir(&dir);
    created.with_context(|| format!("cannot create {}", dir.display()))?;
    Ok(dir)
}

/// Locks the file's directory, since each write replaces the file itself. Some file systems have no such locks.
fn lock(dir: &Path) -> Option<File> {
    let dir = files::lock_of(dir).ok()?;
    let began = Instant::now();
    while matches!(dir.try_lock(), Err(TryLockError::WouldBlock)) && began.elapsed() < LOCK_TIMEOUT {
        std::thread::sleep(LOCK_RETRY_DELAY);
    }
    Some(dir)
}
