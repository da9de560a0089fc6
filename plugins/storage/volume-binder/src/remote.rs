//! Volumes on file servers: the nodes that reach them, and the node that expands and deletes them.
use crate::{
    Reconciliation,
    objects::{NODE, node_of},
    parsed::Volume,
};
use sampan_sdk::controller::Object;
use serde_json::{Value, json};

/// Returns the node affinity of a new volume, from the report of its node. It is null if all nodes reach the volume.
pub fn node_affinity(volume: &Volume) -> Value {
    let rule = |key: &str, value: Value| json!({"key": key, "operator": "In", "values": [value]});
    let labels = volume.status.data.topology.iter();
    let labels: Vec<Value> = labels.map(|(key, value)| rule(key, value.clone())).collect();
    let term = if !volume.status.data.remote {
        json!({"matchFields": [rule("metadata.name", node_of(volume).into())]})
    } else if labels.is_empty() {
        return Value::Null;
    } else {
        json!({"matchExpressions": labels})
    };
    json!({"required": {"nodeSelectorTerms": [term]}})
}

impl Reconciliation<'_> {
    /// Hands a remote volume to another node if its own is not ready. Returns whether the volume has to wait for a node.
    pub fn replace_node(&mut self, volume: &Volume) -> bool {
        let is_ready = |node: Object| node.has_condition("Ready", "True");
        if !volume.status.data.remote
            || self
                .get("nodes", node_of(volume).unwrap_or_default())
                .is_some_and(is_ready)
        {
            return false;
        }
        let terms = volume.spec.node_terms();
        match self.emptiest_node(terms, None) {
            Some(node) => self
                .plan
                .patch(volume, json!({"metadata": {"labels": {NODE: node.name()}}})),
            None if volume.spec.persistent_volume_reclaim_policy != "Delete" => return false,
            None => {
                let message = "no ready node reaches its file server: start one, or set the reclaim policy Retain";
                self.plan.warning(volume, "VolumeWithoutNode", message.to_owned());
                self.plan.requeue_after(&volume.key, 3 * crate::RETRY_MS);
            }
        }
        true
    }
}
