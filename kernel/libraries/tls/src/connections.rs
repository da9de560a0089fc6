//! The open connections of a process with the certificates of their peers, so that a peer can lose them with its trust.
use crate::{Certificate, Socket};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// Users that are remembered after their connections have closed.
const MAX_CLIENTS: usize = 1024;

#[derive(Default)]
pub(crate) struct OpenConnections {
    open: Mutex<Vec<(Certificate, oneshot::Sender<()>)>>,
    /// The last certificate of each user and issuer, and when it was seen.
    clients: Mutex<HashMap<(String, String), (Certificate, Instant)>>,
}

impl OpenConnections {
    pub fn add(&self, socket: &mut Socket, peer: Certificate) {
        self.note(&peer);
        let mut open = self.open.lock();
        if open.len() == open.capacity() {
            open.retain(|(_, abort)| !abort.is_closed());
        }
        open.push((peer, socket.abort_handle()));
    }

    pub fn note(&self, peer: &Certificate) {
        // Only servers and nodes have host names.
        if !peer.names.is_empty() || !peer.addresses.is_empty() {
            return;
        }
        let mut clients = self.clients.lock();
        clients.insert((peer.user.clone(), peer.issuer.clone()), (peer.clone(), Instant::now()));
        if clients.len() > MAX_CLIENTS {
            let oldest = clients.values().map(|(_, seen)| *seen).min();
            clients.retain(|_, (_, seen)| Some(*seen) != oldest);
        }
    }

    pub fn clients(&self) -> Vec<(Certificate, Duration)> {
        for (peer, _) in self.open.lock().iter().filter(|(_, abort)| !abort.is_closed()) {
            self.note(peer);
        }
        self.clients
            .lock()
            .values()
            .map(|(client, seen)| (client.clone(), seen.elapsed()))
            .collect()
    }

    pub fn close(&self, is_refused: impl Fn(&Certificate) -> bool) {
        for (peer, abort) in self.open.lock().extract_if(.., |(peer, _)| is_refused(peer)) {
            if abort.send(()).is_ok() {
                tracing::info!(
                    user = peer.user,
                    "closing a connection: its certificate is no longer accepted"
                );
            }
        }
    }
}
