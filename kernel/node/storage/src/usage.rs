//! Measures volumes: a file system by its own figures, and a directory by a walk through its files.
use super::{Storage, StorageError};
use crate::disk_usage::{DiskUsage, disk_usage};
use parking_lot::Mutex;
use rustix::fs::{StatVfs, statvfs};
use sampan_api::{ApiError, rpc};
use sampan_node_plugins::storage::Backing;
use std::{
    collections::{HashMap, HashSet},
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

/// Time for which the size of a directory counts as current.
const MAX_AGE: Duration = Duration::from_secs(60);

/// The last sizes of directories. A walk can take minutes, so metrics do not wait for one.
#[derive(Default)]
pub struct DirectorySizes(Arc<Mutex<HashMap<PathBuf, Measurement>>>);

#[derive(Default)]
struct Measurement {
    /// Bytes and inodes.
    used: Option<(u64, u64)>,
    /// The end of the last walk; `None` during a walk.
    at: Option<Instant>,
}

impl DirectorySizes {
    /// Returns the bytes and inodes of the directories that were measured before, and begins to measure those that are due.
    /// Forgets all other directories.
    pub fn get(&self, dirs: &[&Path]) -> HashMap<PathBuf, (u64, u64)> {
        let mut known = self.0.lock();
        let wanted: HashSet<&Path> = dirs.iter().copied().collect();
        known.retain(|dir, _| wanted.contains(dir.as_path()));

        let mut due = Vec::new();
        for dir in dirs {
            if known
                .get(*dir)
                .is_none_or(|last| last.at.is_some_and(|at| at.elapsed() > MAX_AGE))
            {
                known.entry(dir.to_path_buf()).or_default().at = None;
                due.push(dir.to_path_buf());
            }
        }

        if !due.is_empty() {
            let sizes = self.0.clone();
            sampan_tasks::spawn_blocking(move || {
                for dir in due {
                    let DiskUsage { bytes, inodes } = disk_usage(&dir);
                    let used = Some((bytes, inodes));
                    let at = Some(Instant::now());
                    sizes.lock().insert(dir, Measurement { used, at });
                }
            });
        }

        known
            .iter()
            .filter_map(|(dir, last)| Some((dir.clone(), last.used?)))
            .collect()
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
