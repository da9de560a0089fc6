//! Records of pods, which outlive the agent: the object with its last status.
use k8s_openapi::api::core::v1::Pod;
use sampan_atomic_file::{Fsync, NamedTempFile};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    io::{self, Read, Write},
    path::{Path, PathBuf},
    sync::{
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
};

/// Size limit of a record, in bytes.
const MAX: u64 = 8 << 20;

/// Record of one pod.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodRecord {
    pub pod: Pod,
    /// Digests of the image manifests that its containers use.
    #[serde(default)]
    pub manifests: Vec<String>,
}

impl PodRecord {
    /// Writes the record into a pod's directory atomically. It is not synced: after a power failure nothing of the pod
    /// runs, and the control plane has the rest.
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
        std::thread::Builder::new().name("records".to_owned()).spawn(move || {
            for job in receiver {
                match job {
                    WriteJob::Write(dir, record) => match record.write(&dir) {
                        // The pod has no directory yet, or was removed meanwhile.
                        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                        Err(error) => tracing::warn!(dir = %dir.display(), %error, "cannot write a pod's record"),
                        Ok(()) => {}
                    },
                    WriteJob::Barrier(done) => drop(done.send(())),
                }
            }
        })?;
        Ok(RecordWriter { jobs })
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
