//! The phases of a volume, and what happens to it and its data after its claim.
//!
//! Keeps the invariant V1 of `docs/internals/storage.md`.
use crate::{
    RETRY_MS, Reconciliation, external,
    objects::{CLAIMS, DELETE_DATA, PROVISIONING, annotation, claim_of, finalizer, has_driver, is_for, node_of},
    parsed::{Data, Volume},
};
use sampan_sdk::{
    controller::{Object, Query},
    views::PersistentVolumeStatus,
};
use serde_json::json;

const PROTECTION: &str = "kubernetes.io/pv-protection";

impl Reconciliation<'_> {
    pub fn volume(&mut self, volume: &Volume) {
        if !volume.is_deleting() && !volume.finalizers().contains(&PROTECTION) {
            return self.plan.patch(volume, finalizer(volume, PROTECTION, true));
        }
        if !volume.status.data.deleted && self.replace_node(volume) {
            return;
        }

        self.requeue_former_claims(volume);
        let claim = claim_of(volume)
            .and_then(|key| self.get_claim(&key.namespace, &key.name))
            .filter(|claim| is_for(volume, claim));
        if let Some(claim) = &claim {
            // A claim that is being deleted requeues its volumes, so requeuing it would loop for as long as another finalizer
            // keeps it.
            if !claim.is_deleting() {
                self.plan.requeue_after(&claim.key, 0);
            }
            let bound_to = claim.spec.volume_name.as_str();
            if bound_to == volume.name() && volume.is_deleting() {
                let message = format!("the volume stays until the claim {} is deleted", claim.name());
                return self.plan.normal(volume, "VolumeDelete", message);
            }
            if ["", volume.name()].contains(&bound_to) && !volume.is_deleting() {
                return;
            }
        }

        let is_unwanted =
            volume.spec.persistent_volume_reclaim_policy == "Delete" || volume.annotation(PROVISIONING).is_some();
        let was_bound = !volume.spec.claim_uid().is_empty();
        let is_external = was_bound && external::has_provisioner(volume);
        // An external provisioner deletes the data of a Released volume, also of one that was deleted before its claim.
        if is_external {
            self.set_phase(volume, "Released", None);
        }

        if volume.is_deleting() {
            if !(is_unwanted && has_driver(volume)) || self.delete_data(volume, &volume.status.data) {
                self.plan.patch(volume, finalizer(volume, PROTECTION, false));
            }
        } else if !was_bound {
            self.set_phase(volume, "Available", None);
            self.requeue_claims_of(volume.name());
            let class = &volume.spec.storage_class_name;
            // A claim that the volume is reserved for was requeued above.
            if claim_of(volume).is_none() {
                self.requeue_pending(&Query::all(CLAIMS).with_field("spec.storageClassName", class));
            }
        } else if !is_external {
            self.reclaim(volume, is_unwanted);
        }
    }

    /// Requeues the bound claims whose volume names another claim now. A populator waits until its own claim is `Lost`.
    fn requeue_former_claims(&mut self, volume: &Volume) {
        let naming = Query::all(CLAIMS).with_field("spec.volumeName", volume.name());
        for claim in self
            .state
            .list(&naming.only(&["metadata.uid", "metadata.deletionTimestamp", "status.phase"]))
        {
            if claim.phase() == "Bound" && !claim.is_deleting() && !is_for(volume, &claim) {
                self.plan.requeue_after(&claim.key, 0);
            }
        }
    }

    fn reclaim(&mut self, volume: &Volume, is_unwanted: bool) {
        if is_unwanted && !has_driver(volume) {
            let message = "only drivers delete data: remove the files on the node, and delete the volume";
            self.set_phase(volume, "Failed", Some(message));
        } else {
            self.set_phase(volume, "Released", None);
            if is_unwanted {
                self.plan.delete(volume);
            }
        }
    }

    pub fn set_phase(&mut self, volume: &Volume, phase: &str, message: Option<&str>) {
        if volume.phase() != phase {
            let status = PersistentVolumeStatus::builder()
                .phase(phase)
                .message(message)
                .last_phase_transition_time(&self.now);
            self.plan.patch_status(volume, status.build());
        }
    }

    /// Asks the node to delete the data of a volume or snapshot. Returns true once it has, or has left the cluster.
    pub fn delete_data(&mut self, object: &Object, data: &Data) -> bool {
        let node = node_of(object).and_then(|name| self.get("nodes", name));
        let Some(node) = node.filter(|_| !data.deleted) else {
            return true;
        };
        if object.annotation(DELETE_DATA).is_none() {
            self.plan.patch(object, annotation(DELETE_DATA, Some("true")));
            self.plan.patch_status(object, json!({"data": {"error": null}}));
        } else if !node.has_condition("Ready", "True") {
            let message = format!(
                "the node {} is not ready: start it, or delete it if it is gone for good",
                node.name()
            );
            self.plan.warning(object, "VolumeFailedDelete", message);
        } else if let Some(error) = data.error.as_deref() {
            self.plan.warning(object, "VolumeFailedDelete", error.to_owned());
        }
        self.plan.requeue_after(&object.key, 3 * RETRY_MS);
        false
    }
}
