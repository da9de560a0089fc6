//! The node's network on this machine: the overlay's interface, the sockets of DNS, and the datapath in the kernel.
//!
//! Keeps the invariants N6 and N8 of `docs/internals/networking.md`.
use crate::{
    NetworkConfig,
    datapath::{ChangeResult, DatapathError, KernelDatapath, Listener, LostBackend, Settings, create_guard},
    direct, dns,
    firewall::{Firewall, HostFirewall},
    health::{HealthReporter, Part},
    interfaces::{self, Gateway, PodCidr},
    local_pod::LocalPod,
    objects::kube_dns,
    overlay::{OverlaySetup, interface_name},
    pod_index::PodIndex,
    pod_routes::PodRoutes,
    tampering::Suspect,
};
use imbl::OrdSet;
use ipnet::Ipv4Net;
use sampan_api::{dual_stack::ClusterRanges, failures::Failure};
use sampan_data_plane::DataPlane;
use sampan_node_plugins::network::{Datapath, Entry, FrontendKey, Op, PodKey, PodRules, ranges_of};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

/// Delay before a missing part is set up again.
const START_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Time for which the kernel may refuse changes before the node is not ready.
const REFUSAL_GRACE: Duration = Duration::from_secs(5);

/// The network's resources on this machine. Parts that could not be set up are missing, reported, and tried again.
pub struct HostNetwork {
    /// No part is ever set up.
    pub is_rootless: bool,
    pub overlay: OverlaySetup,
    data_plane: DataPlane,
    kernel: Option<KernelDatapath>,
    /// The netlink port with which `kernel` changes the table.
    pub port: Arc<AtomicU32>,
    /// The guard of the table was not created yet.
    lacks_guard: bool,
    /// Something that another program had changed was restored. The caller resets this.
    pub has_repaired: bool,
    firewall: HostFirewall,
    direct_firewall: HostFirewall,
    cluster: Ipv4Net,
    pods: PodIndex,
    pub pod_routes: PodRoutes,
    /// The node's directory.
    owner: String,
    /// The datapath in the kernel may differ from the wanted one.
    stale: bool,
    /// The rules of the pods are unknown, so they get no new connections.
    is_closed: bool,
    settings: Settings,
    health: HealthReporter,
    /// The time of the next attempt to set up missing parts.
    retry: Option<Instant>,
    refused_since: Option<Instant>,
}

/// Returns the addresses of the node's DNS server.
pub fn dns_addresses(range: PodCidr) -> Vec<SocketAddr> {
    let at = |address| SocketAddr::new(address, kube_dns::PORT);
    range.gateway().iter().map(at).collect()
}

impl HostNetwork {
    /// Sets up all parts. Never fails: `health` gets the problems.
    pub fn start(config: &NetworkConfig, range: PodCidr, data_plane: &DataPlane, health: HealthReporter) -> Self {
        let owner = config.data.to_string_lossy();
        let mut network = HostNetwork {
            is_rootless: config.is_rootless,
            firewall: firewall(&owner, range),
            direct_firewall: direct_firewall(&owner, &[], config.ranges.pods.v4),
            cluster: config.ranges.pods.v4,
            overlay: OverlaySetup::new(config, range, data_plane),
            data_plane: data_plane.clone(),
            kernel: None,
            port: Arc::default(),
            lacks_guard: true,
            has_repaired: false,
            pods: PodIndex::default(),
            pod_routes: PodRoutes::default(),
            owner: owner.to_string(),
            stale: true,
            is_closed: false,
            settings: settings(&owner, range, config.ranges),
            health,
            retry: Some(Instant::now()),
            refused_since: None,
        };

        if network.start_missing() {
            network.firewall.allow();
            if let Err(error) = direct::clear(range.gateway().v4) {
                tracing::warn!(%error, "cannot remove the direct routes of the previous agent");
            }
            network.direct_firewall.clear();
        }
        network
    }

    /// Sets up the parts that are missing, if an attempt is due. Returns whether it was: the datapath may then need its
    /// listeners again.
    pub fn start_missing(&mut self) -> bool {
        if self.retry.take_if(|at| *at <= Instant::now()).is_none() || self.is_rootless {
            return false;
        }
        if !self.overlay.is_up() {
            let started = self.overlay.start();
            self.health
                .set(Part::Overlay, started.err().map(|error| error.to_string()));
            // The routes may have been removed together with the interface.
            self.stale |= self.overlay.is_up();
        }
        let dns = dns::listen(&self.data_plane, &dns_addresses(self.overlay.range));
        self.health.set(Part::Dns, dns.as_ref().err().map(ToString::to_string));
        let interface = self.overlay.is_up().then(|| self.overlay.interface.clone());
        if self.kernel.is_none() || interface != self.settings.overlay_interface {
            self.settings.overlay_interface = interface;
            let kernel = KernelDatapath::open(self.settings.clone());
            self.health
                .set(Part::Datapath, kernel.as_ref().err().map(ToString::to_string));
            (self.kernel, self.stale) = (kernel.ok(), true);
            let port = self.kernel.as_ref().map_or(0, KernelDatapath::port);
            self.port.store(port, Ordering::Relaxed);
        }
        let is_incomplete = self.kernel.is_none() || !self.overlay.is_up() || dns.is_err();
        self.retry = is_incomplete.then(|| Instant::now() + START_RETRY_DELAY);
        true
    }

    /// Prepares the datapath and the host's firewall for direct routes over these interfaces.
    pub fn set_direct_interfaces(&mut self, interfaces: Vec<String>) {
        if interfaces == self.settings.direct_interfaces {
            return;
        }
        self.direct_firewall.clear();
        self.direct_firewall = direct_firewall(&self.owner, &interfaces, self.cluster);
        if let Some(kernel) = &mut self.kernel {
            kernel.set_direct_interfaces(interfaces.clone());
        }
        (self.settings.direct_interfaces, self.stale) = (interfaces, true);
        self.open_firewall();
    }

    fn open_firewall(&mut self) {
        self.firewall.allow();
        if !self.settings.direct_interfaces.is_empty() {
            self.direct_firewall.allow();
        }
    }

    pub fn has_datapath(&self) -> bool {
        self.kernel.is_some()
    }

    /// Returns whether Linux has a table of this node, which may be that of an earlier agent.
    pub fn has_table(&mut self) -> bool {
        self.kernel.as_mut().is_some_and(KernelDatapath::has_table)
    }

    /// Denies all new connections of pods, or ends that.
    pub fn set_closed(&mut self, is_closed: bool) {
        // Without pods both tables are the same, and a replacement costs a scan of all connections.
        self.stale |= std::mem::replace(&mut self.is_closed, is_closed) != is_closed && !self.pods.is_empty();
    }

    /// Returns the UDP address of the overlay, also while it waits to listen there.
    pub fn listens(&self) -> Option<SocketAddr> {
        Some(self.overlay.address).filter(|bind| bind.port() != 0)
    }

    /// Returns whether changes still have to be applied to the kernel.
    pub fn has_pending_work(&self) -> bool {
        self.kernel.is_some() && (self.stale || self.pods.has_changes())
    }

    /// This node's addresses towards its pods.
    pub fn gateways(&self) -> Vec<IpAddr> {
        self.overlay.range.gateway().iter().collect()
    }

    /// Returns the pods of this node that have an interface.
    pub fn pods(&self) -> &PodIndex {
        &self.pods
    }

    pub fn pod_up(&mut self, pod: LocalPod) {
        self.pods.insert(pod);
    }

    pub fn pod_down(&mut self, uid: &str) {
        self.pods.remove(uid);
        // Only a replacement removes the rules that have closed the pod.
        self.stale |= self.is_closed;
    }

    /// Returns the time at which [`HostNetwork::settle`] has work to do, even if nothing changes.
    pub fn due(&self) -> Option<Instant> {
        self.kernel
            .as_ref()
            .and_then(KernelDatapath::due)
            .into_iter()
            .chain(self.retry)
            .chain(self.pod_routes.due())
            .min()
    }

    /// Applies operations to the kernel; or all of `sum`, if the state of the kernel is unknown.
    pub fn settle(&mut self, ops: &[Op], sum: impl FnOnce() -> Datapath) {
        // If they are not applied now, a replacement follows.
        let pods = self.pods.take_changes();
        let Some(kernel) = &mut self.kernel else { return };
        kernel.forget();
        if !self.stale && ops.is_empty() && pods.is_empty() {
            return;
        }

        let was_stale = self.stale;
        let done = if self.is_closed && !self.pods.is_empty() {
            if self.stale {
                tracing::warn!(
                    "the node does not know the rules of its pods, so they get no new connections until a server is reachable"
                );
            }
            let links = self.pods.links();
            let closed = Vec::from_iter(links.keys().map(deny_all));
            kernel.replace_with(sum().entries().chain(&closed), &links)
        } else if self.stale {
            kernel.replace(&sum(), &self.pods.links())
        } else {
            let first = kernel.change_pods(&pods);
            self.has_repaired |= first.as_ref().is_ok_and(|first| first.repaired);
            first.and_then(|_| kernel.change(ops))
        };

        match done {
            Ok(done) => {
                (self.stale, self.refused_since) = (false, None);
                self.has_repaired |= done.repaired;
                self.health.set(Part::Datapath, None);
                // After a refusal only the periodic check tries again.
                if was_stale {
                    self.guard();
                }
            }
            Err(error) => {
                tracing::error!(%error, "cannot change the datapath: the previous one remains");
                if self.refused_since.get_or_insert_with(Instant::now).elapsed() >= REFUSAL_GRACE {
                    self.health
                        .set(Part::Datapath, Some(format!("cannot change the datapath: {error}")));
                }
                self.stale = true;
            }
        }
    }

    /// Ends the established connections to these backends.
    pub fn lose(&mut self, backends: Vec<LostBackend>) {
        if let Some(kernel) = &mut self.kernel {
            kernel.lose(backends);
        }
    }

    /// Creates the guard, once. It would drop all that the table of an older version lets pass, so it follows our first table.
    fn guard(&mut self) {
        if !std::mem::take(&mut self.lacks_guard) {
            return;
        }
        match create_guard(&self.settings) {
            Ok(socket) => {
                self.data_plane.hold(socket);
                self.health.set(Part::Guard, None);
            }
            Err(error) => {
                self.lacks_guard = true;
                let problem = format!("a flush of the host's firewall would lift NetworkPolicies: {error}");
                self.health.set(Part::Guard, Some(problem));
            }
        }
    }

    /// Sets the sockets whose connections are never redirected.
    pub fn set_listeners(&mut self, listeners: BTreeSet<Listener>, remote: OrdSet<FrontendKey>) {
        let Some(kernel) = &mut self.kernel else { return };
        if let Err(error) = kernel.set_listeners(listeners, remote) {
            tracing::error!(%error, "cannot exempt this node's ports from redirection: will retry");
            self.stale = true;
        }
    }

    /// Returns whether connections to this address and port are never redirected.
    pub fn is_reserved(&self, key: &FrontendKey) -> bool {
        self.kernel.as_ref().is_some_and(|kernel| kernel.is_reserved(key))
    }

    /// Returns whether the datapath in the kernel redirects connections to this address and port.
    pub fn is_served(&self, key: &FrontendKey) -> bool {
        self.kernel.as_ref().is_some_and(|kernel| kernel.is_served(key))
    }

    /// Returns the number of connections from each frontend to backends. Empty if the kernel does not report them.
    pub fn connections(&mut self) -> BTreeMap<FrontendKey, u64> {
        let counted = self.kernel.as_mut().map(KernelDatapath::connections);
        let counted = counted
            .transpose()
            .inspect_err(|error| tracing::debug!(%error, "cannot read the connection counters"));
        counted.ok().flatten().unwrap_or_default()
    }

    /// Moves the overlay to another address of this machine.
    pub fn moved(&mut self, address: IpAddr) {
        if self.is_rootless {
            return;
        }
        self.overlay.moved(address);
        if !self.overlay.is_up() {
            self.retry = Some(Instant::now());
        }
    }

    /// Returns the host's firewalls as they are now, after adding the rules that they lack.
    pub fn firewalls(&mut self) -> Vec<Firewall> {
        self.firewall.allow().to_vec()
    }

    /// Checks whether other programs have changed our resources, and repairs them.
    pub fn verify(&mut self) {
        if self.is_rootless {
            return;
        }
        self.open_firewall();
        self.repair(Suspect::Everything);
        if !self.stale {
            self.guard();
        }
    }

    /// Like [`HostNetwork::verify`], but runs `iptables` only if the table was changed, as a reload of the firewall does.
    pub fn repair(&mut self, part: Suspect) {
        let repair: fn(&mut KernelDatapath) -> Result<ChangeResult, DatapathError> = match part {
            Suspect::Pods => return self.pod_routes.suspect(),
            Suspect::Table => KernelDatapath::repair_table,
            Suspect::Everything => {
                self.pod_routes.suspect();
                self.verify_overlay();
                KernelDatapath::repair
            }
        };
        match self.kernel.as_mut().map(repair) {
            Some(Ok(done)) if done.repaired => {
                self.has_repaired = true;
                self.open_firewall();
            }
            Some(Err(error)) => {
                tracing::error!(%error, "cannot check the datapath");
                self.stale = true;
            }
            _ => {}
        }
    }

    /// Restores the routes of pods, if a check is due. Returns the failures of the pods that are left without one.
    pub fn repair_pods(&mut self) -> Option<Vec<Failure>> {
        let checked = self
            .pod_routes
            .check(&mut self.pods.iter(), &self.owner, self.overlay.range.gateway())?;
        self.has_repaired |= checked.has_repaired;
        Some(checked.failures)
    }

    pub fn verify_overlay(&mut self) {
        let was_up = self.overlay.is_up();
        let repaired = self.overlay.repair();
        self.has_repaired |= was_up && !self.overlay.is_up();
        if self.overlay.is_up() {
            self.health
                .set(Part::Overlay, repaired.err().map(|error| error.to_string()));
        } else {
            self.retry.get_or_insert_with(Instant::now);
        }
    }

    /// Removes everything but the data plane from this machine.
    pub fn clear(&mut self) {
        self.firewall.clear();
        self.direct_firewall.clear();
        if let Some(kernel) = self.kernel.take()
            && let Err(error) = kernel.clear()
        {
            tracing::warn!(%error, "cannot remove the datapath");
        }
        if self.overlay.is_up() {
            Gateway::clear(self.overlay.range);
        }
    }
}

fn deny_all(pod: &PodKey) -> Entry {
    Entry::Rules(PodRules {
        pod: pod.clone(),
        ingress: Some(Vec::new()),
        egress: Some(Vec::new()),
    })
}

fn firewall(owner: &str, range: PodCidr) -> HostFirewall {
    HostFirewall::new(
        &interfaces::pod_prefix(owner),
        &interface_name(owner),
        range.ranges().is_dual(),
    )
}

fn direct_firewall(owner: &str, interfaces: &[String], cluster: Ipv4Net) -> HostFirewall {
    HostFirewall::of_direct_routes(&interface_name(owner), interfaces, cluster, direct::PORT)
}

/// Returns the datapath's settings. The names in them are derived from the node's directory, `owner`.
fn settings(owner: &str, range: PodCidr, cluster: ClusterRanges) -> Settings {
    Settings {
        table: interfaces::owned_name("sampan-", owner, "table"),
        overlay_interface: None,
        pod_interface_prefix: interfaces::pod_prefix(owner),
        pod_ranges: ranges_of(range.ranges()),
        cluster_ranges: ranges_of(cluster.pods),
        service_ranges: ranges_of(cluster.services),
        node_addresses: range.gateway().iter().collect(),
        ..Settings::default()
    }
}

/// Removes the network resources of a node without an agent, if none will use them again.
pub fn sweep(config: &NetworkConfig, range: PodCidr) {
    sampan_data_plane::stop(&config.data);
    let owner = config.data.to_string_lossy();
    if let Ok(kernel) = KernelDatapath::open(settings(&owner, range, config.ranges)) {
        let _ = kernel.clear();
    }
    firewall(&owner, range).clear();
    direct_firewall(&owner, &[], config.ranges.pods.v4).clear();
    let _ = direct::clear(range.gateway().v4);
    Gateway::clear(range);
}

#[cfg(test)]
#[path = "host_network_tests.rs"]
pub mod tests;
