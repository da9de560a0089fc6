//! Waits until a file of the project changes. It compares times and sizes, which works on every system and on shared folders.
use anyhow::{Context, Result};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

const INTERVAL: Duration = Duration::from_millis(50);

/// In a large project, the pause is this many times as long as a scan.
const PAUSE_FACTOR: u32 = 20;

/// What builds, editors and package managers write.
const IGNORED_NAMES: [&str; 7] = [
    "target",
    "vendor",
    "bindings",
    "node_modules",
    "__pycache__",
    "package-lock.json",
    "Cargo.lock",
];
const IGNORED_ENDINGS: [&str; 8] = [".wasm", ".log", ".out", ".swp", ".swx", ".tmp", "~", "#"];

type Files = BTreeMap<PathBuf, (Option<SystemTime>, u64)>;

pub struct Saves {
    root: PathBuf,
    /// The files that this command's output goes to.
    own: Vec<PathBuf>,
    known: Files,
}

impl Saves {
    pub fn new() -> Result<Self> {
        Saves::of(&fs::canonicalize(".").context("cannot read this folder")?)
    }

    fn of(root: &Path) -> Result<Self> {
        let own = ["/dev/stdout", "/dev/stderr"]
            .into_iter()
            .flat_map(fs::canonicalize)
            .collect();
        let mut saves = Saves {
            root: root.to_owned(),
            own,
            known: Files::new(),
        };
        saves.known = saves.scan()?;
        Ok(saves)
    }

    /// Returns the name of a file that has changed since the last call, once all files are at rest.
    pub async fn next(&mut self) -> Result<String> {
        let mut changed = None;
        loop {
            let began = Instant::now();
            let now = self.scan()?;
            let differs = |path: &&PathBuf| now.get(*path) != self.known.get(*path);
            match (now.keys().chain(self.known.keys()).find(differs), &changed) {
                (Some(path), _) => changed = Some(path.strip_prefix(&self.root).unwrap_or(path).display().to_string()),
                (None, Some(name)) => return Ok(name.clone()),
                (None, None) => {}
            }
            self.known = now;
            tokio::time::sleep(INTERVAL.max(began.elapsed() * PAUSE_FACTOR)).await;
        }
    }

    fn scan(&self) -> Result<Files> {
        let gone = || {
            format!(
                "cannot read {}: if it was moved, start the command there",
                self.root.display()
            )
        };
        let mut files = Files::new();
        let mut open = vec![fs::read_dir(&self.root).with_context(gone)?];
        while let Some(entries) = open.pop() {
            // A file may vanish at any time, as in an editor's save.
            for entry in entries
                .flatten()
                .filter(|entry| !is_ignored(&entry.file_name().to_string_lossy()))
            {
                let path = entry.path();
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    let is_venv = path.join("pyvenv.cfg").exists();
                    open.extend(fs::read_dir(&path).ok().filter(|_| !is_venv));
                } else if let Some(found) = fs::metadata(&path)
                    .ok()
                    .filter(|found| found.is_file() && !self.own.contains(&path))
                {
                    files.insert(path, (found.modified().ok(), found.len()));
                }
            }
        }
        Ok(files)
    }
}

fn is_ignored(name: &str) -> bool {
    name.starts_with('.')
        || IGNORED_NAMES.contains(&name)
        || IGNORED_ENDINGS.iter().any(|ending| name.ends_with(ending))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_files_that_people_edit_count() {
        let dir = tempfile::tempdir().unwrap();
        let write = |path: &str| {
            let path = dir.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        };
        let mut saves = Saves::of(dir.path()).unwrap();
        for ignored in [
            "a.wasm",
            ".git/index",
            "src/.lib.rs.swp",
            "src/lib.rs~",
            "target/a",
            "env/pyvenv.cfg",
            "env/a.py",
        ] {
            write(ignored);
        }
        write("z.py");
        assert_eq!(saves.next().await.unwrap(), "z.py");
        fs::remove_file(dir.path().join("z.py")).unwrap();
        assert_eq!(saves.next().await.unwrap(), "z.py");
    }
}
