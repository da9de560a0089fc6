//! Attaches remote volumes to this node, and detaches them after their last pod.
//!
//! `status.attachments` of a PersistentVolume has the attached nodes and an epoch that each attachment raises. It is written
//! at the revision that was read, so a volume for one node never has two. The node notes an attachment on its disk before
//! that write, and removes the note after the opposite one, so a crash leaves none behind.
//!
//! Keeps the invariant V7 of `docs/internals/storage.md`.
use super::{Storage, StorageError, drivers::Driver};
use sampan_api::{
    Key, Object, Operation, Reason, Write,
    pod_model::well_known::OUT_OF_SERVICE,
    storage,
    views::{NodeSpec, PersistentVolumeStatus, VolumeAttachments, VolumeAttachmentsBuilder},
};
use sampan_node_plugins::storage::{Backing, Layout};
use serde_json::{Value, json};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::{Mutex, OwnedMutexGuard};

const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A lock on a volume's attachment. No task detaches the volume while this exists.
pub(super) struct Attachment {
    pub epoch: u64,
    _lock: OwnedMutexGuard<()>,
}

/// Returns the size that a node has reported for the data of a volume or a snapshot.
pub(super) fn reported_bytes(object: &Object) -> Option<u64> {
    let status = object.field_value("status");
    PersistentVolumeStatus::new(&status).data().bytes()?.try_into().ok()
}

/// Reads the attachments in a volume's status. Those that cannot be read must not count as none: a node may still write.
fn attachments_in<'a>(status: &'a Value, volume: &str) -> Result<VolumeAttachments<'a>, StorageError> {
    VolumeAttachments::checked(PersistentVolumeStatus::new(status).attachments().json()).map_err(|error| {
        let error = error.within("status.attachments");
        StorageError::Refused(format!("cannot read the volume {volume}: {error}: correct its status"))
    })
}

fn epoch_of(attachments: VolumeAttachments<'_>, node: &str) -> Option<u64> {
    attachments.nodes().json()[node].as_u64()
}

fn is_out_of_service(node: &Object) -> bool {
    let spec = node.field_value("spec");
    NodeSpec::new(&spec)
        .taints()
        .iter()
        .any(|taint| taint.key() == OUT_OF_SERVICE)
}

/// Returns the layout of a remote volume, which all nodes know from its status.
pub(super) fn remote_layout(volume: &Object) -> Option<Layout> {
    let bytes = reported_bytes(volume)?;
    storage::is_remote(volume).then_some(Layout {
        backing: Backing::Remote,
        bytes,
    })
}

impl Storage {
    fn attachment_lock(&self, name: &str) -> Arc<Mutex<()>> {
        let mut locks = self.attachment_locks.lock();
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(name).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(name.to_owned(), Arc::downgrade(&lock));
        lock
    }

    /// Attaches a remote volume unless it is attached. `is_exclusive` is true if no other node may have it.
    pub(super) async fn attach(
        self: &Arc<Self>,
        driver: &Driver,
        layout: Layout,
        is_exclusive: bool,
    ) -> Result<Attachment, StorageError> {
        let name = driver.volume.name.clone();
        let lock = self.attachment_lock(&name).lock_owned().await;
        let key = Key::new(storage::VOLUMES, "", &name);

        let noted = layout.clone();
        self.blocking(move |storage| Ok(storage.store.lock(&name)?.note_attachment(&noted)?))
            .await?;
        // This wakes the detaching task, which must check the volume even if no pod gets it.
        self.unpublished.notify_one();

        let epoch = loop {
            match self.record_attachment(&key, is_exclusive).await {
                Err(StorageError::Api(error)) if error.reason == Reason::Conflict => {}
                epoch => break epoch?,
            }
        };

        let driver = driver.clone();
        self.blocking(move |_| driver.attach(&layout, epoch)).await?;
        Ok(Attachment { epoch, _lock: lock })
    }

    async fn record_attachment(&self, key: &Key, is_exclusive: bool) -> Result<u64, StorageError> {
        let volume = self.plane.get(key).await?;
        let volume = volume.ok_or_else(|| StorageError::Missing(key.name.to_string()))?;
        let status = volume.field_value("status");
        let known = attachments_in(&status, &key.name)?;

        // A node that is attached for its readers gets no writer while other nodes are attached.
        let others = Vec::from_iter(known.nodes().keys().filter(|other| is_exclusive && *other != self.node));
        if let Some(epoch) = epoch_of(known, &self.node).filter(|_| others.is_empty()) {
            return Ok(epoch);
        }

        let epoch = u64::try_from(known.epoch().unwrap_or(0)).unwrap_or(0) + 1;
        let mut nodes = json!({&self.node: epoch});
        for other in others {
            let node = self.plane.get(&Key::new("nodes", "", other)).await?;
            if !node.as_ref().is_none_or(is_out_of_service) {
                return Err(StorageError::Refused(format!(
                    "Multi-Attach error for volume \"{}\": it is for one node, and {other} uses it; end the pods there, \
                     or taint that node with {OUT_OF_SERVICE} if it is off",
                    key.name
                )));
            }
            nodes[other] = Value::Null;
        }

        let patch = VolumeAttachments::builder().epoch(epoch).nodes(nodes);
        self.write_attachments(&volume, patch).await?;
        Ok(epoch)
    }

    async fn write_attachments(&self, volume: &Object, patch: VolumeAttachmentsBuilder) -> Result<(), StorageError> {
        let key = Key::new(storage::VOLUMES, "", &volume.metadata.name);
        let status = PersistentVolumeStatus::builder().attachments(patch).build();
        let write = Write::new(key, Operation::MergeStatus(json!({"status": status})));
        let write = write.expecting(volume.metadata.resource_version);
        Ok(self.plane.commit(write).await?)
    }

    /// Detaches volumes as their pods go, forever.
    pub async fn keep_detaching(self: &Arc<Self>) {
        loop {
            let is_done = self.detach_unused().await;
            tokio::select! {
                () = self.unpublished.notified() => {}
                () = tokio::time::sleep(RETRY_DELAY), if !is_done => {}
            }
        }
    }

    /// Returns false if a volume must be tried again.
    pub(super) async fn detach_unused(self: &Arc<Self>) -> bool {
        let Ok(names) = self.blocking(|storage| Ok(storage.store.attached_unused()?)).await else {
            return false;
        };
        let results = futures::future::join_all(names.iter().map(|name| self.detach(name))).await;
        let is_done = |result: Result<bool, StorageError>| {
            result.inspect_err(|error| tracing::warn!(%error, "cannot detach a volume"))
        };
        results.into_iter().map(is_done).all(|done| done.unwrap_or(false))
    }

    /// Returns false if a pod is about to get the volume.
    async fn detach(self: &Arc<Self>, name: &str) -> Result<bool, StorageError> {
        let Ok(_lock) = self.attachment_lock(name).try_lock_owned() else {
            return Ok(false);
        };
        let data = name.to_owned();
        let unmounted = self.blocking(move |storage| Ok(storage.store.unmount_remote(&data)?));
        if !unmounted.await? {
            return Ok(false);
        }

        let volume = loop {
            let volume = self.plane.get(&Key::new(storage::VOLUMES, "", name)).await?;
            let Some(volume) = volume else { break None };
            match self.end_attachment(&volume).await {
                Err(StorageError::Api(error)) if error.reason == Reason::Conflict => {}
                ended => break ended.map(|()| Some(volume))?,
            }
        };

        let is_own = volume.is_some_and(|volume| volume.metadata.labels.get(storage::NODE_LABEL) == Some(&self.node));
        let name = name.to_owned();
        self.blocking(move |storage| Ok(storage.store.lock(&name)?.forget_attachment(is_own)?))
            .await?;
        Ok(true)
    }

    /// Removes the records of remote volumes that another node has taken over, or that are deleted. They hold no data.
    pub(super) async fn forget_foreign(self: Arc<Self>, only: Option<String>) {
        let forget = async {
            let names = self.blocking(move |storage| Ok(storage.store.remote(only.as_deref())));
            for name in names.await? {
                let volume = self.plane.get(&Key::new(storage::VOLUMES, "", &name)).await?;
                if volume.is_none_or(|volume| volume.metadata.labels.get(storage::NODE_LABEL) != Some(&self.node)) {
                    self.blocking(move |storage| Ok(storage.store.lock(&name)?.forget_unless_attached()?))
                        .await?;
                }
            }
            Ok::<(), StorageError>(())
        };
        if let Err(error) = forget.await {
            tracing::warn!(%error, "cannot remove the record of a remote volume");
        }
    }

    async fn end_attachment(self: &Arc<Self>, volume: &Object) -> Result<(), StorageError> {
        let status = volume.field_value("status");
        let epoch = epoch_of(PersistentVolumeStatus::new(&status).attachments(), &self.node);
        let Some((epoch, layout)) = epoch.zip(remote_layout(volume)) else {
            return Ok(());
        };

        let driver = self.drivers.of(volume).await?;
        // A driver that fails or is gone must not keep the volume from other nodes.
        if let Err(StorageError::Refused(why)) = self.blocking(move |_| driver.detach(&layout, epoch)).await {
            self.record_claim_event(volume, true, "FailedDetachVolume", why.clone());
            return Err(StorageError::Refused(why));
        }

        let patch = VolumeAttachments::builder().nodes(json!({&self.node: null}));
        self.write_attachments(volume, patch).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_attachments_do_not_count_as_none() {
        assert!(attachments_in(&Value::Null, "v").unwrap().nodes().is_empty());

        let status = json!({"attachments": {"epoch": 1, "nodes": ["other"]}});
        let error = attachments_in(&status, "v").unwrap_err().to_string();
        assert!(
            error.contains("status.attachments.nodes: expected an object"),
            "{error}"
        );
    }
}
