//! The addresses that new connections avoid: those behind the peers that the overlay does not hear, and those of pods that
//! are still starting after a boot.
use ipnet::IpNet;
use sampan_overlay::Peer;
use std::{collections::BTreeSet, net::IpAddr};

/// New connections prefer addresses in this order. A starting pod may already listen, or refuses at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reachability {
    Reachable,
    Starting,
    Silent,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AvoidedAddresses {
    /// Sorted, and without overlaps.
    ranges: Vec<IpNet>,
    /// The route through a hub may cover this node's own pods.
    own: Vec<IpNet>,
    starting: BTreeSet<IpAddr>,
}

impl AvoidedAddresses {
    /// Covers the peers' pods, and the peers' own addresses, which their pods in the host's network have.
    pub fn new(peers: &[Peer], own: &[IpNet]) -> Self {
        if peers.is_empty() {
            return Self::default();
        }
        let of_peer = |peer: &Peer| [&peer.ranges[..], &[peer.address.ip().into()]].concat();
        let mut ranges = IpNet::aggregate(&peers.iter().flat_map(of_peer).collect());
        ranges.sort_by_key(IpNet::network);
        let own = own.to_vec();
        AvoidedAddresses {
            ranges,
            own,
            ..Self::default()
        }
    }

    /// Adds single pods, which may be this node's.
    #[must_use]
    pub fn with_starting(mut self, pods: &[IpAddr]) -> Self {
        self.starting.extend(pods);
        self
    }

    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty() && self.starting.is_empty()
    }

    pub fn of(&self, address: IpAddr) -> Reachability {
        let up_to = self.ranges.partition_point(|range| range.network() <= address);
        let has = |range: &IpNet| range.contains(&address);
        if self.ranges[..up_to].last().is_some_and(has) && !self.own.iter().any(has) {
            Reachability::Silent
        } else if self.starting.contains(&address) {
            Reachability::Starting
        } else {
            Reachability::Reachable
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_covers_the_peers_and_their_pods_but_never_this_node() {
        let peer = |address: &str, ranges: &[&str]| Peer {
            name: address.to_owned(),
            address: address.parse().unwrap(),
            ranges: ranges.iter().map(|range| range.parse().unwrap()).collect(),
        };
        let peers = [
            peer("192.0.2.7:7444", &["fd42:0:0:7::/64", "10.42.7.0/24"]),
            peer("192.0.2.1:7444", &["10.42.0.0/22"]),
        ];
        let avoided = AvoidedAddresses::new(&peers, &["10.42.1.0/24".parse().unwrap()]);
        let contains = |address: &str| avoided.of(address.parse().unwrap()) == Reachability::Silent;
        for address in ["10.42.0.2", "10.42.7.255", "192.0.2.7", "fd42:0:0:7::2"] {
            assert!(contains(address), "{address}");
        }
        for address in ["10.42.1.2", "10.42.4.0", "9.0.0.1", "192.0.2.2", "fd42::2"] {
            assert!(!contains(address), "{address}");
        }
    }
}
