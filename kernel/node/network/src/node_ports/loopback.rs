//! Node ports and host ports at 127.0.0.1 and ::1: the agent passes TCP connections on to the same port at the node's address
//! towards its pods, or to the host port's pod. Translating them in the kernel would need `route_localnet`, with
//! which pods could reach every socket on the node's loopback whenever another program has flushed the firewall.
use super::{Port, listen};
use crate::{IngressAddresses, LocalPod, health::HealthReporter, interfaces::Addresses};
use sampan_node_plugins::network::{Destination, Entry, EntryKey, Family, FrontendKey, Op, Protocol};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};
use tokio::{io::copy_bidirectional, net::TcpStream, runtime::Handle};

pub struct LoopbackPorts {
    runtime: Handle,
    health: HealthReporter,
    gateway: Addresses,
    /// The ports of the ingress, which opens them only with the first Ingress.
    reserved: Vec<u16>,
    open: BTreeMap<FrontendKey, Port>,
    /// The host ports by their addresses, each with the address in its pod.
    host_ports: BTreeMap<SocketAddr, (SocketAddr, Port)>,
}

impl LoopbackPorts {
    /// Opens the node ports among these entries. Must be called within a tokio runtime.
    pub fn new<'a>(
        gateway: Addresses,
        ingress: &IngressAddresses,
        entries: impl Iterator<Item = &'a Entry>,
        health: &HealthReporter,
    ) -> Self {
        let mut ports = LoopbackPorts {
            runtime: Handle::current(),
            health: health.clone(),
            gateway,
            reserved: ingress.ports().collect(),
            open: BTreeMap::new(),
            host_ports: BTreeMap::new(),
        };
        entries.for_each(|entry| ports.add(entry));
        ports
    }

    /// Follows the operations of the plugins.
    pub fn apply(&mut self, ops: &[Op]) {
        for op in ops {
            match op {
                Op::Set(entry) => self.add(entry),
                Op::Remove(EntryKey::Frontend(key)) => drop(self.open.remove(key)),
                Op::Remove(_) => {}
            }
        }
    }

    /// Opens the host ports of these pods, and closes all others. If two pods request a port, the first gets it.
    pub fn set_host_ports<'a>(&mut self, pods: impl Iterator<Item = &'a LocalPod>) {
        let mut wanted = BTreeMap::new();
        for (pod, port) in pods.flat_map(|pod| pod.host_ports.iter().map(move |port| (pod, port))) {
            if port.protocol != Protocol::Tcp || self.reserved.contains(&port.number) {
                continue;
            }
            for own in pod.addresses.iter() {
                let at = port.address.unwrap_or(match own {
                    IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                    IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
                });
                if at.is_loopback() && at.is_ipv4() == own.is_ipv4() {
                    let to = SocketAddr::new(own, port.target);
                    wanted.entry(SocketAddr::new(at, port.number)).or_insert(to);
                }
            }
        }
        self.host_ports.retain(|at, (to, _)| wanted.get(at) == Some(&*to));
        for (at, to) in wanted {
            let open = || {
                (
                    to,
                    listen(&self.runtime, &self.health, at, move |client| pass_on(client, to)),
                )
            };
            self.host_ports.entry(at).or_insert_with(open);
        }
    }

    fn add(&mut self, entry: &Entry) {
        let Entry::Frontend(frontend) = entry else { return };
        let key = frontend.key;
        let (loopback, gateway): (IpAddr, IpAddr) = match (key.destination, self.gateway.v6) {
            (Destination::Node(Family::V4), _) => (Ipv4Addr::LOCALHOST.into(), self.gateway.v4.into()),
            (Destination::Node(Family::V6), Some(gateway)) => (Ipv6Addr::LOCALHOST.into(), gateway.into()),
            _ => return,
        };
        if key.protocol == Protocol::Tcp && !self.reserved.contains(&key.port) {
            let [at, to] = [loopback, gateway].map(|address| SocketAddr::new(address, key.port));
            let open = || listen(&self.runtime, &self.health, at, move |client| pass_on(client, to));
            self.open.entry(key).or_insert_with(open);
        }
    }
}

async fn pass_on(mut client: TcpStream, to: SocketAddr) -> io::Result<()> {
    let mut backend = TcpStream::connect(to).await?;
    client.set_nodelay(true)?;
    backend.set_nodelay(true)?;
    copy_bidirectional(&mut client, &mut backend).await.map(drop)
}
