//! The cluster's DNS server, on every node: answers queries for Services, endpoints and pods from memory, and forwards
//! all others to the node's own name servers.
//!
//! Start it once with [`Dns::start`]. Call [`Dns::changed`] and [`Dns::gone`] for each watch event of a Service or
//! EndpointSlice of the whole cluster, and [`Dns::synced`] after the first list. Other objects are ignored, so one
//! stream may contain all. Objects may come in any order. The names remain available while no server is reachable, even
//! if the agent restarts.
//!
//! [`zone`] holds the data and answers without I/O; `message` encodes and decodes packets; `responder` combines both;
//! `forward` queries upstream servers; `server` has the sockets; `persist` writes the file.
mod forward;
mod message;
mod metrics;
mod persist;
mod pod_files;
mod resolv;
mod responder;
mod server;
#[cfg(test)]
mod tests;
pub mod zone;

pub use forward::Upstream;
pub use ipnet::IpNet;
pub use pod_files::{CLUSTER_DOMAIN, ClusterDns, hostname, write_files};
pub use resolv::ResolvConf;
pub use server::check_port;

use crate::health::{HealthReporter, Part};
use forward::Forwarder;
use metrics::DnsMetrics;
use parking_lot::RwLock;
use responder::Responder;
use sampan_api::{Key, Object};
use sampan_supervision::spawn_loop;
use server::Sockets;
use std::{collections::HashSet, io, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};
use tokio::{sync::Notify, task::JoinHandle};
use zone::{Zone, ZoneSettings, ZoneSnapshot};

pub const PORT: u16 = 53;

const BIND_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Configuration of the DNS server.
#[derive(Clone, Debug)]
pub struct DnsConfig {
    /// The cluster's domain.
    pub domain: String,
    /// Addresses to listen on, by UDP and TCP: port 53 of the node's address towards its pods. They need not exist yet.
    /// Wildcards are not suitable, since answers would come from another address than was asked.
    pub listen: Vec<SocketAddr>,
    /// Name servers for all other names.
    pub upstream: Upstream,
    /// The ranges of pods' and Services' addresses in the whole cluster. Reverse lookups in them are never forwarded.
    pub ranges: Vec<IpNet>,
    /// The file that stores the names, in a directory of the node. None: the server starts without names.
    pub keep: Option<PathBuf>,
}

impl DnsConfig {
    /// Returns a configuration with the domain `cluster.local`, the node's own name servers, no ranges, and no file.
    pub fn new(listen: Vec<SocketAddr>) -> Self {
        DnsConfig {
            domain: CLUSTER_DOMAIN.to_owned(),
            listen,
            upstream: Upstream::ResolvConf(PathBuf::from("/etc/resolv.conf")),
            ranges: Vec::new(),
            keep: None,
        }
    }
}

/// An error that prevents the DNS server from starting.
#[derive(Debug, thiserror::Error)]
pub enum DnsError {
    #[error("{0}")]
    Domain(zone::InvalidDomain),
    #[error(
        "DNS cannot listen on {address}: {source}: if another name server uses that port on all addresses, restrict it to \
         its own address"
    )]
    Listen { address: SocketAddr, source: io::Error },
}

/// The running DNS server. It stops when this is dropped.
pub struct Dns {
    responder: Arc<Responder>,
    addresses: Vec<SocketAddr>,
    changes: Arc<Notify>,
    tasks: Vec<JoinHandle<()>>,
}

impl Dns {
    /// Starts the server with the stored names. Must be called within a tokio runtime. Blocks while the file is read.
    ///
    /// # Errors
    /// If the domain is invalid, or an address cannot be bound.
    pub fn start(config: DnsConfig) -> Result<Dns, DnsError> {
        let sockets = bind(&config.listen)?;
        let mut dns = Dns::without_sockets(config, sockets.iter().map(|sockets| sockets.address).collect())?;
        dns.tasks.push(spawn_loop(serve(sockets, dns.responder.clone())));
        Ok(dns)
    }

    /// Like [`Dns::start`], but reports an address that cannot be bound, and tries again until it can.
    pub(crate) fn start_retrying(config: DnsConfig, health: HealthReporter) -> Result<Dns, DnsError> {
        let addresses = config.listen.clone();
        let mut dns = Dns::without_sockets(config, addresses.clone())?;
        let attempt = move || {
            let sockets = bind(&addresses);
            health.set(Part::Dns, sockets.as_ref().err().map(ToString::to_string));
            sockets.ok()
        };
        // The node's first report must have the result.
        let (mut sockets, responder) = (attempt(), dns.responder.clone());
        dns.tasks.push(spawn_loop(async move {
            while sockets.is_none() {
                tokio::time::sleep(BIND_RETRY_DELAY).await;
                sockets = attempt();
            }
            serve(sockets.unwrap_or_default(), responder).await;
        }));
        Ok(dns)
    }

    fn without_sockets(config: DnsConfig, addresses: Vec<SocketAddr>) -> Result<Dns, DnsError> {
        let settings = ZoneSettings {
            domain: config.domain.clone(),
            ranges: config.ranges,
            servers: addresses.iter().map(SocketAddr::ip).collect(),
        };
        let mut zone = Zone::new(settings).map_err(DnsError::Domain)?;
        if let Some(path) = &config.keep {
            persist::restore(path, &config.domain, &mut zone);
        }
        let metrics = Arc::new(DnsMetrics::default());
        let forwarder = Forwarder::new(config.upstream, addresses.clone(), metrics.clone());
        let responder = Arc::new(Responder {
            zone: RwLock::new(zone),
            forwarder: Arc::new(forwarder),
            metrics,
        });
        let changes = Arc::new(Notify::new());
        let mut tasks = Vec::new();
        if let Some(path) = config.keep {
            let keep = persist::keep(path, config.domain, responder.clone(), changes.clone());
            tasks.push(spawn_loop(keep));
        }
        Ok(Dns {
            responder,
            addresses,
            changes,
            tasks,
        })
    }

    /// Returns the addresses that the server listens on.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Applies a new or changed object.
    pub fn changed(&self, object: &Object) {
        if let Err(error) = self.responder.zone.write().changed(object) {
            tracing::warn!(object = object.metadata.name, %error, "the DNS server ignores an invalid object");
        }
        self.changes.notify_one();
    }

    /// Applies the deletion of an object.
    pub fn gone(&self, key: &Key) {
        self.responder.zone.write().gone(key);
        self.changes.notify_one();
    }

    /// Completes the first list of a resource (`services`, `endpointslices.discovery.k8s.io`): objects whose uid is not
    /// in `uids` are removed.
    pub fn synced(&self, resource: &str, uids: &HashSet<String>) {
        self.responder.zone.write().retain(resource, uids);
        self.changes.notify_one();
    }

    /// Returns all names, for [`Dns::restore`].
    pub fn snapshot(&self) -> ZoneSnapshot {
        self.responder.zone.read().fed()
    }

    /// Adds names from [`Dns::snapshot`].
    pub fn restore(&self, fed: ZoneSnapshot) {
        self.responder.zone.write().feed(fed);
        self.changes.notify_one();
    }

    /// Returns all counters since the start, with their names and labels in Prometheus.
    pub fn metrics(&self) -> Vec<(&'static str, u64)> {
        self.responder.metrics.all()
    }
}

fn bind(addresses: &[SocketAddr]) -> Result<Vec<Sockets>, DnsError> {
    let one = |&address| Sockets::bind(address).map_err(|source| DnsError::Listen { address, source });
    addresses.iter().map(one).collect()
}

async fn serve(sockets: Vec<Sockets>, responder: Arc<Responder>) {
    futures::future::join_all(sockets.into_iter().map(|sockets| sockets.serve(responder.clone()))).await;
}

impl Drop for Dns {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}
