//! Decides when a peer is dialled, and which of two connections remains.
//!
//! Keeps the invariant O1 of `docs/internals/networking.md`.
use super::{CloseReason, Mesh, PeerConnection, Timer, identity, liveness::Liveness};
use quinn_proto::ConnectionError;
use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

/// Two connections made within this time, whose handshakes overlap, were dialled by both nodes at once. Otherwise the
/// newer one was made because the older one has failed.
const SIMULTANEOUS_DIAL_WINDOW: Duration = Duration::from_secs(2);

/// Minimum time between two warnings about connections whose other end is not a peer.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Nodes learn of a join at different times, so a node is refused for this long without a warning.
const WARNING_DELAY: Duration = Duration::from_secs(10);

impl Mesh {
    /// Handles a peer's new address. Dials it there beside the old connection, unless that has already moved.
    pub(super) fn moved(&mut self, at: usize, now: Instant) {
        let Some(known) = &self.neighbours[at] else { return };
        let link = known.link.and_then(|link| self.links[link].as_ref());
        let address = known.peer.address;
        match known.dial {
            Some(dial) => self.cancel_dial(dial, now),
            None if known.liveness.is_idle() => return,
            None if link.is_some_and(|link| link.connection.remote_address() == address) => return,
            None => {}
        }
        self.dial(at, address, now);
    }

    /// Handles a possible change of this node's own address. QUIC migrates the connections that this node dialled.
    /// Peers that dialled this node are dialled from here.
    pub fn moved_here(&mut self, now: Instant) {
        for number in 0..self.links.len() {
            let Some(link) = &mut self.links[number] else { continue };
            if link.connection.side().is_client() {
                link.connection.local_address_changed();
                self.wait(number);
            } else if let Some(at) = link.peer
                && self.neighbours[at]
                    .as_ref()
                    .is_some_and(|known| known.link == Some(number) && known.dial.is_none())
            {
                let address = link.connection.remote_address();
                self.dial(at, address, now);
            }
        }
    }

    fn dial(&mut self, at: usize, address: SocketAddr, now: Instant) {
        let Some(known) = &mut self.neighbours[at] else { return };
        let name = &known.peer.name;
        match self.endpoint.connect(now, self.asks.clone(), address, name) {
            Ok((handle, connection)) => {
                known.dial = Some(handle.0);
                self.add(PeerConnection::new(handle, connection, Some(at), now));
            }
            Err(error) => {
                tracing::warn!(peer = name, %address, %error, "cannot dial the peer");
                self.schedule_dial(at, now);
            }
        }
    }

    /// Dials a peer, also beside its connection, unless a dial is in progress.
    pub(super) fn dial_once(&mut self, at: usize, now: Instant) {
        let Some(known) = &self.neighbours[at] else { return };
        if known.planned && known.dial.is_none() && !self.is_leaving {
            self.dial(at, known.peer.address, now);
        }
    }

    pub(super) fn cancel_dial(&mut self, number: usize, now: Instant) {
        let Some(link) = &mut self.links[number] else { return };
        link.close(now, CloseReason::Superseded);
        if let Some(known) = link.dialled.take().and_then(|at| self.neighbours[at].as_mut()) {
            known.dial = known.dial.filter(|dial| *dial != number);
        }
        self.wait(number);
    }

    /// Schedules the next dial of a peer.
    fn schedule_dial(&mut self, at: usize, now: Instant) {
        let Some(known) = &mut self.neighbours[at] else { return };
        let first = self.name < known.peer.name;
        let delay = known.dial_delay(first, &mut self.random);
        self.set_dial_timer(at, Some(now + delay));
    }

    pub(super) fn set_dial_timer(&mut self, at: usize, due: Option<Instant>) {
        let Some(known) = &mut self.neighbours[at] else { return };
        let before = std::mem::replace(&mut known.dial_due, due);
        self.move_timer(Timer::Dial(at), before, due);
    }

    /// Dials a peer that has no connection, or a silent one. The end of a dial or a connection schedules the next call.
    pub(super) fn dial_if_needed(&mut self, at: usize, now: Instant) {
        self.set_dial_timer(at, None);
        let Some(known) = &self.neighbours[at] else { return };
        if known.needs_dial() && known.is_redialled() {
            self.dial_once(at, now);
        }
    }

    /// Handles a completed handshake: accepts the other end as a peer, or closes the connection.
    pub(super) fn on_handshake(&mut self, number: usize, now: Instant) {
        self.handshakes -= 1;
        let Some(Some(link)) = self.links.get_mut(number) else {
            return;
        };
        link.since = Some(now);
        if link.connection.side().is_server() {
            link.confirmed = Some(now);
        }

        let name = identity::node(&link.connection, &self.credentials);
        let at = name.as_ref().and_then(|name| self.by_name.get(name)).copied();
        let meant = link.dialled;
        let Some(at) = at.filter(|at| meant.is_none_or(|meant| meant == *at)) else {
            let from = link.connection.remote_address();
            link.close(now, CloseReason::NotAPeer);
            self.log_refusal(name.as_deref(), from, now);
            if let Some(meant) = meant
                && let Some(known) = &mut self.neighbours[meant]
            {
                known.dial = known.dial.filter(|dial| *dial != number);
                self.schedule_dial(meant, now);
            }
            return self.wait(number);
        };

        link.peer = Some(at);
        let Some(known) = &mut self.neighbours[at] else { return };
        known.dial = known.dial.filter(|dial| *dial != number);
        let before = known.link.filter(|before| *before != number);
        let peer = &known.peer.name;
        let address = link.connection.remote_address();

        if known.is_standing {
            tracing::info!(peer, %address, "connected");
        } else {
            tracing::debug!(peer, %address, "connected on demand");
        }

        match before {
            Some(before) if !self.supersedes(number, before, at) => self.retire(number, false, now),
            Some(before) => {
                let late = !self.at_once(number, before);
                self.use_link(at, number, now);
                self.retire(before, late, now);
            }
            None => self.use_link(at, number, now),
        }
    }

    /// Closes the connections whose certificates are refused by now.
    pub fn close_refused(&mut self, now: Instant) {
        for number in 0..self.links.len() {
            let Some(link) = &mut self.links[number] else { continue };
            if link.peer.is_some() && identity::node(&link.connection, &self.credentials).is_none() {
                link.close(now, CloseReason::NotAPeer);
                self.lost(number, &ConnectionError::LocallyClosed, now);
                self.wait(number);
            }
        }
    }

    /// Logs a connection whose other end is not a peer. `name` is `None` if it is not even a node.
    fn log_refusal(&mut self, name: Option<&str>, from: SocketAddr, now: Instant) {
        self.refused.retain(|_, since| now < *since + WARNING_INTERVAL);
        let since = name.map(|name| *self.refused.entry(name.to_owned()).or_insert(now));
        let may_be_joining = since.is_some_and(|since| now < since + WARNING_DELAY);
        let name = name.unwrap_or("no node");
        if may_be_joining {
            tracing::debug!(%from, name, "closing a connection: the other end is not a peer yet");
        } else if self.warned.is_none_or(|warned| now >= warned + WARNING_INTERVAL) {
            self.warned = Some(now);
            tracing::warn!(%from, name, "closing a connection: the other end is not a peer");
        }
    }

    /// Returns true if two connections were dialled at once. A node that dials although it has accepted a connection
    /// has lost that one, as by a crash or a new address, however young it is.
    fn at_once(&self, new: usize, old: usize) -> bool {
        let (Some(new), Some(old)) = (&self.links[new], &self.links[old]) else {
            return false;
        };
        let began_before = |time| new.began < time || (new.began == time && new.connection.side().is_client());
        let overlap = old.confirmed.is_none_or(began_before);
        let apart = new
            .since
            .zip(old.since)
            .map(|(new, old)| new.saturating_duration_since(old));
        overlap && apart.is_some_and(|apart| apart < SIMULTANEOUS_DIAL_WINDOW)
    }

    /// Returns true if a new connection replaces the old one. Both ends must come to the same result.
    fn supersedes(&self, new: usize, old: usize, at: usize) -> bool {
        let ours = |number: usize| {
            self.links[number]
                .as_ref()
                .is_some_and(|link| link.connection.side().is_client())
        };
        let first = self.neighbours[at]
            .as_ref()
            .is_some_and(|known| self.name < known.peer.name);
        !self.at_once(new, old) || ours(new) == ours(old) || ours(new) == first
    }

    /// Closes an unused connection. One end does so: the one that dialled it, or the one that found it outdated.
    fn retire(&mut self, number: usize, late: bool, now: Instant) {
        if let Some(Some(link)) = self.links.get_mut(number)
            && (late || link.connection.side().is_client())
        {
            link.close_when_sent(now, CloseReason::Superseded);
            self.wait(number);
        }
    }

    fn use_link(&mut self, at: usize, number: usize, now: Instant) {
        self.set_dial_timer(at, None);
        // The peer's starting pods are those of this connection now.
        self.schedule_report(now);
        let Some(known) = &mut self.neighbours[at] else { return };
        known.connected(number, now);
        // The other node's dial has precedence.
        if let Some(dial) = known.dial
            && known.peer.name < self.name
        {
            self.cancel_dial(dial, now);
        }
    }

    /// Handles the end of a connection.
    pub(super) fn lost(&mut self, number: usize, reason: &ConnectionError, now: Instant) {
        let Some(Some(link)) = self.links.get(number) else {
            return;
        };
        let Some(at) = link.peer.or(link.dialled) else { return };
        let Some(known) = &mut self.neighbours[at] else { return };

        let was_dial = known.dial == Some(number);
        let was_link = known.link == Some(number);
        known.dial = known.dial.filter(|dial| *dial != number);

        if was_link {
            if known.is_standing {
                tracing::info!(peer = known.peer.name, why = %reason, "disconnected");
            }
            known.link = None;
            if self.is_leaving {
                return;
            }

            let is_usable = |link: &PeerConnection| link.peer == Some(at) && link.is_open() && !link.has_sent_leaving;
            match self
                .links
                .iter()
                .rposition(|link| link.as_deref().is_some_and(is_usable))
            {
                Some(other) => self.use_link(at, other, now),
                None if self.may_idle(at) => {
                    self.update_liveness(at, now, Liveness::set_idle);
                }
                None => self.schedule_dial(at, now),
            }
        } else if was_dial {
            tracing::debug!(peer = known.peer.name, why = %reason, "the peer does not respond");
            // The timeout has limited the rate already, and a longer delay would only delay the peer's return.
            if matches!(reason, ConnectionError::TimedOut) {
                known.dial_backoff.reset();
            }
            self.schedule_dial(at, now);
        }
    }
}
