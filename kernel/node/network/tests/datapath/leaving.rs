//! Removed backends: unanswered connections get another backend, and established ones continue unless it is lost.
use crate::datapath::{entries::*, lab::*, traffic::*};
use sampan_network::datapath::LostBackend;
use sampan_node_plugins::network::{Backend, EntryKey, Frontend, Op, Pool, Protocol};
use std::{
    io,
    net::{SocketAddr, TcpStream},
    thread,
    time::Instant,
};

/// A fixed port of the client, for which the kernel remembers a backend.
const PORT: u16 = 40_000;

fn service() -> SocketAddr {
    SocketAddr::new(SERVICE.parse().unwrap(), 80)
}

fn set(lab: &mut Lab, frontends: &[Frontend]) {
    lab.set(&entries(frontends.to_vec()));
    lab.settle();
}

fn name(asked: io::Result<ServerReply>) -> String {
    asked.unwrap().0
}

#[test]
fn a_connection_that_was_tried_to_a_backend_that_left_is_tried_to_another() {
    or_skip!();
    let mut lab = Lab::of(3);
    let [client, one, other] = [0, 1, 2].map(|pod: usize| lab.pods[pod].address());
    set(&mut lab, &[tcp(pool(&[one]))]);
    let mut stands = Connection::open(&lab.pods[0].namespace, service(), TIMEOUT).unwrap();
    // The removed backend does not answer any more.
    let blackhole = format!("blackhole {client}/32");
    lab.pods[1].namespace.ip(&format!("route add {blackhole}"));
    let tried = Connection::open_from(&lab.pods[0].namespace, PORT, service(), NO_RESPONSE_TIMEOUT);
    assert_eq!(tried.err().map(|error| error.kind()), Some(io::ErrorKind::TimedOut));
    set(&mut lab, &[tcp(pool(&[other]))]);
    let again = Connection::open_from(&lab.pods[0].namespace, PORT, service(), TIMEOUT);
    assert_eq!(again.unwrap().seen.0, "pod4");
    lab.pods[1].namespace.ip(&format!("route del {blackhole}"));
    assert!(stands.is_alive());
}

#[test]
fn only_the_connections_to_a_lost_backend_are_reset() {
    or_skip!();
    let mut lab = Lab::of(3);
    let [one, other] = [1, 2].map(|pod: usize| lab.pods[pod].address());
    let unchanged = at("10.96.0.11", Protocol::Tcp, pool(&[one]));
    set(&mut lab, &[tcp(pool(&[one])), unchanged.clone()]);
    let [mut lost, mut kept] = [service(), "10.96.0.11:80".parse().unwrap()]
        .map(|to| Connection::open(&lab.pods[0].namespace, to, TIMEOUT).unwrap());

    let moved = tcp(pool(&[other]));
    let backend = LostBackend {
        frontend: moved.key,
        address: one.into(),
        port: backend(one, 1).port,
    };
    set(&mut lab, &[moved, unchanged]);
    lab.act(|datapath| datapath.lose(vec![backend]));
    lab.settle();
    assert_eq!(lost.echo().unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    assert!(kept.is_alive());
}

/// A backend is removed between the first packet of a connection and the reply, which it still sends.
#[test]
fn a_connection_whose_answer_is_on_its_way_when_the_backend_leaves_stays() {
    or_skip!();
    let mut lab = Lab::of(3);
    let [client, one, other] = [0, 1, 2].map(|pod: usize| lab.pods[pod].address());
    set(&mut lab, &[tcp(pool(&[one]))]);
    // It answers when the client repeats its first packet, a second later.
    let blackhole = format!("blackhole {client}/32");
    lab.pods[1].namespace.ip(&format!("route add {blackhole}"));
    let began = Instant::now();
    let opening = || TcpStream::connect_timeout(&service(), TIMEOUT);
    let opened = lab.pods[0].namespace.within(|| thread::spawn(opening));
    let key = tcp(pool(&[one])).key;
    test_support::until!(lab.act(|datapath| datapath.connections()).unwrap()[&key] != 0,
        within TIMEOUT, every 5 ms, "no first packet");
    // The first scan finds the connection unanswered, the second one does not.
    lab.set(&entries([tcp(pool(&[other]))]));
    lab.pods[1].namespace.ip(&format!("route del {blackhole}"));
    let mut connection = Connection::greeted(opened.join().unwrap().unwrap(), TIMEOUT).unwrap();
    assert_eq!(connection.seen.0, "pod3", "after {:?}", began.elapsed());
    lab.settle();
    assert!(connection.is_alive());
}

#[test]
fn a_socket_that_keeps_sending_moves_with_the_backends() {
    or_skip!();
    let mut lab = Lab::of(3);
    let [one, other] = [1, 2].map(|pod: usize| lab.pods[pod].address());
    set(&mut lab, &[udp(pool(&[one]))]);
    let asking = UdpClient::of(&lab.pods[0].namespace, SERVICE, 80).unwrap();
    assert_eq!(name(asking.ask(TIMEOUT)), "pod3");
    // It keeps its backend while that exists.
    set(&mut lab, &[udp(pool(&[one, other]))]);
    for _ in 0..8 {
        assert_eq!(name(asking.ask(TIMEOUT)), "pod3");
    }
    set(&mut lab, &[udp(pool(&[other]))]);
    assert_eq!(name(asking.ask(TIMEOUT)), "pod4");
    // There is no backend, or no Service, and then there is one.
    for nobody in [Some(udp(pool(&[]))), None] {
        let op = match nobody {
            Some(frontend) => Op::Set(entries([frontend]).remove(0)),
            None => Op::Remove(EntryKey::Frontend(udp(pool(&[])).key)),
        };
        lab.act(|datapath| datapath.change(&[op])).unwrap();
        lab.settle();
        for _ in 0..2 {
            let kind = asking.ask(NO_RESPONSE_TIMEOUT).map_err(|error| error.kind());
            assert_eq!(kind, Err(io::ErrorKind::ConnectionRefused));
        }
        set(&mut lab, &[udp(pool(&[one]))]);
        assert_eq!(name(asking.ask(TIMEOUT)), "pod3");
    }
}

#[test]
fn one_that_is_on_its_way_out_keeps_the_sockets_it_has() {
    or_skip!();
    let mut lab = Lab::of(3);
    let [one, other] = [1, 2].map(|pod: usize| lab.pods[pod].address());
    set(&mut lab, &[udp(pool(&[one]))]);
    let asking = UdpClient::of(&lab.pods[0].namespace, SERVICE, 80).unwrap();
    assert_eq!(name(asking.ask(TIMEOUT)), "pod3");
    let mut leaving = pool(&[other]);
    leaving.backends.push(Backend {
        terminating: true,
        ..backend(one, 0)
    });
    set(&mut lab, &[udp(leaving)]);
    assert_eq!(name(asking.ask(TIMEOUT)), "pod3");
    assert_eq!(ask_udp(&lab.pods[0].namespace, SERVICE, 80).0, "pod4");
    set(&mut lab, &[udp(pool(&[other]))]);
    assert_eq!(name(asking.ask(TIMEOUT)), "pod4");
}

#[test]
fn backends_that_left_while_the_agent_was_down_are_found_at_its_start() {
    or_skip!();
    let mut lab = Lab::of(3);
    let [one, other] = [1, 2].map(|pod: usize| lab.pods[pod].address());
    let gone = "10.96.0.11";
    set(&mut lab, &[udp(pool(&[one])), at(gone, Protocol::Udp, pool(&[one]))]);
    let asking = [SERVICE, gone].map(|service| UdpClient::of(&lab.pods[0].namespace, service, 80).unwrap());
    for one in &asking {
        assert_eq!(name(one.ask(TIMEOUT)), "pod3");
    }
    lab.open();
    let (pods, entries) = (lab.links(), entries([udp(pool(&[other]))]));
    lab.act(|datapath| datapath.replace_with(&entries, &pods)).unwrap();
    lab.settle();
    assert_eq!(name(asking[0].ask(TIMEOUT)), "pod4");
    let kind = asking[1].ask(NO_RESPONSE_TIMEOUT).map_err(|error| error.kind());
    assert_eq!(kind, Err(io::ErrorKind::ConnectionRefused));
}

fn node_ports(serving: Pool) -> Vec<Frontend> {
    vec![node_port(Protocol::Udp, serving, None)]
}

#[test]
fn a_client_that_was_refused_at_a_node_port_reaches_it_once_it_exists() {
    or_skip!();
    let mut lab = Lab::of(3);
    let [one, other] = [1, 2].map(|pod: usize| lab.pods[pod].address());
    let asking = UdpClient::of(&lab.outside, NODE, NODE_PORT).unwrap();
    let kind = asking.ask(NO_RESPONSE_TIMEOUT).map_err(|error| error.kind());
    assert_eq!(kind, Err(io::ErrorKind::ConnectionRefused));
    set(&mut lab, &node_ports(pool(&[one])));
    assert_eq!(name(asking.ask(TIMEOUT)), "pod3");
    set(&mut lab, &node_ports(pool(&[other])));
    assert_eq!(name(asking.ask(TIMEOUT)), "pod4");
}

#[test]
fn a_flow_that_the_node_itself_has_answered_stays_with_it() {
    or_skip!();
    let mut lab = Lab::of(2);
    lab.servers.start(&lab.node, "node", NODE_PORT);
    let asking = UdpClient::of(&lab.outside, NODE, NODE_PORT).unwrap();
    assert_eq!(name(asking.ask(TIMEOUT)), "node");
    let pod = lab.pods[1].address();
    set(&mut lab, &node_ports(pool(&[pod])));
    assert_eq!(ask_udp(&lab.outside, NODE, NODE_PORT).0, "pod3");
    assert_eq!(name(asking.ask(TIMEOUT)), "node");
}

#[test]
fn flows_that_other_programs_translate_are_left_alone() {
    or_skip!();
    let mut lab = Lab::of(3);
    let [one, other] = [1, 2].map(|pod: usize| lab.pods[pod].address());
    set(&mut lab, &node_ports(pool(&[one])));
    // An address that another program redirects to a pod, with the same port.
    let elsewhere = "198.51.100.1";
    lab.outside.ip(&format!("route add {elsewhere}/32 via {NODE}"));
    let hook = "{ type nat hook prerouting priority -110; }";
    if lab.node.nft(&["add", "table", "ip", "theirs"]).is_none() {
        return;
    }
    lab.node.nft(&["add", "chain", "ip", "theirs", "c", hook]);
    let rule = format!("ip daddr {elsewhere} udp dport {NODE_PORT} dnat to {one}:8080");
    lab.node.nft(&["add", "rule", "ip", "theirs", "c", &rule]);
    let asking = UdpClient::of(&lab.outside, elsewhere, NODE_PORT).unwrap();
    assert_eq!(name(asking.ask(TIMEOUT)), "pod3");
    // From here on, only the kernel's connection table leads there.
    lab.node.nft(&["delete", "table", "ip", "theirs"]);
    set(&mut lab, &node_ports(pool(&[other])));
    assert_eq!(ask_udp(&lab.outside, NODE, NODE_PORT).0, "pod4");
    assert_eq!(name(asking.ask(TIMEOUT)), "pod3");
}
