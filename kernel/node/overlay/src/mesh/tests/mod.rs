//! Tests of the mesh with a simulated network and clock.
mod connecting;
mod demand;
mod forwarding;
mod reporting;
mod restarting;
mod starting;
mod swapping;

use super::*;
use crate::{
    packet::{Ip, OFFLOAD, Offload, Segments, finish, samples::Sample, set_length},
    status::{PeerStatus, Reason},
};
use bytes::Bytes;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair as Key,
};
use sampan_tls::{Credentials, KeyPair};
use std::{sync::Arc, time::Duration};

const LATENCY: Duration = Duration::from_millis(1);

struct Authority(Issuer<'static, Key>, String);

impl Authority {
    fn new() -> Self {
        let key = Key::generate().unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let pem = params.self_signed(&key).unwrap().pem();
        Authority(Issuer::new(params, key), pem)
    }

    fn issue(&self, host: &str, user: &str, group: &str) -> Arc<Credentials> {
        let key = Key::generate().unwrap();
        let mut params = CertificateParams::new(vec![host.to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, user);
        params.distinguished_name.push(DnType::OrganizationName, group);
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let own = KeyPair {
            cert_pem: params.signed_by(&key, &self.0).unwrap().pem(),
            key_pem: key.serialize_pem(),
        };
        Credentials::new(&self.1, &own).unwrap()
    }

    fn node(&self, name: &str) -> Arc<Credentials> {
        self.issue(name, &format!("system:node:{name}"), "system:nodes")
    }
}

struct Packet {
    due: Instant,
    from: SocketAddr,
    to: SocketAddr,
    bytes: Vec<u8>,
}

struct Host {
    mesh: Mesh,
    address: SocketAddr,
    /// Packets written to the device, without their offload headers.
    given: Vec<Vec<u8>>,
    credentials: Arc<Credentials>,
    /// The reports of silent peers, with their times.
    reports: Vec<(Instant, Vec<Peer>)>,
    /// The last report of starting pods.
    starting: Vec<IpAddr>,
}

/// Hosts `n1`, `n2`, … at 192.0.2.1, 192.0.2.2, …
struct Net {
    now: Instant,
    hosts: Vec<Host>,
    flying: Vec<Packet>,
    /// The longest UDP payload that arrives.
    longest: usize,
    /// The same for a single host.
    narrow: Option<(SocketAddr, usize)>,
    /// The first address gets nothing from the second before it has sent something there.
    behind_nat: Option<(SocketAddr, SocketAddr)>,
    /// Disconnected hosts.
    dead: Vec<usize>,
    /// Hosts whose process does not run. Their packets wait in their sockets.
    stopped: Vec<usize>,
}

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn address(number: usize) -> SocketAddr {
    SocketAddr::new([192, 0, 2, u8::try_from(number).unwrap()].into(), 7)
}

fn peer(number: usize) -> Peer {
    Peer {
        name: format!("n{number}"),
        address: address(number),
        ranges: vec![format!("10.42.{number}.0/24").parse().unwrap()],
    }
}

fn numbered(from: usize, to: usize, number: u32) -> Vec<u8> {
    let mut packet = Sample::udp(8).made();
    (packet[14], packet[18]) = (u8::try_from(from).unwrap(), u8::try_from(to).unwrap());
    packet[28..32].copy_from_slice(&number.to_be_bytes());
    let length = packet.len();
    set_length(&mut packet, 20, length);
    let ip = Ip::of(&packet).unwrap();
    finish(&mut packet, &ip);
    packet
}

fn mesh(number: usize, credentials: &Arc<Credentials>, ranges: &str) -> Mesh {
    mesh_with(number, Transport::new(credentials, 1472).unwrap(), ranges)
}

fn mesh_with(number: usize, transport: Transport, ranges: &str) -> Mesh {
    Mesh::new(MeshConfig {
        name: format!("n{number}"),
        ranges: vec![ranges.parse().unwrap()],
        transport,
        joins_udp: true,
        discovers_mtu: true,
        seed: [u8::try_from(number).unwrap(); 32],
    })
}

impl Net {
    fn new() -> Self {
        Net {
            now: Instant::now(),
            hosts: Vec::new(),
            flying: Vec::new(),
            longest: 1472,
            narrow: None,
            behind_nat: None,
            dead: Vec::new(),
            stopped: Vec::new(),
        }
    }

    /// Creates hosts of one authority that are each other's peers.
    fn of(count: usize) -> Self {
        let authority = Authority::new();
        let mut net = Net::new();
        for number in 1..=count {
            net.host(&authority.node(&format!("n{number}")), &format!("10.42.{number}.0/24"));
        }
        net.introduce();
        net
    }

    fn host(&mut self, credentials: &Arc<Credentials>, ranges: &str) {
        let number = self.hosts.len() + 1;
        self.hosts.push(Host {
            mesh: mesh(number, credentials, ranges),
            address: address(number),
            given: Vec::new(),
            credentials: credentials.clone(),
            reports: Vec::new(),
            starting: Vec::new(),
        });
    }

    fn introduce(&mut self) {
        let peers: Vec<Peer> = (1..=self.hosts.len()).map(peer).collect();
        for host in &mut self.hosts {
            host.mesh.set_peers(peers.clone(), self.now);
        }
    }

    /// Replaces a host's process with one that has all other hosts as its first peers.
    fn restart(&mut self, at: usize) {
        let peers = (1..=self.hosts.len()).map(peer).collect();
        let host = &mut self.hosts[at - 1];
        host.mesh = mesh(at, &host.credentials, &format!("10.42.{at}.0/24"));
        host.mesh.resume(peers, self.now);
        self.stopped.retain(|host| *host != at - 1);
    }

    /// Returns true unless the packet is for a host whose process does not run.
    fn is_read(&self, packet: &Packet) -> bool {
        self.stopped.iter().all(|host| self.hosts[*host].address != packet.to)
    }

    fn step(&mut self) {
        let (arriving, flying): (Vec<Packet>, Vec<Packet>) = std::mem::take(&mut self.flying)
            .into_iter()
            .partition(|packet| packet.due <= self.now && self.is_read(packet));
        self.flying = flying;
        for packet in arriving {
            self.behind_nat.take_if(|pair| *pair == (packet.from, packet.to));
            if self.behind_nat == Some((packet.to, packet.from)) {
                continue;
            }
            let to = self.hosts.iter().position(|host| host.address == packet.to);
            if let Some(to) = to.filter(|to| !self.dead.contains(to)) {
                let bytes = BytesMut::from(&packet.bytes[..]);
                self.hosts[to]
                    .mesh
                    .handle_datagram(self.now, packet.from, None, None, bytes);
            }
        }
        for (number, host) in self.hosts.iter_mut().enumerate() {
            if self.stopped.contains(&number) {
                continue;
            }
            let given = &mut host.given;
            let mut sink = |head: &[u8], parts: &[Bytes]| given.push([&head[OFFLOAD..], &parts.concat()].concat());
            host.mesh.deliver(self.now, &mut sink);
            host.mesh.flush(&mut sink);
            host.mesh.expire(self.now);
            host.reports
                .extend(host.mesh.poll_silent().map(|silent| (self.now, silent)));
            if let Some(starting) = host.mesh.poll_starting() {
                host.starting = starting;
            }
            let mut buffer = Vec::new();
            while let Some(transmit) = host.mesh.transmit(self.now, |_| 10, &mut buffer) {
                let bytes = &buffer[..transmit.size];
                let narrow = self
                    .narrow
                    .filter(|(at, _)| [host.address, transmit.destination].contains(at));
                let longest = narrow.map_or(self.longest, |(_, longest)| longest);
                for bytes in bytes.chunks(transmit.segment_size.unwrap_or(bytes.len())) {
                    if bytes.len() <= longest && !self.dead.contains(&number) {
                        self.flying.push(Packet {
                            due: self.now + LATENCY,
                            from: host.address,
                            to: transmit.destination,
                            bytes: bytes.to_vec(),
                        });
                    }
                }
            }
        }
        let running = (0..self.hosts.len()).filter(|host| !self.stopped.contains(host));
        let dues = running.filter_map(|host| self.hosts[host].mesh.due());
        let read = self.flying.iter().filter(|packet| self.is_read(packet));
        let next = dues.chain(read.map(|packet| packet.due)).min();
        self.now = next.unwrap_or(self.now).max(self.now + Duration::from_micros(100));
    }

    fn run_exactly(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
            self.now = self.now.min(end);
        }
    }

    /// Runs until the first event after this time.
    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.step();
        }
    }

    fn seconds(&mut self, seconds: u64) {
        self.run(Duration::from_secs(seconds));
    }

    /// Runs until the condition holds. Returns the elapsed time.
    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Duration {
        let begun = self.now;
        while !holds(self) {
            assert!(
                self.now - begun < Duration::from_secs(120),
                "it never came about: {what}"
            );
            self.step();
        }
        self.now - begun
    }

    fn status(&self, of: usize, at: usize) -> PeerStatus {
        let all = self.hosts[at - 1].mesh.status(self.now);
        all.into_iter().find(|peer| peer.name == format!("n{of}")).unwrap()
    }

    fn joined(&self, one: usize, other: usize) -> bool {
        self.status(one, other).connected.is_some() && self.status(other, one).connected.is_some()
    }

    fn open(&self, at: usize) -> usize {
        let links = self.hosts[at - 1].mesh.links.iter().flatten();
        links.filter(|link| !link.connection.is_closed()).count()
    }

    fn submit(&mut self, at: usize, offload: Offload, mut packet: Vec<u8>) {
        let host = &mut self.hosts[at - 1];
        let given = &mut host.given;
        let mut sink = |head: &[u8], parts: &[Bytes]| given.push([&head[OFFLOAD..], &parts.concat()].concat());
        host.mesh.submit(self.now, &offload, &mut packet, &mut sink);
    }

    /// Returns true if a packet from the first host arrives at the second.
    fn carries(&mut self) -> bool {
        let packet = Sample::udp(700).made();
        self.hosts[1].given.clear();
        self.submit(1, Offload::default(), packet.clone());
        self.run(Duration::from_millis(100));
        self.hosts[1].given.contains(&packet)
    }
}
