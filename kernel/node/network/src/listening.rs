//! Sockets that the cluster itself listens on, on this machine and on others. The datapath never redirects connections
//! to them, whatever Services and pods request. The Node object lists this node's ports, so that load balancers get
//! others.
use crate::datapath::Listener;
use sampan_node_plugins::network::Protocol;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, SocketAddr},
};
use tokio::{net::TcpListener, sync::watch};

/// Binds an IPv4 address that the machine gets only when the network of its pods is set up.
///
/// # Errors
/// If the port is taken there.
pub fn bind_early(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::from_std(sampan_data_plane::sockets::bind_early(address, Protocol::Tcp)?.into())
}

/// A component that listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListenerOwner {
    Api,
    Agent,
    Overlay,
    Ingress,
    Dns,
    Metrics,
    /// The servers of the cluster.
    Servers,
}

impl ListenerOwner {
    /// Returns the name for the Node object and for events. None: the component is on another machine, or serves only
    /// this machine and its pods.
    fn name(self) -> Option<&'static str> {
        match self {
            ListenerOwner::Api => Some("API"),
            ListenerOwner::Agent => Some("agent"),
            ListenerOwner::Overlay => Some("overlay"),
            ListenerOwner::Ingress => Some("ingress"),
            ListenerOwner::Dns | ListenerOwner::Metrics | ListenerOwner::Servers => None,
        }
    }
}

pub type ListenersByOwner = BTreeMap<ListenerOwner, BTreeSet<Listener>>;

/// The sockets of all components. Copies share the list.
#[derive(Clone, Debug, Default)]
pub struct Listening(watch::Sender<ListenersByOwner>);

impl Listening {
    /// Sets all sockets of a component.
    pub fn set(&self, part: ListenerOwner, at: impl IntoIterator<Item = Listener>) {
        let at: BTreeSet<Listener> = at.into_iter().collect();
        self.0.send_if_modified(|parts| {
            let differs = parts.get(&part) != Some(&at);
            parts.insert(part, at);
            differs
        });
    }

    /// Returns a receiver that is notified of each change.
    pub fn changes(&self) -> watch::Receiver<ListenersByOwner> {
        self.0.subscribe()
    }

    /// Records that the machine's address has changed, and that the node's components listen on the new one.
    pub fn moved(&self, from: IpAddr, to: IpAddr) {
        self.0.send_modify(|parts| {
            for part in [ListenerOwner::Agent, ListenerOwner::Overlay, ListenerOwner::Ingress] {
                let Some(at) = parts.get_mut(&part) else { continue };
                let moved = |(at, protocol): &Listener| {
                    if at.ip() == from {
                        (SocketAddr::new(to, at.port()), *protocol)
                    } else {
                        (*at, *protocol)
                    }
                };
                *at = at.iter().map(moved).collect();
            }
        });
    }

    /// Returns the node's ports for the Node object.
    pub fn ports(&self) -> Value {
        ports(&self.0.borrow())
    }

    /// Returns once the node's ports differ from these.
    pub async fn others_than(&self, known: &Value) {
        // The sender lives as long as `self`, so this cannot fail.
        let _ = self.0.subscribe().wait_for(|parts| ports(parts) != *known).await;
    }

    /// Returns the name of the component that uses a port of the node: at an address, or, if there is none, at any
    /// address but the loopback.
    pub fn part_at(&self, address: Option<IpAddr>, port: u16, protocol: Protocol) -> Option<&'static str> {
        let is_there = |(at, of): &Listener| {
            let ip = at.ip();
            let is_at = address.map_or(!ip.is_loopback(), |address| ip == address || ip.is_unspecified());
            at.port() == port && *of == protocol && is_at
        };
        let parts = self.0.borrow();
        let mut there = parts.iter().filter(|(_, at)| at.iter().any(is_there));
        there.find_map(|(part, _)| part.name())
    }
}

fn ports(parts: &ListenersByOwner) -> Value {
    let named = parts.iter().filter_map(|(part, at)| Some((part.name()?, at)));
    let each = named.flat_map(|(name, at)| at.iter().map(move |(at, protocol)| (name, at.port(), word(*protocol))));
    // A component that listens in both families lists its port once.
    let each: BTreeSet<_> = each.collect();
    let one = |(name, port, protocol)| json!({"name": name, "port": port, "protocol": protocol});
    each.into_iter().map(one).collect()
}

/// Returns the name in Kubernetes objects.
pub fn word(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "TCP",
        Protocol::Udp => "UDP",
        Protocol::Sctp => "SCTP",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_says_its_own_ports_wherever_it_is() {
        let at = |text: &str| (text.parse().unwrap(), Protocol::Tcp);
        let listening = Listening::default();
        listening.set(ListenerOwner::Api, [at("0.0.0.0:7443")]);
        listening.set(ListenerOwner::Ingress, [at("192.0.2.1:80"), at("[2001:db8::1]:80")]);
        listening.set(ListenerOwner::Metrics, [at("127.0.0.1:9444")]);
        listening.set(ListenerOwner::Servers, [at("192.0.2.7:7443")]);
        let ports = json!([{"name": "API", "port": 7443, "protocol": "TCP"}, {"name": "ingress", "port": 80, "protocol": "TCP"}]);
        assert_eq!(listening.ports(), ports);
        let [old, new] = ["192.0.2.1", "192.0.2.2"].map(|text| text.parse().unwrap());
        let ingress = |address| listening.part_at(Some(address), 80, Protocol::Tcp);
        assert_eq!((ingress(old), ingress(new)), (Some("ingress"), None));
        listening.moved(old, new);
        assert_eq!((ingress(old), ingress(new)), (None, Some("ingress")));
        assert_eq!(listening.ports(), ports);
        let anywhere = |port, protocol| listening.part_at(None, port, protocol);
        assert_eq!(anywhere(7443, Protocol::Tcp), Some("API"));
        assert_eq!(
            (anywhere(7443, Protocol::Udp), anywhere(9444, Protocol::Tcp)),
            (None, None)
        );
        listening.set(ListenerOwner::Ingress, []);
        assert_eq!(listening.ports().as_array().unwrap().len(), 1);
    }
}
