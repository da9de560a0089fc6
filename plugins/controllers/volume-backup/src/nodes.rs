//! Finds the node of a volume, and tells whether a node can run a task.
use sampan_sdk::{
    controller::{Key, Object, Snapshot},
    pod_model::well_known::STORAGE_NODE,
    views::NodeStatus,
};

pub fn is_ready(node: &str, snapshot: &dyn Snapshot) -> bool {
    let node = (!node.is_empty()).then(|| snapshot.get(&Key::new("nodes", "", node)));
    node.flatten().is_some_and(|node| node.has_condition("Ready", "True"))
}

/// Returns whether a node still has the last release, whose agent would give restic the files in use in place of a copy.
pub fn makes_no_copies(node: &str, snapshot: &dyn Snapshot) -> bool {
    let node = snapshot.get(&Key::new("nodes", "", node));
    node.is_some_and(|node| {
        let version = NodeStatus::new(node.status()).node_info().container_runtime_version();
        version.starts_with("sampan://0.5.")
    })
}

/// Returns the node that has the data of a volume.
pub fn node_of(volume: &Object) -> Option<String> {
    Some(volume.labels().get(STORAGE_NODE)?.as_str()?.to_owned())
}
