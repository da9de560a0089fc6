//! A connection and its state in the mesh.
use super::transport::DATAGRAM_BUFFER;
use quinn_proto::{Connection, ConnectionHandle, VarInt};
use std::time::Instant;

/// Why a connection is closed. The reason is sent to the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CloseReason {
    /// This node shuts down.
    Leaving,
    /// Another connection to the peer replaces it.
    Superseded,
    /// The other end is not a peer.
    NotAPeer,
}

impl CloseReason {
    fn code(self) -> VarInt {
        VarInt::from_u32(match self {
            CloseReason::Leaving => 0,
            CloseReason::Superseded => 1,
            CloseReason::NotAPeer => 2,
        })
    }

    fn words(self) -> &'static [u8] {
        match self {
            CloseReason::Leaving => b"the node shuts down",
            CloseReason::Superseded => b"replaced by another connection",
            CloseReason::NotAPeer => b"not a peer of this node",
        }
    }
}

pub(super) struct PeerConnection {
    pub handle: ConnectionHandle,
    pub connection: Connection,
    /// The neighbour for which it was dialled.
    pub dialled: Option<usize>,
    /// The neighbour at the other end, identified by its certificate.
    pub peer: Option<usize>,
    /// When the handshake was completed.
    pub since: Option<Instant>,
    /// The connection's entry in the mesh's timers.
    pub timer: Option<Instant>,
    /// It is queued to be served.
    pub waiting: bool,
}

impl PeerConnection {
    pub fn close(&mut self, now: Instant, reason: CloseReason) {
        if !self.connection.is_closed() {
            let words = bytes::Bytes::from_static(reason.words());
            self.connection.close(now, reason.code(), words);
        }
    }

    /// Returns the number of full packets that wait to be sent.
    pub fn waits_to_be_sent(&mut self) -> usize {
        let datagrams = self.connection.datagrams();
        let longest = datagrams.max_size().unwrap_or_default();
        (DATAGRAM_BUFFER - datagrams.send_buffer_space()) / longest.max(1)
    }

    /// Returns the number of received packets.
    pub fn received_packets(&self) -> u64 {
        self.connection.stats().udp_rx.datagrams
    }
}
