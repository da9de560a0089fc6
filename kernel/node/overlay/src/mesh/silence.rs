//! Probes peers from which nothing arrives, and reports the silent ones and the pods that are still starting.
//!
//! Keeps the invariant O4 of `docs/internals/networking.md`.
use super::{
    Mesh, Peer, PeerState, Timer,
    liveness::{Check, Liveness, STALL},
};
use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

/// Changes within this time make one report.
const REPORT_DELAY: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct Reports {
    silent: Report<Vec<Peer>>,
    starting: Report<Vec<IpAddr>>,
    isolated: Report<bool>,
    is_scheduled: bool,
}

#[derive(Default)]
struct Report<T> {
    last: Option<T>,
    /// The last one was not polled yet.
    is_unread: bool,
}

impl<T: Clone + PartialEq> Report<T> {
    fn set(&mut self, value: T) {
        self.is_unread |= self.last.replace(value) != self.last;
    }

    fn poll(&mut self) -> Option<T> {
        std::mem::take(&mut self.is_unread).then(|| self.last.clone())?
    }
}

impl Mesh {
    /// Returns all silent peers, sorted by name, if they have changed since the last call.
    pub fn poll_silent(&mut self) -> Option<Vec<Peer>> {
        self.reports.silent.poll()
    }

    /// Returns the starting pods of this node and its peers, if they have changed since the last call.
    pub fn poll_starting(&mut self) -> Option<Vec<IpAddr>> {
        self.reports.starting.poll()
    }

    /// Returns true if this node hears no peer although it should, if that has changed since the last call.
    pub fn poll_isolated(&mut self) -> Option<bool> {
        self.reports.isolated.poll()
    }

    /// Sets the addresses of this node's pods that are still starting.
    pub fn set_starting(&mut self, addresses: Vec<IpAddr>, now: Instant) {
        self.starting = addresses;
        for number in 0..self.links.len() {
            let Some(link) = &mut self.links[number] else { continue };
            link.starting.is_outdated = true;
            self.exchange_starting(number, now);
        }
        self.schedule_report(now);
    }

    pub(super) fn exchange_starting(&mut self, number: usize, now: Instant) {
        let Some(link) = self.links[number].as_mut().filter(|link| link.peer.is_some()) else {
            return;
        };
        link.starting.send(&mut link.connection, &self.starting);
        if link.starting.receive(&mut link.connection) {
            self.schedule_report(now);
        }
        self.wait(number);
    }

    /// Notes whether packets were left unread in the socket.
    pub fn set_backlog(&mut self, has_backlog: bool, now: Instant) {
        self.backlog_since = has_backlog.then_some(self.backlog_since.unwrap_or(now));
    }

    /// Notes the packets of a connection, after its events. Only the one in use counts, since this node's packets take
    /// no other. `used_by` is the neighbour that used it before those events.
    pub(super) fn listen(&mut self, number: usize, used_by: Option<usize>, now: Instant) {
        let is_heard = self.links[number].as_mut().is_some_and(|link| link.poll_heard(now));
        let user = self.user_of(number);
        if is_heard && let Some(at) = user.or(used_by) {
            self.update_liveness(at, now, |liveness| liveness.hear(user.is_some(), now));
        }
    }

    /// Checks a peer at its due time.
    pub(super) fn check_liveness(&mut self, at: usize, now: Instant) {
        let is_behind = self.backlog_since.is_some_and(|since| now >= since + STALL);
        match self.update_liveness(at, now, |liveness| liveness.check(is_behind, now)) {
            Some(Check::Probe) => self.probe(at, now),
            Some(Check::Silent) => {
                self.drop_staged(at, now);
                self.dial_if_needed(at, now);
            }
            Some(Check::Heard) | None => {}
        }
    }

    fn probe(&mut self, at: usize, now: Instant) {
        let number = self.neighbours[at].as_ref().and_then(|known| known.link);
        if let Some(number) = number
            && let Some(link) = &mut self.links[number]
        {
            link.connection.ping();
            self.wait(number);
            // After a crash a peer dials only its standing peers.
            if self.neighbours[at]
                .as_ref()
                .is_some_and(|known| !known.is_standing && known.liveness.has_missed_probe())
            {
                self.dial_once(at, now);
            }
        } else {
            self.dial_if_needed(at, now);
        }
    }

    /// Changes the liveness of a neighbour, and with it its timer and the next report.
    pub(super) fn update_liveness<T>(
        &mut self,
        at: usize,
        now: Instant,
        change: impl FnOnce(&mut Liveness) -> T,
    ) -> Option<T> {
        let known = self.neighbours[at].as_mut()?;
        let due = known.liveness.due();
        let verdict = known.liveness.verdict();
        let result = change(&mut known.liveness);
        let new_due = known.liveness.due();
        let new_verdict = known.liveness.verdict();
        if known.planned && new_verdict != verdict {
            tracing::debug!(peer = known.peer.name, is_silent = ?new_verdict, "the peer's liveness has changed");
            if verdict.is_some() && new_verdict.is_some() {
                self.spread_verdict(at, now);
            }
            self.schedule_report(now);
        }
        self.move_timer(Timer::Liveness(at), due, new_due);
        Some(result)
    }

    pub(super) fn schedule_report(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.reports.is_scheduled, true) {
            self.timers.insert((now + REPORT_DELAY, Timer::Report));
        }
    }

    pub(super) fn on_report_due(&mut self) {
        self.reports.is_scheduled = false;
        self.report();
    }

    /// Makes a report if it differs from the last. The first one waits for a verdict on each resumed peer: it would
    /// otherwise report as back the peers that the previous process found silent.
    pub(super) fn report(&mut self) {
        let planned = self.neighbours.iter().flatten().filter(|known| known.planned);
        let mut resumed = planned.clone().filter(|known| known.is_resumed && known.is_standing);
        if self.reports.silent.last.is_none() && resumed.any(|known| known.liveness.verdict().is_none()) {
            return;
        }
        let mut starting = self.starting.clone();
        for known in planned.clone() {
            let link = self.link_of(known);
            let named = link.into_iter().flat_map(|link| &link.starting.received);
            starting.extend(named.filter(|pod| known.allows_source(**pod) && self.own.get(**pod).is_none()));
        }
        self.reports.starting.set(starting);
        let may_be_heard = |known: &PeerState| {
            known
                .liveness
                .verdict()
                .map_or(known.is_standing, |is_silent| !is_silent)
        };
        let hears_none = !planned.clone().any(may_be_heard);
        let silent = planned.filter(|known| known.liveness.verdict() == Some(true));
        let mut silent: Vec<Peer> = silent.map(|known| known.peer.clone()).collect();
        silent.sort_by(|one, other| one.name.cmp(&other.name));
        self.reports.isolated.set(hears_none && !silent.is_empty());
        self.reports.silent.set(silent);
    }
}
