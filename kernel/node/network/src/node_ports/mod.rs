//! Node ports that the data plane serves with sockets, since the kernel's datapath cannot: the health checks of load
//! balancers, and node ports and host ports at the loopback addresses.
mod health;
mod loopback;

pub use health::HealthChecks;
pub use loopback::LoopbackPorts;

use crate::health::{HealthReporter, Part};
use sampan_data_plane::{
    Changes, DataPlane, sockets,
    tables::{PortTarget, Ports},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    os::fd::OwnedFd,
    sync::Arc,
    time::{Duration, Instant},
};

/// Delay after a failure to listen.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The sockets of the node ports.
pub struct NodePorts {
    pub loopback: LoopbackPorts,
    pub checks: HealthChecks,
    health: HealthReporter,
    /// The ports that the data plane has.
    open: BTreeMap<SocketAddr, (PortTarget, Arc<OwnedFd>)>,
    failed: BTreeSet<SocketAddr>,
    retry: Option<Instant>,
    /// The health checks of the previous agent stay until the Services are known.
    keeps_checks: bool,
}

impl NodePorts {
    pub fn new(loopback: LoopbackPorts, checks: HealthChecks, data_plane: &DataPlane, health: &HealthReporter) -> Self {
        let open = data_plane.rows::<Ports>().into_iter();
        let open = open.filter_map(|(address, entry)| Some((address, (entry.value, entry.descriptor?))));
        NodePorts {
            loopback,
            checks,
            health: health.clone(),
            open: open.collect(),
            failed: BTreeSet::new(),
            retry: None,
            keeps_checks: true,
        }
    }

    /// Returns the time at which [`NodePorts::publish`] tries a failed port again.
    pub fn due(&self) -> Option<Instant> {
        self.retry
    }

    /// Opens and closes ports after changes. `are_services_known` includes their endpoints.
    pub fn publish(&mut self, are_services_known: bool, changes: &mut Changes) {
        let is_due = self.retry.take_if(|at| *at <= Instant::now()).is_some();
        let ends_keeping = are_services_known && std::mem::take(&mut self.keeps_checks);
        if !(self.loopback.take_changed() | self.checks.take_changed() | is_due | ends_keeping) {
            return;
        }

        let mut wanted = BTreeMap::from_iter(self.loopback.wanted());
        if self.keeps_checks {
            let open = self
                .open
                .iter()
                .map(|(address, (target, _))| (*address, target.clone()));
            wanted.extend(open.filter(|(_, target)| matches!(target, PortTarget::HealthCheck { .. })));
        } else {
            wanted.extend(self.checks.wanted());
        }

        for (address, _) in self.open.extract_if(.., |address, _| !wanted.contains_key(address)) {
            changes.set::<Ports>(&address, None);
        }
        for address in self.failed.extract_if(.., |address| !wanted.contains_key(address)) {
            self.health.set(Part::Port(address), None);
        }

        for (address, target) in wanted {
            let socket = match self.open.get(&address) {
                Some((known, _)) if *known == target => None,
                Some((_, socket)) => Some(socket.clone()),
                None if self.failed.contains(&address) && !is_due => None,
                None => self.listen(address),
            };
            if let Some(socket) = socket {
                changes.set_with::<Ports>(&address, &target, socket.clone());
                self.open.insert(address, (target, socket));
            }
        }
    }

    fn listen(&mut self, address: SocketAddr) -> Option<Arc<OwnedFd>> {
        let socket = sockets::listen(address);
        let has_failed = self.failed.remove(&address);
        // No object asks for this port, and another node of the machine may have it.
        if has_failed
            && address.port() == health::NODE_HEALTH_PORT
            && let Err(error) = &socket
        {
            tracing::warn!(%address, %error, "cannot listen for the health checks of load balancers");
            self.failed.insert(address);
            return None;
        }
        if socket.is_err() {
            self.failed.insert(address);
            self.retry.get_or_insert_with(|| Instant::now() + RETRY_DELAY);
        }
        // At the first attempt the data plane may still have a socket that was just closed.
        let problem = socket.as_ref().err().filter(|_| has_failed).map(|error| {
            format!("cannot listen on {address} for a Service or a pod: {error}: free the port, or use another")
        });
        self.health.set(Part::Port(address), problem);
        socket.ok().map(Arc::new)
    }
}
