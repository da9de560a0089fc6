//! Gives the pod of a backup a copy of a volume as of one moment, in place of the volume.
//!
//! The node copies while the application runs, and repeats that for what has changed. A pass that finds no change proves that the
//! copy has the files as they were when that pass began. The writers are paused only if no such pass comes about otherwise.
//! The copy is in the pod's directory, and goes with that.
//!
//! Keeps the invariant V9 of `docs/internals/storage.md`.
mod freeze;
mod mirror;
#[cfg(test)]
mod tests;

use super::{Storage, StorageError};
use crate::claimed::ClaimedVolume;
use freeze::Freeze;
use k8s_openapi::api::core::v1::Pod;
use mirror::{Mirror, Writers};
use sampan_api::{
    Key,
    pod_model::well_known::MAX_PAUSE,
    storage::{self, PodClaim},
};
use sampan_atomic_file::ignoring;
use std::{
    fs, io,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

/// The first pass copies all, and the second what has changed during the first.
const PASSES_BEFORE_PAUSE: usize = 2;

/// One pass copies and the next finds no change, unless a process has begun during the pause.
const MAX_PASSES_IN_PAUSE: usize = 5;

const LONGEST_PAUSE: Duration = Duration::from_secs(600);

/// The space that a copy leaves beyond the threshold of evictions, for what the applications write meanwhile.
const MARGIN_BYTES: u64 = 256 << 20;

impl Storage {
    /// Replaces a published volume with a copy, if the pod asks for that.
    pub(super) async fn replace_with_copy(
        self: &Arc<Self>,
        pod: &Pod,
        named: &PodClaim,
        dir: &Path,
    ) -> Result<(), StorageError> {
        let Some(seconds) = pod.metadata.annotations.as_ref().and_then(|all| all.get(MAX_PAUSE)) else {
            return Ok(());
        };
        let max_pause = Duration::from_secs(seconds.parse().unwrap_or(0)).min(LONGEST_PAUSE);

        let dir = dir.to_owned();
        let name = named.volume.clone();
        let (volume, paused) = self
            .blocking(move |storage| storage.copy_for_pod(&dir, &name, max_pause))
            .await?;
        self.unmount_unused(false).await;
        self.unpublished.notify_one();

        if let Some(paused) = paused
            && let Ok(Some(volume)) = self.plane.get(&Key::new(storage::VOLUMES, "", &volume)).await
        {
            let message = format!(
                "the pods that write to the volume were paused for {} ms",
                paused.as_millis()
            );
            self.record_claim_event(&volume, false, "PausedForBackup", message);
        }
        Ok(())
    }

    /// Returns the name of the PersistentVolume, and for how long its pods were paused.
    fn copy_for_pod(
        &self,
        dir: &Path,
        name: &str,
        max_pause: Duration,
    ) -> Result<(String, Option<Duration>), StorageError> {
        let record = ClaimedVolume::find(dir, name)?;
        let target = dir.join(name);
        ignoring(io::ErrorKind::NotFound, fs::remove_dir_all(&target))?;

        let writers = || {
            let uses = self.store.uses()?.into_iter();
            let writing = uses.filter(|(used, other)| used.volume == record.volume && !used.read_only && other != dir);
            let uid = |dir: &Path| Some(dir.parent()?.file_name()?.to_str()?.to_owned());
            Ok(writing.filter_map(|(_, dir)| uid(&dir)).collect())
        };
        let least_free = self.min_free_bytes + MARGIN_BYTES;
        let attempt = || {
            let mirror = Mirror::new(&record.path, &target, least_free)?;
            let paused = copy(mirror, max_pause, || writers().map(freeze::of_pods));
            paused.inspect_err(|_| drop(fs::remove_dir_all(&target)))
        };
        // Only a failure tells that the copy needs room: it may share the volume's blocks.
        let paused = attempt().or_else(|error| {
            if error.kind() != io::ErrorKind::StorageFull || self.deleted_bytes(dir) == 0 {
                return Err(error);
            }
            self.store
                .make_room(crate::disk_usage(&record.path).bytes + MARGIN_BYTES);
            attempt()
        });
        // The pod tries again, and waits at the fence.
        if self.fences.is_importing(&record.volume) {
            return Err(StorageError::Refused("the volume is being imported".to_owned()));
        }
        let paused = paused.map_err(StorageError::NoMoment)?;

        let of_copy = ClaimedVolume {
            volume: String::new(),
            claim: String::new(),
            path: target,
            read_only: true,
            local: None,
            ..record
        };
        of_copy.write(dir, name)?;
        Ok((record.volume, paused))
    }
}

/// Brings a mirror to one moment. Returns for how long the writers were paused, if that was needed.
fn copy(
    mut mirror: Mirror,
    max_pause: Duration,
    writers: impl FnOnce() -> io::Result<freeze::Processes>,
) -> io::Result<Option<Duration>> {
    for _ in 0..PASSES_BEFORE_PAUSE {
        if !mirror.pass(Writers::Running)? {
            return Ok(None);
        }
    }

    // A process has only one tracer, and a pod may have several volumes.
    static TURN: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _turn = TURN.lock();

    let start = Instant::now();
    let until = start + max_pause;
    let _freeze = Freeze::begin(writers()?, until)?;
    for _ in 0..MAX_PASSES_IN_PAUSE {
        if !mirror.pass(Writers::Paused { until })? {
            return Ok(Some(start.elapsed()));
        }
    }
    Err(io::Error::other(
        "its files change although its pods on this node are paused",
    ))
}
