//! The cluster's DNS server, on every node: answers queries for Services, endpoints, pods, nodes and the administrator's
//! records from memory, and forwards all others.
//!
//! [`zone`] holds the data and answers without I/O; `message` encodes and decodes packets; `responder` combines both;
//! `forward` queries upstream servers; `server` reads the sockets.
mod domains;
mod forward;
mod message;
mod metrics;
mod resolv;
mod resolver;
mod responder;
mod server;
#[cfg(test)]
mod tests;
pub mod zone;

pub use forward::{Forwarding, NameServer, Upstream};
pub use resolv::ResolvConf;
pub use resolver::Resolver;

use crate::sockets;
use forward::Forwarder;
use ipnet::IpNet;
use metrics::DnsMetrics;
use parking_lot::{RwLock, RwLockWriteGuard};
use responder::Responder;
use sampan_metrics::Exposition;
use sampan_node_plugins::network::Protocol;
use sampan_tasks::supervision::supervised;
use std::{io, net::SocketAddr, os::fd::OwnedFd, sync::Arc};
use tokio_util::task::{AbortOnDropHandle, TaskTracker};
use zone::{InvalidDomain, Zone, ZoneSettings};

/// Configuration of the DNS server.
#[derive(Clone, Debug)]
pub struct DnsConfig {
    /// The cluster's domain.
    pub domain: String,
    /// The addresses of its sockets. Wildcards are not suitable, since answers would come from another address than was asked.
    pub addresses: Vec<SocketAddr>,
    /// Name servers for all other names.
    pub upstream: Upstream,
    /// The ranges of pods' and Services' addresses in the whole cluster. Reverse lookups in them are never forwarded.
    pub ranges: Vec<IpNet>,
}

/// The DNS server.
pub struct Dns {
    responder: Arc<Responder>,
    domain: String,
    tasks: TaskTracker,
}

impl Dns {
    /// Creates a server without names and sockets. `tasks` gets its listeners, connections and forwarded queries.
    ///
    /// # Errors
    /// If the domain is invalid.
    pub fn new(config: DnsConfig, tasks: TaskTracker) -> Result<Dns, InvalidDomain> {
        let zone = Zone::new(ZoneSettings {
            domain: config.domain.clone(),
            ranges: config.ranges,
            servers: config.addresses.iter().map(SocketAddr::ip).collect(),
        })?;
        let metrics = Arc::new(DnsMetrics::default());
        let responder = Arc::new(Responder {
            zone: RwLock::new(zone),
            forwarder: Arc::new(Forwarder::new(config.upstream, config.addresses, metrics.clone())),
            metrics,
        });
        Ok(Dns {
            responder,
            domain: config.domain,
            tasks,
        })
    }

    /// Reads the queries of a socket until the handle is dropped. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// If the runtime cannot watch the socket.
    pub fn listen(&self, socket: &OwnedFd, protocol: Protocol) -> io::Result<AbortOnDropHandle<()>> {
        let responder = self.responder.clone();
        let tasks = self.tasks.clone();
        Ok(AbortOnDropHandle::new(if protocol == Protocol::Udp {
            let serving = server::serve_udp(sockets::udp(socket)?, responder, tasks);
            self.tasks.spawn(supervised(serving))
        } else {
            let serving = server::serve_tcp(sockets::tcp(socket)?, responder, tasks);
            self.tasks.spawn(supervised(serving))
        }))
    }

    pub fn resolver(&self) -> Resolver {
        resolver::of(self.responder.clone(), self.domain.clone())
    }

    /// Locks the names for changes.
    pub fn zone(&self) -> RwLockWriteGuard<'_, Zone> {
        self.responder.zone.write()
    }

    /// Sets the cluster's upstream servers. `service` are the addresses of the Service that leads to this server: queries
    /// are never forwarded to them.
    pub fn set_forwarding(&self, forwarding: &Forwarding, service: &[SocketAddr]) {
        self.responder.forwarder.configure(forwarding, service);
    }

    /// Sets the node's own upstream servers, in place of those in a file that this process cannot read.
    pub fn set_node_servers(&self, servers: Option<Vec<String>>) {
        self.responder.forwarder.upstreams.set_node_servers(servers);
    }

    /// Returns the upstream servers that keep failing.
    pub fn lasting_failures(&self, now: std::time::Instant) -> Vec<crate::LastingFailure> {
        self.responder.forwarder.failures.lasting(now)
    }

    /// Adds all counters since the start.
    pub fn add_metrics(&self, exposition: &mut Exposition) {
        self.responder.metrics.add_to(exposition);
    }
}
