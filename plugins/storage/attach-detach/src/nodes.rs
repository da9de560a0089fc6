//! Keeps `status.volumesAttached` of nodes equal to their attachments.
use crate::{
    Reconciliation,
    objects::{ATTACHMENTS, UNIQUE_NAME, VOLUMES, is_attached, node_of, volume_of},
};
use sampan_sdk::{
    controller::{Key, Object, Query},
    items,
    views::NodeStatus,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Time after the deletion of an attachment in which further deletions are gathered.
pub const DEBOUNCE_MS: u64 = 500;

/// Returns the key under which all nodes are updated. No node can have this name.
pub fn all() -> Key {
    Key::new("nodes", "", "*")
}

impl Reconciliation<'_> {
    pub fn update_node_of(&mut self, attachment: &Object) {
        let (Some(node), Some(name)) = (
            self.get("nodes", node_of(attachment)),
            attachment.annotation(UNIQUE_NAME),
        ) else {
            return;
        };

        let is_listed = items(NodeStatus::new(node.status()).volumes_attached())
            .iter()
            .any(|one| one["name"] == name);
        if is_listed == is_attached(attachment) {
            return;
        }

        let attached = self
            .attached_volumes(Query::all(ATTACHMENTS).with_field("spec.nodeName", node.name()))
            .remove(node.name());
        self.plan
            .patch_status(&node, NodeStatus::builder().volumes_attached(json!(attached)).build());
        if let Some(volume) = self.get(VOLUMES, volume_of(attachment)).filter(|_| !is_listed) {
            let message = format!("AttachVolume.Attach succeeded for volume \"{}\"", volume.name());
            for pod in self.users_of(&volume).get(node.name()).into_iter().flatten() {
                self.plan.normal(pod, "SuccessfulAttachVolume", message.clone());
            }
        }
    }

    /// An attachment that is gone no longer says which node it had.
    pub fn update_all_nodes(&mut self) {
        let mut attached = self.attached_volumes(Query::all(ATTACHMENTS));
        for node in self.state.list(&Query::all("nodes").only(&["status.volumesAttached"])) {
            let status = NodeStatus::builder().volumes_attached(json!(attached.remove(node.name())));
            self.plan.patch_status(&node, status.build());
        }
    }

    /// Returns the entries of `status.volumesAttached` by node.
    fn attached_volumes(&self, attachments: Query) -> BTreeMap<String, Vec<Value>> {
        const FIELDS: &[&str] = &[
            "metadata.annotations",
            "metadata.deletionTimestamp",
            "spec.nodeName",
            "status.attached",
        ];
        let mut nodes: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for attachment in self.state.list(&attachments.only(FIELDS)) {
            if let Some(name) = attachment.annotation(UNIQUE_NAME).filter(|_| is_attached(&attachment)) {
                let entries = nodes.entry(node_of(&attachment).to_owned()).or_default();
                entries.push(json!({"name": name, "devicePath": ""}));
            }
        }
        nodes
    }
}
