//! State of a neighbour: its address, its ranges, and when it is dialled.
use crate::status::{Drops, Traffic};
use ipnet::IpNet;
use rand::{Rng, rngs::StdRng};
use sampan_backoff::Backoff;
use std::{
    collections::{HashMap, HashSet},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

/// The configuration of another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Name of the node, as in its certificate.
    pub name: String,
    /// Address at which it is dialled.
    pub address: SocketAddr,
    /// Ranges of its pods.
    pub ranges: Vec<IpNet>,
}

/// Interval of checks that packets arrive from a peer.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// After this many checks of a silent connection, another one is dialled beside it.
const MAX_SILENT_CHECKS: u32 = 3;

/// Of two nodes, the one whose name sorts first dials. The other one waits this long before it dials.
const PASSIVE_DIAL_DELAY: Duration = Duration::from_millis(1500);

const INITIAL_DIAL_DELAY: Duration = Duration::from_millis(200);
const MAX_DIAL_DELAY: Duration = Duration::from_secs(10);

pub(super) struct PeerState {
    pub peer: Peer,
    /// True while the configuration lists this peer. The mesh keeps a removed peer only to accept its `moved_ranges`.
    pub planned: bool,
    /// Former ranges that other peers have now, and when they moved. For a while they remain valid sources.
    pub moved_ranges: HashMap<IpNet, Instant>,
    /// The connection in use.
    pub link: Option<usize>,
    /// When it was connected, by whichever connection.
    since: Instant,
    /// A connection that is being made.
    pub dial: Option<usize>,
    /// Time of the next check.
    pub due: Instant,
    dial_backoff: Backoff,
    /// The connection's packet count at the last check, and the number of consecutive checks in which it did not change.
    received_packets: u64,
    silent: u32,
    pub received: Traffic,
    pub sent: Traffic,
    pub drops: Drops,
}

impl PeerState {
    /// Creates a neighbour. `first` is true if this node dials it.
    pub fn new(peer: Peer, first: bool, now: Instant) -> Self {
        PeerState {
            peer,
            planned: true,
            moved_ranges: HashMap::new(),
            link: None,
            since: now,
            dial: None,
            due: if first { now } else { now + PASSIVE_DIAL_DELAY },
            dial_backoff: Backoff::new(INITIAL_DIAL_DELAY, MAX_DIAL_DELAY),
            received_packets: 0,
            silent: 0,
            received: Traffic::default(),
            sent: Traffic::default(),
            drops: Drops::default(),
        }
    }

    /// Checks the connection by its count of received packets. Returns true if another one should be dialled.
    pub fn check_peer(&mut self, received_packets: u64, now: Instant) -> bool {
        self.silent = if received_packets == self.received_packets {
            self.silent + 1
        } else {
            0
        };
        self.received_packets = received_packets;
        self.due = now + CHECK_INTERVAL;
        self.silent >= MAX_SILENT_CHECKS && self.dial.is_none()
    }

    /// Applies a new configuration; `peer` is None if it is no longer a peer, and `all` has the ranges of all peers.
    /// Returns true if its address may have changed.
    pub fn plan(&mut self, peer: Option<Peer>, all: &HashSet<IpNet>, now: Instant) -> bool {
        let had = std::mem::take(&mut self.peer.ranges);
        self.moved_ranges.extend(had.into_iter().map(|range| (range, now)));
        self.moved_ranges.retain(|range, _| all.contains(range));
        let was = std::mem::replace(&mut self.planned, peer.is_some());
        let Some(peer) = peer else { return false };
        for range in &peer.ranges {
            self.moved_ranges.remove(range);
        }
        let before = std::mem::replace(&mut self.peer, peer);
        !was || before.address != self.peer.address
    }

    /// Returns true if the peer may send packets from this address.
    pub fn allows_source(&self, address: IpAddr) -> bool {
        let mut ranges = self.peer.ranges.iter().chain(self.moved_ranges.keys());
        ranges.any(|range| range.contains(&address))
    }

    pub fn connected_since(&self) -> Option<Instant> {
        self.link.map(|_| self.since)
    }

    /// Sets the connection in use.
    pub fn connected(&mut self, link: usize, now: Instant) {
        if self.link.replace(link).is_none() {
            self.since = now;
        }
        self.dial_backoff.reset();
        self.silent = 0;
        self.received_packets = 0;
        self.due = now + CHECK_INTERVAL;
    }

    /// Schedules a dial after a lost connection or a failed dial.
    pub fn schedule_dial(&mut self, first: bool, now: Instant, random: &mut StdRng) {
        let pause = self.dial_backoff.failed().mul_f64(random.random_range(0.5..1.5));
        self.due = now + if first { pause } else { pause + PASSIVE_DIAL_DELAY };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;

    fn neighbour(now: Instant) -> PeerState {
        let peer = Peer {
            name: "n2".to_owned(),
            address: "192.0.2.2:7".parse().unwrap(),
            ranges: Vec::new(),
        };
        PeerState::new(peer, true, now)
    }

    #[test]
    fn pauses_grow_to_a_limit_and_differ() {
        let now = Instant::now();
        let mut random = StdRng::seed_from_u64(1);
        let mut neighbour = neighbour(now);
        let pauses: Vec<Duration> = (0..12)
            .map(|_| {
                neighbour.schedule_dial(true, now, &mut random);
                neighbour.due - now
            })
            .collect();
        assert!(pauses[0] < INITIAL_DIAL_DELAY * 2 && pauses[11] > MAX_DIAL_DELAY / 2);
        assert!(pauses.iter().all(|pause| *pause <= MAX_DIAL_DELAY.mul_f64(1.5)));
        assert_ne!(pauses[10], pauses[11]);
    }

    #[test]
    fn silent_peers_are_dialled_again() {
        let now = Instant::now();
        let mut neighbour = neighbour(now);
        neighbour.connected(0, now);
        assert!(!neighbour.check_peer(5, now));
        assert_eq!([0; 3].map(|_| neighbour.check_peer(5, now)), [false, false, true]);
        assert!(!neighbour.check_peer(6, now), "it is heard again");
    }
}
