//! The ingress: an HTTP proxy for requests from outside to the pods that Ingresses name.
//!
//! A plugin decides about the routes: it fills a routing table (`wit/ingress`), the node checks it, and [`Table::of`]
//! converts it for fast matching. Start the ingress once with [`Ingress::start`]. Pass each new table to
//! [`Ingress::set_table`], and the contents of the Secrets that it names ([`Table::secrets`]) to
//! [`Ingress::set_certificates`]. Both take effect between two requests, without interrupting connections or current
//! requests.
//!
//! `listener` accepts connections, `request_target` determines the host of a request, [`table`] finds its route,
//! `headers` rewrites headers, `proxy` combines all this, `upstream` has the connections to one backend, `tunnel` the
//! upgraded ones, and `certificates` the TLS certificates.
mod activity;
mod annotated;
mod body;
mod certificates;
mod error_response;
mod filter;
mod h2c;
mod headers;
mod listener;
mod metrics;
pub mod options;
pub(crate) mod ports;
mod proxy;
mod request_target;
mod routing;
pub(crate) mod server;
pub mod table;
mod tunnel;
mod upstream;

pub use body::Body;
pub use certificates::CertificateError;
pub use error_response::failed_filter;
pub use filter::{Filters, NoFilters, Onward};
pub(crate) use listener::bind;
pub use table::Table;

use crate::HeldServices;
use ipnet::IpNet;
use metrics::IngressMetrics;
use parking_lot::{Mutex, RwLock};
use proxy::Proxy;
use routing::RoutingState;
use sampan_node_plugins::ingress::Secret;
use sampan_supervision::supervised;
use sampan_tls::KeyPair;
use std::{collections::BTreeMap, fmt, io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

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
    /// Addresses that serve HTTP, and those that serve HTTPS.
    pub http: Vec<SocketAddr>,
    pub https: Vec<SocketAddr>,
    pub timeouts: IngressTimeouts,
    pub limits: IngressLimits,
    /// The filters that routes may name.
    pub filters: Arc<dyn Filters>,
    /// The Services whose requests wait for a first pod.
    pub held: Option<Arc<HeldServices>>,
    /// Proxies in front of the ingress, which may name the client of a request.
    pub trusted_proxies: Vec<IpNet>,
}

impl IngressConfig {
    /// Returns a configuration with the default limits and without filters.
    pub fn new(http: Vec<SocketAddr>, https: Vec<SocketAddr>) -> Self {
        IngressConfig {
            http,
            https,
            timeouts: IngressTimeouts::default(),
            limits: IngressLimits::default(),
            filters: Arc::new(NoFilters),
            held: None,
            trusted_proxies: Vec::new(),
        }
    }
}

impl fmt::Debug for IngressConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IngressConfig")
            .field("http", &self.http)
            .field("https", &self.https)
            .finish_non_exhaustive()
    }
}

/// An error that prevents the ingress from starting.
#[derive(Debug, thiserror::Error)]
pub enum IngressError {
    #[error(
        "the ingress cannot listen on {address}: {source}: if another server has that port, stop it or give the ingress \
         another"
    )]
    Listen { address: SocketAddr, source: io::Error },
    #[error("the ingress cannot set up TLS: {0}")]
    Tls(#[from] rustls::Error),
}

/// The running ingress. Dropping it closes all connections; [`Ingress::shutdown`] completes current requests.
pub struct Ingress {
    proxy: Arc<Proxy>,
    http: Vec<SocketAddr>,
    https: Vec<SocketAddr>,
    /// Locked while a new table or new certificates are prepared. Requests do not wait for it.
    changing: Mutex<()>,
}

impl Ingress {
    /// Starts the ingress with an empty table. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// If an address cannot be bound.
    pub fn start(config: IngressConfig) -> Result<Ingress, IngressError> {
        let proxy = Arc::new(Proxy {
            routing: RwLock::default(),
            keys: RwLock::default(),
            metrics: IngressMetrics::default(),
            timeouts: config.timeouts,
            filters: config.filters,
            held: config.held,
            trusted_proxies: config.trusted_proxies,
            https_port: config.https.first().map(SocketAddr::port),
            tasks: TaskTracker::new(),
            tunnels: TaskTracker::new(),
            closing: CancellationToken::new(),
            stopping: CancellationToken::new(),
        });
        let acceptor: tokio_rustls::TlsAcceptor = certificates::server_config(&proxy)?.into();
        let bind = |address: &SocketAddr| {
            let address = *address;
            let failed = |source| IngressError::Listen { address, source };
            let listener = listener::bind(address).map_err(failed)?;
            let own = listener.local_addr().map_err(failed)?;
            Ok::<_, IngressError>((listener, own))
        };
        let plain: Vec<_> = config.http.iter().map(bind).collect::<Result<_, _>>()?;
        let secure: Vec<_> = config.https.iter().map(bind).collect::<Result<_, _>>()?;
        let addresses = |bound: &[(_, SocketAddr)]| bound.iter().map(|(_, address)| *address).collect();
        let (http, https) = (addresses(&plain), addresses(&secure));
        let places = Arc::new(Semaphore::new(config.limits.connections));
        let plain = plain.into_iter().map(|(listener, _)| (listener, None));
        let secure = secure
            .into_iter()
            .map(|(listener, _)| (listener, Some(acceptor.clone())));
        for (listener, acceptor) in plain.chain(secure) {
            let listening = listener::listen(proxy.clone(), listener, acceptor, config.limits, places.clone());
            proxy.tasks.spawn(supervised(listening));
        }
        proxy.tasks.spawn(supervised(sweep(proxy.clone())));
        Ok(Ingress {
            proxy,
            http,
            https,
            changing: Mutex::new(()),
        })
    }

    /// Returns the addresses that serve HTTP.
    pub fn http_addresses(&self) -> &[SocketAddr] {
        &self.http
    }

    /// Returns the addresses that serve HTTPS.
    pub fn https_addresses(&self) -> &[SocketAddr] {
        &self.https
    }

    /// Sets the table for new requests. Current requests are completed with the previous one.
    pub fn set_table(&self, table: Arc<Table>) {
        let _one_at_a_time = self.changing.lock();
        let before = self.proxy.routing.read().clone();
        let next = Arc::new(RoutingState::new(table, &before));
        *self.proxy.routing.write() = next;
    }

    /// Like [`Ingress::set_table`], for the current table with some entries changed. Returns the new table.
    pub fn change_table(&self, changed: &table::ChangedEntries<'_>, options: &options::IngressOptions) -> Arc<Table> {
        let _one_at_a_time = self.changing.lock();
        let before = self.proxy.routing.read().clone();
        let mut table = Table::clone(&before.table);
        let pools = table.change(changed, options);
        let table = Arc::new(table);
        let next = Arc::new(before.with_changes(table.clone(), &pools));
        *self.proxy.routing.write() = next;
        table
    }

    /// Sets the certificates for new handshakes, and removes all others. Returns the invalid ones; their previous
    /// versions remain in use.
    pub fn set_certificates(&self, pairs: &BTreeMap<Secret, KeyPair>) -> Vec<CertificateError> {
        let _one_at_a_time = self.changing.lock();
        let before = self.proxy.keys.read().clone();
        let (keys, errors) = certificates::read(pairs, &before);
        *self.proxy.keys.write() = Arc::new(keys);
        errors
    }

    /// Returns all counters since the start, with their names and labels in Prometheus.
    pub fn metrics(&self) -> Vec<(&'static str, u64)> {
        self.proxy.metrics.all()
    }

    /// Stops accepting connections and requests, completes current requests within a time limit, and closes the rest.
    /// Upgraded connections are not waited for, since they may stay open forever.
    pub async fn shutdown(self) {
        self.proxy.closing.cancel();
        self.proxy.tasks.close();
        let _ = timeout(self.proxy.timeouts.drain, self.proxy.tasks.wait()).await;
        self.proxy.stopping.cancel();
        self.proxy.tunnels.close();
        self.proxy.tasks.wait().await;
        self.proxy.tunnels.wait().await;
    }
}

impl Drop for Ingress {
    fn drop(&mut self) {
        self.proxy.closing.cancel();
        self.proxy.stopping.cancel();
    }
}

/// Closes unused connections to backends periodically.
async fn sweep(proxy: Arc<Proxy>) {
    loop {
        tokio::select! {
            () = proxy.closing.cancelled() => return,
            () = tokio::time::sleep(IDLE_SWEEP_INTERVAL) => {}
        }
        let routing = proxy.routing.read().clone();
        routing.sweep();
    }
}
