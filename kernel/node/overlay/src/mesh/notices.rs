//! Floods notices along the standing connections, to nodes that have no connection with each other. A notice only makes
//! a node dial, so a false one changes no verdict on a peer that answers.
use super::{Mesh, PeerState};
use std::time::{Duration, Instant};

/// First bytes of the datagrams. Names follow, with a space between them.
pub(super) const UNUSED: u8 = 3;
const SILENT: u8 = 4;
pub(super) const DIAL_BACK: u8 = 5;

/// A node handles equal notices once in this time, and at most this many different ones of each kind.
const NOTICE_LIFETIME: Duration = Duration::from_secs(5);
const MAX_NOTICES: usize = 512;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Notice {
    /// The sender does not need this connection. It is not passed on.
    Unused,
    /// A standing peer has stopped hearing this node.
    Silent(String),
    /// `from` has packets for `to`, which answers no dial.
    DialBack { from: String, to: String },
}

impl Notice {
    pub fn decode(kind: u8, names: &[u8]) -> Option<Self> {
        let names = str::from_utf8(names).ok()?;
        match (kind, names.split_once(' ')) {
            (UNUSED, None) => Some(Notice::Unused),
            (SILENT, None) => Some(Notice::Silent(names.to_owned())),
            (DIAL_BACK, Some((from, to))) => Some(Notice::DialBack {
                from: from.to_owned(),
                to: to.to_owned(),
            }),
            _ => None,
        }
    }

    fn encode(&self) -> Vec<u8> {
        match self {
            Notice::Unused => vec![UNUSED],
            Notice::Silent(name) => [&[SILENT], name.as_bytes()].concat(),
            Notice::DialBack { from, to } => [&[DIAL_BACK], from.as_bytes(), b" ", to.as_bytes()].concat(),
        }
    }
}

impl Mesh {
    /// Sends a notice to a peer that is connected and understands it.
    pub(super) fn tell(&mut self, at: usize, notice: &Notice) {
        if let Some(number) = self.neighbours[at].as_ref().and_then(|known| known.link)
            && let Some(link) = self.links[number].as_mut().filter(|link| link.knows_notices())
        {
            let _ = link.connection.datagrams().send(notice.encode().into(), true);
            self.wait(number);
        }
    }

    /// Passes a notice on, except through the connection `source`. Returns false if it is known, or one too many.
    pub(super) fn flood(&mut self, notice: &Notice, source: Option<usize>, now: Instant) -> bool {
        let seen = &mut self.notices[usize::from(matches!(notice, Notice::Silent(_)))];
        seen.retain(|_, since| now < *since + NOTICE_LIFETIME);
        if seen.len() >= MAX_NOTICES || seen.contains_key(notice) {
            return false;
        }
        seen.insert(notice.clone(), now);
        let is_target = |name: &String| matches!(notice, Notice::DialBack { to, .. } if to == name);
        let gets_it = |known: &PeerState| known.is_standing || is_target(&known.peer.name);
        for number in (0..self.links.len()).filter(|number| source != Some(*number)) {
            if let Some(at) = self.user_of(number)
                && (self.lacks_relays || self.neighbours[at].as_ref().is_some_and(gets_it))
            {
                self.tell(at, notice);
            }
        }
        true
    }

    pub(super) fn on_notice(&mut self, number: usize, notice: &Notice, now: Instant) {
        match notice {
            Notice::Unused => self.on_unused(number, now),
            // The others count this node as silent until they hear it.
            Notice::Silent(name) if *name == self.name => {
                if self.refuted.is_none_or(|last| now >= last + NOTICE_LIFETIME) {
                    self.refuted = Some(now);
                    self.sweep_all(now);
                }
            }
            Notice::Silent(name) => {
                if let Some(&at) = self.by_name.get(name)
                    && self.flood(notice, Some(number), now)
                    && let Some(known) = &mut self.neighbours[at]
                {
                    known.is_reported_silent = true;
                    self.update_liveness(at, now, |liveness| liveness.expect_by(now));
                }
            }
            Notice::DialBack { from, to } => {
                if let Some(&at) = self.by_name.get(from)
                    && self.flood(notice, Some(number), now)
                    && *to == self.name
                    && self.neighbours[at].as_ref().is_some_and(PeerState::needs_dial)
                {
                    self.dial_once(at, now);
                }
            }
        }
    }

    /// Tells all nodes that a standing peer has become silent, or tells that peer once it is back.
    pub(super) fn spread_verdict(&mut self, at: usize, now: Instant) {
        let known = self.neighbours[at].as_ref();
        let Some(known) = known.filter(|known| known.is_standing && self.review_due.is_some()) else {
            return;
        };
        let notice = Notice::Silent(known.peer.name.clone());
        if known.liveness.is_silent() {
            self.flood(&notice, None, now);
        } else {
            self.tell(at, &notice);
        }
    }
}
