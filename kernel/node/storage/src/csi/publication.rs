//! The record of one volume's use by one pod, and its paths in the kubelet's directory.
//!
//! Keeps the invariant X1 of `docs/internals/storage.md`.
use crate::csi::{effects::Calls, mounts};
use data_encoding::HEXLOWER;
use rustix::mount::{UnmountFlags, unmount};
use sampan_api::views::{CSIDriverSpec, PersistentVolumeSpec};
use sampan_atomic_file::Fsync;
use sampan_client::ObjectReference;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The file beside a mount from which some drivers and backup programs read whose volume it is.
const DESCRIPTION: &str = "vol_data.json";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PodIdentity {
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// The name of its ServiceAccount.
    pub account: String,
    pub fs_group: Option<i64>,
}

impl PodIdentity {
    pub(crate) fn reference(&self) -> ObjectReference {
        ObjectReference::pod(&self.namespace, &self.name, &self.uid)
    }
}

/// All that is needed to unmount a volume without the control plane. It has no content of Secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Publication {
    pub pod: PodIdentity,
    /// The name of the PersistentVolume, or of the pod's inline volume.
    pub name: String,
    /// `None` for an inline volume.
    pub claim: Option<String>,
    /// The spec of the PersistentVolume, or the like for an inline volume.
    pub spec: Value,
    /// The spec of the CSIDriver; null if there is none.
    pub driver_spec: Value,
    pub read_only: bool,
    pub target: PathBuf,
    /// `None` if the volume is not staged.
    pub staging: Option<PathBuf>,
    /// The link to a block device in the pod's directory.
    pub link: Option<PathBuf>,
    /// As of the time of this copy; `Csi::effect` has the current ones.
    pub calls: Calls,
}

pub fn digest(text: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(text))
}

impl Publication {
    pub fn id(&self) -> String {
        digest(&format!("{}/{}", self.pod.uid, self.name))
    }

    pub fn spec(&self) -> PersistentVolumeSpec<'_> {
        PersistentVolumeSpec::new(&self.spec)
    }

    /// Without a CSIDriver this has the defaults.
    pub fn driver_spec(&self) -> CSIDriverSpec<'_> {
        CSIDriverSpec::new(&self.driver_spec)
    }

    pub fn driver(&self) -> &str {
        self.spec().csi().driver()
    }

    pub fn handle(&self) -> &str {
        self.spec().csi().volume_handle()
    }

    /// Returns the volume's name in the status of a node.
    pub fn unique_name(&self) -> String {
        format!("kubernetes.io/csi/{}^{}", self.driver(), self.handle())
    }

    pub fn has_volume_of(&self, other: &Publication) -> bool {
        self.handle() == other.handle() && self.driver() == other.driver()
    }

    pub fn is_block(&self) -> bool {
        self.spec().volume_mode() == PersistentVolumeSpec::VOLUME_MODE_BLOCK
    }

    pub fn needs_attachment(&self) -> bool {
        self.claim.is_some() && self.driver_spec().attach_required()
    }

    pub fn attachment_name(&self, node: &str) -> String {
        format!("csi-{}", digest(&format!("{}{}{node}", self.handle(), self.driver())))
    }

    pub fn lifecycle_mode(&self) -> &'static str {
        if self.claim.is_some() {
            "Persistent"
        } else {
            "Ephemeral"
        }
    }

    /// Sets the paths that the kubelet would choose.
    pub fn place(&mut self, kubelet_dir: &Path, is_staged: bool) {
        let pod = kubelet_dir.join("pods").join(&self.pod.uid);
        let plugin = kubelet_dir.join("plugins/kubernetes.io/csi");
        let staging = if self.is_block() {
            self.target = plugin
                .join("volumeDevices/publish")
                .join(&self.name)
                .join(&self.pod.uid);
            self.link = Some(pod.join("volumeDevices/kubernetes.io~csi").join(&self.name));
            plugin.join("volumeDevices/staging").join(&self.name)
        } else {
            self.target = pod.join("volumes/kubernetes.io~csi").join(&self.name).join("mount");
            plugin
                .join(self.driver())
                .join(digest(self.handle()))
                .join("globalmount")
        };
        self.staging = is_staged.then_some(staging);
    }

    /// Stores the record in `dir`. Blocks.
    pub fn store(&self, dir: &Path) -> io::Result<()> {
        let file = dir.join(self.id());
        let content = serde_json::to_vec(self)?;
        sampan_atomic_file::write(&file, &file.with_extension("new"), &content, Fsync::FileAndDirectory)
            .map_err(|error| io::Error::new(error.kind(), format!("cannot write to {}: {error}", dir.display())))
    }

    /// Stores the record in `dir`, and then creates the directories that the driver expects. Blocks.
    pub fn prepare(&self, dir: &Path, node: &str) -> io::Result<()> {
        mounts::create_dir(dir)?;
        self.store(dir)?;
        let parents = self.link.iter().chain([&self.target]).filter_map(|path| path.parent());
        for dir in parents.chain(self.staging.as_deref()) {
            mounts::create_dir(dir)?;
        }
        if let Some(link) = &self.link {
            mounts::remove(link, 0);
            return std::os::unix::fs::symlink(&self.target, link);
        }
        let description = json!({"specVolID": self.name, "volumeHandle": self.handle(), "driverName": self.driver(),
            "nodeName": node, "attachmentID": self.attachment_name(node), "volumeLifecycleMode": self.lifecycle_mode()});
        for mount in self.staging.iter().chain([&self.target]) {
            fs::write(mount.with_file_name(DESCRIPTION), description.to_string())?;
        }
        Ok(())
    }

    /// Removes what [`Publication::prepare`] has created; the staging directory only if `is_last`. Blocks.
    pub fn remove(&self, dir: &Path, is_last: bool) -> io::Result<()> {
        let staging = self.staging.iter().filter(|_| is_last);
        for (mount, parents) in staging.map(|path| (path, 1)).chain([(&self.target, 4)]) {
            if self.is_block() {
                mounts::remove(mount, usize::from(*mount == self.target));
            } else {
                mounts::remove(&mount.with_file_name(DESCRIPTION), 0);
                mounts::remove(mount, parents);
            }
        }
        if let Some(link) = &self.link {
            mounts::remove(link, 3);
        }
        match fs::remove_file(dir.join(self.id())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Reads the records in a directory. Blocks.
    pub fn all(dir: &Path) -> Vec<Self> {
        let read = |file: PathBuf| {
            let record = fs::read(&file).and_then(|bytes| Ok(serde_json::from_slice::<Self>(&bytes)?));
            let record = record.inspect_err(|error| {
                tracing::warn!(file = %file.display(), %error, "cannot read the record of a CSI volume");
            });
            record.ok()
        };
        let files = fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        files
            .filter(|file| file.extension().is_none())
            .filter_map(read)
            .collect()
    }
}

/// Unmounts what drivers have left on a node without pods, as a reboot would. The records in `dir` stay, so the next agent
/// tells the drivers. Blocks.
///
/// # Errors
/// The first one; the other mounts are still tried.
pub fn unmount_all(dir: &Path) -> io::Result<()> {
    let records = Publication::all(dir);
    let targets = records.iter().map(|record| &record.target);
    let mut result = Ok(());
    for path in targets.chain(records.iter().filter_map(|record| record.staging.as_ref())) {
        if sampan_mount_table::is_mount_point(path)? {
            let unmounted = unmount(path.as_path(), UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
            result = result.and(unmounted.map_err(io::Error::from));
        }
    }
    for mut record in records {
        record.calls.move_to_boot("");
        // An unmount needs no free space.
        let _ = record.store(dir);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_found_again_and_leaves_nothing_of_its_pod() {
        let dir = tempfile::tempdir().unwrap();
        let (records, kubelet) = (dir.path().join("csi"), dir.path().join("kubelet"));
        for (mode, target) in [
            ("Filesystem", "pods/u/volumes/kubernetes.io~csi/pv/mount"),
            ("Block", "plugins/kubernetes.io/csi/volumeDevices/publish/pv/u"),
        ] {
            let mut record = Publication {
                name: "pv".to_owned(),
                spec: json!({"volumeMode": mode, "csi": {"driver": "d", "volumeHandle": "../h"}}),
                ..Publication::default()
            };
            record.pod.uid = "u".to_owned();
            record.place(&kubelet, true);
            record.prepare(&records, "n").unwrap();
            record.prepare(&records, "n").unwrap();
            let found = Publication::all(&records).pop().unwrap();
            assert_eq!(found.target, kubelet.join(target));
            let staging = found.staging.clone().unwrap();
            found.remove(&records, false).unwrap();
            assert!(staging.is_dir() && Publication::all(&records).is_empty());
            found.remove(&records, true).unwrap();
            assert!(!staging.exists() && !kubelet.join("pods/u").exists());
        }
    }
}
