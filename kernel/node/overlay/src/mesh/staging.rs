//! Queues packets for a moment while their peer has no connection, as WireGuard stages them, or while a new connection
//! has not discovered that its path carries their size.
use super::{Mesh, Timer};
use crate::{
    packet::{Ip, Offload},
    status::Reason,
};
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// A packet is dropped after this long. Its sender has sent it again by then.
const LIFETIME: Duration = Duration::from_secs(1);

/// Limits in bytes for one peer, which must fit into a connection's send buffer, and for all.
pub(super) const MAX_STAGED_FOR_PEER: usize = 2 << 20;
pub(super) const MAX_STAGED: usize = 16 << 20;

/// A packet on its way to a peer, without its bytes.
#[derive(Clone, Copy)]
pub(super) struct Outgoing {
    /// Index of the neighbour.
    pub to: usize,
    pub ip: Ip,
    pub offload: Offload,
    /// When the mesh got it.
    pub since: Instant,
}

type StagedPacket = (Outgoing, Vec<u8>);

/// The staged packets of a peer, oldest first.
#[derive(Default)]
pub(super) struct Staged {
    packets: VecDeque<StagedPacket>,
    bytes: usize,
    /// The longest datagram of the connection when the last packet was staged; 0 without a connection.
    room: usize,
}

impl Staged {
    pub fn is_empty(&self) -> bool {
        self.packets.is_empty()
    }

    fn due(&self) -> Option<Instant> {
        self.packets.front().map(|(outgoing, _)| outgoing.since + LIFETIME)
    }
}

fn memory_of(packet: &[u8]) -> usize {
    packet.len() + size_of::<StagedPacket>()
}

/// Returns why a packet that has waited for a connection with this `room` is dropped.
fn drop_reason(room: usize) -> Reason {
    if room == 0 { Reason::Away } else { Reason::TooLarge }
}

impl Mesh {
    /// Stages a packet, or drops it if a limit is reached or the peer is silent.
    pub(super) fn stage(&mut self, outgoing: Outgoing, packet: &[u8], room: usize) {
        let Some(known) = &mut self.neighbours[outgoing.to] else {
            return;
        };
        let memory = memory_of(packet);
        let is_full = known.staged.bytes + memory > MAX_STAGED_FOR_PEER || self.staged_bytes + memory > MAX_STAGED;
        if is_full || (room == 0 && known.liveness.is_silent()) {
            return known.drops.count(drop_reason(room));
        }
        let before = known.staged.due();
        known.staged.packets.push_back((outgoing, packet.to_vec()));
        known.staged.bytes += memory;
        known.staged.room = room;
        self.staged_bytes += memory;
        let due = known.staged.due();
        self.move_timer(Timer::Staged(outgoing.to), before, due);
    }

    /// Sends the staged packets of a connection's peer, if it is new or its MTU has changed.
    pub(super) fn send_staged(&mut self, number: usize, now: Instant) {
        let Some(at) = self.user_of(number) else { return };
        let (Some(known), Some(link)) = (&self.neighbours[at], &mut self.links[number]) else {
            return;
        };
        if known.staged.is_empty() || link.connection.datagrams().max_size() == Some(known.staged.room) {
            return;
        }
        for (outgoing, mut packet) in self.take_staged(at) {
            self.send(outgoing, &mut packet, now);
        }
    }

    pub(super) fn take_staged(&mut self, at: usize) -> VecDeque<StagedPacket> {
        let staged = self.neighbours[at]
            .as_mut()
            .map(|known| std::mem::take(&mut known.staged));
        let staged = staged.unwrap_or_default();
        self.staged_bytes -= staged.bytes;
        self.move_timer(Timer::Staged(at), staged.due(), None);
        staged.packets
    }

    /// Drops all staged packets of a peer.
    pub(super) fn drop_staged(&mut self, at: usize, now: Instant) {
        self.expire_staged(at, now + LIFETIME);
    }

    /// Drops the staged packets of a peer that are too old.
    pub(super) fn expire_staged(&mut self, at: usize, now: Instant) {
        let Some(known) = &mut self.neighbours[at] else { return };
        let before = known.staged.due();
        while known.staged.due().is_some_and(|due| due <= now)
            && let Some((_, packet)) = known.staged.packets.pop_front()
        {
            known.staged.bytes -= memory_of(&packet);
            self.staged_bytes -= memory_of(&packet);
            known.drops.count(drop_reason(known.staged.room));
        }
        if known.staged.is_empty() {
            // Frees the queue's memory.
            known.staged = Staged::default();
        }
        let due = known.staged.due();
        self.move_timer(Timer::Staged(at), before, due);
    }
}
