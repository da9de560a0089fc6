//! The Leases of nodes. A Lease is written after its node's first heartbeat and after its last. In between, reads take
//! `renewTime` from the heartbeats in memory, so that a heartbeat costs no write.
use super::NodeLiveness;
use sampan_api::{Key, Object, Operation, Plan, Write};
use sampan_kinds::namespace::LEASE_NAMESPACE;
use sampan_state::Snapshot;
use serde_json::{Value, json};
use std::sync::Arc;

const RESOURCE: &str = "leases.coordination.k8s.io";

/// Leases that are created in one entry of the log.
const MAX_BATCH: usize = 1000;

/// Returns whether a key, which may stand for all namespaces, covers Leases of nodes.
pub fn are_among(key: &Key) -> bool {
    key.resource == RESOURCE && matches!(&*key.namespace, "" | LEASE_NAMESPACE)
}

fn key_of(node: &str) -> Key {
    Key::new(RESOURCE, LEASE_NAMESPACE, node)
}

impl NodeLiveness {
    /// Returns the time of a node's last heartbeat as a `MicroTime`.
    fn renew_time(&self, node: &str) -> Option<String> {
        self.renewals.lock().get(node).map(|time| format!("{time:.6}"))
    }

    /// Returns the Lease of a node with its last heartbeat, and any other object as it is.
    pub(crate) fn renewed(&self, key: &Key, mut object: Arc<Object>) -> Arc<Object> {
        if are_among(key)
            && let Some(time) = self.renew_time(&key.name)
            && let Value::Object(mut spec) = object.field_value("spec")
            && spec.get("renewTime").and_then(Value::as_str) < Some(time.as_str())
        {
            spec.insert("renewTime".to_owned(), time.into());
            Arc::make_mut(&mut object).set_field("spec", &spec);
        }
        object
    }

    /// Returns the write that stores the last heartbeat of a lost node, which the next leader would not know.
    pub(super) fn last_renewal(&self, node: &str, state: &Snapshot) -> Option<Write> {
        state.get(&key_of(node))?;
        let patch = json!({"spec": {"renewTime": self.renew_time(node)?}});
        Some(Write::new(key_of(node), Operation::Merge(patch)))
    }

    /// Returns plans that create the Leases of nodes that have sent a heartbeat.
    pub(super) fn missing_leases(&self, nodes: &[(Key, Arc<Object>)], state: &Snapshot) -> Vec<Plan> {
        let create = |(_, node): &(Key, Arc<Object>)| {
            let name = &node.metadata.name;
            let key = Some(key_of(name))
                .filter(|key| state.get(key).is_none() && node.metadata.deletion_timestamp.is_none())?;
            let time = self.renew_time(name)?;
            let owner = json!({"apiVersion": "v1", "kind": "Node", "name": name, "uid": node.metadata.uid});
            let lease = Object::from_value(&json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": {"name": name, "namespace": LEASE_NAMESPACE, "ownerReferences": [owner]},
                "spec": {"holderIdentity": name, "leaseDurationSeconds": self.grace.as_secs().max(1), "renewTime": time},
            }));
            Some(Plan::from(Write::new(key, Operation::Create(lease.ok()?))))
        };
        nodes.iter().filter_map(create).take(MAX_BATCH).collect()
    }
}
