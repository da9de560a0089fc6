//! Gives a bound volume the parameters of the VolumeAttributesClass that its claim names now, once its node has agreed.
use crate::{
    RETRY_MS, Reconciliation,
    objects::{annotation, attributes_class, has_driver, text},
};
use sampan_sdk::controller::Object;
use serde_json::json;

/// Annotation of a volume: the class, and all parameters that the volume is to have.
const MODIFY_TO: &str = "storage.sampan.dev/modify-to";

impl Reconciliation<'_> {
    /// Returns whether it has patched the volume, since a plan can patch an object only once.
    pub fn modify(&mut self, claim: &Object, volume: &Object) -> bool {
        let (wanted, csi) = (attributes_class(claim), &volume.spec()["csi"]);
        let asked = volume.annotation(MODIFY_TO);
        if wanted == attributes_class(volume) || !has_driver(volume) {
            if asked.is_some() {
                self.plan.patch(volume, annotation(MODIFY_TO, None));
            }
            self.plan.patch_status(claim, json!({"modifyVolumeStatus": null}));
            return asked.is_some();
        }
        let class = match self.attributes(claim, text(&csi["driver"])) {
            Ok(Some(class)) => class,
            Ok(None) => return false,
            Err(why) => {
                self.report(claim, "Pending", Some(why));
                self.plan.requeue_after(&claim.key, RETRY_MS);
                return false;
            }
        };
        let mut parameters = csi["volumeAttributes"].as_object().cloned().unwrap_or_default();
        parameters.extend(class.json["parameters"].as_object().cloned().unwrap_or_default());
        let target = json!({"class": wanted, "parameters": parameters}).to_string();
        let report = &volume.status()["modification"];
        if asked != Some(&target) {
            self.plan.patch(volume, annotation(MODIFY_TO, Some(&target)));
            self.plan.patch_status(volume, json!({"modification": null}));
            self.report(claim, "InProgress", None);
            return true;
        }
        if report["class"] != wanted {
            return false;
        }
        if let Some(why) = report["error"].as_str() {
            self.report(claim, "Infeasible", Some(why.to_owned()));
            return false;
        }
        let mut patch = annotation(MODIFY_TO, None);
        patch["spec"] = json!({"volumeAttributesClassName": wanted, "csi": {"volumeAttributes": parameters}});
        self.plan.patch(volume, patch);
        let status = json!({"currentVolumeAttributesClassName": wanted, "modifyVolumeStatus": null});
        self.plan.patch_status(claim, status);
        let message = format!("the volume has the parameters of {wanted}");
        self.plan.normal(claim, "VolumeModifySuccessful", message);
        true
    }

    fn report(&mut self, claim: &Object, status: &str, problem: Option<String>) {
        let status = json!({"status": status, "targetVolumeAttributesClassName": attributes_class(claim)});
        self.plan.patch_status(claim, json!({"modifyVolumeStatus": status}));
        if let Some(problem) = problem {
            self.plan.warning(claim, "VolumeModifyFailed", problem);
        }
    }
}
