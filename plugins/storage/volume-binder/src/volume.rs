//! The phases of a volume, and what happens to it and its data after its claim.
//!
//! Keeps the invariant V1 of `docs/internals/storage.md`.
use crate::{
    RETRY_MS, Reconciliation, external,
    objects::{
        CLAIMS, DELETE_DATA, PROVISIONING, annotation, claim_of, data_error, finalizer, has_driver, is_for, node_of,
        text,
    },
};
use sampan_sdk::controller::{Object, Query};
use serde_json::json;

const PROTECTION: &str = "kubernetes.io/pv-protection";

impl Reconciliation<'_> {
    pub fn volume(&mut self, volume: &Object) {
        if !volume.is_deleting() && !volume.finalizers().contains(&PROTECTION) {
            return self.plan.patch(volume, finalizer(volume, PROTECTION, true));
        }
        if volume.status()["data"]["deleted"] != true && self.replace_node(volume) {
            return;
        }
        self.requeue_former_claims(volume);
        let claim = claim_of(volume)
            .and_then(|key| self.state.get(&key))
            .filter(|claim| is_for(volume, claim));
        if let Some(claim) = &claim {
            // A claim that is being deleted requeues its volumes, so requeuing it would loop for as long as another finalizer
            // keeps it.
            if !claim.is_deleting() {
                self.plan.requeue_after(&claim.key, 0);
            }
            let bound_to = text(&claim.spec()["volumeName"]);
            if bound_to == volume.name() && volume.is_deleting() {
                let message = format!("the volume stays until the claim {} is deleted", claim.name());
                return self.plan.normal(volume, "VolumeDelete", message);
            }
            if ["", volume.name()].contains(&bound_to) && !volume.is_deleting() {
                return;
            }
        }
        let is_unwanted =
            volume.spec()["persistentVolumeReclaimPolicy"] == "Delete" || volume.annotation(PROVISIONING).is_some();
        let was_bound = !text(&volume.spec()["claimRef"]["uid"]).is_empty();
        let is_external = was_bound && external::has_provisioner(volume);
        // An external provisioner deletes the data of a Released volume, also of one that was deleted before its claim.
        if is_external {
            self.set_phase(volume, "Released", None);
        }
        if volume.is_deleting() {
            if !(is_unwanted && has_driver(volume)) || self.delete_data(volume) {
                self.plan.patch(volume, finalizer(volume, PROTECTION, false));
            }
        } else if !was_bound {
            self.set_phase(volume, "Available", None);
            self.requeue_claims_of(volume.name());
            let class = text(&volume.spec()["storageClassName"]);
            // A claim that the volume is reserved for was requeued above.
            if claim_of(volume).is_none() {
                self.requeue_pending(&Query::all(CLAIMS).with_field("spec.storageClassName", class));
            }
        } else if !is_external {
            self.reclaim(volume, is_unwanted);
        }
    }

    /// Requeues the bound claims whose volume names another claim now. A populator waits until its own claim is `Lost`.
    fn requeue_former_claims(&mut self, volume: &Object) {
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

    fn reclaim(&mut self, volume: &Object, is_unwanted: bool) {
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

    pub fn set_phase(&mut self, volume: &Object, phase: &str, message: Option<&str>) {
        if volume.phase() != phase {
            self.plan.patch_status(
                volume,
                json!({"phase": phase, "message": message, "lastPhaseTransitionTime": self.now}),
            );
        }
    }

    /// Asks the node to delete the data of a volume or snapshot. Returns true once it has, or has left the cluster.
    pub fn delete_data(&mut self, object: &Object) -> bool {
        let node = node_of(object).and_then(|name| self.get("nodes", name));
        let Some(node) = node.filter(|_| object.status()["data"]["deleted"] != true) else {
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
        } else if let Some(error) = data_error(object) {
            self.plan.warning(object, "VolumeFailedDelete", error.to_owned());
        }
        self.plan.requeue_after(&object.key, 3 * RETRY_MS);
        false
    }
}
