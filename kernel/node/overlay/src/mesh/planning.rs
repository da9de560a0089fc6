//! Peers and routes. A range that moves to another peer keeps its old route for a while: nodes learn of a change at
//! different times, and packets that others still send the old way must not be lost. A range that no peer has any more
//! is refused at once.
//!
//! Keeps the invariant O3 of `docs/internals/networking.md`.
use super::{CloseReason, Mesh, Peer, PeerState, Timer, liveness::Liveness};
use crate::prefix_table::Table;
use ipnet::IpNet;
use std::{
    collections::{HashMap, HashSet},
    net::IpAddr,
    time::{Duration, Instant},
};

/// Packets use the old route for this long after a change, and until the new connection is this old. Nodes that learn
/// of a change within this time of each other lose no packet. Meanwhile the new connection discovers its path's MTU,
/// and whether the other end accepts this node as a peer.
const ROUTE_SWITCH_DELAY: Duration = Duration::from_secs(2);

/// How long an old route is kept. Longer than any other node may still use it.
const OLD_ROUTE_LIFETIME: Duration = Duration::from_secs(10);

/// The route of a range.
#[derive(Clone, Copy, Debug)]
pub(super) struct PeerRoute {
    pub to: usize,
    /// The neighbour of the old route, and when the range moved.
    pub before: Option<(usize, Instant)>,
}

impl Mesh {
    /// Replaces the list of peers. Connections to remaining peers are not touched. A removed peer is kept for a while
    /// if other peers have some of its ranges now.
    pub fn set_peers(&mut self, peers: Vec<Peer>, now: Instant) {
        let mut wanted: HashMap<String, Peer> = peers.into_iter().map(|peer| (peer.name.clone(), peer)).collect();
        wanted.remove(&self.name);
        let count = wanted.len();
        let all: HashSet<IpNet> = wanted.values().flat_map(|peer| &peer.ranges).copied().collect();

        for at in 0..self.neighbours.len() {
            let Some(known) = &mut self.neighbours[at] else {
                continue;
            };
            let peer = wanted.remove(&known.peer.name);
            // It was not dialled while it was no peer.
            let is_new = !known.planned && peer.is_some() && known.link.is_none();
            if known.plan(peer, &all, now) {
                self.moved(at, now);
            }
            if is_new {
                self.update_liveness(at, now, |liveness| *liveness = Liveness::idle(now));
            }
        }
        self.end_grace(now);

        let mut at = 0;
        for peer in wanted.into_values() {
            while self.neighbours.get(at).is_some_and(Option::is_some) {
                at += 1;
            }
            self.add_peer(at, peer, now);
        }

        self.choose_standing(count, now);
        self.compute_routes(now);
        self.schedule_report(now);
    }

    fn add_peer(&mut self, at: usize, peer: Peer, now: Instant) {
        if at == self.neighbours.len() {
            self.neighbours.push(None);
        }
        self.by_name.insert(peer.name.clone(), at);
        self.neighbours[at] = Some(PeerState::new(peer, now));
        if self.lacks_relays {
            self.sweep(&[at], now);
        }
    }

    fn remove_peer(&mut self, at: usize, now: Instant) {
        self.take_staged(at);
        let Some(known) = self.neighbours[at].take() else {
            return;
        };
        self.move_timer(Timer::Dial(at), known.dial_due, None);
        self.move_timer(Timer::Liveness(at), known.liveness.due(), None);
        self.by_name.remove(&known.peer.name);
        for number in 0..self.links.len() {
            let Some(link) = &mut self.links[number] else { continue };
            if link.peer == Some(at) || link.dialled == Some(at) {
                (link.peer, link.dialled) = (None, None);
                link.close(now, CloseReason::NotAPeer);
                self.wait(number);
            }
        }
    }

    /// Removes old routes that have expired, and neighbours that were kept only for them. Schedules the next call.
    pub(super) fn end_grace(&mut self, now: Instant) {
        for at in 0..self.neighbours.len() {
            let Some(known) = &mut self.neighbours[at] else {
                continue;
            };
            known.moved_ranges.retain(|_, moved| now < *moved + OLD_ROUTE_LIFETIME);
            if !known.planned && known.moved_ranges.is_empty() {
                self.remove_peer(at, now);
            }
        }
        let moved_ranges = self
            .neighbours
            .iter()
            .flatten()
            .flat_map(|known| known.moved_ranges.values());
        let next = moved_ranges
            .min()
            .map(|moved| (*moved + OLD_ROUTE_LIFETIME, Timer::Grace));
        self.timers.retain(|(_, due)| *due != Timer::Grace);
        self.timers.extend(next);
    }

    /// Computes the routes. The old route of a range that has just moved is the one in use until now; otherwise it
    /// stays.
    fn compute_routes(&mut self, now: Instant) {
        let mut routes = Table::default();
        for (to, known) in self.neighbours.iter().enumerate() {
            for range in known.iter().flat_map(|known| &known.peer.ranges) {
                let old = self.routes.of(*range);
                let by = old.map(|route| self.by(route, None, now));
                let mut old_routes = by
                    .into_iter()
                    .chain(old.and_then(|route| route.before).map(|(old, _)| old));
                let before = old_routes.find_map(|old| {
                    let moved = self.neighbours[old].as_ref()?.moved_ranges.get(range)?;
                    Some((old, *moved))
                });
                routes.insert(*range, PeerRoute { to, before });
            }
        }
        self.routes = routes;
    }

    /// Returns the neighbour for a destination. `from` is the neighbour that sent the packet; None for this node's own
    /// packets.
    pub(super) fn next_hop(&self, to: IpAddr, from: Option<usize>, now: Instant) -> Option<usize> {
        self.routes.get(to).map(|route| self.by(route, from, now))
    }

    /// Connects to the peer to which a destination is moving, while its packets still take the old route.
    pub(super) fn prepare_route(&mut self, to: IpAddr, now: Instant) {
        if let Some(route) = self.routes.get(to) {
            self.demand(route.to, now);
        }
    }

    /// Returns the old neighbour while it is connected and the new connection is not established for long enough. A
    /// packet is never sent back to `from`, so two nodes with different routes do not exchange it forever.
    fn by(&self, route: PeerRoute, from: Option<usize>, now: Instant) -> usize {
        let PeerRoute { to, before } = route;
        let Some((old, moved)) = before else { return to };
        let since = |at: usize| self.neighbours[at].as_ref().and_then(PeerState::connected_since);
        let there = now < moved + OLD_ROUTE_LIFETIME && since(old).is_some() && from != Some(old);
        let holds = since(to).is_none_or(|since| now < since.max(moved) + ROUTE_SWITCH_DELAY) || from == Some(to);
        if there && holds { old } else { to }
    }
}
