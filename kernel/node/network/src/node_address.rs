//! The node's address in the network between machines. If it changes, the overlay, the Node object and the listeners
//! use the new one.
use crate::{
    interfaces,
    listening::{ListenerOwner, Listening},
};
use parking_lot::Mutex;
use sampan_client::ControlPlane;
use sampan_node_plugins::network::Protocol;
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;

/// Interval at which the machine's address is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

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
    beside: Arc<Mutex<Option<(IpAddr, IpAddr)>>>,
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
            beside: Arc::default(),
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
        let mut known = self.beside.lock();
        if known.is_none_or(|(of, _)| of != now) {
            *known = interfaces::beside(now).map(|beside| (now, beside));
        }
        [now].into_iter().chain(known.map(|(_, beside)| beside)).collect()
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
        if !self.follows {
            return;
        }
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let before = self.now();
            if is_local(before) {
                continue;
            }
            let Some(address) = plane
                .servers()
                .all()
                .iter()
                .find_map(|server| local_address_toward(server))
            else {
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

/// Returns this machine's address on the route to a server, which must be given by IP address. Sends nothing.
fn local_address_toward(server: &str) -> Option<IpAddr> {
    let server: SocketAddr = server.parse().ok()?;
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect(server).ok()?;
    let address = socket.local_addr().ok()?.ip();
    (!address.is_loopback() && !address.is_unspecified()).then_some(address)
}
