//! The open connections of a process with the certificates of their peers, so that a peer can lose them with its trust.
use crate::{Certificate, Socket};
use parking_lot::Mutex;
use tokio::sync::oneshot;

#[derive(Default)]
pub(crate) struct OpenConnections(Mutex<Vec<(Certificate, oneshot::Sender<()>)>>);

impl OpenConnections {
    pub fn add(&self, socket: &mut Socket, peer: Certificate) {
        let mut open = self.0.lock();
        if open.len() == open.capacity() {
            open.retain(|(_, abort)| !abort.is_closed());
        }
        open.push((peer, socket.abort_handle()));
    }

    pub fn close(&self, is_refused: impl Fn(&Certificate) -> bool) {
        for (peer, abort) in self.0.lock().extract_if(.., |(peer, _)| is_refused(peer)) {
            if abort.send(()).is_ok() {
                tracing::info!(
                    user = peer.user,
                    "closing a connection: its certificate is no longer accepted"
                );
            }
        }
    }
}
