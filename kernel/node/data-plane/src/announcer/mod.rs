//! Answers ARP and neighbour discovery for the addresses of load balancers, so that their packets come to this node. No
//! interface has these addresses: the datapath translates them. The nodes of a link hold an `election` for each.
mod election;
mod frames;
mod socket;

pub use socket::open_socket;

use crate::{
    Changes, Event,
    reporter::Reporter,
    tables::{AgentHeartbeat, Announcement, Announcements, LinkSockets, Mac},
};
use election::{CLAIM_INTERVAL, Candidate, TICK};
use frames::{CLAIMS, MAX_CLAIMS, Message};
use parking_lot::Mutex;
use sampan_tasks::supervision::spawn_loop;
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv6Addr},
    os::fd::OwnedFd,
    sync::Arc,
    time::Duration,
};
use tokio::io::{Interest, unix::AsyncFd};
use tokio_util::task::AbortOnDropHandle;

const MAX_FRAME: usize = 1514;

/// Returns the EtherTypes of the sockets that an address needs on its interface.
pub fn ether_types(address: IpAddr) -> [u16; 2] {
    [CLAIMS, frames::ether_type(address)]
}

struct Address {
    row: Announcement,
    candidate: Candidate,
    _membership: Option<OwnedFd>,
}

#[derive(Default)]
struct State {
    addresses: BTreeMap<IpAddr, Address>,
    sockets: Sockets,
    ticks: u32,
    without_agent: Duration,
    /// The overlay hears none of its peers.
    is_isolated: bool,
}

/// By interface and EtherType.
type Sockets = BTreeMap<(u32, u16), Arc<OwnedFd>>;

pub(crate) struct Announcer {
    state: Arc<Mutex<State>>,
    reporter: Reporter,
    /// False while another worker may use the sockets.
    is_active: bool,
    tasks: Vec<AbortOnDropHandle<()>>,
}

impl Announcer {
    pub fn new(reporter: &Reporter) -> Self {
        Announcer {
            state: Arc::default(),
            reporter: reporter.clone(),
            is_active: false,
            tasks: Vec::new(),
        }
    }

    pub fn apply(&mut self, changes: &Changes) {
        let mut state = self.state.lock();
        if changes.values::<AgentHeartbeat>().next().is_some() {
            state.without_agent = Duration::ZERO;
        }
        for (address, row) in changes.values::<Announcements>() {
            let known = state.addresses.remove(&address);
            let Some(row) = row else { continue };
            let known = known.filter(|known| (known.row.interface, known.row.mac) == (row.interface, row.mac));
            let next = known.map_or_else(|| Address::new(address, row), |known| Address { row, ..known });
            state.addresses.insert(address, next);
        }
        let sockets = changes.of::<LinkSockets>();
        if sockets.is_empty() {
            return;
        }
        for (key, entry) in sockets {
            state.sockets.remove(&key);
            state
                .sockets
                .extend(entry.and_then(|entry| Some((key, entry.descriptor?))));
        }
        drop(state);
        self.restart();
    }

    pub fn set_isolated(&self, is_isolated: bool) {
        self.state.lock().is_isolated = is_isolated;
    }

    pub fn proceed(&mut self) {
        self.is_active = true;
        self.restart();
    }

    pub fn retire(&mut self) {
        (self.state, self.tasks) = Default::default();
    }

    fn restart(&mut self) {
        self.tasks.clear();
        let sockets = self.state.lock().sockets.clone();
        if !self.is_active || sockets.is_empty() {
            return;
        }
        let mut tasks = vec![spawn_loop(keep_ticking(self.state.clone(), self.reporter.clone()))];
        for ((interface, _), socket) in sockets {
            match socket::register(&socket) {
                Ok(socket) => tasks.push(spawn_loop(keep_receiving(self.state.clone(), interface, socket))),
                Err(error) => sampan_tasks::supervision::fail(format!("cannot read a packet socket: {error}")),
            }
        }
        self.tasks.extend(tasks.into_iter().map(AbortOnDropHandle::new));
    }
}

impl Address {
    fn new(address: IpAddr, row: Announcement) -> Self {
        let membership = match address {
            IpAddr::V4(_) => Ok(None),
            IpAddr::V6(address) => join(frames::solicited_node(address), row.interface).map(Some),
        };
        let warn =
            |error: &io::Error| tracing::warn!(%address, %error, "cannot join the multicast group of an address");
        Address {
            row,
            candidate: Candidate::new(address, row.mac),
            _membership: membership.inspect_err(warn).unwrap_or_default(),
        }
    }
}

/// Makes the interface and the link's switches pass a multicast group while the socket is open.
fn join(group: Ipv6Addr, interface: u32) -> io::Result<OwnedFd> {
    use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with, sockopt};
    let socket = socket_with(AddressFamily::INET6, SocketType::DGRAM, SocketFlags::CLOEXEC, None)?;
    sockopt::set_ipv6_add_membership(&socket, &group, interface)?;
    Ok(socket)
}

async fn keep_ticking(state: Arc<Mutex<State>>, reporter: Reporter) {
    loop {
        let won = state.lock().tick();
        for address in won {
            tracing::info!(%address, "this node announces the address");
            reporter.event(Event::Announced(address));
        }
        tokio::time::sleep(TICK).await;
    }
}

async fn keep_receiving(state: Arc<Mutex<State>>, interface: u32, socket: AsyncFd<OwnedFd>) {
    let mut frame = [0; MAX_FRAME];
    loop {
        let read = |socket: &OwnedFd| Ok(rustix::io::read(socket, &mut frame[..])?);
        match socket.async_io(Interest::READABLE, read).await {
            Ok(length) => state.lock().receive(interface, &frame[..length]),
            // The interface is down, and the socket works again when it is up.
            Err(_) => tokio::time::sleep(TICK).await,
        }
    }
}

impl State {
    /// Returns the addresses that this node has won.
    fn tick(&mut self) -> Vec<IpAddr> {
        self.ticks = (self.ticks + 1) % CLAIM_INTERVAL;
        self.without_agent += TICK;
        let mut claims = BTreeMap::<_, Vec<_>>::new();
        let mut won = Vec::new();
        for (&address, Address { row, candidate, .. }) in &mut self.addresses {
            let has_agent = self.without_agent < row.fitness.agent_timeout;
            let lesser = [!self.is_isolated, has_agent, row.fitness.is_schedulable].into_iter();
            let priority = lesser.fold(row.fitness.endpoints as u8, |priority, bit| {
                priority * 2 + u8::from(bit)
            });
            let held = candidate.holds();
            let outgoing = candidate.tick(priority, self.ticks == 0);
            won.extend((candidate.holds() && !held).then_some(address));
            claims
                .entry((row.interface, row.mac))
                .or_default()
                .extend(outgoing.claim);
            if outgoing.announces {
                answer(&self.sockets, address, row, None);
            }
        }
        for ((interface, mac), claims) in claims {
            for some in claims.chunks(MAX_CLAIMS) {
                send(&self.sockets, (interface, CLAIMS), &frames::claims(mac, some));
            }
        }
        won
    }

    fn receive(&mut self, interface: u32, frame: &[u8]) {
        let Some((from, message)) = frames::parse(frame) else {
            return;
        };
        // Access points and some bridges return a broadcast to its sender.
        let concerns = |known: &Address| known.row.interface == interface && known.row.mac != from;
        match message {
            Message::Question { sender, target } => {
                if let Some(known) = self
                    .addresses
                    .get(&target)
                    .filter(|known| concerns(known) && known.candidate.holds())
                {
                    answer(&self.sockets, target, &known.row, Some((from, sender)));
                }
            }
            Message::Claims(claims) => {
                for claim in claims {
                    if let Some(known) = self.addresses.get_mut(&claim.address).filter(|known| concerns(known)) {
                        known.candidate.hear(from, claim);
                    }
                }
            }
        }
    }
}

fn answer(sockets: &Sockets, address: IpAddr, row: &Announcement, to: Option<(Mac, IpAddr)>) {
    for frame in frames::answers(row.mac, address, to) {
        send(sockets, (row.interface, frames::ether_type(address)), &frame);
    }
}

/// A frame that cannot be sent counts as lost: questions, claims and announcements are all repeated.
fn send(sockets: &Sockets, key: (u32, u16), frame: &[u8]) {
    if let Some(Err(error)) = sockets.get(&key).map(|socket| rustix::io::write(socket, frame)) {
        tracing::debug!(interface = key.0, %error, "cannot send a frame");
    }
}
