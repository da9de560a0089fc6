//! Node ports and host ports at 127.0.0.1 and ::1: the data plane passes TCP connections on to the same port at the node's address
//! towards its pods, or to the host port's pod. Translating them in the kernel would need `route_localnet`, with
//! which pods could reach every socket on the node's loopback whenever another program has flushed the firewall.
use crate::{IngressAddresses, LocalPod, interfaces::Addresses};
use sampan_data_plane::tables::PortTarget;
use sampan_node_plugins::network::{Destination, Entry, EntryKey, Family, FrontendKey, Op, Protocol};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

pub struct LoopbackPorts {
    gateway: Addresses,
    /// The ports of the ingress, which opens them only with the first Ingress.
    reserved: Vec<u16>,
    /// Each with its address, and the one that connections are passed on to.
    node_ports: BTreeMap<FrontendKey, (SocketAddr, SocketAddr)>,
    /// The host ports by their addresses, each with the address in its pod.
    host_ports: BTreeMap<SocketAddr, SocketAddr>,
    has_changed: bool,
}

impl LoopbackPorts {
    /// Starts with the node ports among these entries.
    pub fn new<'a>(gateway: Addresses, ingress: &IngressAddresses, entries: impl Iterator<Item = &'a Entry>) -> Self {
        let mut ports = LoopbackPorts {
            gateway,
            reserved: ingress.ports().collect(),
            node_ports: BTreeMap::new(),
            host_ports: BTreeMap::new(),
            has_changed: true,
        };
        entries.for_each(|entry| ports.add(entry));
        ports
    }

    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = (SocketAddr, PortTarget)> {
        let of_pods = self.host_ports.iter().map(|(at, to)| (*at, *to));
        let all = self.node_ports.values().copied().chain(of_pods);
        all.map(|(at, to)| (at, PortTarget::Forward(to)))
    }

    /// Follows the operations of the plugins.
    pub fn apply(&mut self, ops: &[Op]) {
        for op in ops {
            match op {
                Op::Set(entry) => self.add(entry),
                Op::Remove(EntryKey::Frontend(key)) => self.has_changed |= self.node_ports.remove(key).is_some(),
                Op::Remove(_) => {}
            }
        }
    }

    /// Sets the pods whose host ports are open. If two pods request a port, the first gets it.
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
        self.has_changed |= self.host_ports != wanted;
        self.host_ports = wanted;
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
            self.has_changed |= self.node_ports.insert(key, (at, to)).is_none();
        }
    }
}
