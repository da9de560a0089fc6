//! Mounts a volume for a pod: records the use, waits for the attachment, and has the driver stage, publish and expand the volume.
//! Each agent stages a volume once, and repeats the other steps for each new sandbox. So all are repeated after a reboot.
//!
//! Keeps the invariants X1 and X3 of `docs/internals/storage.md`.
use crate::csi::{
    Csi, CsiError,
    calls::Step,
    driver::{Driver, shortened},
    effects::Calls,
    limit::update_seconds,
    mounts::{self, at_path},
    node::InUse,
    protocol::csi::{Ability, StageRequest},
    publication::{PodIdentity, Publication, digest},
    requests::{Texts, texts},
};
use sampan_api::{
    Key, Object, Reason, storage,
    views::{CSIPersistentVolumeSource, PersistentVolumeSpec, SecretReference, VolumeAttachmentStatus},
};
use sampan_client::Backoff;
use sampan_mount_table::is_mount_point;
use sampan_tasks::spawn_blocking;
use serde_json::{Value, json};
use std::{
    io,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

/// An attempt waits this long for the attachment. A pod that is deleted meanwhile waits, too.
const ATTACH_WAIT: Duration = Duration::from_secs(15);

const MAX_POLL_DELAY: Duration = Duration::from_millis(500);

/// The volume that a pod asks for.
pub enum CsiVolumeSource<'a> {
    Persistent {
        volume: &'a Object,
        claim: &'a str,
        read_only: bool,
    },
    /// A volume of the pod with the field `csi`.
    Inline { name: &'a str, csi: Value },
}

/// A volume that the pod's containers can have.
#[derive(Debug)]
pub struct Published {
    /// A directory, or a block device.
    pub path: PathBuf,
    pub read_only: bool,
    /// True if the caller must change the group of the files to the pod's `fsGroup`.
    pub needs_group: bool,
}

impl CsiVolumeSource<'_> {
    fn record(self, pod: PodIdentity) -> Publication {
        let (name, claim, spec, read_only) = match self {
            CsiVolumeSource::Persistent {
                volume,
                claim,
                read_only,
            } => (
                volume.metadata.name.as_str(),
                Some(claim),
                volume.field_value("spec"),
                read_only,
            ),
            CsiVolumeSource::Inline { name, mut csi } => {
                csi[CSIPersistentVolumeSource::VOLUME_HANDLE] =
                    format!("csi-{}", digest(&format!("{}{name}", pod.uid))).into();
                csi[CSIPersistentVolumeSource::NODE_PUBLISH_SECRET_REF][SecretReference::NAMESPACE] =
                    pod.namespace.as_str().into();
                (name, None, json!({"accessModes": ["ReadWriteOnce"], "csi": csi}), false)
            }
        };

        Publication {
            pod,
            name: name.to_owned(),
            claim: claim.map(str::to_owned),
            read_only: read_only || PersistentVolumeSpec::new(&spec).csi().read_only(),
            spec,
            ..Publication::default()
        }
    }
}

impl Csi {
    /// Mounts a volume for a pod whose directory exists. Also after an error, the volume needs [`Csi::release`].
    ///
    /// # Errors
    /// If the driver is missing, refuses or fails, or the volume is not attached yet.
    pub async fn publish(
        self: &Arc<Self>,
        pod: PodIdentity,
        source: CsiVolumeSource<'_>,
    ) -> Result<Published, CsiError> {
        let mut record = source.record(pod);
        let driver = self.driver(record.driver()).await?;
        let described = self
            .plane
            .get(&Key::new(storage::CSI_DRIVERS, "", &driver.name))
            .await?;
        record.driver_spec = described.map(|object| object.field_value("spec")).unwrap_or_default();

        let mode = record.lifecycle_mode();
        let modes = record.driver_spec().volume_lifecycle_modes();
        if !(modes.contains(mode) || (modes.is_empty() && record.claim.is_some())) {
            return Err(driver.fault(format!("needs a CSIDriver with {mode} in volumeLifecycleModes")));
        }

        let is_staged = record.claim.is_some() && driver.can(Ability::StageUnstageVolume);
        record.place(&self.config.kubelet_dir, is_staged);
        let _lock = self.lock(&record).await;
        let record = self.note(record).await?;

        let attached = self.attach(&record).await;
        if matches!(attached, Err(CsiError::AttachLimit(_))) {
            self.update_limit(&driver).await;
        }
        let context = attached?;

        self.stage(&record, &driver, context.clone()).await?;
        self.mount(&record, &driver, context).await?;
        self.expand(&record, record.spec().capacity().json()).await?;
        self.start_upkeep(&record);
        Ok(Published {
            path: record.target.clone(),
            read_only: record.read_only,
            needs_group: record.needs_group(&driver),
        })
    }

    /// Records a use.
    async fn note(&self, mut record: Publication) -> Result<Arc<Publication>, CsiError> {
        let others = self.others(&record);
        let is_exclusive = storage::access_modes(&record.spec) == ["ReadWriteOncePod"];
        if is_exclusive && others.iter().any(|other| other.pod.uid != record.pod.uid) {
            return Err(CsiError::Refused(
                "volume uses the ReadWriteOncePod access mode and is already in use by another pod".to_owned(),
            ));
        }

        // The paths stay, even if the kubelet's directory was changed.
        let known = self.in_use.lock().get(&record.id()).map(|known| known.record.clone());
        if let Some(other) = known.as_ref().or(others.first()) {
            record.staging.clone_from(&other.staging);
        }
        if let Some(known) = known {
            if !known.has_volume_of(&record) {
                let message = format!("the pod has another CSI volume of the name {}: rename one", record.name);
                return Err(CsiError::Refused(message));
            }
            record.target = known.target.clone();
            record.link = known.link.clone();
        }

        std::fs::create_dir_all(self.volumes_dir(&record))?;
        record.calls = Calls {
            boot: self.config.boot.clone(),
            stage: self.effect(&record, Step::Stage),
            publish: self.effect(&record, Step::Publish),
        };
        let record = Arc::new(record);
        let mut in_use = InUse::new(record.clone());
        in_use.staged_as_mount = self.staged_as_mount(&record);
        self.in_use.lock().insert(record.id(), in_use);

        let config = self.config.clone();
        let stored = record.clone();
        let prepared = spawn_blocking(move || stored.prepare(&config.records_dir, &config.node)).await;
        prepared.map_err(io::Error::from)??;
        Ok(record)
    }

    /// Reports the volume as used, and then waits until it is attached. Returns what the attacher has to tell the driver.
    async fn attach(&self, record: &Publication) -> Result<Texts, CsiError> {
        if !record.needs_attachment() {
            return Ok(Texts::new());
        }

        let begun = Instant::now();
        let mut backoff = Backoff::default();
        backoff.limit(MAX_POLL_DELAY);
        while let Err(error) = self.report_volumes().await {
            if error.reason != Reason::Conflict || begun.elapsed() > ATTACH_WAIT {
                return Err(error.into());
            }
        }
        loop {
            match self.attachment(record).await {
                Err(CsiError::Driver(..)) if begun.elapsed() < ATTACH_WAIT => {}
                result => return result,
            }
            backoff.wait().await;
        }
    }

    pub(crate) async fn attachment(&self, record: &Publication) -> Result<Texts, CsiError> {
        if !record.needs_attachment() {
            return Ok(Texts::new());
        }

        let name = record.attachment_name(&self.config.node);
        let attachment = self.plane.get(&Key::new(storage::ATTACHMENTS, "", &name)).await?;
        let attachment = attachment.filter(|attachment| attachment.metadata.deletion_timestamp.is_none());
        let status = attachment.map(|attachment| attachment.field_value("status"));

        // As in Kubernetes, only a driver whose limit can change fails a pod: with another, the next pod would come here, too.
        let has_changing_limit = update_seconds(record.driver_spec()).is_some();
        let exhausted = Some(i32::from(tonic::Code::ResourceExhausted).into());
        let why = match status.as_ref().map(VolumeAttachmentStatus::new) {
            Some(status) if status.attached() => return Ok(texts(status.attachment_metadata())),
            Some(status) if has_changing_limit && status.attach_error().error_code() == exhausted => {
                return Err(CsiError::AttachLimit(record.driver().to_owned()));
            }
            Some(status) if status.attach_error().is_set() => shortened(status.attach_error().message()),
            Some(_) => format!("the VolumeAttachment {name} waits for its attacher"),
            None => "it has no VolumeAttachment for this node, and may still be on another".to_owned(),
        };
        Err(CsiError::Driver(
            record.driver().to_owned(),
            format!("has not attached the volume: {why}"),
        ))
    }

    async fn stage(&self, record: &Publication, driver: &Driver, publish_context: Texts) -> Result<(), CsiError> {
        let Some(staging) = &record.staging else { return Ok(()) };
        // If the mount is gone, the driver would publish an empty directory of the node's disk.
        let is_mounted = at_path(staging, is_mount_point).await?;
        if self
            .staged_as_mount(record)
            .is_some_and(|as_mount| is_mounted || !as_mount)
        {
            return Ok(());
        }
        self.set_staged_as_mount(record, None);

        let secrets = self
            .secrets(record, CSIPersistentVolumeSource::NODE_STAGE_SECRET_REF)
            .await?;
        let request = StageRequest {
            volume_id: record.handle().to_owned(),
            publish_context,
            staging_target_path: record.staging_text(),
            volume_capability: Some(record.capability(driver)),
            secrets,
            volume_context: texts(record.spec().csi().volume_attributes()),
        };
        let call = driver.call("NodeStageVolume", |mut node| async move {
            node.node_stage_volume(request).await
        });
        self.recorded(record, Step::Stage, call).await?;
        self.set_staged_as_mount(record, Some(at_path(staging, is_mount_point).await?));
        Ok(())
    }

    pub(crate) async fn mount(&self, record: &Publication, driver: &Driver, context: Texts) -> Result<(), CsiError> {
        let request = self.publish_request(record, driver, context).await?;
        let call = driver.call("NodePublishVolume", |mut node| async move {
            node.node_publish_volume(request).await
        });
        self.recorded(record, Step::Publish, call).await?;
        // A pod would write to the node's disk in place of its volume. An inline volume may be plain files.
        if at_path(&record.target, mounts::has_volume).await? || (record.claim.is_none() && record.target.exists()) {
            return Ok(());
        }
        Err(driver.fault(format!(
            "reports success, but has mounted nothing at {}: check that its container has that directory with \
             mountPropagation: Bidirectional",
            record.target.display()
        )))
    }
}
