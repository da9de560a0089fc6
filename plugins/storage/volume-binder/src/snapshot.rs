//! VolumeSnapshots, and the protection of data while a node copies it.
use crate::{
    RETRY_MS, Reconciliation,
    objects::{MOVE_TO, NODE, SNAPSHOTS, SOURCE, VOLUMES, finalizer, has_driver, is_for, node_of},
    parsed::VolumeSnapshot,
    quantity,
};
use sampan_sdk::{
    controller::Query,
    views::{self, ObjectMeta, PersistentVolumeStatus, VolumeSnapshotError, VolumeSnapshotStatus},
};
use serde_json::json;

const PROTECTION: &str = "snapshot.storage.kubernetes.io/volumesnapshot-bound-protection";

/// Returns the name of a snapshot's data on its node. Names of volumes have no underscore.
pub fn data_name(snapshot: &VolumeSnapshot) -> String {
    format!("snapshot_{}", snapshot.uid())
}

impl Reconciliation<'_> {
    pub fn snapshot(&mut self, snapshot: &VolumeSnapshot) {
        if self.leave_to_snapshotter(snapshot) {
            return;
        }
        if snapshot.is_deleting() {
            if let Some(copy) = self.unfinished_copy(&data_name(snapshot)) {
                let message = format!("the snapshot stays until {copy}");
                self.plan.normal(snapshot, "SnapshotDeletePending", message);
                self.plan.requeue_after(&snapshot.key, RETRY_MS);
            } else if self.delete_data(snapshot, &snapshot.status.data) {
                self.plan.patch(snapshot, finalizer(snapshot, PROTECTION, false));
            }
            return;
        }

        let mut patch = finalizer(snapshot, PROTECTION, true);
        let mut error = snapshot.status.data.error.clone();
        if node_of(snapshot).is_none() {
            let claim = &snapshot.spec.source.persistent_volume_claim_name;
            match self.data_of_claim(&snapshot.key.namespace, claim) {
                Ok((data, node)) => {
                    patch[views::VolumeSnapshot::METADATA][ObjectMeta::LABELS][NODE] = node.into();
                    patch[views::VolumeSnapshot::METADATA][ObjectMeta::ANNOTATIONS][SOURCE] = data.into();
                }
                Err(why) => {
                    self.plan.requeue_after(&snapshot.key, RETRY_MS);
                    // Only Kubernetes' snapshot controller sets the time. It would write its error again at once.
                    if VolumeSnapshotStatus::new(snapshot.status()).error().time().is_some() {
                        return;
                    }
                    // The snapshot may yet be that of a CSI driver, whose controller has a finalizer of the same name.
                    patch = json!({});
                    error = Some(why);
                }
            }
        }
        self.plan.patch(snapshot, patch);

        let bytes = snapshot.status.data.bytes.filter(|_| error.is_none());
        let error = error.map(|message| VolumeSnapshotError::builder().message(message).time(None::<&str>));
        let mut status = VolumeSnapshotStatus::builder()
            .ready_to_use(bytes.is_some())
            .error(error);
        if let Some(bytes) = bytes.filter(|_| snapshot.status.creation_time.is_none()) {
            status = status
                .creation_time(&self.now)
                // VolSync waits for this field.
                .bound_volume_snapshot_content_name(format!("snapcontent-{}", snapshot.uid()))
                .restore_size(quantity::format(bytes));
            self.plan
                .normal(snapshot, "SnapshotReady", "the snapshot is ready to use".to_owned());
            self.requeue_unsettled_claims(&snapshot.key.namespace);
        }
        self.plan.patch_status(snapshot, status.build());
    }

    /// Returns the name of a claim's data on its node, and that node.
    pub fn data_of_claim(&self, namespace: &str, name: &str) -> Result<(String, String), String> {
        let claim = self
            .get_claim(namespace, name)
            .filter(|claim| claim.phase() == "Bound" && !claim.is_deleting());
        let claim =
            claim.ok_or_else(|| format!("the claim {name} does not exist, is not bound, or is being deleted"))?;
        let volume = self
            .get_volume(&claim.spec.volume_name)
            .filter(|volume| has_driver(volume) && is_for(volume, &claim));
        if volume
            .as_ref()
            .is_some_and(|volume| volume.annotation(MOVE_TO).is_some())
        {
            return Err(format!(
                "the volume of the claim {name} is moving, and is copied afterwards"
            ));
        }
        let found = volume.and_then(|volume| Some((volume.name().to_owned(), node_of(&volume)?.to_owned())));
        found.ok_or_else(|| format!("the volume of the claim {name} has no driver that could copy it"))
    }

    /// Describes a copy of this data that a node has yet to report on. One that is being deleted does not count, and neither
    /// does one whose node has left the cluster.
    pub fn unfinished_copy(&self, data: &str) -> Option<String> {
        const FIELDS: &[&str] = &[
            "metadata.annotations",
            "metadata.deletionTimestamp",
            "metadata.labels",
            "status.data",
        ];
        if data.is_empty() {
            return None;
        }

        let source = format!("metadata.annotations.{SOURCE}");
        let all = [VOLUMES, SNAPSHOTS].into_iter().flat_map(|resource| {
            self.state
                .list(&Query::all(resource).with_field(&source, data).only(FIELDS))
        });
        let mut copies =
            all.filter(|copy| !PersistentVolumeStatus::new(copy.status()).data().is_set() && !copy.is_deleting());

        copies.find_map(|copy| {
            let node = self.get("nodes", node_of(&copy)?)?;
            let advice = if node.has_condition("Ready", "True") {
                ""
            } else {
                "; the node is not ready: start it, or delete the copy or the node"
            };
            Some(format!(
                "the node {} has finished the copy {}{advice}",
                node.name(),
                copy.name()
            ))
        })
    }
}
