//! Finds the nodes that reach the servers but not this node's overlay, as behind a firewall.
use crate::objects::ObjectIndex;
use sampan_api::{Key, pod_model::conditions};
use std::collections::BTreeSet;

/// The ready nodes that were away at the last check.
#[derive(Default)]
pub struct AwayPeers(BTreeSet<String>);

impl AwayPeers {
    /// Returns a message if a ready node is away at two checks in a row. One that restarts or has died is not.
    pub fn check(&mut self, away: impl Iterator<Item = String>, objects: &ObjectIndex) -> Option<String> {
        let is_ready = |name: &String| {
            let node = objects.get(&Key::new("nodes", "", name));
            node.is_some_and(|node| conditions::is_true(&node.field_value("status"), "Ready"))
        };
        let before = std::mem::replace(&mut self.0, away.filter(is_ready).collect());
        let name = before.intersection(&self.0).next()?;
        Some(format!(
            "the overlay does not reach the ready node {name}: open the UDP ports that `sampan get peers` shows"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::Object;
    use sampan_client::WatchEvent;
    use serde_json::json;

    #[test]
    fn only_a_ready_node_that_stays_away_is_reported() {
        let (mut peers, mut objects) = (AwayPeers::default(), ObjectIndex::default());
        for (name, status) in [("dead", "Unknown"), ("ready", "True")] {
            let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
                "status": {"conditions": [{"type": "Ready", "status": status}]}});
            objects.take("nodes", WatchEvent::Applied(Object::from_value(&node).unwrap().into()));
        }
        let mut check = |away: &str| peers.check(away.split(' ').map(str::to_owned), &objects);
        assert_eq!(check("dead ready"), None);
        assert!(check("dead ready").unwrap().contains("node ready:"));
        assert_eq!(check("dead"), None);
    }
}
