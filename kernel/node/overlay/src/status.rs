//! Status of peers, and counters of dropped packets.
use serde::{Deserialize, Serialize};
use std::{fmt, net::SocketAddr, time::Duration};

/// Why a packet was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reason {
    /// It is not a valid IP packet.
    Malformed,
    /// From the device: the source is not an address of this node.
    NotOurs,
    /// From the device: no peer has the destination.
    NoRoute,
    /// The peer is silent, did not connect within a second, or too many packets wait for it.
    Away,
    /// It does not fit and must not be fragmented. The sender was informed.
    TooLarge,
    /// The peer receives less than is sent. The oldest waiting packets are dropped.
    Behind,
    /// From a peer: the source is not an address of that peer.
    Spoofed,
    /// From a peer: neither this node nor another peer has the destination, or the packet's hop limit was reached.
    Misrouted,
    /// Linux did not accept it.
    Refused,
    /// The device's queue was full, so the overlay never read it. Linux counts these.
    QueueFull,
}

const REASONS: [(Reason, &str); 10] = [
    (Reason::Malformed, "malformed"),
    (Reason::NotOurs, "not-ours"),
    (Reason::NoRoute, "no-route"),
    (Reason::Away, "away"),
    (Reason::TooLarge, "too-large"),
    (Reason::Behind, "behind"),
    (Reason::Spoofed, "spoofed"),
    (Reason::Misrouted, "astray"),
    (Reason::Refused, "refused"),
    (Reason::QueueFull, "queue-full"),
];

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(REASONS[*self as usize].1)
    }
}

/// Numbers of dropped packets by reason. It is serialized as a list, to which a later version may append reasons.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<u64>", into = "Vec<u64>")]
pub struct Drops([u64; REASONS.len()]);

impl From<Vec<u64>> for Drops {
    fn from(counts: Vec<u64>) -> Self {
        Drops(std::array::from_fn(|at| counts.get(at).copied().unwrap_or_default()))
    }
}

impl From<Drops> for Vec<u64> {
    fn from(drops: Drops) -> Self {
        drops.0.to_vec()
    }
}

impl Drops {
    pub fn of(&self, reason: Reason) -> u64 {
        self.0[reason as usize]
    }

    /// Returns the reasons with a count above zero, in a fixed order.
    pub fn iter(&self) -> impl Iterator<Item = (Reason, u64)> {
        let all = REASONS.iter().map(|(reason, _)| (*reason, self.of(*reason)));
        all.filter(|(_, count)| *count > 0)
    }

    pub(crate) fn count(&mut self, reason: Reason) {
        self.0[reason as usize] += 1;
    }

    pub fn add(&mut self, reason: Reason, count: u64) {
        self.0[reason as usize] += count;
    }
}

/// Numbers of packets and bytes, without the overlay's overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub packets: u64,
    pub bytes: u64,
}

impl Traffic {
    pub(crate) fn count(&mut self, bytes: usize) {
        self.packets += 1;
        self.bytes += bytes as u64;
    }
}

/// Status of a connection to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connected {
    /// Address from which the peer sends.
    pub address: SocketAddr,
    /// Age of the connection.
    pub lasting: Duration,
    pub rtt: Duration,
    /// Sent and lost QUIC packets.
    pub sent: u64,
    pub lost: u64,
    /// The longest UDP payload that the path carries.
    pub path_mtu: u16,
}

/// Status of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    pub name: String,
    /// Address at which it is dialled.
    pub address: SocketAddr,
    /// None if the peer is away.
    pub connected: Option<Connected>,
    /// Traffic from and to the peer, since it was configured.
    pub received: Traffic,
    pub sent: Traffic,
    pub drops: Drops,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_has_its_place_and_name() {
        for (at, (reason, name)) in REASONS.iter().enumerate() {
            assert_eq!((*reason as usize, reason.to_string().as_str()), (at, *name));
        }
        let mut drops = Drops::default();
        drops.count(Reason::Spoofed);
        drops.add(Reason::Spoofed, 2);
        assert_eq!(drops.iter().collect::<Vec<_>>(), [(Reason::Spoofed, 3)]);
    }

    #[test]
    fn drops_of_other_versions_are_read() {
        let read = |text: &str| serde_json::from_str::<Drops>(text).unwrap();
        assert_eq!(read("[0,7]").iter().collect::<Vec<_>>(), [(Reason::NotOurs, 7)]);
        let longer = read("[1,2,3,4,5,6,7,8,9,10,11,12]");
        assert_eq!(serde_json::to_string(&longer).unwrap(), "[1,2,3,4,5,6,7,8,9,10]");
    }
}
