//! Computes the addresses of the peers that the rules of a policy select.
use crate::{
    ingress_nginx,
    limits::MAX_MEMBERS,
    ports::{self, NamedPort},
};
use sampan_sdk::{
    network::{
        Address, Entry, IpBlock, Labels, NamespacedName, NetworkPolicy, PeerSet, Pod, PolicyPeer, PolicyRule, Range,
        View, dedup_ranges, range,
    },
    pod_model::well_known::NAMESPACE_NAME as NAME_LABEL,
};
use std::{borrow::Cow, collections::BTreeMap};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    pub fn rules(self, policy: &NetworkPolicy) -> &[PolicyRule] {
        match self {
            Direction::Ingress => &policy.spec.ingress,
            Direction::Egress => &policy.spec.egress,
        }
    }
}

/// Returns the name of the set of all peers of a rule.
pub fn name_of(policy: &NamespacedName, direction: Direction, rule: usize) -> String {
    let direction = match direction {
        Direction::Ingress => "ingress",
        Direction::Egress => "egress",
    };
    format!("{policy}/{direction}/{rule}")
}

/// Returns the name of the set of the peers for which a named port has a given number.
pub fn name_of_port(set: &str, port: &NamedPort<'_>, number: u16) -> String {
    let protocol = match port.protocol {
        sampan_sdk::network::Protocol::Tcp => "tcp",
        sampan_sdk::network::Protocol::Udp => "udp",
        sampan_sdk::network::Protocol::Sctp => "sctp",
    };
    format!("{set}/{protocol}/{}/{number}", port.name)
}

pub fn set(name: String, members: Vec<Range>) -> Entry {
    let mut members = dedup_ranges(members);
    members.truncate(MAX_MEMBERS);
    Entry::Peers(PeerSet { name, members })
}

/// Returns the ranges of a rule's blocks.
fn blocks(rule: &PolicyRule) -> impl Iterator<Item = Range> {
    let blocks = rule.peers.iter().filter_map(|peer| peer.ip_block.as_ref());
    blocks.flat_map(ranges)
}

/// Returns the addresses of a rule's peers.
pub fn members(policy: &NamespacedName, rule: &PolicyRule, view: &View) -> Vec<Range> {
    let pods = pods(policy, rule, view)
        .flat_map(|(_, pod)| pod.addresses())
        .map(Range::from);
    blocks(rule).chain(pods).collect()
}

/// Returns the addresses of the pods that a rule selects or has in its blocks, grouped by the number that each has for a named port.
pub fn by_number(
    policy: &NamespacedName,
    rule: &PolicyRule,
    port: &NamedPort<'_>,
    view: &View,
) -> BTreeMap<u16, Vec<Range>> {
    let mut found: BTreeMap<u16, Vec<Range>> = BTreeMap::new();
    let mut add = |pod: &Pod, addresses: Vec<Address>| {
        for number in pod.ports_named(port.name, port.protocol) {
            let members = addresses.iter().copied().map(Range::from);
            found.entry(number).or_default().extend(members);
        }
    };
    pods(policy, rule, view).for_each(|(_, pod)| add(pod, pod.addresses()));

    let blocks = Vec::from_iter(blocks(rule));
    let candidates = (!blocks.is_empty()).then(|| view.pods.values()).into_iter().flatten();
    for pod in candidates.filter(|pod| pod.is_networked()) {
        let mut addresses = pod.addresses();
        addresses.retain(|address| blocks.iter().any(|block| block.contains(*address)));
        if !addresses.is_empty() {
            add(pod, addresses);
        }
    }
    found
}

/// Returns the pods among a rule's peers; all pods if the rule has no peers.
fn pods<'a>(
    policy: &'a NamespacedName,
    rule: &'a PolicyRule,
    view: &'a View,
) -> impl Iterator<Item = (&'a NamespacedName, &'a Pod)> {
    let is_everywhere = rule.peers.is_empty() || rule.peers.iter().any(|peer| peer.namespace_selector.is_some());
    let all = is_everywhere.then(|| view.pods.iter()).into_iter().flatten();
    let own = (!is_everywhere).then(|| view.pods_in_namespace(&policy.namespace));
    all.chain(own.into_iter().flatten()).filter(move |(name, pod)| {
        pod.is_networked() && selects(policy, rule, &name.namespace, &pod.metadata.labels, view)
    })
}

/// Returns whether a rule selects the pods with these labels in a namespace. One without peers selects all pods.
pub fn selects(policy: &NamespacedName, rule: &PolicyRule, namespace: &str, own: &Labels, view: &View) -> bool {
    let mut peers = rule.peers.iter();
    rule.peers.is_empty() || peers.any(|peer| names(policy, peer, namespace, own, view))
}

/// Returns a block without its exceptions. If the block or one of its exceptions is invalid, nothing is allowed.
fn ranges(block: &IpBlock) -> Vec<Range> {
    let except: Option<Vec<Range>> = block.except.iter().map(|text| range(text)).collect();
    match (range(&block.cidr), except) {
        (Some(all), Some(except)) => all.without(&except),
        _ => Vec::new(),
    }
}

/// Returns whether a peer of a policy selects the pods with these labels in a namespace.
fn names(policy: &NamespacedName, peer: &PolicyPeer, namespace: &str, own: &Labels, view: &View) -> bool {
    let within = match (&peer.namespace_selector, &peer.pod_selector) {
        (None, None) => false,
        (None, Some(_)) => namespace == policy.namespace,
        (Some(selector), _) => selector.matches(&labels(namespace, view)),
    };
    within && peer.pod_selector.as_ref().is_none_or(|selector| selector.matches(own))
}

/// Returns whether a change of a pod may change the sets of a policy.
pub fn may_be_named(
    policy: &NamespacedName,
    object: &NetworkPolicy,
    name: &NamespacedName,
    pod: &Pod,
    view: &View,
) -> bool {
    let mut rules = object.spec.ingress.iter().chain(&object.spec.egress);
    rules.any(|rule| {
        let is_unselected = rule.peers.is_empty() || rule.peers.iter().any(|peer| peer.ip_block.is_some());
        let everybody = is_unselected && ports::named(rule).next().is_some();
        let mut peers = rule.peers.iter();
        everybody || peers.any(|peer| names(policy, peer, &name.namespace, &pod.metadata.labels, view))
    })
}

/// Returns the labels of a namespace, including its name.
fn labels<'a>(namespace: &str, view: &'a View) -> Cow<'a, Labels> {
    let found = view
        .namespaces
        .get(&NamespacedName::new("", namespace))
        .map(|namespace| &namespace.metadata.labels);
    match found {
        Some(labels) if labels.contains_key(NAME_LABEL) => Cow::Borrowed(labels),
        found => {
            let assumed =
                || (namespace == ingress_nginx::INGRESS_NAMESPACE).then(ingress_nginx::ingress_namespace_labels);
            let mut labels = found.cloned().or_else(assumed).unwrap_or_default();
            labels.insert(NAME_LABEL.to_owned(), namespace.to_owned());
            Cow::Owned(labels)
        }
    }
}
