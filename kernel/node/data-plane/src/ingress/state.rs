//! The state that all connections of the ingress share.
use super::{
    IngressConfig, IngressLimits, IngressTimeouts, access::AccessState, access_log::AccessLog,
    body_buffers::BodyBuffers, certificates::Certificates, filter_interface::Filters, metrics::IngressMetrics,
    mirror_limit::MirrorLimit, routing::RoutingState, slots::ConnectionSlots, threads::Threads,
};
use crate::{dns::Resolver, failures::Failures, held::HeldServices, tables::ProxySettings};
use ipnet::IpNet;
use parking_lot::{Mutex, RwLock};
use std::{collections::HashMap, net::IpAddr, sync::Arc};
use tokio::{sync::Semaphore, time::Instant};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub struct Proxy {
    pub routing: RwLock<Arc<RoutingState>>,
    pub certificates: Certificates,
    pub access: AccessState,
    pub metrics: IngressMetrics,
    pub failures: Failures,
    pub access_log: AccessLog,
    pub mirrors: MirrorLimit,
    pub body_buffers: BodyBuffers,
    pub pipes: Arc<Semaphore>,
    pub timeouts: IngressTimeouts,
    pub limits: IngressLimits,
    pub connections: Arc<ConnectionSlots>,
    /// The requests of HTTP/2, each of which may need a connection to a backend.
    pub streams: Arc<ConnectionSlots>,
    /// The sessions of UDP have their own limit, since anyone can forge their addresses.
    pub sessions: Arc<ConnectionSlots>,
    pub filters: Arc<dyn Filters>,
    /// The requests that are in each filter, or wait for it.
    pub filtered: Mutex<HashMap<String, Arc<ConnectionSlots>>>,
    pub held: Option<Arc<HeldServices>>,
    pub resolver: Resolver,
    pub may_be_backend: fn(IpAddr) -> bool,
    pub cluster_ranges: Vec<IpNet>,
    /// The time of the last warning about a backend.
    pub warned: Mutex<Option<Instant>>,
    pub settings: ProxySettings,
    pub https_port: Option<u16>,
    /// Tasks of listeners, of HTTP's connections and of UDP's sessions.
    pub tasks: TaskTracker,
    /// Tasks of connections whose bytes are passed on.
    pub tunnels: TaskTracker,
    pub threads: Threads,
    /// No new requests are accepted.
    pub closing: CancellationToken,
    /// Remaining connections are closed.
    pub stopping: CancellationToken,
}

impl Proxy {
    pub fn new(config: IngressConfig) -> Self {
        let tasks = TaskTracker::new();
        let tunnels = TaskTracker::new();
        // A closed tracker still takes tasks, and can be waited for whenever it has none.
        tasks.close();
        tunnels.close();

        let stopping = CancellationToken::new();
        Proxy {
            routing: RwLock::default(),
            certificates: Certificates::default(),
            access: AccessState::default(),
            metrics: IngressMetrics::default(),
            failures: Failures::default(),
            access_log: AccessLog::default(),
            mirrors: MirrorLimit::default(),
            body_buffers: BodyBuffers::new(&config.limits),
            pipes: Arc::new(Semaphore::new(config.limits.pipes)),
            timeouts: config.timeouts,
            limits: config.limits,
            connections: ConnectionSlots::new(config.limits.connections),
            streams: ConnectionSlots::new(2 * config.limits.connections),
            sessions: ConnectionSlots::new(config.limits.sessions),
            filters: config.filters,
            filtered: Mutex::default(),
            held: config.held,
            resolver: config.resolver,
            may_be_backend: config.may_be_backend,
            cluster_ranges: config.cluster_ranges,
            warned: Mutex::default(),
            settings: config.settings,
            https_port: config.https_port,
            tasks,
            tunnels,
            closing: CancellationToken::new(),
            threads: Threads::new(stopping.clone()),
            stopping,
        }
    }
}
