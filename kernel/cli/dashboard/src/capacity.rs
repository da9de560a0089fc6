//! The resources that nodes offer, that their pods request, and that are in use.
use anyhow::Result;
use sampan_api::{
    Key, decode,
    pod_model::is_finished,
    quantity::{self, Resources},
    rpc,
};
use sampan_manifests::doc::{Doc, entries};
use sampan_session::Session;
use serde_json::{Value, json};

const METRICS: &str = "nodes.metrics.k8s.io";

/// Returns the resources that a node offers to pods, or that a pod holds on its node.
pub fn of(doc: &Doc) -> Resources {
    match doc.built_in_kind() {
        "Node" => amounts(doc.at("/status/allocatable")),
        "Pod" if !doc.text("/spec/nodeName").is_empty() && !is_finished(doc.text("/status/phase")) => {
            let spec = decode::from_value(doc.at("/spec")).unwrap_or_default();
            quantity::pod_requests(&spec).unwrap_or_default()
        }
        _ => Resources::default(),
    }
}

fn amounts(map: &Value) -> Resources {
    let quantities = entries(map, "").filter_map(|(name, amount)| Some((name.as_str(), amount.as_str()?)));
    Resources::from_quantities(quantities).unwrap_or_default()
}

/// Returns a sum for the page, in millicores and bytes.
pub fn sum(all: impl Iterator<Item = Resources>) -> Value {
    let sum = all.fold(Resources::default(), Resources::plus);
    json!({"cpu": sum.milli_cpu, "memory": sum.memory, "pods": sum.pods})
}

/// Returns the use of a node, or with an empty name of all, and the number of the nodes that have answered.
pub async fn used(node: &str, session: &Session) -> Result<Value> {
    let nodes = match node {
        "" => session.list(&rpc::Selection::of(METRICS)).await?.objects,
        name => vec![session.get(&Key::new(METRICS, "", name)).await?],
    };
    let used = sum(nodes.iter().map(|node| amounts(node.at("/usage"))));
    Ok(json!({"used": used, "nodes": nodes.len()}))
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
