//! Network policies.
use crate::datapath::{entries::*, lab::*, traffic::*};
use sampan_node_plugins::network::{EntryKey, Op, Protocol};
use std::net::SocketAddr;

#[test]
fn ingress_by_peers_and_ports() {
    or_skip!();
    let mut lab = Lab::of(3);
    let (friend, stranger, pod) = (&lab.pods[0], &lab.pods[1], &lab.pods[2]);
    let at = SocketAddr::new(pod.address(), 8080);
    let mut before = Connection::open(&stranger.namespace, at, TIMEOUT).unwrap();
    let friends = peers("friends", &[host(friend.address())]);
    let only =
        |ports: &[(Protocol, u16, u16)]| rules(&lab.pods[2].key, Some(vec![allow(Some("friends"), Some(ports))]), None);
    let web = only(&[(Protocol::Tcp, 1, 80), (Protocol::Tcp, 8000, 8100)]);
    let dns = only(&[
        (Protocol::Tcp, 8000, 8079),
        (Protocol::Tcp, 8081, 8081),
        (Protocol::Udp, 8080, 8080),
    ]);
    lab.set(&[friends, web]);
    let (friend, stranger, pod) = (&lab.pods[0], &lab.pods[1], &lab.pods[2]);
    assert_eq!(ask(&friend.namespace, pod.address(), 8080).0, "pod4");
    assert_silent_udp(&friend.namespace, pod.address(), 8080);
    assert_silent(&stranger.namespace, pod.address(), 8080);
    // Existing connections continue, the node may connect, and the pod's own connections get replies.
    assert!(before.is_alive());
    assert_eq!(ask(&lab.node, pod.address(), 8080).0, "pod4");
    assert_eq!(ask(&pod.namespace, stranger.address(), 8080).0, "pod3");
    // Other ports and other peers.
    lab.set(&[dns]);
    let (friend, pod) = (&lab.pods[0], &lab.pods[2]);
    assert_silent(&friend.namespace, pod.address(), 8080);
    assert_eq!(ask_udp(&friend.namespace, pod.address(), 8080).0, "pod4");
    let stranger = host(lab.pods[1].address());
    lab.set(&[peers("friends", &[stranger])]);
    assert_silent_udp(&lab.pods[0].namespace, lab.pods[2].address(), 8080);
    assert_eq!(ask_udp(&lab.pods[1].namespace, lab.pods[2].address(), 8080).0, "pod4");
    // Without rules all connections are allowed, and nothing remains in the table.
    let (key, set) = (
        EntryKey::Rules(lab.pods[2].key.clone()),
        EntryKey::Peers("friends".to_owned()),
    );
    lab.act(|datapath| datapath.change(&[Op::Remove(key), Op::Remove(set)]))
        .unwrap();
    assert_eq!(ask(&lab.pods[0].namespace, lab.pods[2].address(), 8080).0, "pod4");
    if let Some(listing) = lab.listing() {
        assert!(
            !listing.contains("peers4") && !listing.contains("chain in-"),
            "{listing}"
        );
    }
}

#[test]
fn egress_is_of_the_backend_and_holds_towards_the_node() {
    or_skip!();
    let mut lab = Lab::of(3);
    lab.servers.start(&lab.node, "node", 9090);
    let (allowed, forbidden) = (lab.pods[1].address(), lab.pods[2].address());
    let blocks = peers("blocks", &[range("10.42.1.2/31"), host(allowed)]);
    let some = rules(&lab.pods[0].key, None, Some(vec![allow(Some("blocks"), None)]));
    lab.set(&[blocks, some]);
    lab.set(&entries([tcp(pool(&[allowed])), udp(pool(&[forbidden]))]));
    let pod = &lab.pods[0].namespace;
    assert_eq!(ask(pod, allowed, 8080).0, "pod3");
    assert_silent(pod, forbidden, 8080);
    // Rules apply to the address of the backend, not to that of the Service.
    assert_eq!(ask(pod, SERVICE, 80).0, "pod3");
    assert_silent_udp(pod, SERVICE, 80);
    assert_silent(pod, GATEWAY, 9090);
    assert_eq!(ask(&lab.pods[1].namespace, GATEWAY, 9090).0, "node");
    // Connections to the pod are not affected.
    assert_eq!(ask(&lab.node, lab.pods[0].address(), 8080).0, "pod2");
    assert_eq!(ask(&lab.pods[2].namespace, lab.pods[0].address(), 8080).0, "pod2");
    // All peers are allowed at these ports.
    let everybody = vec![allow(None, Some(&[(Protocol::Tcp, 9090, 9090)]))];
    lab.set(&[rules(&lab.pods[0].key, None, Some(everybody))]);
    assert_eq!(ask(&lab.pods[0].namespace, GATEWAY, 9090).0, "node");
    assert_silent(&lab.pods[0].namespace, allowed, 8080);
}

#[test]
fn a_fully_isolated_pod_reaches_only_itself() {
    or_skip!();
    let mut lab = Lab::of(2);
    lab.outside.ip(&format!("route add 10.42.1.0/24 via {NODE}"));
    let alone = rules(&lab.pods[0].key, Some(Vec::new()), Some(Vec::new()));
    let no_port = rules(&lab.pods[1].key, Some(vec![allow(None, Some(&[]))]), None);
    lab.set(&[alone, no_port]);
    lab.set(&entries([tcp(pool(&[lab.pods[0].address()]))]));
    assert_eq!(ask(&lab.pods[0].namespace, SERVICE, 80).0, "pod2");
    assert_silent(&lab.pods[1].namespace, lab.pods[0].address(), 8080);
    assert_silent(&lab.pods[0].namespace, lab.pods[1].address(), 8080);
    for pod in &lab.pods {
        assert_silent(&lab.outside, pod.address(), 8080);
    }
    // Rules apply from a pod's first packet on. They remain while the pod is not on the node.
    let (pods, none) = (lab.links(), Default::default());
    lab.set_pods(&none);
    lab.set_pods(&pods);
    assert_silent(&lab.outside, lab.pods[0].address(), 8080);
    assert_eq!(ask(&lab.node, lab.pods[0].address(), 8080).0, "pod2");
}

#[test]
fn large_sets_of_peers_change_member_by_member() {
    or_skip!();
    let mut lab = Lab::of(2);
    let mut members: Vec<_> = (0..20_000_u32)
        .map(|n| range(&format!("{}/32", std::net::Ipv4Addr::from_bits(0xC612_0000 + 2 * n))))
        .collect();
    lab.set(&[
        peers("many", &members),
        rules(&lab.pods[1].key, Some(vec![allow(Some("many"), None)]), None),
    ]);
    assert_silent(&lab.pods[0].namespace, lab.pods[1].address(), 8080);
    members.push(host(lab.pods[0].address()));
    // The new range joins two existing ones.
    members.push(range("198.18.0.1/32"));
    let op = Op::Set(peers("many", &members));
    let done = lab.act(|datapath| datapath.change(&[op])).unwrap();
    assert!(done.bytes < 2000 && !done.repaired, "{done:?}");
    assert_eq!(ask(&lab.pods[0].namespace, lab.pods[1].address(), 8080).0, "pod3");
    members.truncate(20_000);
    let op = Op::Set(peers("many", &members));
    assert!(lab.act(|datapath| datapath.change(&[op])).unwrap().bytes < 2000);
    assert_silent(&lab.pods[0].namespace, lab.pods[1].address(), 8080);
}

#[test]
fn a_change_of_one_among_many_ingress_rules_writes_few_of_them() {
    or_skip!();
    let mut lab = Lab::of(3);
    let (key, address) = (lab.pods[2].key.clone(), lab.pods[2].address());
    let friend = [host(lab.pods[0].address())];
    lab.set(&Vec::from_iter(
        (0..300).map(|number| peers(&number.to_string(), &friend)),
    ));
    let set = |lab: &mut Lab, count: u16, first_port: u16| {
        let ports = (0..count).map(|number| (number, if number == 0 { first_port } else { number }));
        let all = ports.map(|(number, port)| allow(Some(&number.to_string()), Some(&[(Protocol::Tcp, port, port)])));
        let op = Op::Set(rules(&key, Some(all.collect()), None));
        let done = lab.act(|datapath| datapath.change(&[op])).unwrap();
        assert!(!done.repaired && lab.act(|datapath| datapath.is_intact()).unwrap());
        done.bytes
    };
    set(&mut lab, 1, 8080);
    let all = set(&mut lab, 300, 1);
    assert_silent(&lab.pods[0].namespace, address, 8080);
    let one = set(&mut lab, 300, 8080);
    assert!(one * 10 < all, "{one} of {all} bytes");
    assert_eq!(ask(&lab.pods[0].namespace, address, 8080).0, "pod4");
    assert_silent(&lab.pods[1].namespace, address, 8080);
    set(&mut lab, 1, 8080);
    assert_eq!(ask(&lab.pods[0].namespace, address, 8080).0, "pod4");
    if let Some(listing) = lab.listing() {
        assert_eq!(listing.matches("chain in-").count(), 1, "{listing}");
    }
}

/// A packet also sees empty maps when the table is removed while the packet is amid its rules.
#[test]
fn no_emptied_map_set_or_chain_lifts_a_policy() {
    or_skip!();
    let mut lab = Lab::of(2);
    lab.servers.start(&lab.node, "node", 9090);
    let closed = [rules(&lab.pods[1].key, Some(Vec::new()), Some(Vec::new()))];
    if lab.listing().is_none() {
        return;
    }
    for emptied in [
        &["map rules-in4", "map rules-out4"][..],
        &["chain in-1", "chain out-1", "chain allowing"],
        &["set unrestricted4", "map inside4"],
    ] {
        lab.open();
        let pods = lab.links();
        lab.act(|datapath| datapath.replace_with(&closed, &pods)).unwrap();
        let flush = |part: &&str| format!("flush {}", part.replace(' ', &format!(" inet {TABLE} ")));
        lab.node.nft(&[&Vec::from_iter(emptied.iter().map(flush)).join("; ")]);
        assert_silent(&lab.pods[0].namespace, lab.pods[1].address(), 8080);
        assert_silent(&lab.pods[1].namespace, lab.pods[0].address(), 8080);
        assert_silent(&lab.pods[1].namespace, NODE, 9090);
        assert_eq!(ask(&lab.outside, NODE, 9090).0, "node");
    }
    // Without the cluster's ranges, a pod would reach the pods of other nodes from the node's address.
    lab.open();
    let pods = lab.links();
    lab.act(|datapath| datapath.replace_with(&[], &pods)).unwrap();
    assert_eq!(ask(&lab.pods[0].namespace, OUTSIDE, 8080).0, "outside");
    lab.node.nft(&[&format!("flush set inet {TABLE} cluster4")]);
    assert_silent(&lab.pods[0].namespace, OUTSIDE, 8080);
}
