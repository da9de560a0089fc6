//! The signals with which the data plane's worker makes Services avoid pods.
use crate::datapath::{entries::*, lab::*, traffic::*};
use rustix::process::Uid;
use sampan_data_plane::signals;
use sampan_node_plugins::network::{Frontend, Protocol};
use std::{
    collections::BTreeSet,
    net::{IpAddr, UdpSocket},
};

/// Sends a signal for an address as a user. Returns whether the datapath has taken it.
pub fn signal(lab: &Lab, user: u32, hop_limit: u8, address: IpAddr) -> bool {
    lab.node.within(|| {
        rustix::thread::set_thread_uid(Uid::from_raw(user)).unwrap();
        let socket = UdpSocket::bind("[::]:0").unwrap();
        socket.set_ttl(hop_limit.into()).unwrap();
        rustix::net::sockopt::set_ipv6_unicast_hops(&socket, Some(hop_limit)).unwrap();
        socket.send_to(&[], (address, signals::PORT)).is_err()
    })
}

#[test]
fn a_service_avoids_the_pods_that_the_worker_signals_until_the_signals_end() {
    or_skip!();
    let mut lab = Lab::of(3);
    let (heard, silent) = (lab.pods[1].address(), lab.pods[2].address());
    assert!(!signal(&lab, 1000, signals::HOP_LIMIT, silent), "another user");
    assert!(!signal(&lab, signals::USER, 64, silent), "the proxy's own traffic");
    for affinity_seconds in [600, 0] {
        let sticky = |pods: &[IpAddr]| {
            entries([Frontend {
                affinity_seconds,
                ..at(SERVICE, Protocol::Udp, pool(pods))
            }])
        };
        lab.set(&sticky(&[silent]));
        assert_eq!(ask_udp(&lab.pods[0].namespace, SERVICE, 80).0, "pod4");
        lab.set(&sticky(&[heard, silent]));
        let answer = |_| {
            assert!(signal(&lab, signals::USER, signals::HOP_LIMIT, silent));
            // A datagram is not sent again, so it cannot outlast the signal. One in sixteen draws only the silent pod.
            try_udp(&lab.pods[0].namespace, SERVICE, 80, NO_RESPONSE_TIMEOUT).ok()
        };
        let names = BTreeSet::from_iter((0..20).filter_map(answer).map(|(name, _)| name));
        assert_eq!(Vec::from_iter(names), ["pod3"]);
    }
    assert!(lab.listing().is_none_or(|listing| listing.contains("@silent4")));
    let answer = || try_udp(&lab.pods[0].namespace, SERVICE, 80, NO_RESPONSE_TIMEOUT);
    test_support::until!(answer().is_ok_and(|(name, _)| name == "pod4"),
        within TIMEOUT * 3, every 20 ms, "the pod is not used again");
}
