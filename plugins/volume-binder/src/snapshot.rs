//! VolumeSnapshots, and the protection of data while a node copies it.
use crate::{
    RETRY_MS, Reconciliation,
    objects::{CLAIMS, NODE, SNAPSHOTS, SOURCE, VOLUMES, data_bytes, data_error, finalizer, has_driver, node_of, text},
    quantity,
};
use sampan_sdk::controller::{Object, Query};
use serde_json::json;

const PROTECTION: &str = "snapshot.storage.kubernetes.io/volumesnapshot-bound-protection";

/// Returns the name of a snapshot's data on its node. Names of volumes have no underscore.
pub fn data_name(snapshot: &Object) -> String {
    format!("snapshot_{}", snapshot.uid())
}

impl Reconciliation<'_> {
    pub fn snapshot(&mut self, snapshot: &Object) {
        if snapshot.is_deleting() {
            if self.is_being_copied(&data_name(snapshot)) {
                self.plan.normal(
                    snapshot,
                    "SnapshotDeletePending",
                    "a claim is being restored from it".to_owned(),
                );
                self.plan.requeue_after(&snapshot.key, RETRY_MS);
            } else if self.delete_data(snapshot) {
                self.plan.patch(snapshot, finalizer(snapshot, PROTECTION, false));
            }
            return;
        }
        let mut patch = finalizer(snapshot, PROTECTION, true);
        let mut error = data_error(snapshot).map(str::to_owned);
        if node_of(snapshot).is_none() {
            let claim = text(&snapshot.spec()["source"]["persistentVolumeClaimName"]);
            match self.data_of_claim(&snapshot.key.namespace, claim) {
                Ok((data, node)) => {
                    patch["metadata"]["labels"][NODE] = node.into();
                    patch["metadata"]["annotations"][SOURCE] = data.into();
                }
                Err(why) => {
                    error = Some(why);
                    self.plan.requeue_after(&snapshot.key, RETRY_MS);
                }
            }
        }
        self.plan.patch(snapshot, patch);
        let bytes = data_bytes(snapshot).filter(|_| error.is_none());
        let mut status =
            json!({"readyToUse": bytes.is_some(), "error": error.map(|message| json!({"message": message}))});
        if let Some(bytes) = bytes.filter(|_| snapshot.status()["creationTime"].is_null()) {
            status["creationTime"] = self.now.as_str().into();
            status["restoreSize"] = quantity::format(bytes).into();
            self.plan
                .normal(snapshot, "SnapshotReady", "the snapshot is ready to use".to_owned());
            self.requeue_unsettled_claims(&snapshot.key.namespace);
        }
        self.plan.patch_status(snapshot, status);
    }

    /// Returns the name of a claim's data on its node, and that node.
    pub fn data_of_claim(&self, namespace: &str, name: &str) -> Result<(String, String), String> {
        let claim = self
            .get_in(CLAIMS, namespace, name)
            .filter(|claim| claim.phase() == "Bound" && !claim.is_deleting());
        let claim =
            claim.ok_or_else(|| format!("the claim {name} does not exist, is not bound, or is being deleted"))?;
        let volume = self.get(VOLUMES, text(&claim.spec()["volumeName"])).filter(has_driver);
        let found = volume.and_then(|volume| Some((volume.name().to_owned(), node_of(&volume)?.to_owned())));
        found.ok_or_else(|| format!("the volume of the claim {name} has no driver that could copy it"))
    }

    /// Returns whether a node has yet to report on a copy of this data.
    pub fn is_being_copied(&self, data: &str) -> bool {
        [VOLUMES, SNAPSHOTS].into_iter().any(|resource| {
            let all = self
                .state
                .list(&Query::all(resource).only(&["metadata.annotations", "status.data"]));
            all.iter()
                .any(|copy| copy.annotation(SOURCE) == Some(data) && copy.status()["data"].is_null())
        })
    }
}
