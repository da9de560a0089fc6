//! The lines of `status` about direct routes: which nodes send without encryption, and why the others do not.
use sampan_api::{
    pod_model::{cidr, conditions},
    views::{NetworkConfiguration, Node, NodeStatus},
};
use std::{collections::BTreeMap, net::IpAddr};

/// Limit of the nodes that the text names in a list.
const MAX_NAMES: usize = 10;

#[derive(Default)]
pub struct DirectRoutes {
    trusted: Vec<String>,
    /// For each node that has direct routes, the nodes that they lead to.
    pub unencrypted: BTreeMap<String, Vec<String>>,
    /// Nodes whose report may be outdated.
    not_ready: Vec<String>,
    /// Ready nodes without direct routes, outside of the trusted networks and within them.
    untrusted: Vec<String>,
    unanswered: Vec<String>,
}

impl DirectRoutes {
    pub fn new(configuration: NetworkConfiguration<'_>) -> Self {
        DirectRoutes {
            trusted: configuration.trusted_networks().iter().map(str::to_owned).collect(),
            ..DirectRoutes::default()
        }
    }

    pub fn add_node(&mut self, node: Node<'_>) {
        let name = node.metadata().name().to_owned();
        let status = node.status();
        let is_ready = conditions::is_true(status.json(), "Ready");

        if status.has(NodeStatus::UNENCRYPTED_PEERS) {
            let peers = status.unencrypted_peers().iter().map(str::to_owned);
            self.not_ready.extend((!is_ready).then(|| name.clone()));
            self.unencrypted.insert(name, peers.collect());
        } else if is_ready && self.trusts(status) {
            self.unanswered.push(name);
        } else if is_ready && !self.trusted.is_empty() {
            self.untrusted.push(name);
        }
    }

    fn trusts(&self, node: NodeStatus<'_>) -> bool {
        let internal = node.addresses().iter().find(|address| address.type_() == "InternalIP");
        let address = internal.and_then(|internal| internal.address().parse::<IpAddr>().ok());
        let mut networks = self.trusted.iter().filter_map(|network| cidr::parse_strict(network));
        networks.any(|network| address.is_some_and(|address| network.contains(&address)))
    }

    pub fn lines(&self) -> String {
        let mut lines = Vec::new();
        for (node, peers) in self.unencrypted.iter().take(MAX_NAMES) {
            let age = if self.not_ready.contains(node) {
                ", when it was last ready"
            } else {
                ""
            };
            lines.push(("Unencrypted", format!("from {node} to {}{age}", listed(peers))));
        }
        if let more @ 1.. = self.unencrypted.len().saturating_sub(MAX_NAMES) {
            lines.push(("Unencrypted", format!("from {more} more nodes: use -o yaml")));
        }
        let outside = format!("no address in the trusted networks {}", listed(&self.trusted));
        let unanswered = "no node on its link answers its probes at UDP port 7445";
        for (nodes, reason) in [(&self.untrusted, outside.as_str()), (&self.unanswered, unanswered)] {
            lines.extend((!nodes.is_empty()).then(|| ("Overlay only", format!("{}: {reason}", listed(nodes)))));
        }
        let line = |(label, text): (&str, String)| format!("{label}:\t{}\n", text.replace(char::is_control, " "));
        lines.into_iter().map(line).collect()
    }
}

fn listed(names: &[String]) -> String {
    match names.split_at_checked(MAX_NAMES) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn each_node_is_unencrypted_or_has_a_reason() {
        let configuration = json!({"trustedNetworks": ["192.0.2.0/24"]});
        let mut direct = DirectRoutes::new(NetworkConfiguration::new(&configuration));
        for (name, address, ready, peers) in [
            ("a", "192.0.2.1", "True", json!(["b"])),
            ("b", "192.0.2.2", "Unknown", json!(["a"])),
            ("c", "192.0.2.3", "True", Value::Null),
            ("d", "198.51.100.1", "True", Value::Null),
        ] {
            direct.add_node(Node::new(&json!({"metadata": {"name": name}, "status": {"unencryptedPeers": peers,
                "addresses": [{"type": "InternalIP", "address": address}], "conditions": [{"type": "Ready", "status": ready}]}})));
        }
        let expected = "Unencrypted:\tfrom a to b\nUnencrypted:\tfrom b to a, when it was last ready\n\
            Overlay only:\td: no address in the trusted networks 192.0.2.0/24\n\
            Overlay only:\tc: no node on its link answers its probes at UDP port 7445\n";
        assert_eq!(direct.lines(), expected);
    }
}
