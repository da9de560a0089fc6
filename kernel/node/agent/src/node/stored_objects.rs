//! Stores the objects that the node's pods use on disk, so that the pods can start while no server answers.
//!
//! Each object has a file as long as a pod uses it, with `null` if it does not exist. A thread writes the files, so no pod
//! waits for the disk. A file that cannot be brought up to date is removed.
//!
//! Keeps the invariant N16 of `docs/internals/node.md`.
use parking_lot::Mutex;
use sampan_api::{Key, Meta, Object};
use sampan_atomic_file::{Fsync, ignoring, sync_dir};
use sampan_images::Digest;
use sampan_tasks::spawn_blocking;
use sampan_tls::files::read_small;
use std::{
    collections::HashMap,
    fs, io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
};
use tokio::sync::oneshot;

/// The directory of the files, in the node's data directory.
const DIR: &str = "objects";

const TEMPORARY: &str = "new";

const SECRETS: &str = "secrets";

/// Stands for the next pod, in place of a uid.
const NEXT_POD: &str = "";

/// The content of the file of an object that does not exist.
const ABSENT: &str = "null";

/// Size limits of one file and of all, in bytes.
const MAX_FILE: u64 = 8 << 20;
const MAX_TOTAL: u64 = 256 << 20;

/// The stored objects. The thread ends with this.
pub struct StoredObjects {
    dir: PathBuf,
    stores_secrets: bool,
    state: Arc<Mutex<State>>,
    jobs: mpsc::Sender<Job>,
}

#[derive(Default)]
struct State {
    /// By uid.
    pods: HashMap<String, PodObjects>,
    /// The number of pods that use each file.
    users: HashMap<String, usize>,
    /// The last change of each file that the thread has not taken yet.
    pending: HashMap<String, Change>,
}

#[derive(Default)]
struct PodObjects {
    files: Vec<String>,
    has_warned: bool,
}

enum Change {
    Write(Key, Option<Box<Object>>),
    Remove,
}

enum Job {
    ApplyPending,
    RemoveUnused,
    Barrier(oneshot::Sender<()>),
}

/// A namespace and a name together may be too long for a file's name.
fn file_name(key: &Key) -> String {
    format!("{}-{}", key.resource, Digest::of(key.path().as_bytes()).hex())
}

impl StoredObjects {
    /// Opens the files in a node's data directory. Without `stores_secrets`, removes the Secrets among them. Blocks.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn open(data: &Path, stores_secrets: bool) -> io::Result<Self> {
        let dir = data.join(DIR);
        let state = Arc::new(Mutex::new(State::default()));
        let mut files = Files::open(dir.clone(), MAX_TOTAL);
        // The absence of a Secret is no secret.
        let is_secret = |name: &str, bytes: u64| name.starts_with(SECRETS) && bytes != ABSENT.len() as u64;
        files.retain(|name, bytes| name != TEMPORARY && (stores_secrets || !is_secret(name, bytes)));
        let (jobs, receiver) = mpsc::channel();
        let shared = state.clone();
        let thread = std::thread::Builder::new().name("objects".to_owned());
        thread.spawn(move || files.run(&receiver, &shared))?;
        Ok(StoredObjects {
            dir,
            stores_secrets,
            state,
            jobs,
        })
    }

    /// Returns a store without a thread, which writes nothing.
    pub fn discarding(data: &Path) -> Self {
        StoredObjects {
            dir: data.join(DIR),
            stores_secrets: false,
            state: Arc::default(),
            jobs: mpsc::channel().0,
        }
    }

    /// Returns whether the content of an object may be stored.
    pub fn may_store(&self, key: &Key) -> bool {
        self.stores_secrets || key.resource != SECRETS
    }

    /// Sets the objects that a pod uses.
    pub fn set_pod(&self, uid: &str, keys: impl Iterator<Item = Key>) {
        let files: Vec<String> = keys.map(|key| file_name(&key)).collect();
        let mut state = self.state.lock();
        for name in &files {
            *state.users.entry(name.clone()).or_default() += 1;
        }
        let pod = state.pods.entry(uid.to_owned()).or_default();
        let before = std::mem::replace(&mut pod.files, files);
        self.release(&mut state, before);
    }

    /// Keeps one object beyond its last pod, in place of the one that was kept before.
    pub fn keep_for_next_pod(&self, key: Option<Key>) {
        self.set_pod(NEXT_POD, key.into_iter());
    }

    /// Removes the objects that only this pod has used.
    pub fn remove_pod(&self, uid: &str) {
        let mut state = self.state.lock();
        if let Some(pod) = state.pods.remove(uid) {
            self.release(&mut state, pod.files);
        }
    }

    fn release(&self, state: &mut State, files: Vec<String>) {
        for name in files {
            if let Some(count) = state.users.remove(&name).filter(|count| *count > 1) {
                state.users.insert(name, count - 1);
            } else {
                self.change(state, name, Change::Remove);
            }
        }
    }

    fn change(&self, state: &mut State, name: String, change: Change) {
        if state.pending.is_empty() {
            let _ = self.jobs.send(Job::ApplyPending);
        }
        state.pending.insert(name, change);
    }

    /// Removes the objects that no pod uses. The pods of the earlier agent must be set by now.
    pub fn remove_unused(&self) {
        let _ = self.jobs.send(Job::RemoveUnused);
    }

    /// Stores a server's answer about an object, if a pod uses that. `None`: it does not exist.
    pub fn set(&self, key: &Key, object: Option<&Object>) {
        let name = file_name(key);
        let mut state = self.state.lock();
        if !state.users.contains_key(&name) {
            return;
        }
        let change = match object {
            Some(_) if !self.may_store(key) => Change::Remove,
            _ => Change::Write(key.clone(), object.map(|object| Box::new(content_of(object)))),
        };
        self.change(&mut state, name, change);
    }

    /// Returns the last answer of a server about an object.
    ///
    /// # Errors
    /// If none is stored, or its file is damaged.
    pub async fn get(&self, key: &Key) -> io::Result<Option<Object>> {
        let path = self.dir.join(file_name(key));
        let text = spawn_blocking(move || read_small(&path, MAX_FILE)).await??;
        let text = text.filter(|text| self.may_store(key) || text == ABSENT);
        Ok(serde_json::from_str(&text.ok_or(io::ErrorKind::NotFound)?)?)
    }

    /// Returns true once for each pod, so that the log says once why it waits.
    pub fn is_first_warning(&self, uid: &str) -> bool {
        let mut state = self.state.lock();
        let pod = state.pods.get_mut(uid);
        pod.is_some_and(|pod| !std::mem::replace(&mut pod.has_warned, true))
    }

    /// Waits until all earlier changes are on disk.
    pub async fn barrier(&self) {
        let (done, wait) = oneshot::channel();
        let _ = self.jobs.send(Job::Barrier(done));
        let _ = wait.await;
    }
}

/// Returns an object without the metadata that pods do not need, so that a change of that costs no write.
fn content_of(object: &Object) -> Object {
    Object {
        metadata: Meta {
            name: object.metadata.name.clone(),
            namespace: object.metadata.namespace.clone(),
            ..Meta::default()
        },
        ..object.clone()
    }
}

/// Removes all objects durably from the data directory of a node whose agent does not run.
///
/// # Errors
/// If the disk refuses.
pub fn remove_all(data: &Path) -> io::Result<()> {
    let removed = fs::remove_dir_all(data.join(DIR)).and_then(|()| sync_dir(data));
    ignoring(io::ErrorKind::NotFound, removed)
}

/// The directory. All functions block.
struct Files {
    dir: PathBuf,
    /// The size of each file, in bytes.
    sizes: HashMap<String, u64>,
    /// The sum of the sizes.
    total: u64,
    max_total: u64,
}

impl Files {
    fn open(dir: PathBuf, max_total: u64) -> Self {
        let entries = fs::read_dir(&dir).into_iter().flatten().flatten();
        let size = |entry: fs::DirEntry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len()));
        let sizes = HashMap::from_iter(entries.filter_map(size));
        let total = sizes.values().sum();
        Files {
            dir,
            sizes,
            total,
            max_total,
        }
    }

    fn run(mut self, jobs: &mpsc::Receiver<Job>, state: &Mutex<State>) {
        for job in jobs {
            match job {
                Job::ApplyPending => {
                    let pending = std::mem::take(&mut state.lock().pending);
                    for (name, change) in pending {
                        self.apply(&name, change);
                    }
                }
                Job::RemoveUnused => self.retain(|name, _| state.lock().users.contains_key(name)),
                Job::Barrier(done) => drop(done.send(())),
            }
        }
    }

    fn apply(&mut self, name: &str, change: Change) {
        let Change::Write(key, object) = change else {
            return self.remove(name);
        };
        let text = serde_json::to_vec(&object).map_err(io::Error::from);
        if let Err(error) = text.and_then(|text| self.write(name, &text)) {
            tracing::warn!(%key, %error, "cannot store an object: after a reboot its pods may wait for a server");
            self.remove(name);
        }
    }

    fn write(&mut self, name: &str, text: &[u8]) -> io::Result<()> {
        let path = self.dir.join(name);
        let bytes = text.len() as u64;
        let before = self.sizes.get(name).copied();
        if before == Some(bytes) && fs::read(&path).is_ok_and(|stored| stored == text) {
            return Ok(());
        }
        let total = self.total - before.unwrap_or(0) + bytes;
        if bytes > MAX_FILE || total > self.max_total {
            let each = MAX_FILE >> 20;
            let all = self.max_total >> 20;
            return Err(io::Error::other(format!(
                "a node stores at most {each} MiB of one, and {all} MiB of all"
            )));
        }
        if !self.dir.exists() {
            fs::DirBuilder::new().mode(0o700).create(&self.dir)?;
            self.dir.parent().map_or(Ok(()), sync_dir)?;
        }
        self.sizes.insert(name.to_owned(), bytes);
        self.total = total;
        sampan_atomic_file::write(&path, &self.dir.join(TEMPORARY), text, Fsync::FileAndDirectory)
    }

    fn remove(&mut self, name: &str) {
        let Some(bytes) = self.sizes.remove(name) else { return };
        self.total -= bytes;
        let path = self.dir.join(name);
        if let Err(error) = sampan_atomic_file::remove(&path) {
            tracing::error!(path = %path.display(), %error, "cannot remove a stored object: delete the file");
        }
    }

    /// Removes the files whose name and size do not meet a condition.
    fn retain(&mut self, stays: impl Fn(&str, u64) -> bool) {
        let others = self.sizes.iter().filter(|(name, bytes)| !stays(name, **bytes));
        let others: Vec<String> = others.map(|(name, _)| name.clone()).collect();
        others.iter().for_each(|name| self.remove(name));
    }
}

#[cfg(test)]
mod tests;
