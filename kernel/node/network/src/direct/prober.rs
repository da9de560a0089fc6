//! The thread that probes the direct paths, answers the probes of other nodes, and sets the routes of the paths that work.
//!
//! A probe is a UDP packet of full size between the two nodes' addresses towards pods. A raw socket hands it to the next hop,
//! whatever the routes say, so it meets what the packets of pods would meet. The answer takes the other node's current route.
use super::{
    paths::{Outcomes, Path},
    routes,
};
use crate::health::HealthReporter;
use rustix::net::{AddressFamily, SendFlags, SocketFlags, SocketType, ipproto, sendto, socket_with};
use sampan_netlink::Netlink;
use socket2::SockRef;
use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4, UdpSocket},
    ops::Bound,
    os::fd::OwnedFd,
    sync::mpsc::{Receiver, Sender, TryRecvError, channel},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// The UDP port of probes, at a node's address towards pods.
pub const PORT: u16 = 7445;

/// The interval of each path's probes, and the least time between any two. The paths take turns.
const INTERVAL: Duration = Duration::from_millis(500);
const MIN_PAUSE: Duration = Duration::from_millis(5);

/// The first byte of a message. A random number of eight bytes follows, which the answer repeats.
const PROBE: u8 = 1;
const REPLY: u8 = 2;
type Message = [u8; 9];

const IP_HEADER: u16 = 20;

/// The routes are removed when this is dropped.
pub struct Prober {
    paths: Option<Sender<Vec<Path>>>,
    thread: Option<JoinHandle<()>>,
    /// A packet to itself wakes the thread.
    socket: UdpSocket,
}

impl Prober {
    pub fn start(gateway: Ipv4Addr, health: HealthReporter) -> io::Result<Self> {
        let (socket, (paths, changes)) = (UdpSocket::bind((gateway, PORT))?, channel());
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let probing = Probing {
            raw: socket_with(AddressFamily::INET, SocketType::RAW, flags, Some(ipproto::RAW))?,
            socket: socket.try_clone()?,
            netlink: Netlink::open()?,
            peers: BTreeMap::new(),
            gateway,
            health,
        };
        let thread = thread::Builder::new().name("direct-routes".to_owned());
        Ok(Prober {
            paths: Some(paths),
            thread: Some(thread.spawn(move || probing.run(&changes))?),
            socket,
        })
    }

    pub fn set_paths(&self, paths: Vec<Path>) {
        let _ = self.paths.as_ref().map(|sender| sender.send(paths));
    }
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.paths = None;
        let _ = self.socket.local_addr().and_then(|own| self.socket.send_to(&[], own));
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

struct Peer {
    path: Path,
    outcomes: Outcomes,
    /// The number of the probe that has no answer yet.
    awaited: Option<[u8; 8]>,
    has_route: bool,
}

struct Probing {
    gateway: Ipv4Addr,
    socket: UdpSocket,
    raw: OwnedFd,
    netlink: Netlink,
    /// By their addresses towards pods.
    peers: BTreeMap<Ipv4Addr, Peer>,
    health: HealthReporter,
}

impl Probing {
    fn run(mut self, changes: &Receiver<Vec<Path>>) {
        let mut due = Instant::now();
        let mut last = Ipv4Addr::UNSPECIFIED;
        loop {
            match changes.try_recv() {
                Ok(paths) => self.set_paths(paths),
                Err(TryRecvError::Disconnected) => return self.set_paths(Vec::new()),
                Err(TryRecvError::Empty) if Instant::now() < due => self.receive(due),
                Err(TryRecvError::Empty) => {
                    let later = self.peers.range((Bound::Excluded(last), Bound::Unbounded));
                    last = later.chain(&self.peers).next().map_or(last, |(address, _)| *address);
                    self.probe(last);
                    let count = u32::try_from(self.peers.len()).unwrap_or(u32::MAX);
                    due = Instant::now() + (INTERVAL / count.max(1)).max(MIN_PAUSE);
                }
            }
        }
    }

    fn set_paths(&mut self, paths: Vec<Path>) {
        let mut wanted = BTreeMap::from_iter(paths.into_iter().map(|path| (path.gateway(), path)));
        self.peers.retain(|address, peer| {
            let stays = wanted.get(address) == Some(&peer.path);
            if stays {
                wanted.remove(address);
            } else {
                peer.outcomes = Outcomes::default();
                peer.route(&mut self.netlink, self.gateway);
            }
            stays
        });
        let new = |path| Peer {
            path,
            outcomes: Outcomes::default(),
            awaited: None,
            has_route: false,
        };
        self.peers
            .extend(wanted.into_iter().map(|(address, path)| (address, new(path))));
        self.report();
    }

    fn probe(&mut self, address: Ipv4Addr) {
        let Some(peer) = self.peers.get_mut(&address) else {
            return;
        };
        let number = rand::random();
        let is_lost = peer.awaited.replace(number).is_some();
        // A probe that cannot be sent counts as lost.
        let _ = send_probe(&self.raw, self.gateway, &peer.path, number);
        if is_lost {
            self.add_outcome(address, false);
        }
    }

    fn receive(&mut self, until: Instant) {
        let mut message = Message::default();
        let wait = until
            .saturating_duration_since(Instant::now())
            .max(Duration::from_millis(1));
        let received = self
            .socket
            .set_read_timeout(Some(wait))
            .and_then(|()| self.socket.recv_from(&mut message));
        let Ok((_, SocketAddr::V4(from))) = received else {
            return;
        };
        // Only a node that this one would probe itself gets an answer, so both must trust the link.
        let Some(peer) = self.peers.get_mut(from.ip()) else {
            return;
        };
        match message {
            [PROBE, ..] => {
                message[0] = REPLY;
                let _ = self.socket.send_to(&message, from);
            }
            [REPLY, number @ ..] if peer.awaited == Some(number) => {
                peer.awaited = None;
                self.add_outcome(*from.ip(), true);
            }
            _ => {}
        }
    }

    fn add_outcome(&mut self, address: Ipv4Addr, is_answered: bool) {
        let Some(peer) = self.peers.get_mut(&address) else {
            return;
        };
        let had_route = peer.has_route;
        peer.outcomes.add(is_answered);
        peer.route(&mut self.netlink, self.gateway);
        if peer.has_route != had_route {
            let way = if peer.has_route {
                "the link, without encryption"
            } else {
                "the overlay"
            };
            tracing::info!(node = peer.path.node, "packets to the pods of a node now take {way}");
            self.report();
        }
    }

    fn report(&self) {
        let direct = self.peers.values().filter(|peer| peer.has_route);
        self.health
            .set_direct_peers(direct.map(|peer| peer.path.node.clone()).collect());
    }
}

impl Peer {
    /// Sets the route after each probe, which also restores one that another program has removed.
    fn route(&mut self, netlink: &mut Netlink, source: Ipv4Addr) {
        let changed = match (self.outcomes.works, self.has_route) {
            (true, _) => routes::set(netlink, &self.path, source),
            (false, true) => routes::remove(netlink, &self.path, source),
            (false, false) => return,
        };
        // After a failure one of the two halves may exist.
        self.has_route = self.outcomes.works || changed.is_err();
        if let Err(error) = changed {
            tracing::warn!(node = self.path.node, %error, "cannot change a direct route");
        }
    }
}

/// Sends a probe by the interface that the path's route would use. Linux may prefer another that is in the same subnet.
fn send_probe(raw: &OwnedFd, source: Ipv4Addr, path: &Path, number: [u8; 8]) -> io::Result<()> {
    SockRef::from(raw).bind_device(Some(path.link.interface.as_bytes()))?;
    let packet = probe_packet(source, path, number);
    let next_hop = SocketAddrV4::new(path.next_hop, 0);
    sendto(raw, &packet, SendFlags::DONTROUTE, &next_hop)?;
    Ok(())
}

/// Returns an IPv4 packet that must not be fragmented. Linux adds the header's checksum, and UDP needs none.
fn probe_packet(source: Ipv4Addr, path: &Path, number: [u8; 8]) -> Vec<u8> {
    let length = u16::try_from(path.link.mtu).unwrap_or(u16::MAX).max(68);
    let port = PORT.to_be_bytes();
    let time_to_live = 64;
    let udp = 17;
    let mut packet = [
        &[0x45, 0][..],
        &length.to_be_bytes(),
        &[0, 0, 0x40, 0, time_to_live, udp, 0, 0],
        &source.octets(),
        &path.gateway().octets(),
        &port,
        &port,
        &(length - IP_HEADER).to_be_bytes(),
        &[0, 0, PROBE],
        &number,
    ]
    .concat();
    packet.resize(length.into(), 0);
    packet
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{direct::paths::Link, testing::in_namespace};

    fn ip(arguments: &str) -> String {
        let output = test_support::programs::command("ip")
            .args(arguments.split(' '))
            .output()
            .unwrap();
        assert!(output.status.success(), "ip {arguments}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn a_probe_leaves_by_the_link_of_its_route_even_if_linux_prefers_another() {
        if !test_support::programs::have(&["ip"]) {
            return;
        }
        in_namespace(|| {
            for (name, address, metric) in [("dead", "192.0.2.21", 600), ("preferred", "192.0.2.11", 100)] {
                ip(&format!("link add {name} type veth peer name {name}-end"));
                ip(&format!("addr add {address}/24 dev {name} metric {metric}"));
                ip(&format!("link set dev {name}-end up"));
                ip(&format!("link set dev {name} up"));
            }
            let link = Link {
                address: "192.0.2.21/24".parse().unwrap(),
                index: 0,
                interface: "dead".to_owned(),
                mtu: 1500,
            };
            let path = Path {
                node: "b".to_owned(),
                range: "10.42.2.0/24".parse().unwrap(),
                next_hop: [192, 0, 2, 12].into(),
                link,
            };

            let raw = socket_with(
                AddressFamily::INET,
                SocketType::RAW,
                SocketFlags::CLOEXEC,
                Some(ipproto::RAW),
            );
            send_probe(&raw.unwrap(), [10, 42, 1, 1].into(), &path, [0; 8]).unwrap();

            // Linux asks for the next hop on the link that it sends by.
            let asked = ip("-4 neighbour show");
            assert!(
                asked.contains("192.0.2.12 dev dead") && !asked.contains("preferred"),
                "{asked}"
            );
        });
    }
}
