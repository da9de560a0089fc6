//! Tells the node's datapath which pods are on silent nodes, while no agent runs that could take them out of Services.
//!
//! A signal is an empty UDP datagram to such a pod. The datapath knows it by its user, its port and its hop limit, remembers the
//! address for a few seconds, and drops it. The proxy sends nothing with that hop limit, so no client can cause a signal.
use ipnet::IpNet;
use sampan_overlay::Peer;
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
};

pub const USER: u32 = crate::process::WORKER_ID;
/// The port of the discard protocol.
pub const PORT: u16 = 9;
pub const HOP_LIMIT: u8 = 1;

/// The most addresses in one round of signals: those of 64 nodes with the usual range of IPv4.
pub const MAX_ADDRESSES: usize = 16_384;

/// Sends a signal for each address that a pod of these peers can have. `own` has the ranges of this node's pods.
pub(crate) fn send(silent: &[Peer], own: &[IpNet]) {
    let mut sockets = [None, None];
    for address in addresses(silent, own) {
        let socket = sockets[usize::from(address.is_ipv6())].get_or_insert_with(|| {
            open(address).inspect_err(|error| tracing::debug!(%error, "cannot tell the datapath of a silent node"))
        });
        // Linux reports the drop as an error.
        let _ = socket.as_ref().map(|socket| socket.send_to(&[], (address, PORT)));
    }
}

fn open(to: IpAddr) -> io::Result<UdpSocket> {
    let socket = match to {
        IpAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        IpAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    match to {
        IpAddr::V4(_) => socket.set_ttl(HOP_LIMIT.into())?,
        IpAddr::V6(_) => rustix::net::sockopt::set_ipv6_unicast_hops(&socket, Some(HOP_LIMIT))?,
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn addresses<'a>(silent: &'a [Peer], own: &'a [IpNet]) -> impl Iterator<Item = IpAddr> + 'a {
    let of_peer = |peer: &'a Peer| {
        // The IPv6 address of a pod has the same offset in its range as the IPv4 address.
        let v4 = peer.ranges.iter().filter(|range| range.addr().is_ipv4());
        let size = v4.map(|range| 1_usize << (32 - range.prefix_len()).min(16)).max();
        let hosts = move |range: &IpNet| range.hosts().take(size.unwrap_or_default());
        peer.ranges.iter().flat_map(hosts)
    };
    // The route through a hub may cover this node's own pods.
    let is_foreign = |address: &IpAddr| !own.iter().any(|range| range.contains(address));
    silent.iter().flat_map(of_peer).filter(is_foreign).take(MAX_ADDRESSES)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signalled(ranges: &[&str]) -> Vec<String> {
        let peer = Peer {
            name: "silent".to_owned(),
            address: "192.0.2.7:7444".parse().unwrap(),
            ranges: ranges.iter().map(|range| range.parse().unwrap()).collect(),
        };
        let own = ["10.42.0.0/24".parse().unwrap()];
        addresses(&[peer], &own).map(|address| address.to_string()).collect()
    }

    #[test]
    fn each_address_of_a_pod_gets_a_signal() {
        let all = signalled(&["fd42:0:0:7::/64", "10.42.7.0/24"]);
        for address in ["10.42.7.2", "10.42.7.254", "fd42:0:0:7::2", "fd42:0:0:7::fe"] {
            assert!(all.iter().any(|one| one == address), "{address}");
        }
        assert_eq!(all.len(), 254 + 256);
    }

    #[test]
    fn the_signals_are_bounded_and_spare_this_node() {
        let all = signalled(&["10.42.0.0/16"]);
        assert_eq!((all.len(), all[0].as_str()), (MAX_ADDRESSES, "10.42.1.0"));
    }
}
