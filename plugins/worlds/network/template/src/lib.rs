//! The plugin `policy-name`.
use sampan_sdk::network::{Change, Description, Entry, NamespacedName, Network, Route, Table, View, description};
use std::collections::BTreeSet;

/// Routes packets to the pods of other nodes directly to their node.
#[derive(Default)]
pub struct PolicyName;

impl Network for PolicyName {
    /// The unit of decisions: a node.
    type Key = NamespacedName;

    fn describe() -> Description {
        let summary = "Direct routes between all nodes.";
        description("policy-name", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> &'static [&'static str] {
        &["nodes"]
    }

    /// The tables that this plugin fills. A table has only one active plugin.
    fn tables() -> &'static [Table] {
        &[Table::Routes]
    }

    /// Adds the keys whose desired entries the change can affect.
    fn touched(&self, change: &Change<'_>, _: &View, keys: &mut BTreeSet<NamespacedName>) {
        if let Change::Node(node) = change {
            keys.insert(node.name.clone());
        }
    }

    /// Returns the desired entries for a key. The SDK computes the difference to the previous ones.
    fn desired(&self, key: &NamespacedName, view: &View) -> Vec<Entry> {
        let Some(node) = view.nodes.get(key).filter(|_| key.name != view.node) else {
            return Vec::new();
        };
        let Some(&underlay) = node.internal_addresses().first() else {
            return Vec::new();
        };
        let route = |range| {
            Entry::Route(Route {
                range,
                peer: key.name.clone(),
                // For a route through another node, set its name here and its address below.
                via: key.name.clone(),
                underlay,
            })
        };
        node.pod_ranges().into_iter().map(route).collect()
    }
}

sampan_sdk::export_network!(PolicyName);

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_sdk::{
        Value,
        testing::{Datapath, network_node as node},
    };

    #[test]
    fn the_others_have_routes_and_a_change_is_one_operation() {
        let mut datapath = Datapath::<PolicyName>::new("a", &Value::Null);
        let nodes = [
            node("a", "10.244.1.0/24", "192.0.2.1"),
            node("b", "10.244.2.0/24", "192.0.2.2"),
            node("c", "10.244.3.0/24", "192.0.2.3"),
        ];
        datapath.apply(&nodes);
        assert_eq!(datapath.entries().len(), 2);
        assert_eq!(datapath.apply(&nodes), [], "nothing new");
        assert_eq!(datapath.apply(&[node("c", "10.244.3.0/24", "192.0.2.9")]).len(), 1);
        assert_eq!(datapath.delete("Node", "", "b").len(), 1);
        // Fails if `touched` has missed a key.
        datapath.assert_matches_fresh_instance();
    }
}
