//! Ports that the node itself listens on.
use crate::datapath::{entries::*, lab::*, traffic::*};
use sampan_network::datapath::Listener;
use sampan_node_plugins::network::{Destination, Entry, Family, Frontend, FrontendKey, Protocol, Scope};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

/// Frontends at port 80 of an address of the node, of an address of another machine, and of all addresses of the node.
/// Each has a pod as its backend.
fn greedy(pod: IpAddr) -> Vec<Entry> {
    let mut all = Vec::new();
    for protocol in [Protocol::Tcp, Protocol::Udp] {
        all.extend([NODE, OUTSIDE].map(|address| Frontend {
            scope: Scope::External,
            ..at(&address.to_string(), protocol, pool(&[pod]))
        }));
        all.push(Frontend {
            key: FrontendKey {
                destination: Destination::Node(Family::V4),
                port: 80,
                protocol,
            },
            ..node_port(protocol, pool(&[pod]), None)
        });
    }
    entries(all)
}

fn listeners(at: &[&str]) -> BTreeSet<Listener> {
    let both = [Protocol::Tcp, Protocol::Udp];
    at.iter()
        .flat_map(|at| both.map(|protocol| (at.parse().unwrap(), protocol)))
        .collect()
}

/// Returns how many of these frontends the datapath serves.
fn served(lab: &mut Lab, frontends: &[Entry]) -> usize {
    let keys = frontends.iter().filter_map(|entry| match entry {
        Entry::Frontend(frontend) => Some(frontend.key),
        _ => None,
    });
    let keys: Vec<FrontendKey> = keys.collect();
    lab.act(|datapath| keys.iter().filter(|key| datapath.is_served(key)).count())
}

/// Returns the names of the servers that answer at port 80 of an address, for all clients.
fn answers(lab: &Lab, address: Ipv4Addr) -> BTreeSet<String> {
    let mut from = vec![&lab.node];
    from.extend((address == NODE).then_some(&lab.outside));
    let each = |from: &Namespace| [ask(from, address, 80).0, ask_udp(from, address, 80).0];
    let mut answers: BTreeSet<String> = from.into_iter().flat_map(each).collect();
    // By UDP the node would answer a pod from another of its addresses.
    answers.insert(ask(&lab.pods[0].namespace, address, 80).0);
    answers
}

#[test]
fn connections_to_listeners_are_never_redirected() {
    or_skip!();
    let mut lab = Lab::of(2);
    lab.servers.start(&lab.node, "node", 80);
    lab.servers.start(&lab.outside, "outside", 80);
    lab.node.ip(&format!("addr add {GATEWAY}/32 dev lo"));
    let greedy = greedy(lab.pods[1].address());
    lab.set(&greedy);
    let is = |name: &str| BTreeSet::from([name.to_owned()]);
    for address in [NODE, OUTSIDE, GATEWAY] {
        assert_eq!(answers(&lab, address), is("pod3"), "{address}");
    }
    // One listener is on the node, and one on another machine; other addresses are still redirected.
    let some = listeners(&["192.0.2.1:80", "192.0.2.9:80"]);
    lab.act(|datapath| datapath.set_listeners(some, Default::default()))
        .unwrap();
    let links = lab.links();
    for step in ["told", "changed", "replaced", "repaired"] {
        match step {
            "changed" => lab.set(&greedy),
            "replaced" => drop(lab.act(|datapath| datapath.replace_with(&greedy, &links)).unwrap()),
            "repaired" => {
                lab.node.nft(&["delete", "table", "inet", TABLE]);
                lab.act(|datapath| datapath.repair()).unwrap();
            }
            _ => lab.settle(),
        }
        assert_eq!(answers(&lab, NODE), is("node"), "{step}");
        assert_eq!(answers(&lab, OUTSIDE), is("outside"), "{step}");
        assert_eq!(answers(&lab, GATEWAY), is("pod3"), "{step}");
    }
    // A wildcard includes only the addresses of this machine.
    let all = listeners(&["0.0.0.0:80"]);
    lab.act(|datapath| datapath.set_listeners(all, Default::default()))
        .unwrap();
    lab.settle();
    assert_eq!(answers(&lab, NODE), is("node"));
    assert_eq!(answers(&lab, GATEWAY), is("node"));
    assert_eq!(answers(&lab, OUTSIDE), is("pod3"));
    assert_eq!(
        served(&mut lab, &greedy),
        2,
        "the frontends of the other machine, by TCP and UDP"
    );
    // As after a start of the agent: listeners are known before the first datapath.
    lab.open();
    let all = listeners(&["[::]:80"]);
    lab.act(|datapath| datapath.set_listeners(all, Default::default()))
        .unwrap();
    lab.act(|datapath| datapath.replace_with(&greedy, &links)).unwrap();
    lab.settle();
    assert_eq!(answers(&lab, NODE), is("node"));
    // Without listeners all is redirected again.
    lab.act(|datapath| datapath.set_listeners(BTreeSet::new(), Default::default()))
        .unwrap();
    lab.settle();
    assert_eq!(answers(&lab, NODE), is("pod3"));
    assert_eq!(served(&mut lab, &greedy), greedy.len());
    assert!(lab.act(|datapath| datapath.is_intact()).unwrap());
}
