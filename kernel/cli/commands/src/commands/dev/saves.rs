//! Waits until a file of the project changes. It compares times and sizes, which works on every system and on shared folders.
//!
//! Nothing tells whether a change during a build is the user's or the build's. It counts as the user's, unless `.gitignore`
//! names the file, or the file has the same content as after the build before.
use super::gitignore::Gitignore;
use anyhow::{Context, Result};
use sampan_oci::Digest;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

const INTERVAL: Duration = Duration::from_millis(50);

/// In a large project, the pause is this many times as long as a scan.
const PAUSE_FACTOR: u32 = 20;

/// Limit of the builds in a row that are started by files which the user is not known to edit. It ends the loop of a build that
/// writes other content each time.
const MAX_REBUILDS: u32 = 3;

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
    /// The files that have changed between builds, which are the user's.
    edited: BTreeSet<PathBuf>,
    /// The content of files after the last build during which they changed; `None` if they were removed.
    written: BTreeMap<PathBuf, Option<Digest>>,
    /// A file that starts the next build, because it has changed during the last one.
    pending: Option<PathBuf>,
    /// See [`MAX_REBUILDS`].
    rebuilds: u32,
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
            edited: BTreeSet::new(),
            written: BTreeMap::new(),
            pending: None,
            rebuilds: 0,
        };
        saves.known = saves.scan()?;
        Ok(saves)
    }

    /// Sorts out the changes during a build. Returns the name of a file that would start another one, if there were too many.
    pub fn after_build(&mut self) -> Result<Option<String>> {
        let gitignore = Gitignore::of(&self.root);
        let mut different = Vec::new();
        for path in self.changes()?.into_iter().filter(|path| !gitignore.ignores(path)) {
            let content = fs::read(self.root.join(&path)).ok().map(|bytes| Digest::of(&bytes));
            if self.written.insert(path.clone(), content) != Some(content) {
                different.push(path);
            }
        }

        let is_users = different.iter().any(|path| self.edited.contains(path));
        self.rebuilds = if is_users || different.is_empty() {
            0
        } else {
            self.rebuilds + 1
        };
        if self.rebuilds > MAX_REBUILDS {
            return Ok(different.pop().map(|path| path.display().to_string()));
        }
        self.pending = different.pop();
        Ok(None)
    }

    /// Returns the name of a file that has changed since the last call, once all files are at rest.
    pub async fn next(&mut self) -> Result<String> {
        let mut changed = self.pending.take();
        loop {
            let began = Instant::now();
            let changes = self.changes()?;
            match (changes.first(), &changed) {
                (Some(path), _) => {
                    changed = Some(path.clone());
                    self.rebuilds = 0;
                }
                (None, Some(path)) => return Ok(path.display().to_string()),
                (None, None) => {}
            }
            self.written.retain(|path, _| !changes.contains(path));
            // A user may remove what the build writes.
            let saved = changes.into_iter().filter(|path| self.root.join(path).exists());
            self.edited.extend(saved);
            tokio::time::sleep(INTERVAL.max(began.elapsed() * PAUSE_FACTOR)).await;
        }
    }

    /// Returns the files that differ from the last scan, relative to the root.
    fn changes(&mut self) -> Result<BTreeSet<PathBuf>> {
        let now = self.scan()?;
        let before = std::mem::replace(&mut self.known, now);
        let all = self.known.keys().chain(before.keys());
        let changed = all.filter(|path| self.known.get(*path) != before.get(*path));
        let relative = |path: &PathBuf| path.strip_prefix(&self.root).unwrap_or(path).to_owned();
        Ok(changed.map(relative).collect())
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

    /// Returns the number of builds until the project is at rest, and the file that was given up. Each build writes a file, whose
    /// content depends on the build's number.
    async fn builds(saves: &mut Saves, file: &str, content: fn(usize) -> String) -> (usize, Option<String>) {
        let path = saves.root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        for number in 1..100 {
            fs::write(&path, content(number)).unwrap();
            let time = SystemTime::UNIX_EPOCH + Duration::from_secs(number as u64);
            fs::File::options()
                .write(true)
                .open(&path)
                .unwrap()
                .set_modified(time)
                .unwrap();

            let given_up = saves.after_build().unwrap();
            if saves.pending.is_none() {
                return (number, given_up);
            }
            assert_eq!(Path::new(&saves.next().await.unwrap()), Path::new(file));
        }
        panic!("it builds for ever");
    }

    #[tokio::test]
    async fn what_a_build_writes_starts_no_endless_builds() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(".gitignore"), "# out\r\nout/\r\n/*.gen\n!own.gen\n").unwrap();
        let mut saves = Saves::of(dir.path()).unwrap();
        let same = |_| "bundle".to_owned();
        let dated = |number: usize| number.to_string();

        assert_eq!(builds(&mut saves, "a/out/app.js", dated).await, (1, None));
        assert_eq!(builds(&mut saves, "a.gen", dated).await, (1, None));
        for file in ["dist/app.js", "own.gen", "a/b.gen"] {
            assert_eq!(builds(&mut saves, file, same).await, (2, None), "{file}");
        }
        assert_eq!(builds(&mut saves, "dist/app.js", same).await, (1, None));
        assert_eq!(builds(&mut saves, "stamp", dated).await, (4, Some("stamp".to_owned())));
    }

    #[tokio::test]
    async fn each_save_of_an_edited_file_during_a_build_counts() {
        let dir = tempfile::tempdir().unwrap();
        let mut saves = Saves::of(dir.path()).unwrap();
        for length in 1..10 {
            fs::write(dir.path().join("app.js"), "x".repeat(length)).unwrap();
            if length > 1 {
                assert_eq!(saves.after_build().unwrap(), None);
                assert!(saves.pending.is_some());
            }
            assert_eq!(saves.next().await.unwrap(), "app.js");
        }
    }
}
