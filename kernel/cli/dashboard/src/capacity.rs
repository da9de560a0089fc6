//! The resources that are in use on nodes.
use anyhow::Result;
use sampan_api::{Key, rpc, views::NodeMetrics};
use sampan_health::capacity::{amounts, sum};
use sampan_session::Session;
use serde_json::{Value, json};

const METRICS: &str = "nodes.metrics.k8s.io";

/// Returns the use of a node, or with an empty name of all, and the number of the nodes that have answered.
pub async fn used(node: &str, session: &Session) -> Result<Value> {
    let nodes = match node {
        "" => session.list(&rpc::Selection::of(METRICS)).await?.objects,
        name => vec![session.get(&Key::new(METRICS, "", name)).await?],
    };
    let used = sum(nodes.iter().map(|node| amounts(NodeMetrics::new(&node.value).usage())));
    Ok(json!({"used": used, "nodes": nodes.len()}))
}
