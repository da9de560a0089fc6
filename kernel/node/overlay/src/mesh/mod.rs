//! The mesh, without I/O: it takes packets and the time, and returns packets. Decides on connections, accepted sources,
//! routes and dialling.
mod dialling;
mod identity;
mod link;
mod peer;
mod planning;
mod traffic;
mod transit;
mod transport;

#[cfg(test)]
mod tests;

use crate::{
    packet::{GroBuffer, Sink},
    prefix_table::Table,
    status::{Connected, Drops, PeerStatus, Reason},
};
use bytes::BytesMut;
use ipnet::IpNet;
use link::{CloseReason, PeerConnection};
pub use peer::Peer;
use peer::PeerState;
use planning::PeerRoute;
use quinn_proto::{ConnectionHandle, DatagramEvent, EcnCodepoint, Endpoint, Event, Incoming, Transmit};
use rand::{SeedableRng, rngs::StdRng};
use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    net::{IpAddr, SocketAddr},
    time::Instant,
};
pub(crate) use transport::{OVERHEAD, Transport, payload};

/// With this many handshakes in progress, new clients must first prove their address (QUIC Retry).
const MAX_UNVALIDATED_HANDSHAKES: usize = 32;

/// An event with a due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    PeerConnection(usize),
    Peer(usize),
    /// The end of the time for which an old route remains valid.
    Grace,
}

pub(crate) struct Mesh {
    name: String,
    own: Table<()>,
    endpoint: Endpoint,
    asks: quinn_proto::ClientConfig,
    /// Connections by the numbers of their handles.
    links: Vec<Option<PeerConnection>>,
    neighbours: Vec<Option<PeerState>>,
    by_name: HashMap<String, usize>,
    routes: Table<PeerRoute>,
    timers: BTreeSet<(Instant, Timer)>,
    /// Connections that may have events or packets.
    waiting: VecDeque<usize>,
    /// Packets outside of connections.
    answers: VecDeque<(Transmit, Vec<u8>)>,
    handshakes: usize,
    gro_buffer: GroBuffer,
    /// The connection whose packets are in `gro_buffer`.
    joining: Option<usize>,
    arena: BytesMut,
    /// Dropped packets that belong to no neighbour.
    drops: Drops,
    /// Time of the last warning about a connection whose other end is not a peer.
    warned: Option<Instant>,
    /// Nodes that were refused lately because they are not peers, and since when.
    refused: HashMap<String, Instant>,
    random: StdRng,
}

/// Configuration of a mesh.
pub(crate) struct MeshConfig {
    pub name: String,
    pub ranges: Vec<IpNet>,
    pub transport: Transport,
    /// Whether Linux accepts segmented UDP from the device.
    pub joins_udp: bool,
    /// Whether packets are never fragmented on their path.
    pub discovers_mtu: bool,
    pub seed: [u8; 32],
}

impl Mesh {
    pub fn new(parts: MeshConfig) -> Self {
        let Transport {
            endpoint,
            answers,
            asks,
        } = parts.transport;
        let mut random = StdRng::from_seed(parts.seed);
        let seed = rand::Rng::random(&mut random);
        Mesh {
            name: parts.name,
            own: parts.ranges.into_iter().collect(),
            endpoint: Endpoint::new(endpoint, Some(answers), parts.discovers_mtu, Some(seed)),
            asks,
            links: Vec::new(),
            neighbours: Vec::new(),
            by_name: HashMap::new(),
            routes: Table::default(),
            timers: BTreeSet::new(),
            waiting: VecDeque::new(),
            answers: VecDeque::new(),
            handshakes: 0,
            gro_buffer: GroBuffer::new(parts.joins_udp),
            joining: None,
            arena: BytesMut::new(),
            drops: Drops::default(),
            warned: None,
            refused: HashMap::new(),
            random,
        }
    }

    /// Handles a UDP packet from the network.
    pub fn handle_datagram(
        &mut self,
        now: Instant,
        from: SocketAddr,
        to: Option<IpAddr>,
        ecn: Option<EcnCodepoint>,
        bytes: BytesMut,
    ) {
        let mut answer = Vec::new();
        match self.endpoint.handle(now, from, to, ecn, bytes, &mut answer) {
            Some(DatagramEvent::ConnectionEvent(handle, event)) => {
                if let Some(Some(link)) = self.links.get_mut(handle.0) {
                    link.connection.handle_event(event);
                    self.wait(handle.0);
                }
            }
            Some(DatagramEvent::NewConnection(incoming)) => self.admit_handshake(now, incoming),
            Some(DatagramEvent::Response(transmit)) => self.answers.push_back((transmit, answer)),
            None => {}
        }
    }

    fn admit_handshake(&mut self, now: Instant, incoming: Incoming) {
        let mut answer = Vec::new();
        if self.handshakes >= MAX_UNVALIDATED_HANDSHAKES && incoming.may_retry() {
            if let Ok(transmit) = self.endpoint.retry(incoming, &mut answer) {
                self.answers.push_back((transmit, answer));
            }
            return;
        }
        match self.endpoint.accept(incoming, now, &mut answer, None) {
            Ok((handle, connection)) => self.add(handle, connection, None),
            Err(refused) => {
                tracing::debug!(why = %refused.cause, "refused a handshake");
                self.answers.extend(refused.response.map(|transmit| (transmit, answer)));
            }
        }
    }

    fn add(&mut self, handle: ConnectionHandle, connection: quinn_proto::Connection, dialled: Option<usize>) {
        if self.links.len() <= handle.0 {
            self.links.resize_with(handle.0 + 1, || None);
        }
        self.handshakes += 1;
        self.links[handle.0] = Some(PeerConnection {
            handle,
            connection,
            dialled,
            peer: None,
            since: None,
            timer: None,
            waiting: false,
        });
        self.wait(handle.0);
    }

    /// Queues a connection to be served before the next sleep.
    fn wait(&mut self, link: usize) {
        if let Some(Some(found)) = self.links.get_mut(link)
            && !found.waiting
        {
            found.waiting = true;
            self.waiting.push_back(link);
        }
    }

    /// Handles the connections' events and writes their packets to the sink. Call it after a batch of
    /// [`Mesh::handle_datagram`]. After the last batch, before [`Mesh::transmit`], call [`Mesh::flush`], too.
    pub fn deliver(&mut self, now: Instant, sink: &mut Sink<'_>) {
        for at in 0..self.waiting.len() {
            let link = self.waiting[at];
            self.events(link, now);
            self.take(link, now, sink);
        }
    }

    /// Writes packets that waited for further segments.
    pub fn flush(&mut self, sink: &mut Sink<'_>) {
        self.gro_buffer.flush(sink);
        self.joining = None;
    }

    /// Handles the events of a connection.
    fn events(&mut self, at: usize, now: Instant) {
        while let Some(Some(link)) = self.links.get_mut(at)
            && let Some(event) = link.connection.poll()
        {
            match event {
                Event::Connected => self.on_handshake(at, now),
                Event::ConnectionLost { reason } => self.lost(at, &reason, now),
                _ => {}
            }
        }
    }

    /// Returns the next packets for the network, or None if there are none left. Writes at most `most(length)` packets
    /// of that length to `buffer`.
    pub fn transmit(&mut self, now: Instant, most: impl Fn(usize) -> usize, buffer: &mut Vec<u8>) -> Option<Transmit> {
        buffer.clear();
        if let Some((transmit, bytes)) = self.answers.pop_front() {
            buffer.extend_from_slice(&bytes);
            return Some(transmit);
        }
        while let Some(&at) = self.waiting.front() {
            if let Some(Some(link)) = self.links.get_mut(at) {
                let most = most(usize::from(link.connection.current_mtu()));
                if let Some(transmit) = link.connection.poll_transmit(now, most, buffer) {
                    // Each connection sends one call's worth of packets at a time.
                    self.waiting.rotate_left(1);
                    return Some(transmit);
                }
            }
            self.waiting.pop_front();
            self.settle(at, now);
        }
        None
    }

    /// Like [`Mesh::transmit`], while more packets are about to be submitted: returns only full calls of `most`
    /// packets.
    pub fn transmit_full(
        &mut self,
        now: Instant,
        most: impl Fn(usize) -> usize,
        buffer: &mut Vec<u8>,
    ) -> Option<Transmit> {
        buffer.clear();
        let links = &mut self.links;
        self.waiting.iter().find_map(|&at| {
            let link = links[at].as_mut()?;
            let most = most(usize::from(link.connection.current_mtu()));
            (link.waits_to_be_sent() >= most).then(|| link.connection.poll_transmit(now, most, buffer))?
        })
    }

    /// Sets the timer of a connection without pending packets, and exchanges its events with the endpoint.
    fn settle(&mut self, at: usize, now: Instant) {
        let Some(Some(link)) = self.links.get_mut(at) else {
            return;
        };
        link.waiting = false;
        let mut again = false;
        let mut over = false;
        while let Some(event) = link.connection.poll_endpoint_events() {
            over |= event.is_drained();
            if let Some(event) = self.endpoint.handle_event(link.handle, event) {
                link.connection.handle_event(event);
                again = true;
            }
        }
        let timer = link.connection.poll_timeout().filter(|_| !over);
        if link.timer != timer {
            if let Some(before) = link.timer {
                self.timers.remove(&(before, Timer::PeerConnection(at)));
            }
            self.timers
                .extend(timer.map(|timer| (timer, Timer::PeerConnection(at))));
            link.timer = timer;
        }
        self.events(at, now);
        if over {
            self.forget(at);
        } else if again {
            self.wait(at);
        }
    }

    fn forget(&mut self, at: usize) {
        if let Some(link) = self.links[at].take()
            && link.since.is_none()
        {
            self.handshakes -= 1;
        }
    }

    /// Returns the latest time for the next call of [`Mesh::expire`].
    pub fn due(&self) -> Option<Instant> {
        self.timers.first().map(|(due, _)| *due)
    }

    /// Handles all timers that are due.
    pub fn expire(&mut self, now: Instant) {
        while let Some(&(due, what)) = self.timers.first()
            && due <= now
        {
            self.timers.pop_first();
            match what {
                Timer::PeerConnection(at) => {
                    if let Some(Some(link)) = self.links.get_mut(at) {
                        link.timer = None;
                        link.connection.handle_timeout(now);
                        self.wait(at);
                    }
                }
                Timer::Peer(at) => self.check_peer(at, now),
                Timer::Grace => self.end_grace(now),
            }
        }
    }

    /// Closes all connections. The packets that are transmitted next are the last.
    pub fn leave(&mut self, now: Instant) {
        for at in 0..self.links.len() {
            if let Some(Some(link)) = self.links.get_mut(at) {
                link.close(now, CloseReason::Leaving);
                self.wait(at);
            }
        }
    }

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

    /// Returns the status of all peers. Neighbours that are kept only for old routes are left out.
    pub fn status(&self, now: Instant) -> Vec<PeerStatus> {
        let mut all: Vec<PeerStatus> = self
            .neighbours
            .iter()
            .flatten()
            .filter(|known| known.planned)
            .map(|known| self.status_of(known, now))
            .collect();
        all.sort_by(|one, other| one.name.cmp(&other.name));
        all
    }

    fn status_of(&self, known: &PeerState, now: Instant) -> PeerStatus {
        let link = known.link.and_then(|at| self.links[at].as_ref());
        let connected = link.map(|link| {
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
