//! Records of pods, which outlive the agent: the object with its last status.
use k8s_openapi::api::core::v1::Pod;
use sampan_atomic_file::{Fsync, NamedTempFile};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs,
    io::{self, Read, Write},
    path::{Path, PathBuf},
    sync::{
        atomic::{AtomicU64, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    time::Duration,
};

/// Size limit of a record, in bytes.
const MAX: u64 = 8 << 20;

/// Records are synced once none was written for this long. On a busier node the kernel's writeback does it.
const SYNC_DELAY: Duration = Duration::from_secs(1);

/// Most records that wait for a sync.
const MAX_UNSYNCED: usize = 16_384;

/// Record of one pod.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodRecord {
    #[serde(alias = "podOfLevel12")]
    pub pod: Pod,
    /// Digests of the image manifests that its containers use.
    #[serde(default)]
    pub manifests: Vec<String>,
    /// The `spec_image` of each container. Without it, as from an earlier version, they count as having the spec's images.
    #[serde(default)]
    pub images: Vec<Option<String>>,
}

impl PodRecord {
    /// Writes the record into a pod's directory atomically. It is not synced, since a pod's start writes several. A pod
    /// whose record a power failure has torn waits for the control plane.
    ///
    /// # Errors
    /// If writing fails, or the directory does not exist.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        sampan_atomic_file::commit(self.write_temporary(dir)?, &dir.join("record.json"), Fsync::Nothing).map(drop)
    }

    /// Writes the record unless there already is one.
    ///
    /// # Errors
    /// As [`PodRecord::write`].
    pub fn write_first(&self, dir: &Path) -> io::Result<()> {
        match sampan_atomic_file::commit_new(self.write_temporary(dir)?, &dir.join("record.json"), Fsync::Nothing) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }

    fn write_temporary(&self, dir: &Path) -> io::Result<NamedTempFile> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let name = format!("record.json.{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let file = sampan_atomic_file::create(&dir.join(name))?;
        file.as_file().write_all(&serde_json::to_vec(self)?)?;
        Ok(file)
    }

    /// Reads the record. Returns `None` if it is missing or invalid.
    pub fn read(dir: &Path) -> Option<Self> {
        let file = fs::File::open(dir.join("record.json")).ok()?;
        serde_json::from_str(&io::read_to_string(file.take(MAX)).ok()?).ok()
    }
}

/// Writes records in order on a thread of its own, so that the agent does not wait for the disk.
#[derive(Clone, Debug)]
pub struct RecordWriter {
    jobs: mpsc::Sender<WriteJob>,
}

#[derive(Debug)]
enum WriteJob {
    Write(PathBuf, Box<PodRecord>),
    Barrier(tokio::sync::oneshot::Sender<()>),
}

impl RecordWriter {
    /// # Errors
    /// If the thread cannot be started.
    pub fn start() -> io::Result<Self> {
        let (jobs, receiver) = mpsc::channel();
        let thread = std::thread::Builder::new().name("records".to_owned());
        thread.spawn(move || write_and_sync(&receiver))?;
        Ok(RecordWriter { jobs })
    }

    /// Returns a writer without a thread, which writes nothing.
    pub fn discarding() -> Self {
        RecordWriter {
            jobs: mpsc::channel().0,
        }
    }

    pub fn write(&self, dir: PathBuf, record: PodRecord) {
        let _ = self.jobs.send(WriteJob::Write(dir, Box::new(record)));
    }

    /// Waits until all earlier records are written.
    pub async fn barrier(&self) {
        let (done, wait) = tokio::sync::oneshot::channel();
        let _ = self.jobs.send(WriteJob::Barrier(done));
        let _ = wait.await;
    }
}

/// Does the jobs, and syncs the written records while there are none: a node that starts without servers has only these.
fn write_and_sync(jobs: &mpsc::Receiver<WriteJob>) {
    let mut unsynced = BTreeSet::<PathBuf>::new();
    let mut delay = SYNC_DELAY;
    loop {
        let job = if unsynced.is_empty() {
            jobs.recv().map_err(RecvTimeoutError::from)
        } else {
            jobs.recv_timeout(delay)
        };
        delay = if job.is_ok() { SYNC_DELAY } else { Duration::ZERO };
        match job {
            Ok(WriteJob::Write(dir, record)) => {
                if succeeded(&dir, record.write(&dir)) && unsynced.len() < MAX_UNSYNCED {
                    unsynced.insert(dir);
                }
            }
            Ok(WriteJob::Barrier(done)) => drop(done.send(())),
            Err(RecvTimeoutError::Timeout) => {
                if let Some(dir) = unsynced.pop_first() {
                    succeeded(&dir, sync(&dir));
                }
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

fn sync(dir: &Path) -> io::Result<()> {
    fs::File::open(dir.join("record.json"))?.sync_data()?;
    dir.ancestors().take(2).try_for_each(sampan_atomic_file::sync_dir)
}

/// Logs the failure of a write, unless the pod has no directory yet or was removed meanwhile.
fn succeeded(dir: &Path, result: io::Result<()>) -> bool {
    if let Some(error) = result
        .as_ref()
        .err()
        .filter(|error| error.kind() != io::ErrorKind::NotFound)
    {
        tracing::warn!(dir = %dir.display(), %error, "cannot write a pod's record");
    }
    result.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_come_back_and_forgotten_pods_do_not() {
        let dir = tempfile::tempdir().unwrap();
        let pod = dir.path().join("u1");
        let mut record = PodRecord {
            manifests: vec!["sha256:0".into()],
            ..PodRecord::default()
        };
        record.pod.metadata.name = Some("web".into());
        fs::create_dir(&pod).unwrap();
        record.write_first(&pod).unwrap();
        PodRecord::default().write_first(&pod).unwrap();
        assert_eq!(PodRecord::read(&pod).unwrap().pod.metadata.name.as_deref(), Some("web"));

        let records = RecordWriter::start().unwrap();
        record.pod.metadata.name = Some("web-2".into());
        records.write(pod.clone(), record.clone());
        records.write(dir.path().join("gone"), record);
        records.barrier().await;
        assert_eq!(
            PodRecord::read(&pod).unwrap().pod.metadata.name.as_deref(),
            Some("web-2")
        );
        assert!(!dir.path().join("gone").exists());
        fs::write(pod.join("record.json"), "{").unwrap();
        assert!(PodRecord::read(&pod).is_none());
    }
}
