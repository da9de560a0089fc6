//! Gives a pod the volumes of CSI drivers, and records them as those of claims.
use super::{Storage, StorageError, ownership::FsGroup};
use crate::{
    StorageConfig,
    claimed::{ClaimedVolume, is_backup},
    csi::{CsiConfig, CsiVolumeSource, PodIdentity},
};
use k8s_openapi::api::core::v1::Pod;
use sampan_api::service_account::DEFAULT_ACCOUNT;
use std::{path::Path, sync::Arc};

pub fn config(config: &StorageConfig) -> CsiConfig {
    let dir = &config.kubelet_dir;
    CsiConfig {
        node: config.name.clone(),
        boot: config.boot.clone(),
        kubelet_dir: std::path::absolute(dir).unwrap_or_else(|_| dir.clone()),
        records_dir: config.data.join("csi"),
        pods_dir: config.pods_dir.clone(),
    }
}

fn identity(pod: &Pod) -> PodIdentity {
    let meta = &pod.metadata;
    let spec = pod.spec.as_ref();
    let account = spec.and_then(|spec| spec.service_account_name.as_deref());
    PodIdentity {
        namespace: meta.namespace.clone().unwrap_or_default(),
        name: meta.name.clone().unwrap_or_default(),
        uid: meta.uid.clone().unwrap_or_default(),
        account: account
            .filter(|name| !name.is_empty())
            .unwrap_or(DEFAULT_ACCOUNT)
            .to_owned(),
        fs_group: spec
            .filter(|_| !is_backup(pod))
            .and_then(|spec| spec.security_context.as_ref()?.fs_group),
    }
}

impl Storage {
    /// Mounts the pod's volume `name`, and records it in `dir`. With `read_only` its containers cannot write, even if the driver
    /// lets them.
    pub(super) async fn publish_csi(
        self: &Arc<Self>,
        pod: &Pod,
        name: &str,
        source: CsiVolumeSource<'_>,
        read_only: bool,
        dir: &Path,
    ) -> Result<(), StorageError> {
        if self.rootless {
            let message = "volumes of CSI drivers need root, which this node does not have";
            return Err(StorageError::Refused(message.to_owned()));
        }

        let (volume, claim) = match &source {
            CsiVolumeSource::Persistent { volume, claim, .. } => (volume.metadata.name.clone(), (*claim).to_owned()),
            CsiVolumeSource::Inline { .. } => (String::new(), String::new()),
        };
        let published = self.csi.publish(identity(pod), source).await?;

        let record = ClaimedVolume {
            volume,
            namespace: pod.metadata.namespace.clone().unwrap_or_default(),
            claim,
            path: published.path,
            read_only: read_only || published.read_only,
            is_backup: is_backup(pod),
            local: None,
        };
        record.write(dir, name)?;

        match FsGroup::of(pod).filter(|_| published.needs_group) {
            Some(group) => self.blocking(move |_| Ok(group.apply(&record.path)?)).await,
            None => Ok(()),
        }
    }
}
