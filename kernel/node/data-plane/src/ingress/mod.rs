//! The ingress: an HTTP proxy for requests from outside to the pods that Ingresses name.
//!
//! A plugin decides about the routes: it fills a routing table (`wit/ingress`), the agent checks it, and [`Table`] converts it
//! for fast matching. Changes of routes and certificates take effect between two requests, without interrupting connections
//! or current requests.
//!
//! `listener` accepts connections, `request_target` determines the host of a request, `table` finds its route, `headers`
//! rewrites headers, `proxy` combines all this, `forward` tries the backends, `upstream` has the connections to one, `tunnel`
//! the upgraded ones, and `certificates` the TLS certificates.
mod activity;
mod body;
mod certificates;
mod error_response;
mod filter;
pub mod filter_runtime;
mod forward;
mod h2c;
mod headers;
mod host;
mod listener;
mod metrics;
mod proxy;
mod request_target;
mod routing;
mod table;
mod tunnel;
mod upstream;

pub use body::Body;
pub use error_response::failed_filter;
pub use filter::{Filters, NoFilters, Onward};
pub use host::{Access, ClosedPrefix, DefaultBackend, Exception, Host, RouteOptions};
pub use table::{RouteMatch, Table, TableChange};

use crate::{AvoidedAddresses, held::HeldServices, sockets};
use ipnet::IpNet;
use metrics::IngressMetrics;
use parking_lot::RwLock;
use proxy::Proxy;
use sampan_metrics::Exposition;
use sampan_node_plugins::ingress::Secret;
use sampan_supervision::{spawn_loop, supervised};
use sampan_tls::KeyPair;
use std::{io, os::fd::OwnedFd, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::{AbortOnDropHandle, TaskTracker},
};

/// Interval at which unused connections to backends are closed.
const IDLE_SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Timeouts of the ingress.
#[derive(Clone, Copy, Debug)]
pub struct IngressTimeouts {
    /// The TLS handshake and the head of a request, including the time between two requests of HTTP/1.1.
    pub header: Duration,
    /// Time without progress on a connection, upgraded or not.
    pub idle: Duration,
    /// Connecting to a backend.
    pub connect: Duration,
    /// A backend's response, counted from the last piece of the request.
    pub answer: Duration,
    /// Completing current requests when the node stops.
    pub drain: Duration,
}

impl Default for IngressTimeouts {
    fn default() -> Self {
        IngressTimeouts {
            header: Duration::from_secs(20),
            idle: Duration::from_secs(180),
            connect: Duration::from_secs(3),
            answer: Duration::from_secs(60),
            drain: Duration::from_secs(10),
        }
    }
}

/// Limits of the ingress.
#[derive(Clone, Copy, Debug)]
pub struct IngressLimits {
    /// Size of a request's head, in bytes.
    pub head: usize,
    /// Number of headers, in HTTP/1.1.
    pub headers: usize,
    /// Number of connections.
    pub connections: usize,
}

impl Default for IngressLimits {
    fn default() -> Self {
        IngressLimits {
            head: 16 << 10,
            headers: 100,
            connections: 10_000,
        }
    }
}

/// Configuration of the ingress.
#[derive(Clone)]
pub struct IngressConfig {
    /// The port that redirects to HTTPS lead to.
    pub https_port: Option<u16>,
    pub timeouts: IngressTimeouts,
    pub limits: IngressLimits,
    /// The filters that routes may name.
    pub filters: Arc<dyn Filters>,
    /// The Services whose requests wait for a first pod.
    pub held: Option<Arc<HeldServices>>,
    /// Proxies in front of the ingress, which may name the client of a request.
    pub trusted_proxies: Vec<IpNet>,
}

impl Default for IngressConfig {
    fn default() -> Self {
        IngressConfig {
            https_port: None,
            timeouts: IngressTimeouts::default(),
            limits: IngressLimits::default(),
            filters: Arc::new(NoFilters),
            held: None,
            trusted_proxies: Vec::new(),
        }
    }
}

/// The running ingress. Dropping it closes all connections.
pub struct Ingress {
    proxy: Arc<Proxy>,
    /// It starts with the first listener.
    sweeper: Option<AbortOnDropHandle<()>>,
}

/// A socket that the ingress accepts connections on. When it is dropped, they complete their current requests and close.
pub struct IngressListener {
    _accepting: AbortOnDropHandle<()>,
    closing: DropGuard,
}

impl IngressListener {
    /// Leaves new connections to another process. The open ones stay.
    pub fn hand_over(self) {
        self.closing.disarm();
    }
}

impl Ingress {
    /// Starts the ingress without routes and listeners.
    pub fn start(config: IngressConfig) -> Ingress {
        let proxy = Arc::new(Proxy {
            routing: RwLock::default(),
            keys: RwLock::default(),
            metrics: IngressMetrics::default(),
            timeouts: config.timeouts,
            limits: config.limits,
            places: Arc::new(Semaphore::new(config.limits.connections)),
            filters: config.filters,
            held: config.held,
            trusted_proxies: config.trusted_proxies,
            https_port: config.https_port,
            tasks: TaskTracker::new(),
            tunnels: TaskTracker::new(),
            closing: CancellationToken::new(),
            stopping: CancellationToken::new(),
        });
        // A closed tracker still takes tasks, and can be waited for whenever it has none.
        proxy.tasks.close();
        proxy.tunnels.close();
        Ingress { proxy, sweeper: None }
    }

    /// Serves the connections of a listener. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// If the runtime cannot watch the socket, or TLS cannot be set up.
    pub fn listen(&mut self, socket: &OwnedFd, is_https: bool) -> io::Result<IngressListener> {
        let proxy = &self.proxy;
        let tls = is_https.then(|| certificates::server_config(proxy)).transpose();
        let (tls, closing) = (tls.map_err(io::Error::other)?, proxy.closing.child_token());
        let listening = listener::listen(proxy.clone(), sockets::tcp(socket)?, tls, closing.clone());
        self.sweeper
            .get_or_insert_with(|| AbortOnDropHandle::new(spawn_loop(sweep(proxy.clone()))));
        Ok(IngressListener {
            _accepting: AbortOnDropHandle::new(proxy.tasks.spawn(supervised(listening))),
            closing: closing.drop_guard(),
        })
    }

    /// Changes the table for new requests. Current requests are completed with the previous one.
    pub fn change(&mut self, changes: impl IntoIterator<Item = TableChange>) {
        let before = self.proxy.routing.read().clone();
        let mut table = Table::clone(&before.table);
        let pools = table.change(changes);
        let next = Arc::new(before.with_changes(Arc::new(table), &pools));
        *self.proxy.routing.write() = next;
    }

    /// Sets the addresses of the backends that are tried last.
    pub fn set_avoided(&mut self, avoided: AvoidedAddresses) {
        let before = self.proxy.routing.read().clone();
        let mut next = before.with_changes(before.table.clone(), &[]);
        next.avoided = Arc::new(avoided);
        *self.proxy.routing.write() = Arc::new(next);
    }

    /// Sets the certificate of a Secret for new handshakes. Without a usable one its hosts get a self-signed certificate.
    pub fn set_certificate(&self, secret: Secret, pair: Option<&KeyPair>) {
        let key = pair.and_then(|pair| pair.certified().ok()).map(Arc::new);
        self.proxy.keys.write().insert(secret, key);
    }

    /// Makes a Secret unknown, so that the handshakes of its hosts fail.
    pub fn forget_certificate(&self, secret: &Secret) {
        self.proxy.keys.write().remove(secret);
    }

    /// Adds all counters since the start, once the ingress has listened.
    pub fn add_metrics(&self, exposition: &mut Exposition) {
        if self.sweeper.is_some() {
            self.proxy.metrics.add_to(exposition);
        }
    }

    /// Lets all connections complete their current requests, and take no new ones.
    pub fn close(&self) {
        self.proxy.closing.cancel();
    }

    /// Returns once there is neither a listener nor a connection, or after a timeout. Upgraded connections do not count, since
    /// they may stay open forever.
    pub fn drained(&self) -> impl Future<Output = ()> + use<> {
        let proxy = self.proxy.clone();
        async move { drop(timeout(proxy.timeouts.drain, proxy.tasks.wait()).await) }
    }

    /// Returns once there is neither a listener nor a connection of any kind. After `keep_alive` they take no new requests.
    pub fn finished(&self, keep_alive: Duration) -> impl Future<Output = ()> + use<> {
        let proxy = self.proxy.clone();
        async move {
            let _ = timeout(keep_alive, proxy.tasks.wait()).await;
            proxy.closing.cancel();
            proxy.tasks.wait().await;
            proxy.tunnels.wait().await;
        }
    }
}

impl Drop for Ingress {
    fn drop(&mut self) {
        self.proxy.stopping.cancel();
    }
}

/// Closes unused connections to backends periodically.
async fn sweep(proxy: Arc<Proxy>) {
    loop {
        tokio::time::sleep(IDLE_SWEEP_INTERVAL).await;
        let routing = proxy.routing.read().clone();
        routing.sweep();
    }
}
