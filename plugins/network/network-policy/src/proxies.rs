//! The nodes' proxies as peers. Policies name them by the labels that the pods of ingress-nginx have in other clusters.
use crate::{
    dns,
    ingress_nginx::{INGRESS_NAMESPACE, POD_LABELS, labels},
    peers, ports,
};
use sampan_sdk::network::{NamespacedName, PolicyPort, PolicyRule, Ports, Protocol, Range, Rule, View};
use std::collections::BTreeMap;

/// The listeners of Gateways are at node ports of the node's address towards its pods.
pub const GATEWAY_PORTS: (u16, u16) = (30_000, 32_767);

/// The names that ingress-nginx gives to its ports.
const NAMED: [(&str, u16); 2] = [("http", 80), ("https", 443)];

fn are_selected(policy: &NamespacedName, rule: &PolicyRule, view: &View) -> bool {
    peers::selects(policy, rule, INGRESS_NAMESPACE, &labels(&POD_LABELS), view)
}

/// Returns the source addresses of all nodes' proxies, if an ingress rule selects them.
pub fn sources(policy: &NamespacedName, rule: &PolicyRule, view: &View) -> Vec<Range> {
    if !are_selected(policy, rule, view) {
        return Vec::new();
    }
    let nodes = view.nodes.values();
    nodes.flat_map(|node| dns::addresses(&node.pod_ranges())).collect()
}

/// Returns the addresses at which proxies serve Ingresses, for each port that an egress rule allows.
pub fn destinations(policy: &NamespacedName, rule: &PolicyRule, view: &View) -> BTreeMap<u16, Vec<Range>> {
    let mut found: BTreeMap<u16, Vec<Range>> = BTreeMap::new();
    if !needs_rules(policy, rule, view) {
        return found;
    }

    for (name, node) in &view.nodes {
        for port in view.ingress_ports(name).iter().filter(|port| allows(rule, **port)) {
            let addresses = found.entry(*port).or_default();
            addresses.extend(node.internal_addresses().into_iter().map(Range::from));
            addresses.extend(dns::addresses(&node.pod_ranges()));
        }
    }
    found
}

/// Returns the name of the set with the [`destinations`] of a port, which all policies share.
pub fn set_name(port: u16) -> String {
    format!("proxies-{port}")
}

/// Returns the rules for Ingresses and Gateways, if an egress rule selects the proxies.
pub fn egress_rules(policy: &NamespacedName, rule: &PolicyRule, view: &View) -> Vec<Rule> {
    let allow = |set: String, ports: Vec<Ports>| Rule {
        peers: Some(set),
        ports: Some(ports),
    };
    let tcp = |port| Ports {
        protocol: Protocol::Tcp,
        first: port,
        last: port,
    };
    let of_ingresses = destinations(policy, rule, view).into_keys();
    let mut rules = Vec::from_iter(of_ingresses.map(|port| allow(set_name(port), vec![tcp(port)])));

    // A rule with ports means those of the listeners, which only the Services of the Gateways know.
    if rule.ports.is_empty() && needs_rules(policy, rule, view) {
        let (first, last) = GATEWAY_PORTS;
        let ports = [Protocol::Tcp, Protocol::Udp].map(|protocol| Ports { protocol, first, last });
        rules.push(allow(dns::SET.to_owned(), ports.into()));
    }
    rules
}

/// Returns whether an egress rule selects the proxies, and does not allow its ports everywhere anyway.
fn needs_rules(policy: &NamespacedName, rule: &PolicyRule, view: &View) -> bool {
    (!rule.peers.is_empty() || ports::named(rule).next().is_some()) && are_selected(policy, rule, view)
}

/// Returns whether a rule allows a TCP port of a proxy.
fn allows(rule: &PolicyRule, number: u16) -> bool {
    let means = |port: &PolicyPort| {
        let has_name = NAMED.iter().any(|(name, known)| port.port == *name && *known == number);
        let has_number = ports::numbered(port).is_some_and(|ports| (ports.first..=ports.last).contains(&number));
        port.protocol.0 == Protocol::Tcp && (has_name || has_number)
    };
    rule.ports.is_empty() || rule.ports.iter().any(means)
}
