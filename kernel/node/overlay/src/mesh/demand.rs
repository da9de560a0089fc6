//! Decides which peers have a connection. With few peers all have a *standing* one. With many, only a sample has, and the
//! others are connected while packets flow.
//!
//! Keeps the invariant O8 of `docs/internals/networking.md`.
use super::{
    Mesh, PeerState, Timer,
    handover::LEAVING,
    liveness::{KEEP_ALIVE_TIMEOUT, Liveness},
    notices::Notice,
};
use rand::seq::SliceRandom;
use std::{
    hash::Hasher,
    time::{Duration, Instant},
};

/// A node with at most this many peers is always connected to all of them.
pub const FULL_MESH_PEERS: usize = 64;

/// The mean number of standing connections of a node with more peers.
const STANDING_PEERS: u64 = 16;

/// A node with fewer standing peers that pass notices on cannot rely on notices.
const MIN_RELAYS: usize = 3;

/// A connection without packets ends after this long.
const UNUSED_TIMEOUT: Duration = Duration::from_secs(120);

/// A peer that has not answered a dial within this time is asked to dial. Staged packets last four times as long.
const DIAL_BACK_DELAY: Duration = Duration::from_millis(250);

const REVIEW_INTERVAL: Duration = Duration::from_secs(2);

/// Silent peers without a standing connection that each review dials.
const RETRIES: usize = 8;

/// A sweep has this many dials at a time, replaces them in this interval, and gives each this long.
const SWEEP_DIALS: usize = 64;
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
const SWEEP_TIMEOUT: Duration = Duration::from_secs(1);

/// Dials peers once each. A failure says nothing of a peer, which may be behind NAT.
#[derive(Default)]
pub(super) struct Sweep {
    left: Vec<usize>,
    dialled: Vec<(usize, Instant)>,
}

/// Returns true if two nodes with this many peers keep a connection. Both must agree, whatever their versions are.
fn is_standing(one: &str, other: &str, peers: usize) -> bool {
    // FNV-1a, and a round of SplitMix64 for names that differ only at their end.
    let mut hasher = fnv::FnvHasher::default();
    for part in [one.min(other), "\0", one.max(other)] {
        hasher.write(part.as_bytes());
    }
    let hash = hasher.finish();
    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    peers <= FULL_MESH_PEERS || hash < u64::MAX / peers as u64 * STANDING_PEERS
}

impl Mesh {
    /// Chooses the standing peers among `count`, and dials the new ones.
    pub(super) fn choose_standing(&mut self, count: usize, now: Instant) {
        for at in 0..self.neighbours.len() {
            let Some(known) = &mut self.neighbours[at] else {
                continue;
            };
            let was_standing = known.is_standing;
            known.is_standing = known.planned && is_standing(&self.name, &known.peer.name, count);
            if known.is_standing && !was_standing && known.link.is_none() {
                let due = known.first_dial(&self.name, now);
                if known.liveness.is_idle() {
                    self.update_liveness(at, now, |liveness| *liveness = Liveness::new(now));
                }
                self.set_dial_timer(at, Some(due));
            }
        }
        let due = (count > FULL_MESH_PEERS).then(|| self.review_due.unwrap_or(now + REVIEW_INTERVAL));
        self.lacks_relays &= due.is_some();
        self.set_review_timer(due);
    }

    fn set_review_timer(&mut self, due: Option<Instant>) {
        let before = std::mem::replace(&mut self.review_due, due);
        self.move_timer(Timer::Review, before, due);
    }

    /// Connects to a peer for which there is a packet.
    pub(super) fn demand(&mut self, at: usize, now: Instant) {
        let Some(known) = self.neighbours[at].as_mut().filter(|known| known.link.is_none()) else {
            return;
        };
        if known.demanded.is_some_and(|last| now < last + REVIEW_INTERVAL) && !known.liveness.is_idle() {
            return;
        }
        (known.demanded, known.used) = (Some(now), Some(now));
        self.timers.insert((now + DIAL_BACK_DELAY, Timer::Demand(at)));
        if !known.is_standing {
            self.update_liveness(at, now, |liveness| liveness.expect_by(now + KEEP_ALIVE_TIMEOUT));
            self.dial_once(at, now);
        }
    }

    pub(super) fn on_demand_due(&mut self, at: usize, now: Instant) {
        let Some(known) = self.neighbours[at].as_ref().filter(|known| known.link.is_none()) else {
            return;
        };
        if known.is_standing {
            // A hub that has restarted dials only a sample of its spokes.
            if known.liveness.verdict() == Some(false) {
                self.dial_once(at, now);
            }
        } else if !known.is_reported_silent {
            let notice = Notice::DialBack {
                from: self.name.clone(),
                to: known.peer.name.clone(),
            };
            self.flood(&notice, None, now);
        }
    }

    /// Offers to end unused connections, and dials some of the silent peers.
    pub(super) fn review(&mut self, now: Instant) {
        self.set_review_timer(Some(now + REVIEW_INTERVAL));
        let is_older = |known: &PeerState| self.link_of(known).is_some_and(|link| !link.knows_notices());
        let relays = self.peers_that(|known| known.is_standing && !known.liveness.is_silent() && !is_older(known));
        let lacked = std::mem::replace(&mut self.lacks_relays, relays.len() < MIN_RELAYS);
        if self.lacks_relays && !lacked {
            self.sweep_all(now);
        }
        for at in self.peers_that(|known| known.link.is_some()) {
            if self.is_unused(at, now) {
                self.tell(at, &Notice::Unused);
            }
        }
        let mut silent = self.peers_that(|known| !known.is_standing && known.liveness.is_silent());
        let (retried, _) = silent.partial_shuffle(&mut self.random, RETRIES);
        self.sweep(retried, now);
    }

    pub(super) fn peers_that(&self, holds: impl Fn(&PeerState) -> bool) -> Vec<usize> {
        let holds = |at: &usize| {
            self.neighbours[*at]
                .as_ref()
                .is_some_and(|known| known.planned && holds(known))
        };
        (0..self.neighbours.len()).filter(holds).collect()
    }

    /// Returns true if a peer becomes idle when its connection ends.
    pub(super) fn may_idle(&self, at: usize) -> bool {
        let known = self.neighbours[at].as_ref().filter(|_| !self.lacks_relays);
        known.is_some_and(|known| {
            !known.is_standing && known.staged.is_empty() && known.liveness.verdict() == Some(false)
        })
    }

    fn is_unused(&mut self, at: usize, now: Instant) -> bool {
        let Some(known) = &mut self.neighbours[at] else {
            return false;
        };
        let packets = known.sent.packets + known.received.packets;
        if std::mem::replace(&mut known.reviewed_packets, packets) != packets {
            known.used = Some(now);
        }
        // The list of starting pods ends with the connection.
        known.used.is_none_or(|used| now >= used + UNUSED_TIMEOUT) && self.starting.is_empty() && self.may_idle(at)
    }

    /// Ends a connection that the other end does not need, unless this one does. As in a handover no packet is lost.
    pub(super) fn on_unused(&mut self, number: usize, now: Instant) {
        if self.user_of(number).is_none_or(|at| self.is_unused(at, now))
            && let Some(link) = &mut self.links[number]
        {
            link.has_sent_leaving = true;
            // If it is lost, the other end's next review asks again.
            let _ = link.connection.datagrams().send(LEAVING.into(), true);
            self.lost(number, &quinn_proto::ConnectionError::LocallyClosed, now);
        }
    }

    pub(super) fn sweep_all(&mut self, now: Instant) {
        // A long queue is that of an earlier call.
        if self.sweep.left.len() <= SWEEP_DIALS {
            let peers = self.peers_that(|known| !known.is_standing && known.link.is_none());
            self.sweep(&peers, now);
        }
    }

    pub(super) fn sweep(&mut self, peers: &[usize], now: Instant) {
        if self.sweep.left.is_empty() && self.sweep.dialled.is_empty() {
            self.timers.insert((now, Timer::Sweep));
        }
        self.sweep.left.extend(peers);
    }

    pub(super) fn continue_sweep(&mut self, now: Instant) {
        for (at, since) in std::mem::take(&mut self.sweep.dialled) {
            let known = self.neighbours[at].as_ref().filter(|known| !known.is_redialled());
            match known.and_then(|known| known.dial) {
                Some(dial) if now >= since + SWEEP_TIMEOUT => self.cancel_dial(dial, now),
                Some(_) => self.sweep.dialled.push((at, since)),
                None => {}
            }
        }
        while self.sweep.dialled.len() < SWEEP_DIALS
            && let Some(at) = self.sweep.left.pop()
        {
            if self.neighbours[at].as_ref().is_some_and(PeerState::needs_dial) {
                self.dial_once(at, now);
                self.sweep.dialled.push((at, now));
            }
        }
        if !self.sweep.dialled.is_empty() {
            self.timers.insert((now + SWEEP_INTERVAL, Timer::Sweep));
        }
    }
}
