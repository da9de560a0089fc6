//! The node's data directory: creates it, locks it for one agent, and removes remains after all pods have been stopped.
use super::StartError;
use crate::{config::AgentConfig, logs::layout, pod::volumes};
use sampan_images::{ImageError, Store};
use sampan_network::interfaces::PodCidr;
use sampan_storage::FUSE_VARIABLE;
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

/// File with the address range of the node's pods, by which its routes are found when no agent runs.
const POD_RANGE: &str = "pod-range";

/// Time in which a FUSE daemon ends after its last mount.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(2);

/// Creates the data directory and its subdirectories, and claims them.
pub async fn open(config: &AgentConfig) -> Result<(fs::File, Store), StartError> {
    for dir in [&config.data, &config.pods_dir(), &config.cache] {
        let made = sampan_atomic_file::private_dir(dir);
        made.map_err(|source| StartError::Io {
            path: dir.clone(),
            source,
        })?;
    }
    let claimed = claim(&config.data).await?;
    note_pod_range(config);
    let _ = sampan_shim_client::checkpoint::remove_unfinished(&config.checkpoints_dir());
    Ok(claimed)
}

/// Locks the data directory and opens the image store for this agent alone. Retries for a moment, since an agent that
/// was just stopped releases them with a delay.
///
/// # Errors
/// If another agent uses them, or on an I/O error.
pub async fn claim(data: &Path) -> Result<(fs::File, Store), StartError> {
    let data = data.to_owned();
    let open = move || {
        let mut tries = 0..40;
        loop {
            let claimed = lock(&data).and_then(|lock| Ok((lock, Store::open(data.join("images"))?)));
            match claimed {
                Err(StartError::Busy(_) | StartError::Images(ImageError::Busy { .. })) if tries.next().is_some() => {
                    std::thread::sleep(Duration::from_millis(25));
                }
                result => return result,
            }
        }
    };
    sampan_tasks::spawn_blocking(open)
        .await
        .map_err(|error| StartError::Config(error.to_string()))?
}

fn lock(data: &Path) -> Result<fs::File, StartError> {
    let path = data.join("lock");
    let open = fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path);
    let file = open.map_err(|source| StartError::Io { path, source })?;
    match rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(StartError::Busy(data.to_owned())),
        Err(error) => Err(StartError::Io {
            path: data.to_owned(),
            source: error.into(),
        }),
    }
}

/// Records the address range of the node's pods. A full disk must not prevent a start, so a failure is only logged.
fn note_pod_range(config: &AgentConfig) {
    if last_pod_range(config).as_ref() != Some(&config.pod_cidr)
        && let Err(error) = fs::write(config.data.join(POD_RANGE), &config.pod_cidr)
    {
        tracing::warn!(%error, "cannot record the address range of pods");
    }
}

/// Returns the range of pod addresses with which the node was last started.
pub fn last_pod_range(config: &AgentConfig) -> Option<String> {
    let text = fs::read_to_string(config.data.join(POD_RANGE)).ok();
    text.filter(|text| text.parse::<PodCidr>().is_ok())
}

pub fn pod_dirs(config: &AgentConfig) -> Vec<PathBuf> {
    let entries = fs::read_dir(config.pods_dir()).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).collect()
}

/// Removes empty pod directories after all pods have been stopped.
pub fn clear(config: &AgentConfig) {
    for dir in pod_dirs(config) {
        // It is empty, or about to be emptied by the task that removes the pod.
        let _ = volumes::remove(&dir.join("volumes"))
            .and_then(|()| sampan_mount_table::unmount_below(&dir))
            .and_then(|()| layout::remove(&dir.join(layout::LINK)))
            .and_then(|()| fs::remove_dir_all(&dir));
    }
}

/// Removes the node's own cgroups after its pods and the mounts of their volumes. Blocks.
pub fn remove_cgroups(config: &AgentConfig) {
    if config.rootless {
        return;
    }
    let runtime = config.runtime_cgroup();
    runtime.wait_for_end(FUSE_VARIABLE, DAEMON_TIMEOUT);
    runtime.remove();
    let root = Path::new("/sys/fs/cgroup");
    let _ = fs::remove_dir(root.join(&config.cgroup));
    for hierarchy in fs::read_dir(root).into_iter().flatten().flatten() {
        // The kernel removes only empty cgroups.
        let _ = fs::remove_dir(hierarchy.path().join(&config.cgroup));
    }
}
