//! Packets that belong to no connection.
use crate::datapath::{lab::*, traffic::TIMEOUT};
use rustix::net::{AddressFamily, SocketType, ipproto, socket};
use std::net::UdpSocket;

/// ICMP messages with their checksums. A reply without a request is invalid to conntrack.
const ECHO_REPLY: [u8; 8] = [0, 0, 0xff, 0xfe, 0, 1, 0, 0];
const ECHO_REQUEST: [u8; 8] = [8, 0, 0xf7, 0xfd, 0, 2, 0, 0];

/// Returns a raw ICMP socket, which has the calls of a UDP socket.
fn icmp(namespace: &Namespace) -> UdpSocket {
    namespace.within(|| {
        socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::ICMP))
            .unwrap()
            .into()
    })
}

#[test]
fn invalid_packets_reach_neither_pods_nor_the_node_nor_the_outside() {
    or_skip!();
    let lab = Lab::of(2);
    let (sender, pod) = (icmp(&lab.pods[0].namespace), &lab.pods[1]);
    for (namespace, address) in [
        (&pod.namespace, pod.address()),
        (&lab.node, GATEWAY.into()),
        (&lab.outside, OUTSIDE.into()),
    ] {
        let receiver = icmp(namespace);
        receiver.set_read_timeout(Some(TIMEOUT)).unwrap();
        for message in [ECHO_REPLY, ECHO_REQUEST] {
            sender.send_to(&message, (address, 0)).unwrap();
        }
        let mut first = [0; 28];
        receiver.recv(&mut first).unwrap();
        assert_eq!(first[20], ECHO_REQUEST[0], "at {address}");
    }
}
