//! Counts dropped packets, and returns the status of peers.
use super::{Mesh, PeerState};
use crate::status::{Connected, Drops, PeerStatus, Reason};
use std::time::Instant;

impl Mesh {
    /// Counts dropped packets, for a neighbour if they belong to one.
    pub fn dropped(&mut self, neighbour: Option<usize>, reason: Reason, count: u64) {
        let neighbour = neighbour.and_then(|at| self.neighbours[at].as_mut());
        neighbour
            .map_or(&mut self.drops, |neighbour| &mut neighbour.drops)
            .add(reason, count);
    }

    /// Returns the dropped packets that belong to no peer.
    pub fn drops(&self) -> Drops {
        self.drops
    }

    /// Returns the status of all peers. Idle ones, and those that are kept only for old routes, are left out.
    pub fn status(&self, now: Instant) -> Vec<PeerStatus> {
        let mut all: Vec<PeerStatus> = self
            .neighbours
            .iter()
            .flatten()
            .filter(|known| known.planned && !known.liveness.is_idle())
            .map(|known| self.status_of(known, now))
            .collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    fn status_of(&self, known: &PeerState, now: Instant) -> PeerStatus {
        let connected = self.link_of(known).map(|link| {
            let stats = link.connection.stats();
            Connected {
                address: link.connection.remote_address(),
                lasting: link
                    .since
                    .map(|since| now.saturating_duration_since(since))
                    .unwrap_or_default(),
                rtt: stats.path.rtt,
                sent: stats.path.sent_packets,
                lost: stats.path.lost_packets,
                path_mtu: stats.path.current_mtu,
            }
        });
        PeerStatus {
            name: known.peer.name.clone(),
            address: known.peer.address,
            connected,
            received: known.received,
            sent: known.sent,
            drops: known.drops,
        }
    }
}
