//! The settings, timeouts and limits with which the ingress starts.
use super::filter_interface::{Filters, NoFilters};
use crate::{dns::Resolver, held::HeldServices, tables::ProxySettings};
use ipnet::IpNet;
use rustix::process::{Resource, getrlimit};
use sampan_node_plugins::ingress::may_be_backend;
use std::{net::IpAddr, sync::Arc, time::Duration};

/// Timeouts of the ingress.
#[derive(Clone, Copy, Debug)]
pub struct IngressTimeouts {
    /// The TLS handshake and the head of a request, from its first byte.
    pub header: Duration,
    /// Time without progress on a connection, upgraded or not.
    pub idle: Duration,
    /// The same for the connections of TCP and TLS routes, and for the sessions of UDP routes.
    pub tcp_idle: Duration,
    pub udp_idle: Duration,
    /// Connecting to a backend, with its handshake.
    pub connect: Duration,
    /// Time in which a connection to a backend gets new requests. A NetworkPolicy judges only new connections.
    pub reuse: Duration,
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
            tcp_idle: Duration::from_secs(60 * 60),
            udp_idle: Duration::from_secs(60),
            connect: Duration::from_secs(3),
            reuse: Duration::from_secs(10),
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
    /// Number of UDP sessions.
    pub sessions: usize,
    /// Memory of all bodies of requests that are gathered, in bytes.
    pub body_buffers: usize,
    /// Number of gathered bodies that are in files.
    pub body_files: usize,
    /// The bytes of the disk that these files leave free.
    pub min_free_disk: u64,
    /// Number of responses that pass through a pipe. Further ones are copied.
    pub pipes: usize,
}

impl Default for IngressLimits {
    fn default() -> Self {
        // Connections to backends need descriptors, too. Without a free one no connection would be accepted.
        let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        IngressLimits {
            head: 32 << 10,
            headers: 100,
            connections: (descriptors / 5).min(10_000) as usize,
            sessions: (descriptors / 10).min(4096) as usize,
            body_buffers: 128 << 20,
            body_files: (descriptors / 20).min(1024) as usize,
            // Twice the threshold at which a node evicts pods.
            min_free_disk: 2 << 30,
            // Half of the memory that Linux allows the pipes of a user.
            pipes: (descriptors / 100).min(128) as usize,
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
    /// Resolves the names of backends.
    pub resolver: Resolver,
    /// Checks each resolved address. The agent checks those in the tables.
    pub may_be_backend: fn(IpAddr) -> bool,
    /// The ranges of pods and Services. A backend elsewhere may lead back to the proxy.
    pub cluster_ranges: Vec<IpNet>,
    /// The node's flags for the proxy.
    pub settings: ProxySettings,
}

impl Default for IngressConfig {
    fn default() -> Self {
        IngressConfig {
            https_port: None,
            timeouts: IngressTimeouts::default(),
            limits: IngressLimits::default(),
            filters: Arc::new(NoFilters),
            held: None,
            resolver: Arc::new(|_| Box::pin(async { None })),
            may_be_backend,
            cluster_ranges: Vec::new(),
            settings: ProxySettings::default(),
        }
    }
}
