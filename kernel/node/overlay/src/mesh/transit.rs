//! Forwards packets between peers, as the hub of a star does. The destination accepts them only if its own routes to
//! the source lead back to this node.
use super::{Mesh, staging::Outgoing};
use crate::{
    packet::{CHECKSUM_COMPLETE, CHECKSUM_PARTIAL, Ip, Offload, expire_hop, too_large},
    status::Reason,
};
use bytes::{BufMut, Bytes};
use std::time::Instant;

/// A packet to be forwarded.
pub(super) struct TransitPacket {
    /// Indexes of the sending and the receiving neighbour.
    pub from: usize,
    pub to: usize,
    /// The first byte of its datagram.
    pub kind: u8,
    pub packet: Bytes,
}

impl Mesh {
    /// Returns the neighbour to which a packet from `from` is forwarded.
    pub(super) fn onward(&self, from: usize, packet: &[u8], now: Instant) -> Option<usize> {
        let to = self.next_hop(Ip::of(packet)?.destination, Some(from), now)?;
        (to != from).then_some(to)
    }

    pub(super) fn pass_on(&mut self, onward: TransitPacket, now: Instant) {
        let TransitPacket { from, to, kind, packet } = onward;
        let mut packet = packet.to_vec();
        let Some(ip) = Ip::of(&packet) else { return };
        // Ends loops between nodes.
        if !expire_hop(&mut packet, &ip) {
            return self.dropped(Some(from), Reason::Misrouted, 1);
        }
        let offload = Offload {
            unfinished: kind == CHECKSUM_PARTIAL,
            ..Offload::default()
        };
        let outgoing = Outgoing {
            to,
            ip,
            offload,
            since: now,
        };
        if let Some(mtu) = self.send(outgoing, &mut packet, now) {
            self.send_own(from, &too_large(&packet, &ip, mtu));
        }
    }

    /// Sends a packet that this node has created, as best effort.
    fn send_own(&mut self, to: usize, packet: &[u8]) {
        let link = self.neighbours[to].as_ref().and_then(|known| known.link);
        if let Some(at) = link
            && let Some(found) = self.links[at].as_mut()
        {
            self.arena.reserve(1 + packet.len());
            self.arena.put_u8(CHECKSUM_COMPLETE);
            self.arena.put_slice(packet);
            let _ = found.connection.datagrams().send(self.arena.split().freeze(), true);
            self.wait(at);
        }
    }
}
