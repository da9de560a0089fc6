//! Reads and writes the config file.
use super::Contexts;
use crate::atomic_file::{AtomicFile, directory_of, follow_links};
use anyhow::{Context, Result, anyhow, bail};
use serde_saphyr::granit_parser::{Event, Parser};
use std::{
    fs::{DirBuilder, File, TryLockError},
    io::{ErrorKind, Read, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt},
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
        let mode = path.metadata().map_or(0, |file| file.mode() & 0o777);
        if mode & 0o077 != 0 {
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
        let what = || format!("cannot read {}", path.display());
        let invalid = |why: String| anyhow!("{} is not a valid config file: {why}", path.display());
        let file = match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Contexts::default()),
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
        let text = sampan_manifests::manifest::decode(bytes).map_err(|error| invalid(error.to_string()))?;
        let options = sampan_gateway::yaml::options(&text, sampan_manifests::manifest::MAX_BYTES, MAX_NODES);
        let parsed = serde_saphyr::from_str_with_options::<Option<Self>>(&text, options);
        let parsed = parsed.map_err(|error| invalid(error.without_snippet().to_string()))?;
        let mut contexts = parsed.unwrap_or_default();
        if !matches!(contexts.kind.as_str(), "" | "Config") {
            return Err(invalid(format!("its kind is {}, not Config", contexts.kind)));
        }
        if text.contains('#') {
            contexts.comments = comments(&text);
        }
        Ok(contexts)
    }

    /// Reads the file, and writes it if `change` succeeds and changes it. Other processes that do so wait meanwhile.
    pub fn update<T>(path: &Path, change: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let _lock = lock(&create_directory(path)?);
        let before = Self::read(path)?;
        let mut contexts = before.clone();
        let result = change(&mut contexts)?;
        if contexts != before {
            contexts.save(path)?;
        }
        Ok(result)
    }

    /// Writes the file atomically, with mode 0600.
    pub fn save(&self, path: &Path) -> Result<()> {
        create_directory(path)?;
        let mut file = AtomicFile::begin(path, ".config-", true)?;
        let written = file.file().write_all(self.to_text()?.as_bytes());
        written.with_context(|| format!("cannot write {}", path.display()))?;
        file.keep()
    }

    /// Returns the text of the file.
    pub fn to_text(&self) -> Result<String> {
        let fields = sampan_manifests::yaml::to_text(&serde_json::to_value(self)?)?;
        Ok(format!("{}{fields}", self.comments))
    }
}

/// Returns the comments in YAML, each as a line.
fn comments(text: &str) -> String {
    let events = Parser::new_from_str(text.trim_start_matches('\u{FEFF}')).map_while(Result::ok);
    let lines = events.filter_map(|(event, _)| match event {
        Event::Comment(comment, _) => Some(format!("#{comment}\n")),
        _ => None,
    });
    lines.collect()
}

/// Creates the directory of a file, and returns it.
fn create_directory(file: &Path) -> Result<PathBuf> {
    let dir = directory_of(&follow_links(file)?).to_owned();
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&dir);
    created.with_context(|| format!("cannot create {}", dir.display()))?;
    Ok(dir)
}

/// Locks the file's directory, since each write replaces the file itself. Some file systems have no such locks.
fn lock(dir: &Path) -> Option<File> {
    let (dir, began) = (File::open(dir).ok()?, Instant::now());
    while matches!(dir.try_lock(), Err(TryLockError::WouldBlock)) && began.elapsed() < LOCK_TIMEOUT {
        std::thread::sleep(LOCK_RETRY_DELAY);
    }
    Some(dir)
}
