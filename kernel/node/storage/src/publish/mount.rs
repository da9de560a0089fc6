//! Mounts a volume of a storage plugin or of the machine for one pod, and records the mount. All of it blocks.
use crate::{
    Storage, StorageError, claimed::ClaimedVolume, drivers::Driver, host_path::host_path, local_mount::LocalMount,
    ownership::FsGroup, store::Entry,
};
use k8s_openapi::api::core::v1 as core;
use sampan_api::{Object, storage::PodClaim};
use sampan_node_plugins::storage::{Backing, PublishPlan};
use std::path::PathBuf;

/// One use of a volume by a pod.
pub(super) struct Use {
    pub claim: PodClaim,
    pub volume: Object,
    /// The pod's directory of volumes.
    pub dir: PathBuf,
    pub pod_uid: String,
    /// The epoch of a remote volume's attachment; 0 for other volumes.
    pub epoch: u64,
    pub access_modes: Vec<String>,
    pub group: Option<FsGroup>,
    pub is_backup: bool,
}

impl Storage {
    pub(super) fn mount(&self, usage: &Use, driver: Option<&Driver>) -> Result<(), StorageError> {
        let name = &usage.volume.metadata.name;
        let spec: core::PersistentVolumeSpec = usage.volume.field("spec")?;
        let is_block = spec.volume_mode.as_deref() == Some("Block");

        let entry = self.store.lock(name)?;
        self.fences.check(&usage.volume)?;
        entry.own()?;
        let is_exclusive = usage.access_modes == ["ReadWriteOncePod"] && !usage.is_backup;
        if is_exclusive && entry.applications()?.iter().any(|dir| *dir != usage.dir) {
            return Err(StorageError::Refused(
                "volume uses the ReadWriteOncePod access mode and is already in use by another pod".to_owned(),
            ));
        }

        let mut read_only = usage.claim.read_only
            || usage.access_modes == ["ReadOnlyMany"]
            || spec.nfs.as_ref().is_some_and(|nfs| nfs.read_only == Some(true))
            || spec.csi.as_ref().is_some_and(|csi| csi.read_only == Some(true));
        let (path, local) = match driver {
            Some(driver) => self.stage(&entry, driver, usage, &mut read_only)?,
            None if spec.nfs.is_some() => (std::fs::read_link(usage.dir.join(&usage.claim.volume))?, None),
            None => node_path(name, &spec, is_block).map(|(path, local)| (path, Some(local)))?,
        };

        let record = ClaimedVolume {
            volume: name.clone(),
            namespace: usage.claim.key.namespace.to_string(),
            claim: usage.claim.key.name.to_string(),
            path,
            read_only,
            is_backup: usage.is_backup,
            local,
        };
        record.write(&usage.dir, &usage.claim.volume)?;
        drop(entry);

        // As in Kubernetes, a hostPath and an export keep their owners, and so does a volume that several nodes write to.
        let is_shared = usage.epoch > 0 && usage.access_modes.iter().any(|mode| mode == "ReadWriteMany");
        let keeps_owners = is_shared || spec.host_path.is_some() || spec.nfs.is_some();
        if let Some(group) = usage.group.filter(|_| !read_only && !is_block && !keeps_owners) {
            group.apply(&record.path)?;
        }
        Ok(())
    }

    /// Carries out the driver's plans. Returns the directory that the pod gets, with the mount of a local volume, and sets
    /// `read_only` if the plan says so.
    fn stage(
        &self,
        entry: &Entry<'_>,
        driver: &Driver,
        usage: &Use,
        read_only: &mut bool,
    ) -> Result<(PathBuf, Option<LocalMount>), StorageError> {
        let name = &driver.volume.name;
        let layout = self.store.layout(name)?;
        let mut layout = layout.ok_or_else(|| StorageError::Missing(name.clone()))?;
        // Some expansions succeed only between two pods. The volume's own task reports the result.
        layout.bytes = self.expand(entry, driver, &layout).unwrap_or(layout.bytes);

        let staging = driver.stage(&layout, usage.epoch)?;
        let plan = driver.publish(&layout, &usage.pod_uid)?;
        let files = match layout.backing {
            Backing::Remote => entry.mount_remote(&staging)?,
            _ => entry.mount(&layout, &staging.plan.mount_flags)?,
        };

        *read_only |= plan == PublishPlan::BindReadOnly;
        let flags = &staging.plan.mount_flags;
        let has_overlay = plan == PublishPlan::Overlay && !*read_only;
        let local = (layout.backing != Backing::Remote).then(|| LocalMount::of_driver(flags, has_overlay));
        if has_overlay {
            return Ok((entry.overlay(&files, &usage.pod_uid, flags)?, local));
        }
        Ok((files, local))
    }
}

/// Returns the checked path of a `local` or `hostPath` volume, and what repeats its mount.
fn node_path(
    name: &str,
    spec: &core::PersistentVolumeSpec,
    is_block: bool,
) -> Result<(PathBuf, LocalMount), StorageError> {
    let local = spec.local.as_ref().map(|local| core::HostPathVolumeSource {
        path: local.path.clone(),
        type_: Some(if is_block { "BlockDevice" } else { "Directory" }.to_owned()),
    });
    let source = local.or(spec.host_path.clone()).unwrap_or_default();
    let path = host_path(name, &source).map_err(|error| StorageError::Refused(error.to_string()))?;

    let mount = LocalMount::Path {
        kind: source.type_,
        has_node_affinity: spec.node_affinity.is_some(),
    };
    Ok((path, mount))
}
