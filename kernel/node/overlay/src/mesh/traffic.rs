//! Checks packets between the device and the peers, and selects their destinations.
//!
//! Keeps the invariant O2 of `docs/internals/networking.md`.
use super::{
    Mesh,
    handover::LEAVING,
    notices::{DIAL_BACK, Notice, UNUSED},
    staging::Outgoing,
    transit::TransitPacket,
};
use crate::{
    packet::{Ip, Offload, SegmentError, Segments, Sink, lower_mss, segment_packet, too_large},
    status::Reason,
};
use bytes::{Buf, Bytes};
use std::time::{Duration, Instant};

/// Upper limit of quinn's own bytes for each stored datagram.
const DATAGRAM_OVERHEAD: usize = 64;

/// Time of path MTU discovery on a new connection. Until it ends no sender gets an ICMP message: Linux remembers an MTU
/// for ten minutes.
const MTU_DISCOVERY_TIME: Duration = Duration::from_secs(1);

/// Bytes that the arena allocates at once.
const ARENA_SIZE: usize = 128 << 10;

impl Mesh {
    /// Sends a packet from the device. Replies to its sender, such as ICMP messages, go to `sink`.
    pub fn submit(&mut self, now: Instant, offload: &Offload, packet: &mut [u8], sink: &mut Sink<'_>) {
        let Some(ip) = Ip::of(packet) else {
            return self.drops.count(Reason::Malformed);
        };
        if self.own.get(ip.source).is_none() {
            return self.drops.count(Reason::NotOurs);
        }
        let Some(to) = self.next_hop(ip.destination, None, now) else {
            return self.drops.count(Reason::NoRoute);
        };
        if self.neighbours[to]
            .as_ref()
            .is_some_and(|known| !known.moved_ranges.is_empty())
        {
            self.prepare_route(ip.destination, now);
        }
        let outgoing = Outgoing {
            to,
            ip,
            offload: *offload,
            since: now,
        };
        if let Some(mtu) = self.send(outgoing, packet, now) {
            sink(&Offload::default().write(), &[Bytes::from(too_large(packet, &ip, mtu))]);
        }
    }

    /// Cuts a packet into datagrams of its peer's connection, or stages it. Returns the path's MTU if the packet is too
    /// large and its sender should be told.
    pub(super) fn send(&mut self, outgoing: Outgoing, packet: &mut [u8], now: Instant) -> Option<usize> {
        let Outgoing { to, ip, offload, .. } = outgoing;
        let neighbour = self.neighbours[to].as_mut()?;
        let Some(at) = neighbour.link else {
            self.demand(to, now);
            self.stage(outgoing, packet, 0);
            return None;
        };

        let link = self.links[at].as_mut()?;
        let mut datagrams = link.connection.datagrams();
        let room = datagrams.max_size().unwrap_or_default();
        if self.arena.capacity() < packet.len() + 4096 {
            self.arena.reserve(ARENA_SIZE);
        }

        let known = link
            .since
            .is_some_and(|since| now.saturating_duration_since(since) > MTU_DISCOVERY_TIME);
        if known && offload.segments == Segments::One {
            lower_mss(packet, &ip, !offload.unfinished, room.saturating_sub(1));
        }

        let mut behind = 0;
        let length = packet.len();
        let done = segment_packet(packet, &ip, &offload, room, &mut self.arena, |datagram| {
            behind += u64::from(datagrams.send_buffer_space() < datagram.len() + DATAGRAM_OVERHEAD);
            neighbour.sent.count(datagram.len() - 1);
            // Cannot fail: the datagram was cut to the maximum size.
            let _ = datagrams.send(datagram, true);
        });
        neighbour.drops.add(Reason::Behind, behind);

        match done {
            Ok(()) => self.wait(at),
            Err(SegmentError::Malformed) => neighbour.drops.count(Reason::Malformed),
            Err(SegmentError::TooLarge) if known => {
                neighbour.drops.count(Reason::TooLarge);
                tracing::trace!(length, room, "a packet does not fit");
                return Some(room.saturating_sub(1));
            }
            Err(SegmentError::TooLarge) => self.stage(outgoing, packet, room),
        }
        None
    }

    /// Handles the packets of a connection: writes those for this node to the device, and forwards those for other
    /// peers.
    pub(super) fn take(&mut self, at: usize, now: Instant, sink: &mut Sink<'_>) {
        let mut notices = Vec::new();
        let (onward, is_leaving) = self.take_ours(at, &mut notices, sink);
        for one in onward {
            match self.onward(one.from, &one.packet, now) {
                Some(to) => self.pass_on(TransitPacket { to, ..one }, now),
                None => self.dropped(Some(one.from), Reason::Misrouted, 1),
            }
        }
        for notice in &notices {
            self.on_notice(at, notice, now);
        }
        if is_leaving {
            self.on_leaving(at, now);
        }
    }

    /// Writes packets for this node to the device if their source belongs to the peer. Returns those for other
    /// destinations, and whether the peer leaves.
    fn take_ours(&mut self, at: usize, notices: &mut Vec<Notice>, sink: &mut Sink<'_>) -> (Vec<TransitPacket>, bool) {
        let mut onward = Vec::new();
        let mut is_leaving = false;
        if self.joining != Some(at) {
            self.flush(sink);
            self.joining = Some(at);
        }

        let Some(Some(link)) = self.links.get_mut(at) else {
            return (onward, false);
        };
        let Some(from) = link.peer else { return (onward, false) };
        let Some(neighbour) = self.neighbours[from].as_mut() else {
            return (onward, false);
        };

        let mut datagrams = link.connection.datagrams();
        while let Some(mut packet) = datagrams.recv() {
            if packet[..] == *LEAVING {
                is_leaving = true;
                continue;
            }
            if let [kind @ UNUSED..=DIAL_BACK, names @ ..] = &packet[..]
                && let Some(notice) = Notice::decode(*kind, names)
            {
                notices.push(notice);
                continue;
            }

            let length = packet.len();
            if length < 2 {
                neighbour.drops.count(Reason::Malformed);
                continue;
            }

            let kind = packet.get_u8();
            let permits = |ip: &Ip| match ip {
                ip if !neighbour.allows_source(ip.source) => Err(Reason::Spoofed),
                ip if self.own.get(ip.destination).is_none() => Err(Reason::Misrouted),
                _ => Ok(()),
            };
            match self.gro_buffer.push(kind, packet, permits, sink) {
                Ok(()) => neighbour.received.count(length - 1),
                Err((Reason::Misrouted, packet)) => {
                    neighbour.received.count(length - 1);
                    onward.push(TransitPacket {
                        from,
                        to: from,
                        kind,
                        packet,
                    });
                }
                Err((reason, _)) => neighbour.drops.count(reason),
            }
        }
        (onward, is_leaving)
    }
}
