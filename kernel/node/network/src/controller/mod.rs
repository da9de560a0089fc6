//! The network controller: a single thread that receives the control plane's objects and the node's pods, runs the
//! plugins, and applies their plans.
mod away_peers;
mod challenges;
mod cluster_addresses;
mod direct_routes;
mod host_port_conflicts;
mod ingress_limits;
mod limits;
mod pacing;
mod parts;
mod repairing;
mod round;
mod serving;
mod storing;

use crate::{
    NodeAddress,
    addresses::{announced::AnnouncedAddresses, derived::DerivedObjects, machine::MachineAddresses},
    avoidance::Avoidance,
    direct::DirectRoutes,
    dns::DnsNames,
    health::{HealthReporter, Part},
    host_network::HostNetwork,
    host_ports,
    ingress::{gateway_sockets::GatewaySockets, ports::IngressPorts, routes::IngressRoutes, server::IngressListeners},
    interfaces::Addresses,
    local_pod::LocalPod,
    metrics::{self, NetworkMetrics},
    node_ports::NodePorts,
    plugins::{
        events::PluginEvent, filters::FilterPlugins, informers::Informers, ipam::Ipam, isolation::Isolation,
        listeners::Listeners, machine_ports::MachinePorts, peers::Peers, persist::NetworkPersister,
    },
    tampering::{Suspect, Tampering},
    trace::{Packet, PacketLocation, TraceContext, TraceStep},
    trials::TrialMarks,
    waking::Waking,
};
use away_peers::AwayPeers;
use host_port_conflicts::HostPortConflicts;
use limits::ReachedLimits;
pub use parts::ControllerParts;
use sampan_api::{ingress_limits::IngressLimits, ingress_references, plugin::World, rpc::AcmeChallenge};
use sampan_client::{BatchWriter, WatchEvent};
use sampan_data_plane::{AvoidedAddresses, Changes, DataPlane, Event, tables::StartingPods};
use sampan_node_plugins::{
    Assignments, ClusterBounds, ObjectChange, ObjectIndex, PluginHost,
    network::{Datapath, FrontendKey, Identity, Op, Range, Table},
    planner::{IngressPlugin, NetworkPlugin},
    tables::Slots,
};
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, mpsc::Receiver},
    thread::{self, JoinHandle},
    time::Instant,
};
use tokio::sync::oneshot;

/// The worlds whose plugins the pods wait for.
pub const WORLDS: [World; 3] = [World::Network, World::Ingress, World::Ipam];

/// What ends with the agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Teardown {
    Nothing,
    /// The node has no pods. Its data plane ends unless it has peers or Ingresses, and leaves its ports to other clusters.
    IdleDataPlane,
    DataPlane,
    /// Nothing of the network stays on the machine.
    Everything,
}

/// An event for the network controller.
pub enum ControllerEvent {
    Plugin(PluginEvent),
    /// A pod's interface exists. `ready` is notified when the plugins' plans for the pod are applied.
    PodUp {
        pod: LocalPod,
        ready: Option<oneshot::Sender<()>>,
    },
    PodDown {
        uid: String,
    },
    /// Requests the path of a packet.
    Trace {
        packet: Packet,
        at: PacketLocation,
        answer: oneshot::Sender<Vec<TraceStep>>,
    },
    /// Requests a look at the state, once the plugins have handled all changes.
    Inspection(Inspection),
    /// These resources must be whole until the sender drops them.
    WantWhole(Arc<BTreeSet<String>>),
    /// Requests the metrics.
    Metrics(oneshot::Sender<NetworkMetrics>),
    /// The first backend of a held frontend accepts connections.
    Listens(FrontendKey, SocketAddr),
    /// The machine's address has changed to this one.
    Moved(IpAddr),
    /// An interface of the machine has gained or lost an address.
    MachineAddresses,
    /// The cluster sets these limits for Ingresses now.
    Limits(IngressLimits),
    /// The cluster allows direct routes on these networks now.
    TrustedNetworks(Vec<String>),
    /// The cluster's ACME orders have these challenges now.
    Challenges(Vec<AcmeChallenge>),
    /// Another program may have changed this part of the network.
    Tampered(Suspect),
    /// Other nodes must take the announced addresses. The sender learns whether there are any.
    Leave(oneshot::Sender<bool>),
    /// All existing pods are known. The sender is notified when the first datapath is applied.
    Adopted(oneshot::Sender<()>),
    /// The ingress must close for good. The sender is notified when the data plane knows that.
    CloseIngress(oneshot::Sender<()>),
    /// The pod with these addresses has lost its sandbox, or (false) has become ready.
    Starting(Addresses, bool),
    Avoided(AvoidedAddresses),
    DataPlane(Event),
    /// The controller must stop.
    Stop(Teardown),
}

/// A function that reads the controller's state.
pub type Inspection = Box<dyn FnOnce(&NetworkController) + Send>;

pub struct NetworkController {
    pub me: Identity,
    pub ingress_limits: IngressLimits,
    pub trusted_networks: Vec<ipnet::Ipv4Net>,
    /// The ranges of all pods of the cluster.
    pub cluster: Vec<Range>,
    pub inputs: Receiver<ControllerEvent>,
    pub objects: ObjectIndex,
    pub cluster_bounds: ClusterBounds,
    pub plugin_host: Arc<PluginHost>,
    pub assignments: Arc<Assignments>,
    pub slots: Slots<NetworkPlugin>,
    pub ingresses: Slots<IngressPlugin>,
    pub ipam: Arc<Ipam>,
    pub data_plane: DataPlane,
    /// The rows of this round.
    pub changes: Changes,
    pub avoidance: Avoidance,
    pub node_address: NodeAddress,
    pub machine: MachineAddresses,
    pub derived: DerivedObjects,
    pub announced: AnnouncedAddresses,
    pub ingress_routes: IngressRoutes,
    /// The last row of that name that the data plane got.
    pub cluster_addresses: Option<BTreeSet<IpAddr>>,
    pub ingress_listeners: IngressListeners,
    pub gateway_sockets: GatewaySockets,
    pub ingress_ports: IngressPorts,
    pub challenges: Vec<AcmeChallenge>,
    /// The challenges may need other ports than before.
    pub has_new_challenges: bool,
    pub filter_plugins: FilterPlugins,
    /// The ingress must be given the whole routing table again, even if nothing has changed.
    pub resuming: bool,
    /// The frontends of host ports, which no plugin decides about.
    pub host_ports: Datapath,
    pub host_port_conflicts: HostPortConflicts,
    pub node_ports: NodePorts,
    pub waking: Waking,
    pub trial_marks: TrialMarks,
    pub informers: Informers,
    pub dns_names: Arc<DnsNames>,
    pub host_network: HostNetwork,
    pub tampering: Tampering,
    pub peers: Peers,
    pub direct_routes: DirectRoutes,
    pub away_peers: AwayPeers,
    pub persister: NetworkPersister,
    /// Pods that wait for their rules.
    pub waiting: Vec<(LocalPod, oneshot::Sender<()>)>,
    pub isolation: Isolation,
    pub looks: Vec<Inspection>,
    pub health: HealthReporter,
    pub limits: ReachedLimits,
    /// When a server first listed the Services.
    pub listed_at: Option<Instant>,
    /// Existing pods are still being discovered.
    pub adopting: bool,
    /// No plans are stored, so the table and the peers of the previous agent stay until the plugins have answered.
    pub inherits: bool,
    /// Notified when the first datapath is applied.
    pub adopted: Option<oneshot::Sender<()>>,
    pub listeners: Listeners,
    pub machine_ports: MachinePorts,
    pub writer: BatchWriter,
}

impl NetworkController {
    /// Starts the thread, which runs until it receives [`ControllerEvent::Stop`], or all senders are dropped.
    pub fn spawn(mut self) -> io::Result<JoinHandle<()>> {
        self.informers.narrow(&mut self.objects);
        self.set_ingress_limits(self.ingress_limits);
        self.share_name_servers();
        // The node's first report must list the stored ports of the ingress, or a waiting load balancer would get them.
        self.serve_ingresses(&[]);
        self.publish();
        // Later plans name only what differs from the stored ones.
        let entries = self.slots.sums().flat_map(|(_, datapath)| datapath.entries());
        entries.for_each(|entry| self.limits.set(entry));
        let entries = self.ingresses.sums().flat_map(|(_, routing)| routing.entries());
        entries.for_each(|entry| self.limits.set_routing(entry));
        thread::Builder::new().name("network".to_owned()).spawn(|| self.run())
    }

    fn take(&mut self, input: ControllerEvent) {
        match input {
            ControllerEvent::Plugin(PluginEvent::Revision { resource, events }) => {
                self.take_revision(&resource, events)
            }
            ControllerEvent::Plugin(PluginEvent::Assigned(assignments)) => {
                self.assignments = assignments;
                self.filter_plugins.stale = true;
            }
            ControllerEvent::Plugin(PluginEvent::Whole(resource)) => self.objects.set_partial(&resource, false),
            ControllerEvent::Plugin(PluginEvent::AwaitsPeers(awaits)) => self.isolation.set_awaits_peers(awaits),
            ControllerEvent::WantWhole(resources) => self.informers.want_whole(&resources, &resources),
            ControllerEvent::PodUp { pod, ready } => {
                self.waiting.extend(ready.map(|ready| (pod.clone(), ready)));
                self.host_network.pod_up(pod);
            }
            ControllerEvent::PodDown { uid } => self.host_network.pod_down(&uid),
            ControllerEvent::Starting(addresses, is_starting) => {
                for address in addresses.iter() {
                    self.changes.set::<StartingPods>(&address, is_starting.then_some(&()));
                }
            }
            ControllerEvent::Trace { packet, at, answer } => drop(answer.send(self.trace(packet, &at))),
            ControllerEvent::Inspection(look) => self.looks.push(look),
            ControllerEvent::Metrics(asks) => drop(asks.send(self.metrics())),
            ControllerEvent::Listens(key, backend) => self.waking.listens(&key, backend),
            ControllerEvent::Moved(address) => {
                self.host_network.moved(address);
                self.ingress_listeners.moved(address);
                self.resuming = true;
            }
            ControllerEvent::MachineAddresses => {
                self.machine.read();
                self.find_trusted_links();
                self.follow_addresses();
            }
            ControllerEvent::TrustedNetworks(listed) => self.set_trusted_networks(&listed),
            ControllerEvent::Challenges(challenges) => self.set_challenges(challenges),
            ControllerEvent::Limits(limits) => self.set_ingress_limits(limits),
            ControllerEvent::Tampered(Suspect::Pods) => self.host_network.repair(Suspect::Pods),
            ControllerEvent::Tampered(part) => self.tampering.suspect(part),
            ControllerEvent::Leave(answer) => drop(answer.send(self.announced.leave())),
            ControllerEvent::Adopted(done) => {
                self.adopting = false;
                self.adopted = Some(done);
            }
            ControllerEvent::CloseIngress(done) => {
                self.ingress_listeners.close(&mut self.changes);
                self.gateway_sockets.close(&mut self.changes);
                self.publish();
                let _ = done.send(());
            }
            ControllerEvent::DataPlane(event) => self.take_report(event),
            ControllerEvent::Plugin(PluginEvent::Failed) | ControllerEvent::Avoided(_) | ControllerEvent::Stop(_) => {}
        }
    }

    fn take_revision(&mut self, resource: &str, events: Vec<WatchEvent>) {
        let take = |event| self.derived.take(resource, event, &mut self.objects);
        let changes = events.into_iter().flat_map(take).collect();
        self.update(changes);

        if resource == "nodes" {
            self.follow_addresses();
        }
        if ingress_references::RESOURCES.contains(&resource) {
            self.ingress_routes.references_changed();
        }
    }

    fn update(&mut self, changes: Vec<ObjectChange>) {
        for change in changes {
            self.cluster_bounds.update(&change);
            self.machine_ports.update(&change, self.cluster_bounds.bounds());
            self.ingress_ports.update(&change, self.cluster_bounds.bounds());
            self.peers.update(&change);
            self.slots.update(&change);
            self.ingresses.update(&change);
            self.filter_plugins.update(&change);
            self.node_ports.checks.update(&change);
            self.waking.update(&change);
            self.trial_marks.update(&change, &mut self.changes);
            self.isolation.update(&change);
            self.announced.update(&change);
            self.ipam.stale.lock().update(&change);
        }
    }

    /// Follows a change of the machine's addresses, or of those in the Node.
    fn follow_addresses(&mut self) {
        let addresses = self.machine.all();
        self.ingress_listeners.further.set_machine(&addresses);
        self.limit_backends();
        let changes = self.derived.set_addresses(&addresses, &mut self.objects);
        self.update(changes);
    }

    fn metrics(&mut self) -> NetworkMetrics {
        let datapath = sum(&self.host_ports, &self.slots);
        NetworkMetrics {
            services: metrics::services(&datapath, |key| self.host_network.is_served(key)),
            connections: metrics::connections(&datapath, &self.host_network.connections()),
            failures: self.plugin_host.failures(&WORLDS),
            ..NetworkMetrics::default()
        }
    }

    fn trace(&mut self, packet: Packet, at: &PacketLocation) -> Vec<TraceStep> {
        let here = TraceContext {
            firewalls: &self.host_network.firewalls(),
            datapath: &self.avoidance.of_datapath(sum(&self.host_ports, &self.slots)),
            objects: &self.objects,
            pods: self.host_network.pods().iter().collect(),
            peers: self.data_plane.overlay().peers,
            me: &self.me.node,
            gateways: self.host_network.gateways(),
            is_reserved: &|key| self.host_network.is_reserved(key),
            nodes: &self.cluster_bounds.bounds().nodes,
            own: self.me.pod_ranges.clone(),
            cluster: self.cluster.clone(),
            services: self.cluster_bounds.bounds().service_ranges.clone(),
        };
        self.mark_direct_steps(here.trace(packet, at))
    }

    /// Starts the plugins that the Plugin objects assign to slots, and lets all plugins handle their changes.
    fn reconcile(&mut self) -> Vec<Op> {
        let mut ops = Vec::new();
        let mut onward = Vec::new();
        if self.assignments.is_synced {
            ops = self.slots.assign(&self.assignments, &self.me);
            onward = self.ingresses.assign(&self.assignments, &self.me);
            self.ipam.assign(&self.assignments);
            self.filter_plugins
                .reconcile(&self.assignments, &self.objects, &mut self.changes);
        }

        for resource in self.slots.all_watches().chain(self.ingresses.all_watches()) {
            self.informers.want(resource);
        }
        for (plugin, resources) in self.slots.whole_watches().chain(self.ingresses.whole_watches()) {
            self.informers.want_whole(plugin, resources);
        }
        self.informers.narrow(&mut self.objects);

        if !self.adopting && self.objects.is_synced("nodes") {
            let has_policies = self.isolation.has_policies();
            self.ipam.stale.lock().settle(has_policies, Instant::now());
        }

        ops.extend(self.slots.ask(&self.objects, &self.cluster_bounds));
        onward.extend(self.ingresses.ask(&self.objects, &self.cluster_bounds));
        self.store_plans(&ops, &onward);
        self.limits.apply(&ops, &onward);
        self.limits.report(&self.health);

        self.node_ports.checks.reconcile(&self.objects);
        self.node_ports.loopback.apply(&ops);
        self.node_ports
            .loopback
            .set_host_ports(self.host_network.pods().with_host_ports());
        let host_ports = host_ports::datapath(self.host_network.pods().with_host_ports());
        ops.extend(self.host_ports.changes_to(&host_ports));
        self.host_ports = host_ports;

        self.serve_ingresses(&onward);
        let bounds = self.cluster_bounds.bounds();
        let pods = self.host_network.pods().with_host_ports();
        self.host_port_conflicts.report(pods, bounds, &self.slots);
        ops
    }

    /// Applies operations to the kernel and the overlay, and notifies those who wait for them.
    fn settle(&mut self, ops: &[Op]) {
        if self.adopting {
            return;
        }
        if self.inherits {
            self.adopted
                .take()
                .into_iter()
                .for_each(|waits| waits.send(()).unwrap_or_default());
            return;
        }

        let of_slots = Vec::from_iter(self.slots.sums().map(|(_, datapath)| datapath));
        let peers = self.peers.changed(&of_slots, ops);
        if let Some(peers) = &peers {
            self.listeners.change_remote(&peers.sockets);
        }
        if let Some(ports) = self.machine_ports.changed(&self.objects) {
            self.listeners.change_remote(&ports);
            self.persister.changed();
        }
        if let Some((listeners, remote)) = self.listeners.changed() {
            self.host_network.set_listeners(listeners, remote);
        }

        let whole = || self.avoidance.of_datapath(sum(&self.host_ports, &self.slots));
        self.host_network.settle(&self.avoidance.of_ops(ops), whole);
        if let Some(changed) = peers {
            self.host_network.overlay.set_peers(&changed.peers, changed.is_whole);
            self.direct_routes.routes_changed();
        }
        self.probe_direct_routes();

        if let Some(waits) = self.adopted.take() {
            let _ = waits.send(());
        }
        self.answer();
    }

    /// Returns whether plugins are being loaded or have unhandled changes, or their plans are not applied yet. Pods need no
    /// ingress plugin.
    fn has_pending_work(&self) -> bool {
        !self.assignments.is_synced
            || self.assignments.is_loading(World::Network)
            || self.assignments.is_loading(World::Ipam)
            || self.slots.have_pending_work()
            || self.host_network.has_pending_work()
    }

    /// Notifies the pods that wait for their rules, if these are applied.
    fn answer(&mut self) {
        if self.has_pending_work() {
            return;
        }
        self.report_plugins();
        let enforces = self.host_network.has_datapath()
            && self.slots.is_current(Table::Policies)
            && !self.isolation.awaits_peers();
        let follows_pods = self.slots.watches().any(|resource| resource == "pods");
        for (pod, ready) in std::mem::take(&mut self.waiting) {
            let known = self.objects.get(&pod.key());
            let is_known = !follows_pods || known.is_some_and(|known| known.metadata.uid == pod.uid);
            if is_known && (enforces || !self.isolation.needs_plan(&pod.namespace, &pod.uid)) {
                let _ = ready.send(());
            } else if !ready.is_closed() {
                self.waiting.push((pod, ready));
            }
        }
    }

    /// Reports the state of the plugins.
    fn report_plugins(&self) {
        let tables = [Table::Routes, Table::Frontends, Table::Policies];
        if tables.into_iter().all(|table| self.slots.is_current(table)) {
            self.health.establish();
        }
        // A report changes the Node, which plugins on all nodes may watch, so a failure that is retried gets none.
        let is_retried = self.slots.due().or(self.ingresses.due()).is_some();
        if !is_retried && !self.assignments.is_loading(World::Ingress) && !self.ingresses.have_pending_work() {
            let idle = Vec::from_iter(self.slots.idle().chain(self.ingresses.idle())).join(", ");
            let problem = || {
                format!("no plugin runs in the slot {idle}, so changes have no effect: see the events of its plugin")
            };
            self.health.set(Part::Plugins, (!idle.is_empty()).then(problem));
        }
    }

    fn end(&mut self, teardown: Teardown) {
        if self.persister.due().is_some() {
            self.persister.decided();
        }
        self.persist();
        if teardown == Teardown::Everything {
            self.host_network.clear();
        }
        if teardown != Teardown::Nothing && (teardown != Teardown::IdleDataPlane || self.serves_only_pods()) {
            self.data_plane.stop();
        }
    }
}

/// Returns the whole wanted datapath.
fn sum(host_ports: &Datapath, slots: &Slots<NetworkPlugin>) -> Datapath {
    let of_slots = slots.sums().map(|(_, datapath)| datapath);
    Datapath::sum([host_ports].into_iter().chain(of_slots))
}
