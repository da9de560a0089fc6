//! Mounts a pod's local volume again while no server answers, as the pod's record of it says.
//!
//! That needs no decision: a volume is neither moved, imported nor deleted while a pod on its node has a record of it.
//!
//! Keeps the invariant V8 of `docs/internals/storage.md`.
use crate::{
    StorageError, claimed::ClaimedVolume, host_path::host_path, local_mount::LocalMount, ownership::FsGroup,
    store::Store,
};
use k8s_openapi::api::core::v1::HostPathVolumeSource;
use sampan_node_plugins::storage::{Backing, MountFlag};
use std::path::Path;

impl Store {
    /// Mounts the volume `name` of the pod with this directory of volumes and this uid. Returns false if the pod has not had
    /// it, or it is not local. Blocks.
    pub(crate) fn remount(
        &self,
        dir: &Path,
        name: &str,
        pod: &str,
        group: Option<FsGroup>,
    ) -> Result<bool, StorageError> {
        let Ok(record) = ClaimedVolume::find(dir, name) else {
            return Ok(false);
        };

        let (flags, has_overlay) = match &record.local {
            Some(LocalMount::Driver { flags, has_overlay }) => (flags, *has_overlay),
            Some(LocalMount::Path { kind, .. }) => {
                let source = HostPathVolumeSource {
                    path: record.path.to_string_lossy().into_owned(),
                    type_: kind.clone(),
                };
                host_path(&record.volume, &source).map_err(|error| StorageError::Refused(error.to_string()))?;
                return Ok(true);
            }
            // An older agent has recorded no plans, and a directory needs none.
            None => return Ok(self.directory(&record.volume).is_some_and(|files| files == record.path)),
        };

        let flags: Vec<MountFlag> = flags.iter().copied().map(MountFlag::from).collect();
        let entry = self.lock(&record.volume)?;
        let layout = self.layout(&record.volume)?;
        let layout = layout.ok_or_else(|| StorageError::Missing(record.volume.clone()))?;
        let files = entry.mount(&layout, &flags)?;
        if has_overlay {
            entry.overlay(&files, pod, &flags)?;
        }
        drop(entry);

        // The files of other volumes have kept their group.
        if let Some(group) = group.filter(|_| layout.backing == Backing::Memory && !record.read_only) {
            group.apply(&record.path)?;
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StorageConfig;
    use sampan_node_plugins::storage::Layout;
    use std::{fs, path::PathBuf};

    #[test]
    fn only_a_local_volume_that_the_pod_has_had_needs_no_server() {
        let data = tempfile::tempdir().unwrap();
        let store = Store::new(&StorageConfig {
            name: "n1".to_owned(),
            boot: String::new(),
            rootless: true,
            data: data.path().to_owned(),
            pods_dir: data.path().join("pods"),
            kubelet_dir: PathBuf::new(),
            runtime_cgroup: Default::default(),
            min_free_bytes: 0,
            min_free_inodes: 0,
        });
        let layout = Layout {
            backing: Backing::Directory,
            bytes: 1,
        };
        store.lock("pv").unwrap().create(&layout, None).unwrap();
        let (dir, files) = (data.path().join("pods/uid/volumes"), store.directory("pv").unwrap());
        let remount = |path: &Path, local: Option<LocalMount>| {
            let record = ClaimedVolume {
                volume: "pv".to_owned(),
                namespace: "default".to_owned(),
                claim: "data".to_owned(),
                path: path.to_owned(),
                read_only: false,
                is_backup: false,
                local,
            };
            record.write(&dir, "data").unwrap();
            store.remount(&dir, "data", "uid", None)
        };
        assert!(!store.remount(&dir, "data", "uid", None).unwrap());
        let of_driver = || Some(LocalMount::of_driver(&[MountFlag::Noexec], false));
        assert!(remount(&files, of_driver()).unwrap());
        assert!(ClaimedVolume::find(&dir, "data").unwrap().ties_to_node());
        assert!(remount(&files, None).unwrap(), "the record of an older agent");
        assert!(!remount(Path::new("/elsewhere"), None).unwrap());
        assert!(!ClaimedVolume::find(&dir, "data").unwrap().ties_to_node());

        let of_node = || {
            let kind = Some("Directory".to_owned());
            Some(LocalMount::Path {
                kind,
                has_node_affinity: true,
            })
        };
        assert!(remount(&files, of_node()).unwrap());
        fs::remove_dir_all(data.path().join("volumes/pv")).unwrap();
        assert!(remount(&files, of_node()).is_err());
        assert!(matches!(remount(&files, of_driver()), Err(StorageError::Missing(_))));
    }
}
