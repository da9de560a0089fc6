//! Gives a bound volume the parameters of the VolumeAttributesClass that its claim names now, once its node has agreed.
use crate::{
    RETRY_MS, Reconciliation,
    objects::{CLAIMS, VOLUMES, annotation, finalizer, has_driver},
    parsed::{Claim, Volume},
};
use sampan_sdk::{
    Value,
    controller::{Object, Query},
    pod_model::well_known::MODIFY_TO,
    views::{PersistentVolume, PersistentVolumeClaimStatus},
};
use serde_json::json;

const PROTECTION: &str = "kubernetes.io/vac-protection";

/// The fields that name a VolumeAttributesClass.
const USES: [(&str, &str); 4] = [
    (VOLUMES, "spec.volumeAttributesClassName"),
    (CLAIMS, "spec.volumeAttributesClassName"),
    (CLAIMS, "status.currentVolumeAttributesClassName"),
    (CLAIMS, "status.modifyVolumeStatus.targetVolumeAttributesClassName"),
];

impl Reconciliation<'_> {
    /// Keeps a VolumeAttributesClass while a volume or a claim names it.
    pub fn attributes_class(&mut self, class: &Object) {
        let is_used = |(resource, field): (&str, &str)| {
            self.state.count(&Query::all(resource).with_field(field, class.name())) > 0
        };
        if !class.is_deleting() {
            self.plan.patch(class, finalizer(class, PROTECTION, true));
            self.requeue_pending(&Query::all(CLAIMS));
        } else if USES.into_iter().any(is_used) {
            let message = "the class stays while a volume or a claim names it: `sampan get pv,pvc -A` lists them";
            self.plan.normal(class, "ClassInUse", message.to_owned());
            self.plan.requeue_after(&class.key, RETRY_MS);
        } else {
            self.plan.patch(class, finalizer(class, PROTECTION, false));
        }
    }

    /// Returns whether it has patched the volume, since a plan can patch an object only once.
    pub fn modify(&mut self, claim: &Claim, volume: &Volume) -> bool {
        let wanted = claim.spec.volume_attributes_class_name.as_str();
        let asked = volume.annotation(MODIFY_TO);
        let is_due = wanted != volume.spec.attributes_class() && has_driver(volume);
        let Some(csi) = volume.spec.csi.as_ref().filter(|_| is_due) else {
            if asked.is_some() {
                self.plan.patch(volume, annotation(MODIFY_TO, None));
            }
            self.plan.patch_status(claim, json!({"modifyVolumeStatus": null}));
            return asked.is_some();
        };

        let class = match self.attributes(claim, &csi.driver) {
            Ok(Some(class)) => class,
            Ok(None) => return false,
            Err(why) => {
                self.report(claim, "Pending", Some(why));
                self.plan.requeue_after(&claim.key, RETRY_MS);
                return false;
            }
        };

        let mut parameters = csi.volume_attributes.clone();
        parameters.extend(class.spec.parameters.unwrap_or_default());
        let target = json!({"class": wanted, "parameters": parameters}).to_string();
        let report = &volume.status.modification;
        if asked != Some(&target) {
            self.plan.patch(volume, annotation(MODIFY_TO, Some(&target)));
            self.plan.patch_status(volume, json!({"modification": null}));
            self.report(claim, "InProgress", None);
            return true;
        }
        if report.class.as_deref() != Some(wanted) {
            return false;
        }
        if let Some(why) = report.error.as_deref() {
            self.report(claim, "Infeasible", Some(why.to_owned()));
            return false;
        }

        let mut patch = annotation(MODIFY_TO, None);
        patch[PersistentVolume::SPEC] =
            json!({"volumeAttributesClassName": wanted, "csi": {"volumeAttributes": parameters}});
        self.plan.patch(volume, patch);
        let status = PersistentVolumeClaimStatus::builder()
            .current_volume_attributes_class_name(wanted)
            .modify_volume_status(Value::Null);
        self.plan.patch_status(claim, status.build());
        let message = format!("the volume has the parameters of {wanted}");
        self.plan.normal(claim, "VolumeModifySuccessful", message);
        true
    }

    fn report(&mut self, claim: &Claim, status: &str, problem: Option<String>) {
        let status =
            json!({"status": status, "targetVolumeAttributesClassName": claim.spec.volume_attributes_class_name});
        self.plan.patch_status(claim, json!({"modifyVolumeStatus": status}));
        if let Some(problem) = problem {
            self.plan.warning(claim, "VolumeModifyFailed", problem);
        }
    }
}
