//! Gives a pod the volumes of its claims: checks that it may use them here, mounts them, and applies its `fsGroup`.
mod mount;

use super::{Storage, StorageError, attach::remote_layout, ownership::FsGroup};
use crate::{
    MountError,
    claimed::{is_backup, is_claim},
    csi::{CsiError, CsiVolumeSource},
};
use futures::{FutureExt, future::join_all};
use k8s_openapi::api::core::v1::{self as core, Pod};
use mount::Use;
use sampan_api::{
    Key, Object,
    pod_model::well_known::NO_MOMENT,
    storage::{self, PodClaim, Topology},
    views::{PersistentVolumeClaimStatus, PersistentVolumeSpec, PodSpec},
};
use sampan_client::is_unanswered;
use serde_json::json;
use std::{path::Path, sync::Arc, time::Duration};

/// A pod reaches its node before its new volume is bound. The node watches only its own volumes; for others it polls with
/// delays that grow by half, for about 4 s.
const FIRST_POLL_DELAY: Duration = Duration::from_millis(40);
const LAST_POLL_DELAY: Duration = Duration::from_millis(1500);

impl Storage {
    /// Makes the volumes of a pod's claims available side by side, and records them in its directory of volumes.
    ///
    /// # Errors
    /// With the volume that the pod cannot have now.
    pub async fn publish(self: &Arc<Self>, pod: &Pod, dir: &Path) -> Result<(), MountError> {
        let claims = claims(pod);
        let mut mounts = Vec::new();
        for (name, source) in exports(pod) {
            mounts.push((name, self.publish_nfs(pod, name, source, Vec::new()).boxed()));
        }
        for claim in &claims {
            mounts.push((&claim.volume, self.publish_claim(pod, claim, dir).boxed()));
        }
        let volumes = pod.spec.as_ref().and_then(|spec| spec.volumes.as_deref());
        for volume in volumes.unwrap_or_default() {
            let Some(csi) = &volume.csi else { continue };
            let name = volume.name.as_str();
            let source = CsiVolumeSource::Inline { name, csi: json!(csi) };
            mounts.push((name, self.publish_csi(pod, name, source, false, dir).boxed()));
        }

        let (names, mounts): (Vec<&str>, Vec<_>) = mounts.into_iter().unzip();
        // A failure cancels no other mount, whose driver would go on without the volume's lock.
        let mut results = join_all(mounts).await.into_iter().zip(names);
        results.try_for_each(|(result, name)| {
            result.map_err(|error| MountError {
                fails_pod: match error {
                    StorageError::Csi(CsiError::AttachLimit(_)) => Some("VolumeAttachmentLimitExceeded"),
                    StorageError::NoMoment(_) => Some(NO_MOMENT),
                    StorageError::Missing(_) if is_backup(pod) => Some("VolumeLost"),
                    _ => None,
                },
                ..MountError::new(name, error)
            })
        })?;

        self.show_to_readers(pod)
            .await
            .map_err(|error| MountError::new("the kubelet's directory", error))
    }

    /// A pod that cannot be shown fails only a reader, which would otherwise miss its files.
    async fn show_to_readers(self: &Arc<Self>, pod: &Pod) -> Result<(), StorageError> {
        if !self.rootless && self.kubelet_pods.is_read_by(pod) {
            self.blocking(|storage| Ok(storage.kubelet_pods.show_all()?)).await?;
        }
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        if self.kubelet_pods.is_wanted()
            && let Err(error) = self
                .blocking(move |storage| Ok(storage.kubelet_pods.show(uid.as_ref())?))
                .await
        {
            tracing::warn!(%error, "cannot show a pod in the kubelet's directory");
        }
        Ok(())
    }

    /// Unmounts what is unused after a pod's directory of volumes was removed. Waits for the drivers of its CSI volumes.
    pub async fn unpublish(self: &Arc<Self>, pod: &Pod) {
        if !claims(pod).is_empty() || !exports(pod).is_empty() {
            self.unmount_unused(false).await;
            self.unpublished.notify_one();
        }
        let uid = pod.metadata.uid.clone().unwrap_or_default();
        self.csi.release(&uid).await;
        if self.kubelet_pods.is_wanted() {
            let _ = self
                .blocking(move |storage| Ok(storage.kubelet_pods.hide(uid.as_ref())?))
                .await;
        }
    }

    async fn publish_claim(self: &Arc<Self>, pod: &Pod, named: &PodClaim, dir: &Path) -> Result<(), StorageError> {
        self.publish_or_remount(pod, named, dir).await?;
        self.replace_with_copy(pod, named, dir).await
    }

    async fn publish_or_remount(self: &Arc<Self>, pod: &Pod, named: &PodClaim, dir: &Path) -> Result<(), StorageError> {
        let cause = match self.publish_one(pod, named, dir).await {
            Err(StorageError::Api(error)) if is_unanswered(&error) => error,
            published => return published,
        };

        let uid = pod.metadata.uid.clone().unwrap_or_default();
        let name = named.volume.clone();
        let dir = dir.to_owned();
        let group = FsGroup::of(pod).filter(|_| !self.rootless);
        let remounted = self.blocking(move |storage| storage.store.remount(&dir, &name, &uid, group));
        if !remounted.await? {
            return Err(cause.into());
        }
        self.published.notify_one();
        Ok(())
    }

    async fn publish_one(self: &Arc<Self>, pod: &Pod, named: &PodClaim, dir: &Path) -> Result<(), StorageError> {
        let claim = self.bound(&named.key).await?;
        if !named.admits(&claim, pod.metadata.uid.as_deref().unwrap_or_default()) {
            return Err(StorageError::Refused(format!(
                "the claim {} was not created for this pod",
                named.key.name
            )));
        }

        let spec: core::PersistentVolumeClaimSpec = claim.field("spec")?;
        let volume = self.volume_of(&claim, &spec.volume_name.unwrap_or_default()).await?;
        let volume_spec = volume.field_value("spec");
        let volume_spec = PersistentVolumeSpec::new(&volume_spec);
        check_mode(
            pod,
            &named.volume,
            volume_spec.volume_mode() == PersistentVolumeSpec::VOLUME_MODE_BLOCK,
        )?;

        let of_volume: core::PersistentVolumeSpec = volume.field("spec")?;
        if let Some(source) = &of_volume.nfs {
            let options = of_volume.mount_options.clone().unwrap_or_default();
            self.publish_nfs(pod, &named.volume, source, options).await?;
        }

        let access_modes = spec.access_modes.unwrap_or_default();
        let has_driver = storage::has_driver(&volume);
        if !has_driver && volume_spec.csi().is_set() {
            // The driver mounts a claim once for a pod, however many of its volumes name it.
            let is_written = claims(pod)
                .iter()
                .any(|other| other.key == named.key && !other.read_only);
            let source = CsiVolumeSource::Persistent {
                volume: &volume,
                claim: &named.key.name,
                read_only: !is_written || access_modes == ["ReadOnlyMany"],
            };
            return self.publish_csi(pod, &named.volume, source, named.read_only, dir).await;
        }

        let driver = if has_driver {
            Some(self.drivers.of(&volume).await?)
        } else {
            None
        };
        let is_exclusive = needs_one_node(&access_modes, named.read_only);
        let attachment = match driver.as_ref().zip(remote_layout(&volume)) {
            Some((driver, layout)) => Some(self.attach(driver, layout, is_exclusive).await?),
            None => None,
        };

        let usage = Use {
            pod_uid: pod.metadata.uid.clone().unwrap_or_default(),
            epoch: attachment.as_ref().map_or(0, |attachment| attachment.epoch),
            claim: named.clone(),
            volume,
            dir: dir.to_owned(),
            access_modes,
            // Without root, all workloads run as the owner of the files.
            group: FsGroup::of(pod).filter(|_| !self.rootless),
            is_backup: is_backup(pod),
        };
        self.blocking(move |storage| {
            let _attachment = attachment;
            storage.mount(&usage, driver.as_ref())
        })
        .await?;
        self.published.notify_one();
        Ok(())
    }

    /// Returns the volume that a claim names, if it is bound to that claim and this node can reach it.
    async fn volume_of(&self, claim: &Object, name: &str) -> Result<Object, StorageError> {
        let keys = [Key::new(storage::VOLUMES, "", name), Key::new("nodes", "", &self.node)];
        let (volume, node) = futures::try_join!(self.plane.get(&keys[0]), self.plane.get(&keys[1]))?;

        let is_of_claim = |volume: &Object| {
            PersistentVolumeSpec::new(&volume.field_value("spec")).claim_ref().uid() == claim.metadata.uid
        };
        let volume = volume.filter(is_of_claim);
        let volume = volume.ok_or_else(|| StorageError::Unbound(claim.metadata.name.clone()))?;

        if !node.is_some_and(|node| Topology::of_volume(&volume).contains(&node)) {
            return Err(StorageError::Refused(format!(
                "the volume {name} is on another node: leave the pod's nodeName out"
            )));
        }
        Ok(volume)
    }

    async fn bound(&self, key: &Key) -> Result<Object, StorageError> {
        let is_bound =
            |claim: &Object| PersistentVolumeClaimStatus::new(&claim.field_value("status")).phase() == "Bound";
        let mut delay = FIRST_POLL_DELAY;
        let mut bindings = self.bindings.subscribe();
        loop {
            match self.plane.get(key).await? {
                Some(claim) if is_bound(&claim) => return Ok(claim),
                _ if delay > LAST_POLL_DELAY => return Err(StorageError::Unbound(key.name.to_string())),
                _ => {}
            }
            // A receiver that lags may have missed the binding, so an error also ends the wait.
            let binding = async { while bindings.recv().await.is_ok_and(|claim| claim != *key) {} };
            let _ = tokio::time::timeout(delay, binding).await;
            delay += delay / 2;
        }
    }
}

/// Returns whether no other node may have a volume that a pod uses with these access modes.
fn needs_one_node(access_modes: &[String], read_only: bool) -> bool {
    let allows = |mode: &str| access_modes.iter().any(|known| known == mode);
    let is_reader = allows("ReadOnlyMany") && (read_only || access_modes.len() == 1);
    !allows("ReadWriteMany") && !is_reader
}

/// Checks that containers use a block volume only as a device, and a file system only as a mount.
fn check_mode(pod: &Pod, name: &str, is_block: bool) -> Result<(), StorageError> {
    let (mode, right, wrong) = if is_block {
        ("Block", "volumeDevices", "volumeMounts")
    } else {
        ("Filesystem", "volumeMounts", "volumeDevices")
    };

    let spec = json!(pod.spec);
    let spec = PodSpec::new(&spec);
    let lasting = spec.containers().iter().chain(spec.init_containers());
    let lasting = lasting.map(|container| (container.volume_mounts(), container.volume_devices()));
    let ephemeral = spec.ephemeral_containers().iter();
    let ephemeral = ephemeral.map(|container| (container.volume_mounts(), container.volume_devices()));

    let is_misused = lasting.chain(ephemeral).any(|(mounts, devices)| {
        if is_block {
            mounts.iter().any(|mount| mount.name() == name)
        } else {
            devices.iter().any(|device| device.name() == name)
        }
    });
    if is_misused {
        return Err(StorageError::Refused(format!(
            "it has the volumeMode {mode}: name it in {right}, not in {wrong}"
        )));
    }
    Ok(())
}

fn claims(pod: &Pod) -> Vec<PodClaim> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let volumes: Vec<_> = volumes.filter(|volume| is_claim(volume)).collect();
    let [namespace, name] =
        [&pod.metadata.namespace, &pod.metadata.name].map(|text| text.as_deref().unwrap_or_default());
    PodClaim::among(&json!(volumes), namespace, name)
}

/// Returns the `nfs` volumes in a pod's spec, with their names.
fn exports(pod: &Pod) -> Vec<(&str, &core::NFSVolumeSource)> {
    let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    volumes
        .filter_map(|volume| Some((volume.name.as_str(), volume.nfs.as_ref()?)))
        .collect()
}
