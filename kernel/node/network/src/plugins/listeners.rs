//! Determines the sockets whose connections the datapath never redirects: those of this node, of the servers, and of
//! other nodes.
use super::remote_sockets::{RemoteSockets, SocketChanges};
use crate::{
    datapath::Listener,
    listening::{ListenerOwner, ListenersByOwner, Listening},
};
use imbl::OrdSet;
use sampan_client::{ControlPlane, Servers};
use sampan_node_plugins::network::{FrontendKey, Protocol};
use std::collections::BTreeSet;
use tokio::sync::watch;

pub struct Listeners {
    listening: Listening,
    /// Marked as changed until the datapath has received the current sockets.
    receiver: watch::Receiver<ListenersByOwner>,
    servers: Servers,
    remote: RemoteSockets,
}

impl Listeners {
    pub fn new(plane: &ControlPlane, listening: &Listening) -> Self {
        let mut receiver = listening.changes();
        receiver.mark_changed();
        Listeners {
            listening: listening.clone(),
            receiver,
            servers: plane.servers().clone(),
            remote: RemoteSockets::default(),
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

    /// Follows the ports that Nodes list, those of the overlay's peers, and the Kubernetes API of the servers.
    pub fn change_remote(&mut self, changes: &SocketChanges) {
        if self.remote.apply(changes) {
            self.receiver.mark_changed();
        }
    }

    /// Returns the sockets of all owners and the remote ones, if any have changed.
    pub fn changed(&mut self) -> Option<(BTreeSet<Listener>, OrdSet<FrontendKey>)> {
        // Frontends have IP addresses, so servers known by host name need no protection.
        let servers = self.servers.all().into_iter().filter_map(|server| server.parse().ok());
        self.listening
            .set(ListenerOwner::Servers, servers.map(|at| (at, Protocol::Tcp)));
        if !self.receiver.has_changed().unwrap_or(false) {
            return None;
        }
        let owned = self.receiver.borrow_and_update().values().flatten().copied().collect();
        Some((owned, self.remote.keys()))
    }
}
