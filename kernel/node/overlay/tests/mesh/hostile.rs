//! Tests packets and connections that are refused.
use crate::{
    or_skip,
    stage::{Authority, Lab, PORT, TUN, until},
    traffic::{is_reached, ping, udp, udp_arrives},
};
use sampan_overlay::{OverlayError, OverlayEvent, Reason, bind_socket, create_device, device_mtu};
use std::{net::UdpSocket, thread, time::Duration};

#[test]
fn a_peer_of_another_authority_is_refused() {
    or_skip!();
    let mut lab = Lab::of(2, 1500);
    lab.hosts[1].credentials = Authority::new().node("n2");
    assert_second_host_is_refused(lab);
}

#[test]
fn a_peer_with_the_name_of_another_node_is_refused() {
    or_skip!();
    let mut lab = Lab::of(2, 1500);
    lab.hosts[1].credentials = lab.authority.node("n9");
    assert_second_host_is_refused(lab);
}

fn assert_second_host_is_refused(mut lab: Lab) {
    for host in &mut lab.hosts {
        host.start();
    }
    lab.introduce();
    // Both nodes have dialled more than once.
    for _ in 0..10 {
        thread::sleep(Duration::from_millis(300));
        assert!(!lab.hosts[0].is_connected("n2"));
        assert!(!ping(&lab.hosts[1], lab.hosts[0].address()));
    }
    assert_eq!(lab.hosts[0].status("n2").received.packets, 0);
}

#[test]
fn a_source_that_is_not_the_senders_is_dropped_and_counted() {
    or_skip!();
    let mut lab = Lab::of(2, 1500);
    // The first node sends from a larger range than the second accepts.
    lab.hosts[0].ranges = vec!["10.42.0.0/16".to_owned()];
    lab.hosts.iter_mut().for_each(super::stage::Host::start);
    lab.introduce();
    lab.connected();
    let (one, other) = (&lab.hosts[0], &lab.hosts[1]);
    let receiver = udp(other);
    let to = receiver.local_addr().unwrap();
    udp_arrives(&udp(one), &receiver, b"honest");
    let send = |address: &str| {
        one.namespace.ip(&format!("addr add {address}/32 dev {TUN}"));
        let socket = one.namespace.within(|| UdpSocket::bind((address, 0)).unwrap());
        socket.send_to(b"not mine", to).unwrap();
    };
    send("10.42.9.9");
    until("the peer counts it", || {
        other.status("n1").drops.of(Reason::Spoofed) > 0
    });
    send("203.0.113.1");
    until("it does not even leave", || {
        one.overlay().drops().unwrap().of(Reason::NotOurs) > 0
    });
    let mut buffer = [0; 100];
    // The first datagram is sent again if it is late.
    while let Ok((length, _)) = receiver.recv_from(&mut buffer) {
        assert_eq!(&buffer[..length], b"honest", "nothing else arrived");
    }
    assert!(one.is_connected("n2"));
}

#[test]
fn noise_on_the_port_changes_nothing() {
    or_skip!();
    let lab = Lab::running(2, 1500);
    let noise = lab.hub.within(|| UdpSocket::bind("0.0.0.0:0").unwrap());
    lab.hub.ip("addr add 192.0.2.200/24 dev br0");
    for length in 0..1400usize {
        let bytes: Vec<u8> = (0..length).map(|at| (at * length * 31 + at) as u8).collect();
        let _ = noise.send_to(&bytes, (lab.hosts[0].underlay, PORT));
    }
    assert!(is_reached(&lab.hosts[0], lab.hosts[1].address()));
}

#[test]
fn without_its_interface_it_ends_and_says_so() {
    or_skip!();
    let lab = Lab::running(2, 1500);
    lab.hosts[0].namespace.ip(&format!("link del {TUN}"));
    lab.hosts[0].reports(&OverlayEvent::Ended);
    assert!(matches!(lab.hosts[0].overlay().peers(), Err(OverlayError::Ended)));
    until("the peer is away", || !lab.hosts[1].is_connected("n1"));
}

#[test]
fn errors_name_the_cause() {
    or_skip!();
    let lab = Lab::running(1, 1500);
    let host = &lab.hosts[0];
    let bound = host.namespace.within(|| bind_socket(([0, 0, 0, 0], PORT).into()));
    assert!(matches!(bound, Err(OverlayError::Bind { .. })));
    let create = |name: &str| host.namespace.within(|| create_device(name)).unwrap_err();
    assert!(matches!(create(TUN), OverlayError::Device { .. }));
    let long = create("a-name-that-is-too-long").to_string();
    assert!(long.contains("1 to 15 bytes"), "{long}");
    assert!(matches!(device_mtu(1200, false), Err(OverlayError::Mtu(1200))));
}
