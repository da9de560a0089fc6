//! Appends the lines of the audit log to its file, on a thread of its own, so that a slow disk delays no call.
use super::{AuditStatus, Policy};
use sampan_metrics::Counter;
use serde_json::Value;
use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread::JoinHandle,
    time::Duration,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Bytes of the lines that wait for the disk. Further lines are dropped, and counted.
const MAX_QUEUED_BYTES: usize = 32 << 20;

/// The place, the size and the policy of the audit log.
#[derive(Clone, Debug)]
pub struct AuditConfig {
    pub path: PathBuf,
    /// A file of this size gets the suffix `.1`, and older ones the next numbers.
    pub max_bytes: u64,
    /// The highest of these numbers.
    pub max_backups: u32,
    /// A start and a rotation remove the old files whose last line is older.
    pub max_age: Option<Duration>,
    pub policy: Option<Policy>,
}

/// An open audit log. Dropping it writes the remaining lines.
pub struct AuditLog {
    writer: Option<(Queue, JoinHandle<()>)>,
    pub(super) policy: Option<Policy>,
    pub status: AuditStatus,
}

struct Queue {
    lines: mpsc::Sender<(String, OwnedSemaphorePermit)>,
    bytes: Arc<Semaphore>,
}

impl Queue {
    fn open() -> (Self, mpsc::Receiver<(String, OwnedSemaphorePermit)>) {
        let (lines, receiver) = mpsc::channel();
        let bytes = Arc::new(Semaphore::new(MAX_QUEUED_BYTES));
        (Queue { lines, bytes }, receiver)
    }

    /// Returns false if there is no room for the line.
    fn push(&self, mut line: String) -> bool {
        line.shrink_to_fit();
        let permit = self
            .bytes
            .clone()
            .try_acquire_many_owned(line.len().try_into().unwrap_or(u32::MAX));
        permit.is_ok_and(|permit| self.lines.send((line, permit)).is_ok())
    }
}

impl AuditLog {
    /// Opens the file, or creates it.
    pub fn open(mut config: AuditConfig) -> io::Result<Self> {
        let mut file = open(&config.path)?;
        remove_expired(&config);
        let policy = config.policy.take();

        let (queue, lines) = Queue::open();
        let status = AuditStatus::default();
        let problem = status.clone();

        let writer = std::thread::Builder::new().name("audit".to_owned()).spawn(move || {
            let mut has_failed = false;
            for (line, _permit) in lines {
                let result = append(&mut file, &config, &line);
                if let Err(error) = &result {
                    count_lost();
                    if !has_failed {
                        tracing::error!(path = %config.path.display(), %error, "cannot write the audit log");
                    }
                }
                has_failed = result.is_err();
                let path = config.path.display();
                problem.set(
                    result
                        .err()
                        .map(|error| format!("cannot write the audit log {path}: {error}")),
                );
            }
        })?;

        Ok(AuditLog {
            writer: Some((queue, writer)),
            policy,
            status,
        })
    }

    pub(super) fn write(&self, event: &Value) {
        if !self
            .writer
            .as_ref()
            .is_some_and(|(queue, _)| queue.push(format!("{event}\n")))
        {
            count_lost();
        }
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        if let Some((queue, writer)) = self.writer.take() {
            drop(queue);
            let _ = writer.join();
        }
    }
}

fn count_lost() {
    static LOST: Counter<0> = Counter::new(
        "sampan_audit_events_lost_total",
        "Lines of the audit log that could not be written",
        [],
    );
    LOST.add([], 1);
}

fn open(path: &Path) -> io::Result<File> {
    let file = File::options().append(true).create(true).mode(0o600).open(path)?;
    if file.metadata()?.is_file() {
        file.set_permissions(fs::Permissions::from_mode(0o600))?;
    }
    Ok(file)
}

fn backup(config: &AuditConfig, number: u32) -> PathBuf {
    config.path.with_added_extension(number.to_string())
}

/// Moves the files up to the first free number, so that it continues an interrupted rotation.
fn rotate(config: &AuditConfig) -> io::Result<()> {
    let free = (1..config.max_backups).find(|number| !backup(config, *number).exists());
    for number in (1..free.unwrap_or(config.max_backups)).rev() {
        fs::rename(backup(config, number), backup(config, number + 1))?;
    }
    fs::rename(&config.path, backup(config, 1))
}

fn remove_expired(config: &AuditConfig) {
    let Some(max_age) = config.max_age else { return };
    let backups = Vec::from_iter(
        (1..)
            .map(|number| backup(config, number))
            .take_while(|path| path.exists()),
    );
    let age = |path: &Path| path.metadata().ok()?.modified().ok()?.elapsed().ok();
    for path in backups.iter().rev().take_while(|path| age(path) > Some(max_age)) {
        if let Err(error) = fs::remove_file(path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove an old audit log");
        }
    }
}

fn append(file: &mut File, config: &AuditConfig, line: &str) -> io::Result<()> {
    let inode = |meta: fs::Metadata| (meta.dev(), meta.ino());
    // The file may have been removed or moved.
    if config.path.metadata().ok().map(inode) != Some(inode(file.metadata()?)) {
        *file = open(&config.path)?;
    }
    let mut length = file.metadata()?.len();
    if length > 0 && length + line.len() as u64 > config.max_bytes {
        rotate(config)?;
        remove_expired(config);
        *file = open(&config.path)?;
        length = 0;
    }
    // Half a line on a full disk would spoil the next one.
    file.write_all(line.as_bytes())
        .inspect_err(|_| drop(file.set_len(length)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_files_are_kept_by_count_and_by_age() {
        let dir = tempfile::tempdir().unwrap();
        let config = AuditConfig {
            path: dir.path().join("audit.log"),
            max_bytes: 1,
            max_backups: 3,
            max_age: Some(Duration::from_secs(86_400)),
            policy: None,
        };
        let kept = || [1, 2, 3, 4].map(|number| fs::read_to_string(backup(&config, number)).unwrap_or_default());
        let mut file = open(&config.path).unwrap();
        for line in ["a", "b", "c", "d", "e"] {
            append(&mut file, &config, line).unwrap();
        }
        assert_eq!(kept(), ["d", "c", "b", ""]);
        open(&backup(&config, 2))
            .unwrap()
            .set_modified(std::time::UNIX_EPOCH)
            .unwrap();
        append(&mut file, &config, "f").unwrap();
        assert_eq!(kept(), ["e", "d", "", ""]);
    }

    #[test]
    fn long_lines_fill_the_queue_until_one_is_written() {
        let (queue, lines) = Queue::open();
        let push = || queue.push("x".repeat(MAX_QUEUED_BYTES / 2));
        assert_eq!([push(), push(), push()], [true, true, false]);
        drop(lines.recv());
        assert!(push());
    }
}
