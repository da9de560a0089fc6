//! Connections without a backend, or from sources that are not allowed.
use crate::datapath::{entries::*, lab::*, traffic::*};
use sampan_node_plugins::network::{EntryKey, Fallback, Frontend, Op, Protocol, Scope};
use std::io;

#[test]
fn without_backends_connections_are_rejected_or_dropped() {
    or_skip!();
    let mut lab = Lab::of(1);
    lab.outside.ip(&format!("route add 10.96.0.0/12 via {NODE}"));
    lab.set(&entries([
        tcp(nobody(Fallback::Reject)),
        udp(nobody(Fallback::Reject)),
        node_port(Protocol::Tcp, nobody(Fallback::Reject), None),
    ]));
    let refused = |result: io::Result<ServerReply>| {
        let kind = result.unwrap_err().kind();
        // On the node itself, the kernel reports the refusal before the packet is sent.
        let is_refused = matches!(kind, io::ErrorKind::ConnectionRefused | io::ErrorKind::PermissionDenied);
        assert!(is_refused, "{kind:?}");
    };
    for from in [&lab.pods[0].namespace, &lab.node, &lab.outside] {
        assert_refused(from, SERVICE, 80);
        refused(try_udp(from, SERVICE, 80, TIMEOUT));
        assert_refused(from, NODE, NODE_PORT);
    }
    lab.set(&entries([tcp(nobody(Fallback::Drop)), udp(nobody(Fallback::Drop))]));
    for from in [&lab.pods[0].namespace, &lab.outside] {
        assert_silent(from, SERVICE, 80);
        assert_silent_udp(from, SERVICE, 80);
    }
}

#[test]
fn an_unassigned_service_address_is_rejected() {
    or_skip!();
    let lab = Lab::of(1);
    assert_refused(&lab.pods[0].namespace, "10.96.7.7", 80);
    assert_refused(&lab.node, "10.96.7.7", 80);
}

#[test]
fn further_cluster_ips_are_routed_and_refuse_other_ports() {
    or_skip!();
    let mut lab = Lab::with(2, |settings| settings.overlay_interface = Some("overlay0".to_owned()));
    lab.node.ip("tuntap add overlay0 mode tun");
    lab.node.ip("link set overlay0 up");
    let serving = pool(&[lab.pods[1].address()]);
    let adjacent =
        ["172.30.0.1", "172.30.0.2", "172.30.0.3"].map(|address| at(address, Protocol::Tcp, serving.clone()));
    let removal = [Op::Remove(EntryKey::Frontend(adjacent[1].key))];
    lab.set(&entries(adjacent));
    assert!(!lab.act(|datapath| datapath.change(&removal)).unwrap().repaired);
    let routes = lab.node.show("route");
    assert!(
        routes.contains("172.30.0.3") && !routes.contains("172.30.0.2"),
        "{routes}"
    );
    for address in ["172.30.0.1", "172.30.0.3"] {
        assert_eq!(ask(&lab.pods[0].namespace, address, 80).0, "pod3");
        assert_refused(&lab.pods[0].namespace, address, 81);
        lab.node.ip(&format!("route del {address}"));
        assert!(lab.act(|datapath| datapath.repair()).unwrap().repaired);
    }
}

#[test]
fn only_sources_may_connect() {
    or_skip!();
    let mut lab = Lab::of(2);
    lab.outside.ip("addr add 192.0.2.77/24 dev eth0");
    lab.outside.ip(&format!("route add 203.0.113.0/24 via {NODE}"));
    let serving = pool(&[lab.pods[1].address()]);
    let address = "203.0.113.5";
    let balanced = |sources: &[&str]| Frontend {
        scope: Scope::LoadBalancer,
        sources: sources.iter().map(|text| range(text)).collect(),
        outside: Some(serving.clone()),
        ..at(address, Protocol::Tcp, serving.clone())
    };
    let elsewhere = Frontend {
        outside: Some(serving.clone()),
        ..at("203.0.113.6", Protocol::Tcp, serving.clone())
    };
    lab.set(&entries([
        balanced(&["192.0.2.9/32", "198.51.100.0/24", "198.51.0.0/16"]),
        elsewhere,
    ]));
    assert_eq!(ask(&lab.outside, address, 80).1, OUTSIDE);
    lab.set(&entries([balanced(&["192.0.2.64/26", "198.51.100.0/24"])]));
    assert_silent(&lab.outside, address, 80);
    // The ranges hold for pods and for the node too, and other frontends are not affected.
    assert_silent(&lab.pods[0].namespace, address, 80);
    assert_silent(&lab.node, address, 80);
    assert_eq!(ask(&lab.outside, "203.0.113.6", 80).0, "pod3");
    lab.set(&entries([balanced(&["10.42.1.0/24", "192.0.2.1/32"])]));
    assert_eq!(ask(&lab.pods[0].namespace, address, 80).0, "pod3");
    assert_eq!(ask(&lab.node, address, 80).0, "pod3");
    lab.set(&entries([balanced(&["192.0.2.0/24"])]));
    assert_eq!(ask(&lab.outside, address, 80).1, OUTSIDE);
    lab.set(&entries([balanced(&["2001:db8::/32"])]));
    assert_silent(&lab.outside, address, 80);
    lab.set(&entries([balanced(&[])]));
    assert_eq!(ask(&lab.outside, address, 80).1, OUTSIDE);
    if let Some(listing) = lab.listing() {
        assert!(!listing.contains("sources4"), "{listing}");
    }
}

#[test]
fn sources_hold_at_a_node_port_whatever_address_a_machine_has() {
    or_skip!();
    let mut lab = Lab::of(1);
    let restricted = Frontend {
        sources: vec![host(OUTSIDE.into())],
        ..node_port(Protocol::Tcp, pool(&[lab.pods[0].address()]), None)
    };
    lab.set(&entries([restricted]));
    assert_eq!(ask(&lab.outside, NODE, NODE_PORT).0, "pod2");

    lab.outside.ip("addr add 10.42.7.5/32 dev eth0");
    lab.outside.ip(&format!("route add {NODE}/32 dev eth0 src 10.42.7.5"));
    assert_silent(&lab.outside, NODE, NODE_PORT);
}
