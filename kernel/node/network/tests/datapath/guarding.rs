//! Packets with spoofed source addresses.
use crate::datapath::{entries::*, lab::*, traffic::*};
use sampan_node_plugins::network::{Entry, Route};
use std::net::IpAddr;

#[test]
fn a_pod_speaks_only_with_its_own_address() {
    or_skip!();
    let mut lab = Lab::of(2);
    let other = &lab.pods[1];
    assert_eq!(
        ask(&lab.pods[0].namespace, other.address(), 8080).1,
        lab.pods[0].address()
    );
    // An address of another host, to which replies would be routed.
    let pod = &lab.pods[0];
    pod.namespace.ip("addr add 10.42.1.77/32 dev eth0");
    pod.namespace
        .ip("route replace default via 169.254.1.1 dev eth0 onlink src 10.42.1.77");
    lab.node
        .ip(&format!("route add 10.42.1.77/32 dev {}", pod.link.interface));
    assert_silent_udp(&pod.namespace, other.address(), 8080);
    assert_silent(&pod.namespace, GATEWAY, 8080);
    // The packets pass once the address is the pod's own.
    let mut pods = lab.links();
    pods.get_mut(&lab.pods[0].key)
        .unwrap()
        .addresses
        .push("10.42.1.77".parse().unwrap());
    lab.set_pods(&pods);
    let seen = ask_udp(&lab.pods[0].namespace, lab.pods[1].address(), 8080);
    assert_eq!(seen.1.to_string(), "10.42.1.77");
    // A pod that is not in the datapath cannot send.
    pods.remove(&lab.pods[0].key);
    lab.set_pods(&pods);
    assert_silent_udp(&lab.pods[0].namespace, lab.pods[1].address(), 8080);
}

#[test]
fn a_packet_from_outside_with_a_local_pods_source_is_dropped() {
    or_skip!();
    let mut lab = Lab::with(1, |settings| settings.masquerade = false);
    lab.outside.ip("addr add 10.42.1.99/32 dev eth0");
    lab.outside
        .ip(&format!("route add 10.42.1.0/24 via {NODE} src 10.42.1.99"));
    lab.node.ip(&format!("route add 10.42.1.99/32 via {OUTSIDE}"));
    assert_silent_udp(&lab.outside, lab.pods[0].address(), 8080);
    // With its own address it gets an answer.
    lab.outside
        .ip(&format!("route replace 10.42.1.0/24 via {NODE} src {OUTSIDE}"));
    assert_eq!(ask_udp(&lab.outside, lab.pods[0].address(), 8080).1, OUTSIDE);
    lab.set(&entries([tcp(pool(&[lab.pods[0].address()]))]));
}

#[test]
fn the_address_of_another_nodes_pod_counts_only_on_a_trusted_link() {
    or_skip!();
    let mut lab = Lab::of(1);
    lab.servers.start(&lab.node, "node", 9090);
    let route = [Entry::Route(Route {
        range: range("10.42.2.0/24"),
        peer: "b".to_owned(),
        via: "b".to_owned(),
        underlay: IpAddr::from([192, 0, 2, 2]).into(),
    })];
    lab.set(&route);
    let send_from = |lab: &Lab, source: &str| {
        lab.outside.ip(&format!("addr replace {source}/32 dev eth0"));
        lab.outside
            .ip(&format!("route replace default via {NODE} src {source}"));
    };

    // No node has this part of the cluster's range, so it may be the network of the administrator.
    send_from(&lab, "10.42.7.5");
    assert_eq!(ask_udp(&lab.outside, lab.pods[0].address(), 8080).0, "pod2");

    send_from(&lab, "10.42.2.5");
    assert_silent_udp(&lab.outside, lab.pods[0].address(), 8080);
    assert_silent_udp(&lab.outside, GATEWAY, 9090);

    lab.act(|datapath| datapath.set_direct_interfaces(vec!["out0".to_owned()]));
    let pods = lab.links();
    lab.act(|datapath| datapath.replace_with(&route, &pods)).unwrap();
    assert_eq!(ask_udp(&lab.outside, lab.pods[0].address(), 8080).0, "pod2");
}
