//! Requeues Services and Ingresses only after a change of the nodes that concerns them, and lets Ingresses share one list of
//! the nodes. The memory is a cache: an instance without it requeues everything once.
use crate::ingresses;
use network_annotations::service::EXCLUDED_NODE;
use sampan_sdk::{
    Value,
    controller::{Key, Object, Query, Snapshot},
    serde_json::json,
    views::{NodeSpec, NodeStatus},
};
use std::{cell::RefCell, mem};

/// The fields that Services and Ingresses read of each node.
const NODE: &[&str] = &[
    "metadata.name",
    "metadata.labels",
    "spec.podCIDR",
    "spec.unschedulable",
    "status.addresses",
    "status.conditions",
    "status.daemonEndpoints",
    "status.failures",
];

/// Changes are gathered for one millisecond for each this many nodes.
const NODES_PER_MS: usize = 5;

/// Returns the key that stands for all nodes. Each node requeues it, so that a burst of changes costs one list.
pub fn all_nodes() -> Key {
    Key::new("nodes", "", "*")
}

#[derive(Default)]
pub struct NodeChanges(RefCell<Cache>);

#[derive(Default)]
struct Cache {
    last: Option<Summary>,
    /// False if a node has changed since `last` was read.
    is_current: bool,
    /// The differences between all summaries since the last [`NodeChanges::take`]. A change that was undone stays here, since
    /// a status may have been written from it.
    changes: Changes,
}

/// All that Services and Ingresses read of the nodes.
struct Summary {
    /// The result of [`service_inputs`] for each node.
    service_inputs: Vec<String>,
    cordoned: Vec<Key>,
    ingress_addresses: Vec<Value>,
}

/// The parts of the summary that have changed.
#[derive(Default)]
pub struct Changes {
    pub service_inputs: bool,
    pub cordoned: bool,
    pub ingress_addresses: bool,
}

impl NodeChanges {
    /// Notes that a node has changed.
    pub fn invalidate(&self) {
        self.0.borrow_mut().is_current = false;
    }

    /// Returns the time after a change of a node in which further changes are gathered. It grows with the cost of a list, so
    /// that the work per second does not grow with the cluster.
    pub fn debounce_ms(&self) -> u64 {
        let cache = self.0.borrow();
        let nodes = cache.last.as_ref().map_or(0, |last| last.service_inputs.len());
        (nodes / NODES_PER_MS) as u64
    }

    /// Returns the nodes, and notes how they differ from those that were read last.
    pub fn refresh(&self, snapshot: &dyn Snapshot) -> Vec<Object> {
        let nodes = snapshot.list(&Query::all("nodes").only(NODE));
        let now = Summary::of(&nodes);
        let cache = &mut *self.0.borrow_mut();

        let last = cache.last.as_ref();
        cache.changes.service_inputs |= last.is_none_or(|last| last.service_inputs != now.service_inputs);
        cache.changes.cordoned |= last.is_none_or(|last| last.cordoned != now.cordoned);
        cache.changes.ingress_addresses |= last.is_none_or(|last| last.ingress_addresses != now.ingress_addresses);

        cache.last = Some(now);
        cache.is_current = true;
        nodes
    }

    /// Returns the changes since the last call.
    pub fn take(&self, snapshot: &dyn Snapshot) -> Changes {
        self.refresh(snapshot);
        mem::take(&mut self.0.borrow_mut().changes)
    }

    /// Returns the nodes' addresses for the status of an Ingress.
    pub fn ingress_addresses(&self, snapshot: &dyn Snapshot) -> Vec<Value> {
        // A resync has no key for a deleted node, so the count must match, too.
        let count = snapshot.count(&Query::all("nodes"));
        let has_all = |last: &Summary| last.service_inputs.len() == count;
        if !self.0.borrow().is_current || !self.0.borrow().last.as_ref().is_some_and(has_all) {
            self.refresh(snapshot);
        }

        let cache = self.0.borrow();
        let addresses = cache.last.as_ref().map(|last| last.ingress_addresses.clone());
        addresses.unwrap_or_default()
    }
}

impl Summary {
    fn of(nodes: &[Object]) -> Self {
        let cordoned = nodes.iter().filter(|node| NodeSpec::new(node.spec()).unschedulable());
        Summary {
            service_inputs: nodes.iter().map(service_inputs).collect(),
            cordoned: cordoned.map(|node| node.key.clone()).collect(),
            ingress_addresses: ingresses::of_nodes(nodes),
        }
    }
}

/// Returns all that the reconciliation of a Service reads of a node, besides its cordon. Text takes less memory than values.
fn service_inputs(node: &Object) -> String {
    let inputs = json!([
        node.key.name,
        node.has_condition("Ready", "True"),
        node.labels().contains_key(EXCLUDED_NODE),
        node.spec()[NodeSpec::POD_CIDR],
        node.status()[NodeStatus::ADDRESSES],
        node.status()[NodeStatus::DAEMON_ENDPOINTS],
        node.status()[NodeStatus::FAILURES],
    ]);
    inputs.to_string()
}

#[cfg(test)]
mod tests;
