//! The data that nodes keep of deleted volumes, and the PersistentVolume that takes it back.
use crate::node_clients::NodeClients;
use sampan_api::{
    ApiError, Object,
    rpc::{self, volumes_client::VolumesClient},
    storage,
    views::{ObjectReference, PersistentVolumeSpec},
};
use serde_json::{Value, json};
use std::time::Duration;

/// A node answers from its memory.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the deleted volumes that a node keeps, the oldest first. A node of an older version keeps none.
///
/// # Errors
/// If the node is gone or does not answer.
pub async fn on_node(nodes: &NodeClients, node: &str) -> Result<Vec<rpc::DeletedVolume>, ApiError> {
    let node = nodes.node_named(node)?;
    let mut client = VolumesClient::new(node.channel.clone());
    let call = client.measure(rpc::MeasureVolumesRequest { only_deleted: true });
    Ok(node.answer(LIST_TIMEOUT, call).await?.deleted)
}

/// Returns whether the data of a deleted volume can come back, given the deleted volumes that its node keeps.
pub fn has_data(deleted: &Object, kept: &[rpc::DeletedVolume]) -> bool {
    let spec = deleted.field_value("spec");
    let is_retained = PersistentVolumeSpec::new(&spec).persistent_volume_reclaim_policy() == "Retain";
    let uid = storage::data_uid(deleted);
    is_retained || storage::is_archived(deleted) || kept.iter().any(|volume| volume.uid == uid)
}

/// Returns the manifest of the volume that takes the data of a deleted one back, for the claim with the old name and this uid.
pub fn restoring(deleted: &Object, claim_uid: &str) -> Value {
    let meta = &deleted.metadata;
    let mut annotations = meta.annotations.clone();
    for request in [
        storage::DELETE_DATA,
        storage::MOVE_TO,
        storage::MODIFY_TO,
        storage::SECOND_COPY,
        storage::SOURCE,
    ] {
        annotations.remove(request);
    }
    annotations.insert(storage::RESTORES.to_owned(), storage::data_uid(deleted).to_owned());

    let mut spec = deleted.field_value("spec");
    if let Some(Value::Object(claim)) = spec.get_mut(PersistentVolumeSpec::CLAIM_REF.name) {
        claim.insert(ObjectReference::UID.name.to_owned(), claim_uid.into());
        claim.remove(ObjectReference::RESOURCE_VERSION.name);
    }
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": meta.name, "labels": meta.labels, "annotations": annotations},
        "spec": spec,
    })
}
