//! The network plugin `network-policy`: computes which connections the pods of this node may receive and open.
//!
//! It follows the documentation of NetworkPolicy:
//! <https://kubernetes.io/docs/concepts/services-networking/network-policies/>. The peers of a rule are a separate set
//! of addresses, so that a pod that starts or stops on another node changes a set, but no rule.
mod dns;
mod ingress_nginx;
mod limits;
mod nodes;
mod peers;
mod ports;
mod proxies;
mod rules;
mod sets;

use peers::Direction;
use sampan_sdk::network::{
    Change, Description, Entry, Namespace, NamespacedName, Network, NetworkPolicy as Object, Node, Pair, Pod, PodKey,
    PodRules, Table, View, description,
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
};

#[derive(Default)]
pub struct NetworkPolicy {
    /// The policies that select a pod of this node. A change of a peer concerns no other.
    in_use: RefCell<BTreeSet<NamespacedName>>,
    /// The ports of each node's proxy, as the entries have them.
    proxy_ports: RefCell<BTreeMap<NamespacedName, Vec<u16>>>,
}

/// The unit that entries are computed for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// The peers of a policy's rules.
    Peers(NamespacedName),
    /// The rules of a pod of this node.
    Pod(NamespacedName),
}

impl Network for NetworkPolicy {
    type Key = Key;

    fn describe() -> Description {
        let summary = "Filters connections of pods by Kubernetes' NetworkPolicies.";
        description("network-policy", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> &'static [&'static str] {
        &["networkpolicies.networking.k8s.io", "namespaces", "pods", "nodes"]
    }

    fn tables() -> &'static [Table] {
        &[Table::Policies]
    }

    fn touched(&self, change: &Change<'_>, view: &View, keys: &mut BTreeSet<Key>) {
        let in_use = &*self.in_use.borrow();
        match change {
            Change::NetworkPolicy(pair) => {
                keys.insert(Key::Peers(pair.name.clone()));
                for policy in pair.both() {
                    keys.extend(selected(view, pair.name, policy).map(|pod| Key::Pod(pod.clone())));
                }
            }
            Change::Pod(pair) => by_pod(pair, in_use, view, keys),
            Change::Namespace(pair) => by_namespace(pair, in_use, view, keys),
            Change::Node(pair) => self.by_node(pair, in_use, view, keys),
            _ => {}
        }
    }

    fn desired(&self, key: &Key, view: &View) -> Vec<Entry> {
        match key {
            Key::Peers(name) => match view.policies.get(name) {
                Some(policy) if selected(view, name, policy).next().is_some() => {
                    self.in_use.borrow_mut().insert(name.clone());
                    sets::of(name, policy, view)
                }
                _ => {
                    self.in_use.borrow_mut().remove(name);
                    Vec::new()
                }
            },
            Key::Pod(name) => match view.pods.get(name) {
                Some(pod) if is_subject(view, pod) => of_pod(name, pod, view).into_iter().collect(),
                _ => Vec::new(),
            },
        }
    }
}

impl NetworkPolicy {
    fn by_node(&self, pair: &Pair<'_, Node>, in_use: &BTreeSet<NamespacedName>, view: &View, keys: &mut BTreeSet<Key>) {
        let mut known = self.proxy_ports.borrow_mut();
        let ports = view.ingress_ports(pair.name);
        let has_other_ports = known.remove(pair.name).unwrap_or_default() != ports;
        known.extend((!ports.is_empty()).then(|| (pair.name.clone(), ports.to_vec())));

        if has_other_ports || pair.before.map(Node::address_ranges) != pair.after.map(Node::address_ranges) {
            keys.extend(in_use.iter().cloned().map(Key::Peers));
        }
        if has_other_ports {
            let policies = in_use.iter().filter_map(|name| view.policies.get_key_value(name));
            for (name, policy) in policies.filter(|(_, policy)| isolates(policy, Direction::Egress)) {
                keys.extend(selected(view, name, policy).map(|pod| Key::Pod(pod.clone())));
            }
        }
    }
}

fn by_pod(pair: &Pair<'_, Pod>, in_use: &BTreeSet<NamespacedName>, view: &View, keys: &mut BTreeSet<Key>) {
    if pair.both().any(|pod| view.is_local(pod)) {
        keys.insert(Key::Pod(pair.name.clone()));
        // The pod may be the first or the last one on this node that a policy selects.
        let policies = view.policies_in_namespace(&pair.name.namespace);
        let selects = |policy: &Object| {
            pair.both()
                .any(|pod| policy.spec.pod_selector.matches(&pod.metadata.labels))
        };
        let policies = policies.filter(|(_, policy)| selects(policy));
        keys.extend(policies.map(|(policy, _)| Key::Peers(policy.clone())));
    }
    for (name, policy) in in_use.iter().filter_map(|name| view.policies.get_key_value(name)) {
        if pair
            .both()
            .any(|pod| peers::may_be_named(name, policy, pair.name, pod, view))
        {
            named_by(name, policy, view, keys);
        }
    }
}

fn by_namespace(pair: &Pair<'_, Namespace>, in_use: &BTreeSet<NamespacedName>, view: &View, keys: &mut BTreeSet<Key>) {
    let labels = |namespace: Option<&Namespace>| namespace.map(|namespace| namespace.metadata.labels.clone());
    if labels(pair.before) == labels(pair.after) {
        return;
    }
    for (name, policy) in in_use.iter().filter_map(|name| view.policies.get_key_value(name)) {
        let mut peers = policy
            .spec
            .ingress
            .iter()
            .chain(&policy.spec.egress)
            .flat_map(|rule| &rule.peers);
        if peers.any(|peer| peer.namespace_selector.is_some()) {
            named_by(name, policy, view, keys);
            // A policy that now selects DNS or the proxies, or no longer does, has other rules for its pods, not only other sets.
            if [dns::NAMESPACE, ingress_nginx::INGRESS_NAMESPACE].contains(&pair.name.name.as_str()) {
                keys.extend(selected(view, name, policy).map(|pod| Key::Pod(pod.clone())));
            }
        }
    }
}

/// Adds the keys that depend on the peers of a policy: its sets, and, if egress rules use named ports, the pods that it
/// selects, since the peers define the port numbers.
fn named_by(name: &NamespacedName, policy: &Object, view: &View, keys: &mut BTreeSet<Key>) {
    keys.insert(Key::Peers(name.clone()));
    if policy
        .spec
        .egress
        .iter()
        .any(|rule| ports::named(rule).next().is_some())
    {
        keys.extend(selected(view, name, policy).map(|pod| Key::Pod(pod.clone())));
    }
}

/// Returns whether policies apply to a pod on this node.
fn is_subject(view: &View, pod: &Pod) -> bool {
    view.is_local(pod) && pod.is_networked()
}

fn local_pods<'a>(view: &'a View, namespace: &'a str) -> impl Iterator<Item = (&'a NamespacedName, &'a Pod)> {
    view.pods_in_namespace(namespace)
        .filter(|(_, pod)| is_subject(view, pod))
}

/// Returns the pods of this node that a policy selects.
fn selected<'a>(
    view: &'a View,
    name: &'a NamespacedName,
    policy: &'a Object,
) -> impl Iterator<Item = &'a NamespacedName> {
    let pods = local_pods(view, &name.namespace);
    pods.filter(|(_, pod)| policy.spec.pod_selector.matches(&pod.metadata.labels))
        .map(|(pod, _)| pod)
}

/// Returns whether a policy isolates pods in a direction. Without `policyTypes` it does so for ingress, and for egress
/// if it has egress rules.
fn isolates(policy: &Object, direction: Direction) -> bool {
    let types = &policy.spec.policy_types;
    match direction {
        Direction::Ingress => types.is_empty() || types.iter().any(|name| name == "Ingress"),
        Direction::Egress if types.is_empty() => !policy.spec.egress.is_empty(),
        Direction::Egress => types.iter().any(|name| name == "Egress"),
    }
}

/// Returns the rules of a pod, if any policy selects it.
fn of_pod(name: &NamespacedName, pod: &Pod, view: &View) -> Option<Entry> {
    let policies = view.policies_in_namespace(&name.namespace);
    let taking = policies.filter(|(_, policy)| policy.spec.pod_selector.matches(&pod.metadata.labels));
    let taking: Vec<(&NamespacedName, &Object)> = taking.collect();
    let rules = |direction: Direction| {
        let mut isolating = taking
            .iter()
            .filter(|(_, policy)| isolates(policy, direction))
            .peekable();
        isolating.peek()?;
        let to_node = (direction == Direction::Egress).then(|| nodes::egress_rules(view));
        Some(
            isolating
                .flat_map(|(policy, object)| rules::of(policy, object, direction, pod, view))
                .chain(to_node.into_iter().flatten())
                .collect(),
        )
    };

    let mut ingress = rules(Direction::Ingress);
    let mut egress = rules(Direction::Egress);
    limits::cut(&mut ingress, &mut egress);
    (ingress.is_some() || egress.is_some()).then(|| {
        Entry::Rules(PodRules {
            pod: PodKey {
                namespace: name.namespace.clone(),
                name: name.name.clone(),
            },
            ingress,
            egress,
        })
    })
}

sampan_sdk::export_network!(NetworkPolicy);
