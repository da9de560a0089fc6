//! Measures volumes: a file system by its own figures, and a directory by a walk through its files.
use super::{Storage, StorageError};
use crate::pod::storage::{DiskUsage, disk_usage};
use parking_lot::Mutex;
use rustix::fs::{StatVfs, statvfs};
use sampan_api::{ApiError, rpc};
use sampan_sandbox::storage::Backing;
use std::{
    collections::{HashMap, HashSet},
    ffi::{OsStr, OsString},
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

/// Time for which the size of a directory counts as current.
const MAX_AGE: Duration = Duration::from_secs(60);

/// The last sizes of directories. A walk can take minutes, so metrics do not wait for one.
///
/// The keys are no paths, whose hashes parse their components.
#[derive(Default)]
pub struct DirectorySizes(Arc<Mutex<HashMap<OsString, Measurement>>>);

#[derive(Default)]
struct Measurement {
    /// Bytes and inodes.
    used: Option<(u64, u64)>,
    /// The end of the last walk; `None` during a walk.
    at: Option<Instant>,
}

impl DirectorySizes {
    /// Returns the bytes and inodes of each directory, if it was measured before, and begins to measure those that are due.
    /// Forgets all other directories.
    pub fn get(&self, dirs: &[&Path]) -> Vec<Option<(u64, u64)>> {
        let mut known = self.0.lock();
        let wanted: HashSet<&OsStr> = dirs.iter().map(|dir| dir.as_os_str()).collect();
        known.retain(|dir, _| wanted.contains(dir.as_os_str()));
        let (mut found, mut due) = (Vec::with_capacity(dirs.len()), Vec::new());
        for dir in dirs {
            let last = known.get(dir.as_os_str());
            found.push(last.and_then(|last| last.used));
            if last.is_none_or(|last| last.at.is_some_and(|at| at.elapsed() > MAX_AGE)) {
                known.entry(dir.into()).or_default().at = None;
                due.push(dir.to_path_buf());
            }
        }
        if !due.is_empty() {
            let sizes = self.0.clone();
            tokio::task::spawn_blocking(move || {
                for dir in due {
                    let DiskUsage { bytes, inodes } = disk_usage(&dir);
                    let (used, at) = (Some((bytes, inodes)), Some(Instant::now()));
                    sizes.lock().insert(dir.into(), Measurement { used, at });
                }
            });
        }
        found
    }
}

/// Returns the figures of the file system that is mounted in a volume's directory, if there is one.
pub fn mounted(dir: &Path) -> Option<StatVfs> {
    let point = dir.join("mount");
    (point.metadata().ok()?.dev() != dir.metadata().ok()?.dev()).then(|| statvfs(point).ok())?
}

pub fn used_bytes(of: &StatVfs) -> u64 {
    of.f_blocks.saturating_sub(of.f_bfree) * of.f_frsize
}

impl Storage {
    /// Measures all volumes of the node now.
    ///
    /// # Errors
    /// If the agent is stopping.
    pub async fn usage(self: &Arc<Self>) -> Result<Vec<rpc::VolumeUsage>, ApiError> {
        let all = |storage: &Storage| {
            let dirs = fs::read_dir(&storage.volumes_dir).into_iter().flatten().flatten();
            // The names of snapshots and of unfinished copies have an underscore.
            let names = dirs
                .filter_map(|dir| dir.file_name().into_string().ok())
                .filter(|name| !name.contains('_'));
            Ok::<_, StorageError>(names.filter_map(|name| storage.usage_of(name)).collect())
        };
        Ok(self.blocking(all).await?)
    }

    fn usage_of(&self, volume: String) -> Option<rpc::VolumeUsage> {
        // A file server may not answer.
        let layout = self
            .store
            .layout(&volume)
            .ok()?
            .filter(|layout| layout.backing != Backing::Remote)?;
        let is_directory = matches!(layout.backing, Backing::Directory | Backing::Quota);
        let dir = self.volumes_dir.join(&volume);
        let disk_bytes = disk_usage(&dir).bytes;
        Some(rpc::VolumeUsage {
            node: self.node.clone(),
            volume,
            used_bytes: mounted(&dir)
                .as_ref()
                .map(used_bytes)
                .or(is_directory.then_some(disk_bytes)),
            disk_bytes,
        })
    }
}
