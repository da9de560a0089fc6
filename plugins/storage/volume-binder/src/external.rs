//! Claims, volumes and snapshots that programs in pods serve, such as the sidecars of a CSI driver.
use crate::{
    Reconciliation,
    objects::{NO_PROVISIONER, PROVISIONED_BY, capacity, has_driver, node_of, request},
    parsed::{Claim, Class, Csi, Volume, VolumeSnapshot},
};
use sampan_sdk::views::TypedObjectReference;
use serde_json::{Value, json};

/// Annotation of a claim: the provisioner that is to create its volume.
const PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
/// The former name, which older provisioners read.
const BETA_PROVISIONER: &str = "volume.beta.kubernetes.io/storage-provisioner";

/// Returns whether a volume is that of a CSI driver.
pub fn is_csi(volume: &Volume) -> bool {
    volume.spec.csi.is_some() && !has_driver(volume)
}

/// Returns whether an external provisioner deletes a volume. That of a CSI driver also deletes those that it has not created,
/// but a volume that is `Failed` keeps its data, as its message has promised.
pub fn has_provisioner(volume: &Volume) -> bool {
    (volume.annotation(PROVISIONED_BY).is_some() && !has_driver(volume))
        || (is_csi(volume) && volume.phase() != "Failed")
}

impl Reconciliation<'_> {
    /// Returns whether a class has a provisioner that is not the slot of a storage plugin.
    pub fn is_external(&self, class: &Class) -> bool {
        let provisioner = &class.spec.provisioner;
        *provisioner != NO_PROVISIONER && self.drivers(|spec| spec.slot() == provisioner).is_empty()
    }

    /// The provisioner creates a volume that names the claim, which is then bound as any other.
    pub fn leave_to_provisioner(&mut self, claim: &Claim, class: &Class) {
        let name = &class.spec.provisioner;
        let annotations = json!({PROVISIONER: name, BETA_PROVISIONER: name});
        self.plan
            .patch(claim, json!({"metadata": {"annotations": annotations}}));
        let message = format!(
            "there is no storage driver \"{name}\" among the plugins, so the claim waits for the external provisioner of \
             that name: if it stays Pending, check that the provisioner runs"
        );
        self.plan.normal(claim, "ExternalProvisioning", message);
    }

    /// The populator fills the volume of a claim of its own, and then names this claim in the volume's `claimRef`.
    pub fn leave_to_populator(&mut self, claim: &Claim, source: &Value) {
        let source = TypedObjectReference::new(source);
        let group = source.api_group().unwrap_or_default();
        let kind = source.kind();
        let name = source.name();
        let message = format!(
            "waiting for the populator of {kind}.{group} to fill a volume from {name}: if the claim stays Pending, check that it runs"
        );
        self.plan.normal(claim, "ExternalPopulating", message);
    }

    /// The resizer of a CSI driver expands and modifies its volumes, and writes the status of their claims.
    pub fn leave_to_resizer(&mut self, claim: &Claim, volume: &Volume) {
        if request(claim) > capacity(volume)
            && let Some(Csi { driver, .. }) = &volume.spec.csi
        {
            let message = format!("waiting for the resizer of the CSI driver {driver:?} to expand the volume");
            self.plan.normal(claim, "ExternalExpanding", message);
        }
    }

    /// Returns whether a snapshot is one for Kubernetes' snapshot controller.
    pub fn leave_to_snapshotter(&mut self, snapshot: &VolumeSnapshot) -> bool {
        if node_of(snapshot).is_some() {
            return false;
        }
        let spec = &snapshot.spec;
        let source = &spec.source;
        if snapshot.status.bound_volume_snapshot_content_name.is_some() {
            return true;
        }
        let is_named = spec.volume_snapshot_class_name.is_some() || source.volume_snapshot_content_name.is_some();
        // That controller sets the class before it adds a finalizer.
        if snapshot.is_deleting() {
            return is_named;
        }

        let claim = &source.persistent_volume_claim_name;
        let claim = self.get_claim(&snapshot.key.namespace, claim);
        let volume = claim.and_then(|claim| self.get_volume(&claim.spec.volume_name));
        if is_named && volume.as_ref().is_some_and(has_driver) {
            let message = "a storage plugin takes snapshots without a class: create it without volumeSnapshotClassName";
            self.plan
                .warning(snapshot, "SnapshotContentCreationFailed", message.to_owned());
        } else if is_named || volume.as_ref().is_some_and(is_csi) {
            let message = "waiting for the snapshot controller of CSI: if nothing follows, check that it runs";
            self.plan.normal(snapshot, "ExternalSnapshotting", message.to_owned());
        } else {
            return false;
        }
        true
    }
}
