//! A connection and its state in the mesh.
use super::{
    starting::StartingLists,
    transport::{DATAGRAM_BUFFER, PROTOCOL_2, PROTOCOL_3, speaks},
};
use quinn_proto::{Connection, ConnectionHandle, Datagram, VarInt};
use std::time::Instant;

/// Why a connection is closed. The reason is sent to the other end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CloseReason {
    /// One of the two nodes shuts down, or neither needs the connection.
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
    /// When the handshake began.
    pub began: Instant,
    /// When the handshake was completed.
    pub since: Option<Instant>,
    /// Since when this node knows that both ends have accepted the connection.
    pub confirmed: Option<Instant>,
    /// The number of received frames at the last [`PeerConnection::poll_heard`].
    frames: u64,
    /// It is closed once its datagrams are sent.
    closing: Option<CloseReason>,
    pub has_sent_leaving: bool,
    pub starting: StartingLists,
    /// The connection's entry in the mesh's timers.
    pub timer: Option<Instant>,
    /// It is queued to be served.
    pub waiting: bool,
}

impl PeerConnection {
    pub fn new(handle: ConnectionHandle, connection: Connection, dialled: Option<usize>, now: Instant) -> Self {
        PeerConnection {
            handle,
            connection,
            dialled,
            peer: None,
            began: now,
            since: None,
            confirmed: None,
            frames: 0,
            closing: None,
            has_sent_leaving: false,
            starting: StartingLists::default(),
            timer: None,
            waiting: false,
        }
    }

    pub fn knows_leaving(&self) -> bool {
        self.knows_notices() || speaks(&self.connection, PROTOCOL_2)
    }

    pub fn knows_notices(&self) -> bool {
        speaks(&self.connection, PROTOCOL_3)
    }

    pub fn is_open(&self) -> bool {
        self.closing.is_none() && !self.connection.is_closed()
    }

    /// Closes the connection after the datagrams that wait, which [`PeerConnection::close`] discards.
    pub fn close_when_sent(&mut self, now: Instant, reason: CloseReason) {
        self.closing = Some(reason);
        self.finish_closing(now);
    }

    /// Completes [`PeerConnection::close_when_sent`] if no datagram waits. Returns true if it did.
    pub fn finish_closing(&mut self, now: Instant) -> bool {
        let Some(reason) = self.closing else { return false };
        // quinn reserves the overhead of one datagram in an empty buffer.
        let is_sent = self.connection.datagrams().send_buffer_space() + size_of::<Datagram>() >= DATAGRAM_BUFFER;
        if is_sent {
            self.closing = None;
            self.close(now, reason);
        }
        is_sent
    }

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

    /// Returns true if the connection is confirmed, and authenticated packets have arrived since the last call.
    pub fn poll_heard(&mut self, now: Instant) -> bool {
        // quinn counts packets before it authenticates them, and frames afterwards.
        let received = self.connection.stats().frame_rx;
        // A server that refuses this node closes the connection instead of sending HANDSHAKE_DONE.
        if received.handshake_done > 0 && self.confirmed.is_none() {
            self.confirmed = Some(now);
        }
        let handshake = received.crypto + u64::from(received.handshake_done);
        let frames = handshake + received.acks + received.ping + received.datagram + received.connection_close;
        std::mem::replace(&mut self.frames, frames) != frames && self.confirmed.is_some()
    }
}
