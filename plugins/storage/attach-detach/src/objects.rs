//! The names of attachments, and the fields that the controller reads.
use data_encoding::HEXLOWER;

use sampan_sdk::{
    controller::{Key, Object},
    pod_model::claims::locate,
    views::{PersistentVolumeClaimSpec, PersistentVolumeSpec, PodSpec, VolumeAttachmentSpec, VolumeAttachmentStatus},
};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

pub const VOLUMES: &str = "persistentvolumes";
pub const CLAIMS: &str = "persistentvolumeclaims";
pub const ATTACHMENTS: &str = "volumeattachments.storage.k8s.io";
pub const DRIVERS: &str = "csidrivers.storage.k8s.io";

/// Label of an attachment: the namespace of its volume's claim.
pub const NAMESPACE: &str = "storage.sampan.dev/claim-namespace";
/// Label of an attachment: a hash of its volume's name, which may be too long for a label.
const VOLUME: &str = "storage.sampan.dev/volume-hash";
/// Annotation of an attachment: the name of its volume in the status of nodes. It outlives the PersistentVolume.
pub const UNIQUE_NAME: &str = "storage.sampan.dev/unique-name";

pub fn bound_volume(claim: &Object) -> &str {
    PersistentVolumeClaimSpec::new(claim.spec()).volume_name()
}

pub fn volume_of(attachment: &Object) -> &str {
    let source = VolumeAttachmentSpec::new(attachment.spec()).source();
    source.persistent_volume_name().unwrap_or_default()
}

/// Returns the node of a pod or an attachment.
pub fn node_of(object: &Object) -> &str {
    PodSpec::new(object.spec()).node_name()
}

pub fn is_attached(attachment: &Object) -> bool {
    VolumeAttachmentStatus::new(attachment.status()).attached() && !attachment.is_deleting()
}

/// Returns whether a pod has a node, has not finished, and is not kept by finalizers alone.
pub fn holds_volumes(pod: &Object) -> bool {
    !node_of(pod).is_empty() && !pod.is_finished() && pod.metadata().deletion_grace_period_seconds() != Some(0)
}

/// Returns the keys of a pod's claims.
pub fn claims_of(pod: &Object) -> impl Iterator<Item = Key> {
    PodSpec::new(pod.spec()).volumes().iter().filter_map(|volume| {
        let name = if volume.ephemeral().is_set() {
            &format!("{}-{}", pod.name(), volume.name())
        } else if volume.persistent_volume_claim().is_set() {
            volume.persistent_volume_claim().claim_name()
        } else {
            return None;
        };
        let (namespace, name) = locate(&pod.key.namespace, name);
        Some(Key::new(CLAIMS, namespace, name))
    })
}

/// Returns the label of all attachments of the volume with this name.
pub fn volume_label(name: &str) -> Value {
    json!({VOLUME: HEXLOWER.encode(&Sha256::digest(name)[..16])})
}

/// Returns the attachment of a volume to a node, under the name at which the node looks for it.
pub fn new_attachment(volume: &Object, node: &str) -> Value {
    let spec = PersistentVolumeSpec::new(volume.spec());
    let driver = spec.csi().driver();
    let handle = spec.csi().volume_handle();
    let mut labels = volume_label(volume.name());
    labels[NAMESPACE] = spec.claim_ref().namespace().into();
    json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "VolumeAttachment",
        "metadata": {
            "name": format!("csi-{}", HEXLOWER.encode(&Sha256::digest(format!("{handle}{driver}{node}")))),
            "labels": labels,
            "annotations": {UNIQUE_NAME: format!("kubernetes.io/csi/{driver}^{handle}")},
        },
        "spec": {"attacher": driver, "nodeName": node, "source": {"persistentVolumeName": volume.name()}},
    })
}
