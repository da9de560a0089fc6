//! Records of the PersistentVolumes and CSI volumes that a pod uses. The pod's directory has only these, and no mount of such a volume, so
//! its removal cannot reach the data.
//!
//! Keeps the invariant V5 of `docs/internals/storage.md`.
use crate::local_mount::LocalMount;
use k8s_openapi::api::core::v1 as core;
use sampan_api::{key::is_uid, pod_model::well_known};
use sampan_atomic_file::Fsync;
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// File extension of the records. Names of volumes have no dots.
const EXTENSION: &str = "claim";

#[derive(Debug, Serialize, Deserialize)]
pub struct ClaimedVolume {
    /// The name of the PersistentVolume; empty, as the claim, for an inline volume.
    pub volume: String,
    pub namespace: String,
    pub claim: String,
    pub path: PathBuf,
    pub read_only: bool,
    /// The pod takes a backup, and so keeps no other from the volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_backup: bool,
    /// How to mount the volume again without a server. `None`: its data is elsewhere, or an older agent wrote the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) local: Option<LocalMount>,
}

impl ClaimedVolume {
    /// Stores the record for the volume `name` in a pod's directory of volumes. That of a local volume outlasts a power cut.
    pub(crate) fn write(&self, dir: &Path, name: &str) -> io::Result<()> {
        let path = file(dir, name)?;
        let text = serde_json::to_vec(self)?;
        if fs::read(&path).is_ok_and(|stored| stored == text) {
            return Ok(());
        }
        fs::create_dir_all(dir)?;
        let fsync = if self.local.is_some() {
            Fsync::FileAndDirectory
        } else {
            Fsync::Nothing
        };
        sampan_atomic_file::write(&path, &path.with_extension("claim-new"), &text, fsync)
    }

    /// Returns the record for the volume `name` in a pod's directory of volumes.
    ///
    /// # Errors
    /// If the volume was not published for the pod.
    pub fn find(dir: &Path, name: &str) -> io::Result<Self> {
        Self::read(&file(dir, name)?)
    }

    /// Returns whether each pod with this claim has to run on this node.
    pub fn ties_to_node(&self) -> bool {
        match self.local {
            Some(LocalMount::Driver { .. }) => true,
            Some(LocalMount::Path { has_node_affinity, .. }) => has_node_affinity,
            None => false,
        }
    }

    fn read(file: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&fs::read(file)?)?)
    }

    /// Returns the records in a pod's directory of volumes. An incomplete one belongs to a pod that has not started.
    pub(crate) fn all(dir: &Path) -> Vec<Self> {
        let files = fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        let records = files.filter(|file| file.extension().is_some_and(|extension| extension == EXTENSION));
        records.filter_map(|file| Self::read(&file).ok()).collect()
    }
}

/// Returns whether a volume of a pod is that of a claim.
pub fn is_claim(volume: &core::Volume) -> bool {
    volume.persistent_volume_claim.is_some() || volume.ephemeral.is_some()
}

/// Returns whether a pod belongs to a backup. That of a restore has a new volume to itself.
pub(crate) fn is_backup(pod: &core::Pod) -> bool {
    let labels = pod.metadata.labels.as_ref();
    labels
        .and_then(|labels| labels.get(well_known::BACKUP_STEP))
        .is_some_and(|step| step != "restore")
}

fn file(dir: &Path, name: &str) -> io::Result<PathBuf> {
    if !is_uid(name) {
        return Err(io::Error::other("its name is not a DNS label"));
    }
    Ok(dir.join(name).with_extension(EXTENSION))
}
