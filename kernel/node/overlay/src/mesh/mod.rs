//! The mesh, without I/O: it takes packets and the time, and returns packets. Decides on connections, accepted sources,
//! routes and dialling.
mod demand;
mod dialling;
mod handover;
mod identity;
mod link;
mod liveness;
mod notices;
mod peer;
mod planning;
mod silence;
mod staging;
mod starting;
mod statistics;
mod traffic;
mod transit;
mod transport;

#[cfg(test)]
mod tests;

use crate::{
    packet::{GroBuffer, Sink},
    prefix_table::Table,
    status::Drops,
};
use bytes::BytesMut;
pub use demand::FULL_MESH_PEERS;
pub(crate) use handover::LEAVE_TIMEOUT;
use ipnet::IpNet;
use link::{CloseReason, PeerConnection};
pub use peer::Peer;
use peer::PeerState;
use planning::PeerRoute;
use quinn_proto::{DatagramEvent, EcnCodepoint, Endpoint, Event, Incoming, Transmit};
use rand::{SeedableRng, rngs::StdRng};
use sampan_tls::Credentials;
use silence::Reports;
use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Instant,
};
pub(crate) use transport::{OVERHEAD, Transport, payload};

/// With this many handshakes in progress, new clients must first prove their address (QUIC Retry).
const MAX_UNVALIDATED_HANDSHAKES: usize = 32;

/// An event with a due time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    PeerConnection(usize),
    Dial(usize),
    Liveness(usize),
    /// A neighbour for which packets wait should be connected by now.
    Demand(usize),
    Review,
    Sweep,
    /// The end of the lifetime of a neighbour's oldest staged packet.
    Staged(usize),
    /// The end of the time for which an old route remains valid.
    Grace,
    /// The next report of silent peers.
    Report,
    /// The end of the time for which a node that leaves waits for its peers.
    Leave,
}

pub(crate) struct Mesh {
    name: String,
    own: Table<()>,
    endpoint: Endpoint,
    asks: quinn_proto::ClientConfig,
    credentials: Arc<Credentials>,
    /// Connections by the numbers of their handles. Boxed, since the list never shrinks.
    links: Vec<Option<Box<PeerConnection>>>,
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
    /// Memory of the staged packets of all neighbours.
    staged_bytes: usize,
    reports: Reports,
    /// The addresses of this node's pods that are still starting.
    starting: Vec<IpAddr>,
    /// Since when the socket has not been empty.
    backlog_since: Option<Instant>,
    pub is_leaving: bool,
    /// When the mesh was started, until it has met a peer that knows no notices.
    resumed: Option<Instant>,
    /// None while all peers are standing ones.
    review_due: Option<Instant>,
    /// Too few standing peers pass notices on, so this node keeps each connection that it can make.
    lacks_relays: bool,
    sweep: demand::Sweep,
    /// The recent notices of each kind that is flooded.
    notices: [HashMap<notices::Notice, Instant>; 2],
    /// When this node last learned that it counts as silent.
    refuted: Option<Instant>,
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
            credentials,
        } = parts.transport;
        let mut random = StdRng::from_seed(parts.seed);
        let seed = rand::RngExt::random(&mut random);

        Mesh {
            name: parts.name,
            own: parts.ranges.into_iter().collect(),
            endpoint: Endpoint::new(endpoint, Some(answers), parts.discovers_mtu, Some(seed)),
            asks,
            credentials,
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
            staged_bytes: 0,
            reports: Reports::default(),
            starting: Vec::new(),
            backlog_since: None,
            is_leaving: false,
            resumed: None,
            review_due: None,
            lacks_relays: false,
            sweep: demand::Sweep::default(),
            notices: Default::default(),
            refuted: None,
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
        let has_short_header = bytes.first().is_some_and(|flags| flags & 0x80 == 0);
        match self.endpoint.handle(now, from, to, ecn, bytes, &mut answer) {
            Some(DatagramEvent::ConnectionEvent(handle, event)) => {
                if let Some(Some(link)) = self.links.get_mut(handle.0) {
                    link.connection.handle_event(event);
                    self.wait(handle.0);
                }
            }
            // The client sends it again, to the next process.
            Some(DatagramEvent::NewConnection(incoming)) if self.is_leaving => self.endpoint.ignore(incoming),
            Some(DatagramEvent::NewConnection(incoming)) => self.admit_handshake(now, incoming),
            Some(DatagramEvent::Response(transmit)) => {
                self.answers.push_back((transmit, answer));
                if has_short_header {
                    self.on_unknown_connection(from, now);
                }
            }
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
            Ok((handle, connection)) => self.add(PeerConnection::new(handle, connection, None, now)),
            Err(refused) => {
                tracing::debug!(why = %refused.cause, "refused a handshake");
                self.answers.extend(refused.response.map(|transmit| (transmit, answer)));
            }
        }
    }

    fn add(&mut self, link: PeerConnection) {
        let number = link.handle.0;
        if self.links.len() <= number {
            self.links.resize_with(number + 1, || None);
        }
        self.handshakes += 1;
        self.links[number] = Some(Box::new(link));
        self.wait(number);
    }

    /// Returns the neighbour to which packets are sent through this connection.
    fn user_of(&self, number: usize) -> Option<usize> {
        let at = self.links[number].as_ref()?.peer?;
        (self.neighbours[at].as_ref()?.link == Some(number)).then_some(at)
    }

    fn link_of(&self, known: &PeerState) -> Option<&PeerConnection> {
        self.links[known.link?].as_deref()
    }

    fn move_timer(&mut self, timer: Timer, from: Option<Instant>, to: Option<Instant>) {
        if from != to {
            if let Some(from) = from {
                self.timers.remove(&(from, timer));
            }
            self.timers.extend(to.map(|to| (to, timer)));
        }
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
            let used_by = self.user_of(link);
            self.events(link, now);
            self.take(link, now, sink);
            self.listen(link, used_by, now);
        }
        // Only now is it known which of a peer's connections remains.
        for at in 0..self.waiting.len() {
            let link = self.waiting[at];
            self.send_staged(link, now);
            if self.is_leaving {
                self.leave_link(link, now);
            }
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
                Event::Connected => {
                    link.starting.is_outdated = !self.starting.is_empty();
                    self.on_handshake(at, now);
                    self.resume_older_peers(at, now);
                    self.exchange_starting(at, now);
                }
                Event::Stream(_) => self.exchange_starting(at, now),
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
        let mut again = link.finish_closing(now);
        let mut over = false;
        while let Some(event) = link.connection.poll_endpoint_events() {
            over |= event.is_drained();
            if let Some(event) = self.endpoint.handle_event(link.handle, event) {
                link.connection.handle_event(event);
                again = true;
            }
        }
        let timer = link.connection.poll_timeout().filter(|_| !over);
        let before = std::mem::replace(&mut link.timer, timer);
        self.move_timer(Timer::PeerConnection(at), before, timer);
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

    /// Handles all timers that are due. Call it after the packets that have arrived: they may be the awaited ones.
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
                Timer::Dial(at) => self.dial_if_needed(at, now),
                Timer::Liveness(at) => self.check_liveness(at, now),
                Timer::Demand(at) => self.on_demand_due(at, now),
                Timer::Review => self.review(now),
                Timer::Sweep => self.continue_sweep(now),
                Timer::Staged(at) => self.expire_staged(at, now),
                Timer::Grace => self.end_grace(now),
                Timer::Report => self.on_report_due(),
                Timer::Leave => self.close_all(now),
            }
        }
    }
}
