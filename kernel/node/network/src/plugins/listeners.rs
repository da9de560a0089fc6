//! Determines the sockets whose connections the datapath never redirects: those of this node, of the servers, and of
//! other nodes.
use crate::{
    datapath::Listener,
    listening::{ListenerOwner, ListenersByOwner, Listening},
};
use sampan_client::{ControlPlane, Servers};
use sampan_node_plugins::network::Protocol;
use sampan_overlay::Peer;
use std::collections::BTreeSet;
use tokio::sync::watch;

pub struct Listeners {
    listening: Listening,
    /// Marked as changed until the datapath has received the current sockets.
    receiver: watch::Receiver<ListenersByOwner>,
    servers: Servers,
}

impl Listeners {
    pub fn new(plane: &ControlPlane, listening: &Listening) -> Self {
        let mut receiver = listening.changes();
        receiver.mark_changed();
        Listeners {
            listening: listening.clone(),
            receiver,
            servers: plane.servers().clone(),
        }
    }

    /// Makes the next [`Listeners::changed`] return all sockets, since the machine's addresses may have changed.
    pub fn repeat(&mut self) {
        self.receiver.mark_changed();
    }

    /// Sets the sockets of one owner.
    pub fn set(&self, owner: ListenerOwner, at: impl IntoIterator<Item = Listener>) {
        self.listening.set(owner, at);
    }

    /// Returns all sockets, if they have changed. `peers` are the overlay's peers, if these have changed.
    pub fn changed(&mut self, peers: Option<&[Peer]>) -> Option<BTreeSet<Listener>> {
        // Frontends have IP addresses, so servers known by host name need no protection.
        let servers = self.servers.all().into_iter().filter_map(|server| server.parse().ok());
        self.listening
            .set(ListenerOwner::Servers, servers.map(|at| (at, Protocol::Tcp)));
        if let Some(peers) = peers {
            let overlays = peers.iter().map(|peer| (peer.address, Protocol::Udp));
            self.listening.set(ListenerOwner::Peers, overlays);
        }
        let is_other = self.receiver.has_changed().unwrap_or(false);
        is_other.then(|| self.receiver.borrow_and_update().values().flatten().copied().collect())
    }
}
