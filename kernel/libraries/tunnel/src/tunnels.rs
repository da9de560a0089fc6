//! A server's requests for tunnels: the nodes that follow them here, and the connectors that wait for a tunnel.
use crate::pipe;
use futures::{FutureExt, Stream, future::BoxFuture};
use parking_lot::Mutex;
use sampan_api::rpc::{TunnelChunk, TunnelRequest};
use std::{
    collections::HashMap,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::{
    io::DuplexStream,
    sync::{mpsc, oneshot},
};
use tonic::Streaming;

/// Requests that are queued for one node. Each server has one at a time.
const MAX_QUEUED: usize = 16;

type Relay = Box<dyn Fn(TunnelRequest) -> BoxFuture<'static, bool> + Send + Sync>;

/// The tunnels of one server. The names of nodes that its callers pass must be those of the nodes' certificates.
pub struct Tunnels {
    /// The address at which nodes reach this server, `HOST:PORT`.
    pub(crate) address: String,
    relay: Relay,
    following: Mutex<HashMap<String, mpsc::Sender<TunnelRequest>>>,
    waiting: Mutex<HashMap<String, Vec<oneshot::Sender<DuplexStream>>>>,
}

impl Tunnels {
    /// `address` is the one at which nodes reach this server. `relay` passes a request to all other servers, and returns
    /// whether one has delivered it.
    pub fn new<F>(address: String, relay: impl Fn(TunnelRequest) -> F + Send + Sync + 'static) -> Arc<Self>
    where
        F: Future<Output = bool> + Send + 'static,
    {
        Arc::new(Tunnels {
            address,
            relay: Box::new(move |request| relay(request).boxed()),
            following: Mutex::default(),
            waiting: Mutex::default(),
        })
    }

    /// Returns the requests for a node, and ends its earlier stream of them.
    pub fn follow(self: &Arc<Self>, node: &str) -> Requests {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED);
        self.following.lock().insert(node.to_owned(), sender);
        Requests {
            tunnels: self.clone(),
            node: node.to_owned(),
            receiver,
        }
    }

    /// Queues a request for its node. Returns false if the node does not follow this server, or does not read.
    pub fn deliver(&self, request: TunnelRequest) -> bool {
        let node = self.following.lock().get(&request.node).cloned();
        node.is_some_and(|node| node.try_send(request).is_ok())
    }

    /// Gives a node's tunnel to a connector, and returns the chunks for the node. `None` if no connector waits for that node.
    pub fn accept(
        &self,
        node: &str,
        received: Streaming<TunnelChunk>,
    ) -> Option<impl Stream<Item = TunnelChunk> + Send + use<>> {
        let connector = self.waiting.lock().get_mut(node)?.pop()?;
        let (connection, sent) = pipe::server_end(received);
        connector.send(connection).ok()?;
        Some(sent)
    }

    /// Requests a tunnel to a node, and waits for it without a timeout.
    ///
    /// # Errors
    /// If the node follows no server.
    pub(crate) async fn request(&self, node: &str) -> io::Result<DuplexStream> {
        let (sender, tunnel) = oneshot::channel();
        self.waiting.lock().entry(node.to_owned()).or_default().push(sender);
        let mut waiting = Waiting {
            tunnels: self,
            node,
            tunnel,
        };
        let request = TunnelRequest {
            node: node.to_owned(),
            server: self.address.clone(),
        };
        let is_here = self.deliver(request.clone());
        // Also if it is here: the node may have lost that connection, and gone to another server.
        let is_delivered = (self.relay)(request).map(move |is_elsewhere| is_here || is_elsewhere);
        tokio::select! {
            biased;
            tunnel = &mut waiting.tunnel => tunnel.map_err(io::Error::other),
            false = is_delivered => Err(io::Error::other("its agent offers none: check that the agent is running")),
        }
    }
}

/// The stream of requests for one node.
pub struct Requests {
    tunnels: Arc<Tunnels>,
    node: String,
    receiver: mpsc::Receiver<TunnelRequest>,
}

impl Stream for Requests {
    type Item = TunnelRequest;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<TunnelRequest>> {
        self.receiver.poll_recv(context)
    }
}

impl Drop for Requests {
    fn drop(&mut self) {
        self.receiver.close();
        let mut following = self.tunnels.following.lock();
        // An open one belongs to a later stream.
        if following.get(&self.node).is_some_and(mpsc::Sender::is_closed) {
            following.remove(&self.node);
        }
    }
}

/// A connector's entry among those that wait. Dropping it removes the entry.
struct Waiting<'a> {
    tunnels: &'a Tunnels,
    node: &'a str,
    tunnel: oneshot::Receiver<DuplexStream>,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.tunnel.close();
        let mut waiting = self.tunnels.waiting.lock();
        let Some(of_node) = waiting.get_mut(self.node) else {
            return;
        };
        of_node.retain(|sender| !sender.is_closed());
        if of_node.is_empty() {
            waiting.remove(self.node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{StreamExt, future::ready, poll};

    fn alone(address: &str) -> Arc<Tunnels> {
        Tunnels::new(address.to_owned(), |_| ready(false))
    }

    fn request_for(node: &str) -> TunnelRequest {
        TunnelRequest {
            node: node.to_owned(),
            server: "a:1".to_owned(),
        }
    }

    #[tokio::test]
    async fn a_request_reaches_the_node_at_each_server_that_it_follows() {
        let other = alone("b:1");
        let mut there = other.follow("n1");
        let tunnels = Tunnels::new("a:1".to_owned(), move |request| {
            let other = other.clone();
            async move { other.deliver(request) }
        });
        let mut first = Box::pin(tunnels.request("n1"));
        assert!(poll!(&mut first).is_pending());
        assert_eq!(poll!(there.next()), Poll::Ready(Some(request_for("n1"))));
        let mut here = tunnels.follow("n1");
        let mut second = Box::pin(tunnels.request("n1"));
        assert!(poll!(&mut second).is_pending());
        assert_eq!(poll!(here.next()), Poll::Ready(Some(request_for("n1"))));
        assert_eq!(poll!(there.next()), Poll::Ready(Some(request_for("n1"))));
        drop(first);
        assert_eq!(tunnels.waiting.lock()["n1"].len(), 1);
        drop(second);
        assert!(tunnels.waiting.lock().is_empty());
    }

    #[tokio::test]
    async fn a_request_fails_at_once_if_the_node_follows_no_server() {
        let tunnels = alone("a:1");
        let _other_node = tunnels.follow("n2");
        assert!(tunnels.request("n1").now_or_never().unwrap().is_err());
        assert!(tunnels.waiting.lock().is_empty());
    }

    #[tokio::test]
    async fn a_node_has_one_bounded_stream_of_requests() {
        let tunnels = alone("a:1");
        let (mut earlier, later) = (tunnels.follow("n1"), tunnels.follow("n1"));
        assert_eq!(poll!(earlier.next()), Poll::Ready(None));
        drop(earlier);
        let delivered = (0..2 * MAX_QUEUED).filter(|_| tunnels.deliver(request_for("n1")));
        assert_eq!(delivered.count(), MAX_QUEUED);
        drop(later);
        assert!(tunnels.following.lock().is_empty());
    }
}
