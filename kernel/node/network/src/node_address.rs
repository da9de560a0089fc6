//! The node's address in the network between machines. If it changes, the overlay, the Node object and the listeners
//! use the new one.
use crate::{
    interfaces,
    listening::{ListenerOwner, Listening},
};
use sampan_client::{ControlPlane, Servers};
use sampan_node_plugins::network::Protocol;
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    time::Duration,
};
use tokio::{net::lookup_host, sync::watch, task::JoinSet};

/// Interval at which the machine's address is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Timeout of the lookup of the servers' names. The next check tries again.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// The node's address; copies share it.
#[derive(Clone, Debug)]
pub struct NodeAddress {
    address: watch::Sender<IpAddr>,
    /// True if the node follows changes of the machine's address. It does not if the machine does not have the node's
    /// address itself, as behind NAT.
    follows: bool,
    /// The cluster is dual-stack, and the node has root: it has an address of each family, if the machine does.
    is_dual: bool,
    /// An IPv4 address, and the IPv6 address that belongs to it.
    beside: watch::Sender<Option<(IpAddr, IpAddr)>>,
    pub listening: Listening,
}

impl NodeAddress {
    /// `address` is the one that others use, and `listens` the one that the node listens on. `is_dual` requests an
    /// address of each family. `api` has the sockets of the API server, if this machine has one.
    pub fn new(address: IpAddr, listens: IpAddr, is_dual: bool, api: impl IntoIterator<Item = SocketAddr>) -> Self {
        let listening = Listening::default();
        listening.set(ListenerOwner::Api, api.into_iter().map(|at| (at, Protocol::Tcp)));
        NodeAddress {
            listening,
            address: watch::Sender::new(address),
            is_dual,
            beside: watch::Sender::default(),
            follows: listens == address && !address.is_loopback() && is_local(address),
        }
    }

    pub fn now(&self) -> IpAddr {
        *self.address.borrow()
    }

    /// Returns all addresses at which others reach the node, the primary one first.
    pub fn all(&self) -> Vec<IpAddr> {
        let now = self.now();
        if !self.is_dual {
            return vec![now];
        }
        if self.beside.borrow().is_none_or(|(of, _)| of != now) {
            self.find_beside();
        }
        let beside = self.beside.borrow().map(|(_, beside)| beside);
        [now].into_iter().chain(beside).collect()
    }

    fn find_beside(&self) {
        let now = self.now();
        let found = interfaces::beside(now).map(|beside| (now, beside));
        self.beside
            .send_if_modified(|known| std::mem::replace(known, found) != found);
    }

    /// Looks for the address of the second family if the machine has lost it, as when a provider changes the prefix.
    fn check_beside(&self) {
        let known = *self.beside.borrow();
        if self.is_dual && known.is_none_or(|(_, beside)| !is_local(beside)) {
            self.find_beside();
        }
    }

    /// Completes after the next change of the address of the second family from now on.
    pub fn beside_changed(&self) -> impl Future<Output = ()> + use<> {
        let mut changes = self.beside.subscribe();
        async move { changes.changed().await.unwrap_or_default() }
    }

    /// Returns all addresses as text.
    pub fn texts(&self) -> Vec<String> {
        self.all().iter().map(IpAddr::to_string).collect()
    }

    /// Returns a receiver that is notified of each change.
    pub fn changes(&self) -> watch::Receiver<IpAddr> {
        self.address.subscribe()
    }

    /// Checks the address forever. If the machine loses it, the node uses the address of the route to the control
    /// plane.
    pub async fn follow(self, plane: ControlPlane) {
        if !self.follows && !self.is_dual {
            return;
        }
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.check_beside();
            let before = self.now();
            if !self.follows || is_local(before) {
                continue;
            }
            let found = address_toward_servers(plane.servers(), before).await;
            // The address may have come back during a lookup.
            let Some(address) = found.filter(|_| !is_local(before)) else {
                continue;
            };
            tracing::warn!(%before, %address, "the machine's address has changed: the node uses the new one");
            // Requests from the previous address get no response.
            plane.disconnect();
            self.listening.moved(before, address);
            self.address.send_replace(address);
        }
    }
}

/// Returns whether this machine has an address.
fn is_local(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

/// Returns this machine's address toward the servers, of the family of `before`. Names come last, since the name server may
/// be unreachable after a change of the network.
async fn address_toward_servers(servers: &Servers, before: IpAddr) -> Option<IpAddr> {
    let mut known = Vec::new();
    let mut names = Vec::new();
    for server in servers.all() {
        match server.parse::<SocketAddr>() {
            Ok(address) => known.push(address),
            Err(_) => names.push(server),
        }
    }
    known.extend(servers.last_reached());
    if let Some(address) = address_toward_any(&known, before) {
        return Some(address);
    }
    let mut lookups = JoinSet::new();
    for name in names {
        lookups.spawn(resolve(name));
    }
    while let Some(resolved) = lookups.join_next().await {
        if let Some(address) = address_toward_any(&resolved.unwrap_or_default(), before) {
            return Some(address);
        }
    }
    None
}

/// Returns the addresses of `HOST:PORT`, or none if the lookup fails. It runs on a thread for blocking work.
async fn resolve(server: String) -> Vec<SocketAddr> {
    match tokio::time::timeout(LOOKUP_TIMEOUT, lookup_host(server)).await {
        Ok(Ok(found)) => found.collect(),
        _ => Vec::new(),
    }
}

/// Returns an address of the family of `before`, which the node's sockets have. If the routes to the servers are all of the
/// other family, it is the address of their interface.
fn address_toward_any(servers: &[SocketAddr], before: IpAddr) -> Option<IpAddr> {
    let sources: Vec<IpAddr> = servers
        .iter()
        .filter_map(|server| local_address_toward(*server).ok())
        .filter(|source| !source.is_loopback() && !source.is_unspecified())
        .collect();
    let same = sources.iter().find(|source| source.is_ipv4() == before.is_ipv4());
    same.copied()
        .or_else(|| sources.iter().copied().find_map(interfaces::beside))
}

/// Returns this machine's address on the route to a server. Connecting a UDP socket looks up the route and sends nothing.
///
/// # Errors
/// If there is no route.
pub fn local_address_toward(server: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    Ok(socket.local_addr()?.ip().to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::in_namespace;
    use futures::FutureExt;

    fn ip(line: &str) {
        let status = test_support::programs::command("ip").args(line.split(' ')).status();
        assert!(status.unwrap().success(), "ip {line}");
    }

    #[test]
    fn the_second_address_follows_a_new_prefix() {
        if !test_support::programs::have(&["ip"]) {
            return;
        }
        if let Err(error) = interfaces::has_ipv6() {
            test_support::skip!("{error}");
            return;
        }
        in_namespace(|| {
            ip("link add eth0 type veth peer name other");
            for interface in ["lo", "eth0", "other"] {
                ip(&format!("link set {interface} up"));
            }
            ip("addr add 192.0.2.2/24 dev eth0");
            ip("addr add 2001:db8:1::2/64 dev eth0 nodad");
            let own = IpAddr::from([192, 0, 2, 2]);
            let address = NodeAddress::new(own, own, true, []);
            assert_eq!(address.texts(), ["192.0.2.2", "2001:db8:1::2"]);
            let mut changed = Box::pin(address.beside_changed());
            ip("addr add 2001:db8:2::2/64 dev eth0 nodad");
            address.check_beside();
            assert_eq!(changed.as_mut().now_or_never(), None, "the old address still works");
            ip("addr del 2001:db8:1::2/64 dev eth0");
            address.check_beside();
            assert_eq!(changed.now_or_never(), Some(()));
            assert_eq!(address.texts(), ["192.0.2.2", "2001:db8:2::2"]);
        });
    }

    #[test]
    fn the_new_address_is_found_however_the_servers_are_known() {
        if !test_support::programs::have(&["ip"]) {
            return;
        }
        in_namespace(|| {
            ip("link add eth0 type veth peer name other");
            for interface in ["lo", "eth0", "other"] {
                ip(&format!("link set {interface} up"));
            }
            ip("addr add 192.0.2.12/24 dev eth0");
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().unwrap();
            let (before, now) = (IpAddr::from([192, 0, 2, 2]), IpAddr::from([192, 0, 2, 12]));
            let found = |servers: &str| runtime.block_on(address_toward_servers(&Servers::parse(servers), before));
            assert_eq!(found("192.0.2.1:7443"), Some(now));
            // Only the resolver reads this as 192.0.2.1, and it needs no name server for that.
            assert_eq!(found("198.51.100.1:7443,no-port,192.0.513:7443"), Some(now));
            assert_eq!(found("198.51.100.1:7443,no-port,127.1:7443"), None);
            if interfaces::has_ipv6().is_ok() {
                ip("addr add 2001:db8::12/64 dev eth0 nodad");
                assert_eq!(found("[2001:db8::1]:7443"), Some(now));
            }
        });
    }
}
