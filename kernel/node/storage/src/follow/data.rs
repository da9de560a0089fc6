//! Creates, expands or deletes the data of one volume or snapshot, and reports on it in `status.data`.
//!
//! Keeps the invariant V2 of `docs/internals/storage.md`.
use crate::{
    Storage, StorageError,
    attach::{remote_layout, reported_bytes},
};
use sampan_api::{
    Key, Object, Operation, Write, storage,
    views::{
        PersistentVolumeSpec, PersistentVolumeStatus, VolumeDataStatus, VolumeDataStatusBuilder, VolumeSnapshotSpec,
    },
};
use sampan_node_plugins::storage::{Backing, Layout};
use serde_json::{Value, json};
use std::sync::Arc;

/// Annotation of the volumes that were requested for a claim.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";

/// What the node tells in `status.data`, which volumes and snapshots share.
#[derive(Clone)]
enum Report {
    Bytes(u64),
    Deleted,
    Error(String),
}

impl Report {
    fn is_in(&self, known: VolumeDataStatus<'_>) -> bool {
        let has_error = known.has(VolumeDataStatus::ERROR);
        match self {
            Report::Bytes(bytes) => !has_error && known.json()[VolumeDataStatus::BYTES] == *bytes,
            Report::Deleted => !has_error && known.deleted() == Some(true),
            Report::Error(error) => known.error() == error,
        }
    }

    /// A success removes an earlier error.
    fn to_patch(&self) -> VolumeDataStatusBuilder {
        let data = VolumeDataStatus::builder().error(None::<&str>);
        match self {
            Report::Bytes(bytes) => data.bytes(*bytes),
            Report::Deleted => data.deleted(true),
            Report::Error(error) => data.error(error),
        }
    }
}

fn data_write(key: Key, data: VolumeDataStatusBuilder) -> Write {
    let status = PersistentVolumeStatus::builder().data(data).build();
    Write::new(key, Operation::MergeStatus(json!({"status": status})))
}

impl Storage {
    pub(super) async fn reconcile(self: &Arc<Self>, key: &Key) -> Result<(), StorageError> {
        // A watch may be behind, and data must not be deleted or created for an old state.
        let object = self.plane.get(key).await?;
        let Some(object) = object.filter(|object| object.metadata.labels.get(storage::NODE_LABEL) == Some(&self.node))
        else {
            return Ok(());
        };

        let result = self.reconcile_data(&object).await;
        self.room_changed.notify_one();
        let report = match &result {
            Ok(Some(report)) => report.clone(),
            Ok(None) | Err(StorageError::Api(_)) => return result.map(drop),
            Err(error) => Report::Error(error.to_string()),
        };

        let has_volume = matches!(report, Report::Bytes(_)) && object.kind == "PersistentVolume";
        let status = object.field_value("status");
        let known = PersistentVolumeStatus::new(&status).data();
        if !report.is_in(known) {
            let mut data = report.to_patch();
            if has_volume && !known.has(VolumeDataStatus::BYTES) {
                data = self.first_report(&object, data).await?;
            }
            let write = data_write(key.clone(), data).expecting(object.metadata.resource_version);
            self.plane.commit(write).await?;
        }

        // The annotations and the name of a snapshot are its user's, and may be those of any volume.
        if has_volume {
            self.modify(key.clone(), &object).await?;
        }
        result.map(drop)
    }

    /// Completes the report on a new volume, and tells its claim if the size is not enforced.
    async fn first_report(
        self: &Arc<Self>,
        volume: &Object,
        mut data: VolumeDataStatusBuilder,
    ) -> Result<VolumeDataStatusBuilder, StorageError> {
        let name = volume.metadata.name.clone();
        let layout = self.blocking(move |storage| Ok(storage.existing(&name)?.1)).await?;
        let why = match layout.backing {
            Backing::Directory => "the volume is a directory without a project quota; the class image enforces sizes",
            Backing::Remote => "the volume can use all space of its file server",
            _ => return Ok(data),
        };

        if layout.backing == Backing::Remote {
            match self.topology(volume, layout).await {
                Ok(labels) => data = data.remote(true).topology(labels),
                Err(error) => {
                    let key = Key::new(storage::VOLUMES, "", &volume.metadata.name);
                    let failure = VolumeDataStatus::builder().error(error.to_string());
                    self.plane.commit(data_write(key, failure)).await?;
                    return Err(error);
                }
            }
        }
        self.record_claim_event(volume, false, "SizeNotEnforced", why.to_owned());
        Ok(data)
    }

    /// Returns the labels that a node needs to reach a remote volume.
    async fn topology(self: &Arc<Self>, volume: &Object, layout: Layout) -> Result<Value, StorageError> {
        let driver = self.drivers.of(volume).await?;
        let keys = self.blocking(move |_| driver.topology(&layout)).await?;
        let node = self.plane.get(&Key::new("nodes", "", &self.node)).await?;
        let labels = node.unwrap_or_default().metadata.labels;
        let label = |key: String| match labels.get(&key) {
            Some(value) => Ok((key, Value::from(value.as_str()))),
            None => Err(StorageError::Refused(format!(
                "the driver's topology needs the label {key}: set it on the node"
            ))),
        };
        keys.into_iter().map(label).collect()
    }

    /// Creates, expands or deletes the data, as the object asks.
    async fn reconcile_data(self: &Arc<Self>, object: &Object) -> Result<Option<Report>, StorageError> {
        let meta = &object.metadata;
        let is_snapshot = object.kind == "VolumeSnapshot";
        // Names of volumes have no underscore.
        let name = if is_snapshot {
            format!("snapshot_{}", meta.uid)
        } else {
            meta.name.clone()
        };

        let is_deleted = || {
            PersistentVolumeStatus::new(&object.field_value("status"))
                .data()
                .deleted()
                == Some(true)
        };
        if is_discarded(object) && is_deleted() {
            return Ok(None);
        }
        if !is_snapshot && !is_discarded(object) {
            self.take_back(object).await?;
        }
        if let Some(layout) = remote_layout(object) {
            let name = name.clone();
            self.blocking(move |storage| Ok(storage.store.lock(&name)?.adopt(&layout)?))
                .await?;
        }

        if is_discarded(object) {
            self.discard_data(object, name).await?;
            return Ok(Some(Report::Deleted));
        }

        let spec = object.field_value("spec");
        let spec = PersistentVolumeSpec::new(&spec);
        if !is_snapshot {
            if !spec.csi().is_set() {
                return Ok(None);
            }
            let volume = object.clone();
            self.blocking(move |storage| storage.own(&volume)).await?;
        }

        let bytes = self
            .provide(object, name, storage::bytes(spec.capacity().json()))
            .await?;
        Ok(Some(Report::Bytes(bytes)))
    }

    /// Deletes the data called `name`. That of a snapshot is never kept.
    async fn discard_data(self: &Arc<Self>, object: &Object, name: String) -> Result<(), StorageError> {
        if object.kind == "VolumeSnapshot" {
            return self
                .blocking(move |storage| Ok(storage.store.lock(&name)?.delete()?))
                .await;
        }
        let driver = self.drivers.of(object).await?;
        let record = self.record_of(object).await?;
        self.blocking(move |storage| storage.delete(&driver, record)).await
    }

    /// Makes the data called `name` exist, with at least the wanted size. Returns its size.
    async fn provide(
        self: &Arc<Self>,
        object: &Object,
        name: String,
        wanted: Option<u64>,
    ) -> Result<u64, StorageError> {
        let meta = &object.metadata;
        let source = meta.annotations.get(storage::SOURCE).cloned();
        let data = name.clone();
        let restores = meta.annotations.contains_key(storage::RESTORES);

        Ok(
            match self.blocking(move |storage| Ok(storage.store.layout(&data)?)).await? {
                Some(layout) if Some(layout.bytes) >= wanted => layout.bytes,
                // An empty volume in its place would hide the loss.
                None if reported_bytes(object).is_some() => return Err(StorageError::Missing(name)),
                _ if object.kind == "VolumeSnapshot" => {
                    let source = source.unwrap_or_default();
                    let volume = self.plane.get(&Key::new(storage::VOLUMES, "", &source)).await?;
                    let volume = volume.ok_or(StorageError::Missing(source))?;
                    check_source(object, &volume)?;
                    let driver = self.drivers.of(&volume).await?;
                    self.blocking(move |storage| storage.snapshot(&name, &driver)).await?
                }
                // A volume that a user wrote names existing data, and the name may be mistyped. The data of a deleted one may
                // have been erased.
                None if restores || !meta.annotations.contains_key(PROVISIONED_BY) => {
                    let takes_archive = restores && storage::is_archived(object);
                    let driver = self.drivers.of(object).await?;
                    self.blocking(move |storage| storage.find_remote(&driver, takes_archive))
                        .await?
                }
                _ => {
                    let driver = self.drivers.of(object).await?;
                    self.blocking(move |storage| storage.provision(&driver, source.as_deref()))
                        .await?
                }
            },
        )
    }
}

pub(super) fn is_discarded(object: &Object) -> bool {
    object.metadata.deletion_timestamp.is_some() && object.metadata.annotations.contains_key(storage::DELETE_DATA)
}

/// Checks that a volume is that of a snapshot's claim. The annotation that names it is no proof: users can write it.
fn check_source(snapshot: &Object, volume: &Object) -> Result<(), StorageError> {
    let of_volume = volume.field_value("spec");
    let claim = PersistentVolumeSpec::new(&of_volume).claim_ref();
    let of_snapshot = snapshot.field_value("spec");
    let wanted = VolumeSnapshotSpec::new(&of_snapshot)
        .source()
        .persistent_volume_claim_name();
    if claim.namespace() == snapshot.metadata.namespace && claim.name() == wanted && !wanted.is_empty() {
        return Ok(());
    }

    Err(StorageError::Refused(format!(
        "the volume {} does not belong to the snapshot's claim: delete the snapshot and create it again",
        volume.metadata.name
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_copies_only_the_volume_of_its_claim() {
        let snapshot = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot",
            "metadata": {"name": "s", "namespace": "mine"}, "spec": {"source": {"persistentVolumeClaimName": "data"}}});
        let snapshot = Object::from_value(&snapshot).unwrap();
        for (claim, is_allowed) in [
            (json!({"namespace": "mine", "name": "data"}), true),
            (json!({"namespace": "theirs", "name": "data"}), false),
            (json!({"namespace": "mine", "name": "other"}), false),
            (Value::Null, false),
        ] {
            let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"},
                "spec": {"claimRef": claim}});
            let volume = Object::from_value(&volume).unwrap();
            assert_eq!(check_source(&snapshot, &volume).is_ok(), is_allowed, "{claim}");
        }
    }
}
