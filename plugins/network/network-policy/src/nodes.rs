//! Nodes as peers: a pod always reaches its own node, and the nodes' proxies stand for the pods of ingress-nginx.
use crate::{dns, peers};
use sampan_sdk::network::{Entry, Labels, NamespacedName, PolicyRule, Ports, Protocol, Range, Rule, View};

/// The name of the set with this node's own addresses.
const SET: &str = "node";

/// The namespace of ingress-nginx, the labels by which policies select it, and the labels of its pods.
pub const INGRESS_NAMESPACE: &str = "ingress-nginx";
const NAME: (&str, &str) = ("app.kubernetes.io/name", "ingress-nginx");
const INSTANCE: (&str, &str) = ("app.kubernetes.io/instance", "ingress-nginx");
const NAMESPACE_LABELS: [(&str, &str); 3] = [NAME, INSTANCE, ("name", "ingress-nginx")];
const POD_LABELS: [(&str, &str); 4] = [
    NAME,
    INSTANCE,
    ("app.kubernetes.io/part-of", "ingress-nginx"),
    ("app.kubernetes.io/component", "controller"),
];

fn labels(pairs: &[(&str, &str)]) -> Labels {
    pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect()
}

/// Returns the labels of [`INGRESS_NAMESPACE`] in a cluster that has no such namespace.
pub fn ingress_namespace_labels() -> Labels {
    labels(&NAMESPACE_LABELS)
}

/// Returns the source addresses of all nodes' proxies, if an ingress rule selects the pods of ingress-nginx.
pub fn proxies(policy: &NamespacedName, rule: &PolicyRule, view: &View) -> Vec<Range> {
    if !peers::selects(policy, rule, INGRESS_NAMESPACE, &labels(&POD_LABELS), view) {
        return Vec::new();
    }
    view.nodes
        .values()
        .flat_map(|node| dns::addresses(&node.pod_ranges()))
        .collect()
}

/// Returns the sets that [`egress_rules`] refer to.
pub fn sets(view: &View) -> [Entry; 2] {
    let node = view.nodes.get(&NamespacedName::new("", &view.node));
    let own = node.into_iter().flat_map(|node| node.internal_addresses());
    [
        peers::set(SET.to_owned(), own.map(Range::from).collect()),
        peers::set(dns::SET.to_owned(), dns::addresses(&view.pod_ranges)),
    ]
}

/// Returns the rules that let a pod reach its node, except for DNS. A policy must allow DNS, as in clusters where pods serve it.
pub fn egress_rules() -> [Rule; 2] {
    let around_dns =
        |protocol| [(0, dns::PORT - 1), (dns::PORT + 1, u16::MAX)].map(|(first, last)| Ports { protocol, first, last });
    let ports = [Protocol::Tcp, Protocol::Udp].map(around_dns).concat();
    [(SET, None), (dns::SET, Some(ports))].map(|(set, ports)| Rule {
        peers: Some(set.to_owned()),
        ports,
    })
}
