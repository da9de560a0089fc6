//! Computes the rules of a pod from those of a policy, with named ports resolved to numbers.
use crate::{
    dns,
    peers::{self, Direction},
    ports::{named, numbered},
    proxies,
};
use sampan_sdk::network::{NamespacedName, NetworkPolicy, Pod, PolicyRule, Ports, Rule, View};

/// The kernel's limit of the ports in one rule.
const MAX_PORTS: usize = 1000;

/// Returns the rules of a policy for a pod in a direction.
pub fn of(policy: &NamespacedName, object: &NetworkPolicy, direction: Direction, pod: &Pod, view: &View) -> Vec<Rule> {
    let mut rules = Vec::new();
    for (number, rule) in direction.rules(object).iter().enumerate() {
        rules.extend(one(policy, number, rule, direction, pod, view));
        if direction == Direction::Egress {
            rules.extend(dns::rule(policy, rule, view));
            rules.extend(proxies::egress_rules(policy, rule, view));
        }
    }
    rules
}

fn one(
    policy: &NamespacedName,
    number: usize,
    rule: &PolicyRule,
    direction: Direction,
    pod: &Pod,
    view: &View,
) -> Vec<Rule> {
    let set = peers::name_of(policy, direction, number);
    let everybody = rule.peers.is_empty();
    let allow = |ports: Option<Vec<Ports>>| Rule {
        peers: (!everybody).then(|| set.clone()),
        ports,
    };
    if rule.ports.is_empty() {
        return vec![allow(None)];
    }

    let mut ports: Vec<Ports> = rule.ports.iter().filter_map(numbered).collect();
    let mut rules = Vec::new();
    for port in named(rule) {
        let single = |number| Ports {
            protocol: port.protocol,
            first: number,
            last: number,
        };
        match direction {
            // The name refers to a port of the pod itself.
            Direction::Ingress => ports.extend(pod.ports_named(port.name, port.protocol).map(single)),
            // The name refers to a port of the peer, so there is one rule per number, with the peers that use it.
            Direction::Egress => {
                let numbers = peers::by_number(policy, rule, &port, view).into_keys();
                rules.extend(numbers.map(|number| Rule {
                    peers: Some(peers::name_of_port(&set, &port, number)),
                    ports: Some(vec![single(number)]),
                }));
            }
        }
    }

    ports.sort();
    ports.dedup();
    rules.extend(ports.chunks(MAX_PORTS).map(|ports| allow(Some(ports.to_vec()))));
    rules
}
