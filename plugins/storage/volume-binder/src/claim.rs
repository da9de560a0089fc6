//! A claim after its binding: loss of its volume, expansion, and protection from deletion.
use crate::{
    RETRY_MS, Reconciliation, external,
    objects::{capacity, finalizer, has_driver, is_for, request, text},
    parsed::{Claim, Volume},
    quantity,
};
use sampan_sdk::views::{PersistentVolumeClaimCondition, PersistentVolumeClaimStatus};
use serde_json::json;

const PROTECTION: &str = "kubernetes.io/pvc-protection";

impl Reconciliation<'_> {
    pub fn claim(&mut self, claim: &Claim) {
        if claim.is_deleting() {
            return self.finalize_claim(claim);
        }
        if !claim.finalizers().contains(&PROTECTION) {
            return self.plan.patch(claim, finalizer(claim, PROTECTION, true));
        }
        if claim.phase() == "Pending" {
            return self.find_volume(claim);
        }

        let name = &claim.spec.volume_name;
        match self.get_volume(name) {
            Some(volume) if volume.spec.claim_uid() == claim.uid() && claim.phase() == "Bound" => {
                if external::is_csi(&volume) {
                    self.leave_to_resizer(claim, &volume);
                } else if !self.modify(claim, &volume) {
                    self.resize(claim, &volume);
                }
            }
            Some(volume) if is_for(&volume, claim) || volume.spec.claim_ref.is_none() => self.bind(claim, &volume),
            _ if claim.phase() == "Lost" => {}
            _ => {
                self.plan
                    .patch_status(claim, PersistentVolumeClaimStatus::builder().phase("Lost").build());
                let message = format!(
                    "the volume {name} is gone or belongs to another claim: create it again, or delete the claim"
                );
                self.plan.warning(claim, "ClaimLost", message);
            }
        }
    }

    /// Passes the claim's request on to the volume's node. The claim's capacity changes after the node has reported.
    fn resize(&mut self, claim: &Claim, volume: &Volume) {
        let Some(bytes) = volume.status.data.bytes.filter(|_| has_driver(volume)) else {
            return;
        };
        let requested = &claim.spec.resources.requests.storage;
        let size = if request(claim) >= bytes {
            requested.clone()
        } else {
            quantity::format(bytes).into()
        };
        if capacity(volume) != bytes.max(request(claim)) {
            self.plan
                .patch(volume, json!({"spec": {"capacity": {"storage": size}}}));
        }

        let known = PersistentVolumeClaimStatus::new(claim.status()).conditions().iter();
        let others = known.filter(|condition| !["Resizing", "NodeResizeError"].contains(&condition.type_()));
        let mut conditions = Vec::from_iter(others.map(PersistentVolumeClaimCondition::to_builder));
        if bytes >= request(claim) {
            let conditions = (!conditions.is_empty()).then_some(conditions);
            let mut status = PersistentVolumeClaimStatus::builder()
                .capacity(json!({"storage": size}))
                .conditions(conditions);
            if claim.status.capacity.bytes() < request(claim) {
                status = status.allocated_resources(json!({"storage": size}));
                self.plan.normal(
                    claim,
                    "FileSystemResizeSuccessful",
                    format!("the volume has {}", text(&size)),
                );
            }
            return self.plan.patch_status(claim, status.build());
        }

        let error = volume.status.data.error.as_deref();
        let (kind, message) = error.map_or(("Resizing", ""), |error| ("NodeResizeError", error));
        if claim
            .condition(kind)
            .is_some_and(|known| known[PersistentVolumeClaimCondition::MESSAGE] == message)
        {
            return;
        }

        let condition = PersistentVolumeClaimCondition::builder()
            .type_(kind)
            .status("True")
            .message(message)
            .last_transition_time(&self.now);
        conditions.push(condition);
        let status = PersistentVolumeClaimStatus::builder().conditions(conditions);
        self.plan.patch_status(claim, status.build());
        if !message.is_empty() {
            self.plan.warning(claim, "VolumeResizeFailed", message.to_owned());
        }
    }

    fn finalize_claim(&mut self, claim: &Claim) {
        if let Some(pod) = self.user_of(claim) {
            let message = format!("the claim stays until the pod {} is deleted", pod.name());
            self.plan.normal(claim, "ClaimInUse", message);
            // The watch misses the pod's deletion if another pod takes its name at once.
            self.plan.requeue_after(&claim.key, RETRY_MS);
        } else if let Some(copy) = self.unfinished_copy(&claim.spec.volume_name) {
            self.plan
                .normal(claim, "ClaimInUse", format!("the claim stays until {copy}"));
            self.plan.requeue_after(&claim.key, RETRY_MS);
        } else {
            self.plan.patch(claim, finalizer(claim, PROTECTION, false));
            // A new claim may take the name before the deletion is noticed.
            self.requeue_volumes_of(&claim.key);
        }
    }
}
