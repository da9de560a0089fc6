//! The ingress: a proxy for traffic from outside to the backends that Ingresses and the routes of Gateways name.
//!
//! A plugin decides about the routes: it fills a routing table (`wit/ingress`), the agent checks it, and [`Table`] converts it
//! for fast matching. Changes of routes and certificates take effect between two requests, without interrupting connections
//! or current requests.
//!
//! `listener` accepts connections within the limit of `slots`, and `handshake` makes their TLS. `server` reads their requests,
//! `table` finds the route of each, and `proxy` carries it out. `forward` tries the backends of a `pool`, and `upstream` has the
//! connections to one. `splice` moves large bodies. `tunnel` and `udp` pass on all that is not HTTP.
mod access;
mod access_check;
mod access_log;
mod activity;
mod affinity;
mod backend_tls;
mod body;
mod body_buffers;
mod certificates;
mod challenges;
mod client;
mod client_headers;
mod config;
mod draw;
mod error_response;
mod exchange;
mod expressions;
mod external_auth;
mod filter;
mod filter_interface;
pub mod filter_runtime;
mod forward;
mod forward_error;
mod handshake;
mod head_timer;
mod headers;
mod http1;
mod http1_connection;
mod http1_decoder;
mod http2;
mod linger;
mod listener;
mod metrics;
mod mirror;
mod mirror_limit;
mod nginx_defaults;
mod observed_body;
mod pool;
mod proxy;
mod proxy_protocol;
mod request_target;
mod retry;
mod route;
mod route_metrics;
mod route_outcomes;
mod routing;
mod server;
mod slots;
mod spellings;
mod splice;
mod state;
mod table;
mod threads;
mod trials;
mod tunnel;
mod udp;
mod upstream;
mod weights;

pub use body::Body;
pub use config::{IngressConfig, IngressLimits, IngressTimeouts};
pub use error_response::failed_filter;
pub use filter_interface::{Filters, NoFilters, Onward};
#[cfg(fuzzing)]
pub use http1::fuzz::http1_response;
pub use table::{Lookup, Table, TableChange};

use crate::{
    AvoidedAddresses, sockets,
    tables::{Challenge, ListenerSocket, Users},
};
use listener::Listener;
use rollout_model::{Mark, Report};
use routing::RoutingState;
use sampan_metrics::Exposition;
use sampan_node_plugins::ingress::{Authority, ListenerProtocol, Reference};
use sampan_tasks::supervision::{spawn_loop, supervised};
use sampan_tls::KeyPair;
use state::Proxy;
use std::{io, net::IpAddr, os::fd::OwnedFd, sync::Arc, time::Duration};
use tokio::time::timeout;
use tokio_util::{sync::DropGuard, task::AbortOnDropHandle};
use trials::TrialMarks;
use udp::UdpListener;

/// Interval at which unused connections to backends are closed.
const IDLE_SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The running ingress. Dropping it closes all connections.
pub struct Ingress {
    proxy: Arc<Proxy>,
    /// It starts with the first listener.
    sweeper: Option<AbortOnDropHandle<()>>,
    marks: TrialMarks,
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
        let proxy = Arc::new(Proxy::new(config));
        Ingress {
            proxy,
            sweeper: None,
            marks: TrialMarks::default(),
        }
    }

    /// Serves a socket of a listener. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// If the runtime cannot watch the socket, or TLS cannot be set up.
    pub fn listen(&mut self, socket: &OwnedFd, row: &ListenerSocket) -> io::Result<IngressListener> {
        let proxy = &self.proxy;
        let row = Arc::new(row.clone());
        let closing = self.proxy.closing.child_token();
        let accepting = if row.protocol == ListenerProtocol::Udp {
            let listener = UdpListener {
                proxy: proxy.clone(),
                row,
                socket: sockets::udp(socket)?,
                closing: closing.clone(),
            };
            proxy.tasks.spawn(supervised(listener.run()))
        } else {
            let listener = Listener::new(proxy.clone(), row).map_err(io::Error::other)?;
            proxy
                .tasks
                .spawn(supervised(listener.run(sockets::tcp(socket)?, closing.clone())))
        };
        self.sweeper
            .get_or_insert_with(|| AbortOnDropHandle::new(spawn_loop(sweep(proxy.clone()))));
        Ok(IngressListener {
            _accepting: AbortOnDropHandle::new(accepting),
            closing: closing.drop_guard(),
        })
    }

    /// Changes the table for new requests. Current requests are completed with the previous one.
    pub fn change(&mut self, changes: impl IntoIterator<Item = TableChange>) {
        self.update(|next| changes.into_iter().for_each(|change| next.change(change)));
    }

    /// Sets or removes the marks of the trials in an EndpointSlice. The key is its Service, as `default/web`, and its name.
    pub fn set_marks(&mut self, key: (String, String), marks: Option<Vec<Mark>>) {
        let mut trials = self.proxy.routing.read().trials.clone();
        self.marks.set(key, marks, &mut trials);
        self.update(|next| next.trials = trials);
    }

    /// Returns how often [`Ingress::due_reports`] must be called; `None` without a trial.
    pub fn report_interval(&self) -> Option<Duration> {
        (!self.marks.is_empty()).then_some(trials::URGENT_INTERVAL)
    }

    /// Returns the counts of the trials, if they are due to be reported.
    pub fn due_reports(&mut self, now: std::time::Instant) -> Option<Vec<Report>> {
        let routing = self.proxy.routing.read().clone();
        self.marks.due_reports(&routing.trials, now)
    }

    /// Sets the addresses of the backends that are tried last.
    pub fn set_avoided(&mut self, avoided: AvoidedAddresses) {
        self.update(|next| next.avoided = Arc::new(avoided));
    }

    /// Limits backends to pods, Services and these addresses of nodes, or with `None` ends that.
    pub fn set_only_nodes(&mut self, nodes: Option<std::collections::BTreeSet<IpAddr>>) {
        self.update(|next| next.only_nodes = nodes.map(Arc::new));
    }

    /// Sets the addresses of nodes and Services, to which no name from outside may lead.
    pub fn set_cluster_addresses(&mut self, addresses: std::collections::BTreeSet<IpAddr>) {
        self.update(|next| next.cluster_addresses = Arc::new(addresses));
    }

    /// Sets the challenges that the proxy answers itself.
    pub fn set_challenges(&mut self, challenges: Option<Vec<Challenge>>) {
        self.update(|next| next.challenges = challenges.map(Arc::from));
    }

    /// Sets the directory for the bodies of requests that do not fit into memory. Without one, such requests get 507.
    pub fn set_body_directory(&self, directory: Option<Arc<OwnedFd>>) {
        self.proxy.body_buffers.set_directory(directory);
    }

    /// Returns the routes and backends that keep failing.
    pub fn lasting_failures(&self, now: std::time::Instant) -> Vec<crate::LastingFailure> {
        self.proxy.failures.lasting(now)
    }

    fn update(&mut self, change: impl FnOnce(&mut RoutingState)) {
        let before = self.proxy.routing.read().clone();
        let mut next = RoutingState::clone(&before);
        change(&mut next);
        *self.proxy.routing.write() = Arc::new(next);
    }

    /// Sets the certificate of a Secret for new handshakes. Without a usable one the hosts of Ingresses get a self-signed one.
    pub fn set_certificate(&self, secret: Reference, pair: Option<&KeyPair>) {
        self.proxy.certificates.set_key(secret, pair);
    }

    /// Makes a Secret unknown, so that the handshakes of its hosts fail.
    pub fn forget_certificate(&self, secret: &Reference) {
        self.proxy.certificates.forget_key(secret);
    }

    /// Sets or removes the certificates of an authority. Connections that were validated with it take no new requests.
    pub fn set_authority(&self, authority: Authority, pem: Option<&str>) {
        self.proxy.certificates.set_authority(authority, pem);
    }

    /// Sets the users of a Secret. None: its routes admit nobody.
    pub fn set_users(&self, secret: Reference, key_per_user: bool, users: Option<Users>) {
        self.proxy.access.logins.set(secret, key_per_user, users);
    }

    /// Adds all counters since the start, once the ingress has listened.
    pub fn add_metrics(&self, exposition: &mut Exposition) {
        if self.sweeper.is_some() {
            self.proxy.metrics.add_to(exposition);
            self.proxy.access_log.add_metrics(exposition);
            let routing = self.proxy.routing.read().clone();
            routing.table.add_metrics(exposition);
        }
    }

    /// Lets all connections complete their current requests, and take no new ones.
    pub fn close(&self) {
        self.proxy.closing.cancel();
    }

    /// Returns once there is neither a listener nor a connection, or after a timeout. Tunnels do not count, since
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

/// Closes unused connections to backends, and those that block a filter, periodically.
async fn sweep(proxy: Arc<Proxy>) {
    loop {
        tokio::time::sleep(IDLE_SWEEP_INTERVAL).await;
        proxy.share_filters();
        let routing = proxy.routing.read().clone();
        for pool in routing.pools.values() {
            pool.backends().all().for_each(|backend| backend.sweep());
        }
    }
}
