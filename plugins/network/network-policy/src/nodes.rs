//! A pod always reaches its own node, except for DNS and the proxy: a policy must allow these, as in clusters where they are pods.
use crate::{dns, peers, proxies::GATEWAY_PORTS};
use sampan_sdk::network::{Entry, NamespacedName, Ports, Protocol, Range, Rule, View};

/// The name of the set with this node's own addresses.
const SET: &str = "node";

/// Returns the sets that [`egress_rules`] refer to.
pub fn sets(view: &View) -> [Entry; 2] {
    let node = view.nodes.get(&NamespacedName::new("", &view.node));
    let own = node.into_iter().flat_map(|node| node.internal_addresses());
    [
        peers::set(SET.to_owned(), own.map(Range::from).collect()),
        peers::set(dns::SET.to_owned(), dns::addresses(&view.pod_ranges)),
    ]
}

/// Returns the rules that let a pod reach its node.
pub fn egress_rules(view: &View) -> [Rule; 2] {
    let ingress = view.ingress_ports(&NamespacedName::new("", &view.node));
    let ingress = Vec::from_iter(ingress.iter().map(|port| (*port, *port)));

    // Only a rule without ports also allows ICMP.
    let at_own_addresses = (!ingress.is_empty()).then(|| {
        let others = [Protocol::Udp, Protocol::Sctp].map(|protocol| all_except(protocol, Vec::new()));
        [all_except(Protocol::Tcp, ingress.clone()), others.concat()].concat()
    });

    let served = vec![(dns::PORT, dns::PORT), GATEWAY_PORTS];
    let tcp = all_except(Protocol::Tcp, [served.clone(), ingress].concat());
    let towards_pods = [tcp, all_except(Protocol::Udp, served)].concat();

    [(SET, at_own_addresses), (dns::SET, Some(towards_pods))].map(|(set, ports)| Rule {
        peers: Some(set.to_owned()),
        ports,
    })
}

/// Returns the ports of a protocol outside of these ranges.
fn all_except(protocol: Protocol, mut closed: Vec<(u16, u16)>) -> Vec<Ports> {
    closed.sort_unstable();
    let mut open = Vec::new();
    let mut next = Some(0);
    for (from, to) in closed {
        let Some(first) = next else { break };
        if first < from {
            let last = from - 1;
            open.push(Ports { protocol, first, last });
        }
        next = to.checked_add(1).map(|after| after.max(first));
    }

    let last = u16::MAX;
    open.extend(next.map(|first| Ports { protocol, first, last }));
    open
}
