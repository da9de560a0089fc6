//! Ends the connections of a process, and makes them anew in the next one.
//!
//! QUIC discards packets that cross a close. So the node that leaves sends [`LEAVING`] after its last packet and goes on
//! receiving. The peer closes the connection after its own last packet, and stages the following ones.
//!
//! Keeps the invariant O5 of `docs/internals/networking.md`.
use super::{CloseReason, Mesh, Peer, PeerState, Timer, transport::IDLE_TIMEOUT};
use bytes::Bytes;
use quinn_proto::ConnectionError;
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

/// The datagram that asks the other end to close the connection.
pub(super) const LEAVING: &[u8] = &[2];

/// How long a node that leaves waits for its peers. Nobody reads its device meanwhile.
pub(crate) const LEAVE_TIMEOUT: Duration = Duration::from_millis(200);

impl Mesh {
    /// Sets the first peers, and dials the standing ones: they may hold connections to a process that has ended.
    pub fn resume(&mut self, peers: Vec<Peer>, now: Instant) {
        self.set_peers(peers, now);
        self.resumed = Some(now);
        for at in self.peers_that(|known| known.is_standing) {
            if let Some(known) = &mut self.neighbours[at] {
                known.is_resumed = true;
                self.set_dial_timer(at, Some(now));
            }
        }
        self.report();
    }

    /// Dials all peers if one of the first connections is of an older version, which waits for that after a handover.
    pub(super) fn resume_older_peers(&mut self, number: usize, now: Instant) {
        let is_older = self.links[number]
            .as_ref()
            .is_some_and(|link| link.peer.is_some() && !link.knows_notices());
        if is_older && self.resumed.take().is_some_and(|since| now < since + IDLE_TIMEOUT) {
            for at in self.peers_that(|known| !known.is_standing && known.link.is_none()) {
                self.dial_once(at, now);
            }
        }
    }

    /// Dials an idle peer that still sends to a process that has crashed. quinn reports 50 such packets a second at most.
    pub(super) fn on_unknown_connection(&mut self, from: SocketAddr, now: Instant) {
        let is_sender = |known: &PeerState| known.peer.address == from && known.liveness.is_idle();
        if let Some(&at) = self.peers_that(is_sender).first() {
            self.dial_once(at, now);
        }
    }

    /// Begins to end all connections. Submit no more packets, and go on with everything else until [`Mesh::has_left`].
    pub fn leave(&mut self, now: Instant) {
        self.is_leaving = true;
        self.timers.insert((now + LEAVE_TIMEOUT, Timer::Leave));
        for number in 0..self.links.len() {
            self.leave_link(number, now);
        }
    }

    /// Returns true if all connections are closed. The packets that are transmitted next are the last.
    pub fn has_left(&self) -> bool {
        self.links.iter().flatten().all(|link| link.connection.is_closed())
    }

    /// Begins to end a connection, unless packets still wait for it.
    pub(super) fn leave_link(&mut self, number: usize, now: Instant) {
        let is_used = self.user_of(number).is_some();
        let Some(link) = &mut self.links[number] else { return };
        let known = link.peer.or(link.dialled).and_then(|at| self.neighbours[at].as_ref());
        let has_staged = known.is_some_and(|known| !known.staged.is_empty());
        let is_silent = known.is_some_and(|known| known.liveness.is_silent());
        // The peer that dials sends packets as soon as its own side of the handshake is complete.
        let is_incoming = link.since.is_none() && link.dialled.is_none();
        let is_needed = has_staged && (is_used || link.since.is_none());
        if link.has_sent_leaving || !link.is_open() || is_incoming || is_needed {
            return;
        }
        // Of two connections that were dialled at once, the peer may still use the other.
        if link.peer.is_some() && !is_silent && link.knows_leaving() {
            link.has_sent_leaving = true;
            // If it is lost, the timeout closes the connection.
            let _ = link.connection.datagrams().send(Bytes::from_static(LEAVING), true);
        } else {
            link.close_when_sent(now, CloseReason::Leaving);
        }
        self.wait(number);
    }

    pub(super) fn close_all(&mut self, now: Instant) {
        for number in 0..self.links.len() {
            if let Some(link) = &mut self.links[number] {
                link.close(now, CloseReason::Leaving);
                self.wait(number);
            }
        }
    }

    /// Handles [`LEAVING`] from the other end of a connection.
    pub(super) fn on_leaving(&mut self, number: usize, now: Instant) {
        let Some(link) = &mut self.links[number] else { return };
        link.close_when_sent(now, CloseReason::Leaving);
        self.wait(number);
        self.lost(number, &ConnectionError::LocallyClosed, now);
    }
}
