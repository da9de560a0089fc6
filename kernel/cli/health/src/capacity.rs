//! The resources that nodes offer, and that their pods request.
use sampan_api::{
    decode,
    pod_model::is_finished,
    quantity::{self, Resources},
    views::{Map, Node, Pod},
};
use sampan_manifests::doc::Doc;
use serde_json::{Value, json};

/// Returns the resources that a node offers to pods, or that a pod holds on its node.
pub(crate) fn of(doc: &Doc) -> Resources {
    match doc.built_in_kind() {
        "Node" => amounts(Node::new(&doc.value).status().allocatable()),
        "Pod" => held_by(Pod::new(&doc.value)),
        _ => Resources::default(),
    }
}

fn held_by(pod: Pod<'_>) -> Resources {
    if pod.spec().node_name().is_empty() || is_finished(pod.status().phase()) {
        return Resources::default();
    }

    let spec = decode::from_value(pod.spec().json()).unwrap_or_default();
    quantity::pod_requests(&spec).unwrap_or_default()
}

/// Reads quantities by the names of their resources. If one is invalid, all count as nothing.
pub fn amounts<'a>(map: Map<'a, &'a Value>) -> Resources {
    let quantities = map.iter().filter_map(|(name, amount)| Some((name, amount.as_str()?)));
    Resources::from_quantities(quantities).unwrap_or_default()
}

/// Returns a sum for the dashboard, in millicores and bytes.
pub fn sum(all: impl Iterator<Item = Resources>) -> Value {
    let sum = all.fold(Resources::default(), Resources::plus);
    json!({"cpu": sum.milli_cpu, "memory": sum.memory, "pods": sum.pods})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pods_that_hold_room_on_a_node_count() {
        let pods = [
            ("n1", "Running"),
            ("n1", "Pending"),
            ("", "Pending"),
            ("n1", "Succeeded"),
        ]
        .map(|(node, phase)| {
            let container = json!({"name": "a", "resources": {"requests": {"cpu": "250m", "memory": "1Ki"}}});
            let spec = json!({"nodeName": node, "containers": [container]});
            Doc::new(json!({"apiVersion": "v1", "kind": "Pod", "spec": spec, "status": {"phase": phase}})).unwrap()
        });
        assert_eq!(sum(pods.iter().map(of)), json!({"cpu": 500, "memory": 2048, "pods": 2}));
    }
}
