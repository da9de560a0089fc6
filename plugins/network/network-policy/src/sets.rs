//! Collects the sets of addresses of a policy: those of its peers, and those of nodes.
use crate::{
    isolates, nodes,
    peers::{Direction, by_number, members, name_of, name_of_port, set},
    ports, proxies,
};
use sampan_sdk::network::{Entry, NamespacedName, NetworkPolicy, View};

/// Returns all sets that the rules of a policy refer to.
pub fn of(policy: &NamespacedName, object: &NetworkPolicy, view: &View) -> Vec<Entry> {
    let mut sets = Vec::new();
    if isolates(object, Direction::Egress) {
        sets.extend(nodes::sets(view));
    }
    for direction in [Direction::Ingress, Direction::Egress] {
        for (number, rule) in direction.rules(object).iter().enumerate() {
            let name = name_of(policy, direction, number);
            if direction == Direction::Egress {
                let of_proxies = proxies::destinations(policy, rule, view).into_iter();
                sets.extend(of_proxies.map(|(port, members)| set(proxies::set_name(port), members)));
                for port in ports::named(rule) {
                    let by_number = by_number(policy, rule, &port, view);
                    let set = |(number, members)| set(name_of_port(&name, &port, number), members);
                    sets.extend(by_number.into_iter().map(set));
                }
            }
            if !rule.peers.is_empty() {
                let mut members = members(policy, rule, view);
                if direction == Direction::Ingress {
                    members.extend(proxies::sources(policy, rule, view));
                }
                sets.push(set(name, members));
            }
        }
    }
    sets
}
