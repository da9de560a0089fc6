//! Names and fields that volumes, claims and snapshots share. `kernel/api/src/storage.rs` has the kernel's side.
use crate::parsed::{Claim, Volume};
pub use sampan_sdk::items;
use sampan_sdk::{
    controller::{Key, Object, Query},
    pod_model::{claims::needs_populator, well_known},
};
use serde_json::{Value, json};

pub const VOLUMES: &str = "persistentvolumes";
pub const CLAIMS: &str = "persistentvolumeclaims";
pub const CLASSES: &str = "storageclasses.storage.k8s.io";
pub const ATTRIBUTES_CLASSES: &str = "volumeattributesclasses.storage.k8s.io";
pub const SNAPSHOTS: &str = "volumesnapshots.snapshot.storage.k8s.io";
pub const PLUGINS: &str = "plugins.sampan.dev";

/// Label: the node that has the data.
pub const NODE: &str = well_known::STORAGE_NODE;
/// Annotation: the data that this is a copy of.
pub const SOURCE: &str = well_known::VOLUME_SOURCE;
/// Annotation: the node is to delete the data.
pub const DELETE_DATA: &str = well_known::DELETE_DATA;
/// Annotation of a new volume until it is bound.
pub const PROVISIONING: &str = well_known::PROVISIONING;
/// Annotation of a class or a volume: the seconds for which a node keeps the data after the volume's deletion.
pub const KEEP_DELETED: &str = well_known::KEEP_DELETED;
/// Annotation of a volume: the node that its data is moving to.
pub const MOVE_TO: &str = well_known::MOVE_TO;
pub const SELECTED_NODE: &str = well_known::SELECTED_NODE;
/// Annotation of a volume that was created for a claim: the provisioner, which also deletes it.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// The provisioner of classes whose volumes an administrator creates.
pub const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn node_of(object: &Object) -> Option<&str> {
    object.labels().get(NODE)?.as_str()
}

/// Returns whether a volume is that of a storage plugin. Without a node, it is that of a CSI driver.
pub fn has_driver(volume: &Volume) -> bool {
    volume.spec.csi.is_some() && node_of(volume).is_some()
}

pub fn capacity(volume: &Volume) -> u64 {
    volume.spec.capacity.bytes()
}

pub fn request(claim: &Claim) -> u64 {
    claim.spec.resources.requests.bytes()
}

pub fn data_source(claim: &Claim) -> Option<&Value> {
    claim.spec.data_source.as_ref().or(claim.spec.data_source_ref.as_ref())
}

/// Returns a claim's data source, if that is neither a claim nor a VolumeSnapshot.
pub fn populator_source(claim: &Claim) -> Option<&Value> {
    data_source(claim).filter(|source| needs_populator(source))
}

pub fn selector(claim: &Claim) -> Option<&Value> {
    claim.spec.selector.as_ref().filter(|selector| **selector != json!({}))
}

/// Returns the claim that a volume is bound to or reserved for.
pub fn claim_of(volume: &Volume) -> Option<Key> {
    let claim = volume.spec.claim_ref.as_ref()?;
    Some(Key::new(CLAIMS, &claim.namespace, claim.name.as_deref()?))
}

/// Selects the volumes that are bound to a claim of this name, or reserved for it.
pub fn volumes_of(claim: &Key) -> Query {
    Query::all(VOLUMES)
        .with_field("spec.claimRef.namespace", &claim.namespace)
        .with_field("spec.claimRef.name", &claim.name)
}

/// Returns whether a volume names this claim, and not an earlier one of the same name.
pub fn is_for(volume: &Volume, claim: &Object) -> bool {
    claim_of(volume).as_ref() == Some(&claim.key) && ["", claim.uid()].contains(&volume.spec.claim_uid())
}

pub fn claim_ref(claim: &Claim) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": claim.key.namespace, "name": claim.name(),
        "uid": claim.uid()})
}

/// Returns a patch that adds or removes a finalizer.
pub fn finalizer(object: &Object, name: &str, wanted: bool) -> Value {
    let mut all = object.finalizers();
    if all.contains(&name) == wanted {
        return json!({});
    }
    all.retain(|known| *known != name);
    all.extend(wanted.then_some(name));
    json!({"metadata": {"finalizers": all}})
}

/// Returns a patch that sets or removes an annotation.
pub fn annotation(name: &str, value: Option<&str>) -> Value {
    json!({"metadata": {"annotations": {name: value}}})
}

/// Returns whether a node matches one of the terms of a node affinity or of allowed topologies, or there are none.
pub fn selects(terms: &Value, node: &Object) -> bool {
    let label = |key: &str| node.labels().get(key).and_then(Value::as_str);
    items(terms).is_empty() || node_selector::matches_any(items(terms), node.name(), label)
}

/// Returns whether only one of the two is a block device.
pub fn modes_differ(volume: &Volume, claim: &Claim) -> bool {
    (volume.spec.volume_mode == "Block") != (claim.spec.volume_mode == "Block")
}
