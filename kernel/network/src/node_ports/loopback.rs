//! Node ports at 127.0.0.1 and ::1: the agent passes TCP connections on to the same port at the node's address towards
//! its pods. Translating them in the kernel would need `route_localnet`, with which pods could reach every socket on the
//! node's loopback whenever another program has flushed the firewall.
use super::{Port, listen};
use crate::{IngressAddresses, interfaces::Addresses};
use sampan_sandbox::network::{Destination, Entry, EntryKey, Family, FrontendKey, Op, Protocol};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};
use tokio::{io::copy_bidirectional, net::TcpStream, runtime::Handle};

pub struct LoopbackPorts {
    runtime: Handle,
    gateway: Addresses,
    /// The ports of the ingress, which opens them only with the first Ingress.
    reserved: Vec<u16>,
    open: BTreeMap<FrontendKey, Port>,
}

impl LoopbackPorts {
    /// Opens the node ports among these entries. Must be called within a tokio runtime.
    pub fn new<'a>(gateway: Addresses, ingress: &IngressAddresses, entries: impl Iterator<Item = &'a Entry>) -> Self {
        let mut ports = LoopbackPorts {
            runtime: Handle::current(),
            gateway,
            reserved: ingress
                .http
                .iter()
                .chain(&ingress.https)
                .map(SocketAddr::port)
                .collect(),
            open: BTreeMap::new(),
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
            let open = || listen(&self.runtime, at, move |client| pass_on(client, to));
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
