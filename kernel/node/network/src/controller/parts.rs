//! Puts the network controller together from the node's parts, and the state that the previous agent has stored.
use super::{
    ControllerEvent, NetworkController, away_peers::AwayPeers, host_port_conflicts::HostPortConflicts,
    limits::ReachedLimits,
};
use crate::{
    NetworkConfig, NodeAddress,
    addresses::{
        announced::AnnouncedAddresses, derived::DerivedObjects, further::FurtherAddresses, machine::MachineAddresses,
    },
    avoidance::Avoidance,
    direct::DirectRoutes,
    dns::DnsNames,
    health::HealthReporter,
    host_network::HostNetwork,
    ingress::{gateway_sockets::GatewaySockets, ports::IngressPorts, routes::IngressRoutes, server::IngressListeners},
    interfaces::PodCidr,
    node_ports::{HealthChecks, LoopbackPorts, NodePorts},
    plugins::{
        filters::FilterPlugins, informers::Informers, ipam::Ipam, isolation::Isolation, listeners::Listeners,
        machine_ports::MachinePorts, persist::NetworkPersister,
    },
    tampering::Tampering,
    trials::TrialMarks,
    waking::Waking,
};
use sampan_client::{BatchWriter, ControlPlane};
use sampan_data_plane::{Changes, DataPlane, tables::Services};
use sampan_node_plugins::{
    ClusterBounds, ObjectIndex, PluginHost,
    network::{Datapath, Identity, ranges_of},
    planner::NetworkPlugin,
    tables::Slots,
};
use std::sync::{
    Arc,
    mpsc::{Receiver, Sender},
};

pub struct ControllerParts<'a> {
    pub config: &'a NetworkConfig,
    pub plane: &'a ControlPlane,
    pub plugin_host: &'a Arc<PluginHost>,
    pub writer: &'a BatchWriter,
    pub node_address: &'a NodeAddress,
    pub data_plane: &'a DataPlane,
    pub range: PodCidr,
    pub health: &'a HealthReporter,
    pub ipam: Arc<Ipam>,
    pub dns_names: Arc<DnsNames>,
}

impl ControllerParts<'_> {
    /// Must be called within a tokio runtime. Blocks while the stored state is read.
    pub fn assemble(
        self,
        mut host_network: HostNetwork,
        informers: Informers,
        (inputs, receiver): (Sender<ControllerEvent>, Receiver<ControllerEvent>),
    ) -> NetworkController {
        let config = self.config;
        let plane = self.plane;
        let health = self.health;
        let data_plane = self.data_plane;

        let (persister, restored) = NetworkPersister::open(config.data.join(crate::plugins::persist::FILE));
        let inherits = !persister.knows_rules() && host_network.has_table();
        // A table without a data plane may be left from a data directory that was removed.
        if restored.slots.sums().next().is_some() || (inherits && !data_plane.is_empty::<Services>()) {
            health.establish();
        }

        let filter_plugins = self.filter_plugins();
        let node_ports = self.node_ports(&restored.slots);
        let ingress_listeners = self.ingress_listeners();

        NetworkController {
            me: identity(config, self.range),
            trusted_networks: Vec::new(),
            ingress_limits: *config.ingress_limits.borrow(),
            inherits,
            cluster: ranges_of(config.ranges.pods),
            inputs: receiver,
            objects: ObjectIndex::default(),
            cluster_bounds: ClusterBounds::new(&config.name, config.ranges.services).rootless(config.is_rootless),
            plugin_host: self.plugin_host.clone(),
            assignments: Arc::default(),
            data_plane: data_plane.clone(),
            changes: Changes::default(),
            avoidance: Avoidance::default(),
            node_ports,
            host_port_conflicts: HostPortConflicts::new(self.writer, &self.node_address.listening),
            gateway_sockets: GatewaySockets::new(self.range.gateway().iter().collect()),
            ingress_ports: IngressPorts::new(&config.ingress, restored.reserved.ingress),
            challenges: Vec::new(),
            has_new_challenges: false,
            slots: restored.slots,
            ingresses: restored.ingresses,
            ipam: self.ipam,
            ingress_routes: IngressRoutes::new(config, plane, data_plane),
            cluster_addresses: None,
            ingress_listeners,
            node_address: self.node_address.clone(),
            machine: machine_addresses(inputs.clone()),
            derived: DerivedObjects::new(&config.name, host_network.gateways(), &config.ingress),
            announced: AnnouncedAddresses::restore(&config.name, &config.data, data_plane),
            tampering: tampering(&host_network, inputs.clone()),
            waking: waking(plane, inputs),
            trial_marks: TrialMarks::default(),
            filter_plugins,
            resuming: true,
            host_ports: Datapath::default(),
            informers,
            dns_names: self.dns_names,
            host_network,
            peers: restored.peers,
            direct_routes: DirectRoutes::new(self.range.gateway().v4, health.clone()),
            away_peers: AwayPeers::start(plane.clone(), health.clone()),
            persister,
            waiting: Vec::new(),
            isolation: Isolation::resuming(restored.isolation),
            looks: Vec::new(),
            health: health.clone(),
            limits: ReachedLimits::default(),
            listed_at: None,
            adopting: true,
            adopted: None,
            listeners: Listeners::new(plane, &self.node_address.listening),
            machine_ports: MachinePorts::resuming(restored.reserved.machines),
            writer: self.writer.clone(),
        }
    }

    fn filter_plugins(&self) -> FilterPlugins {
        let compiler = self.config.compiler.clone();
        let cache = self.config.cache.clone();
        FilterPlugins::new(self.plugin_host, self.data_plane, self.writer.clone(), compiler, cache)
    }

    fn ingress_listeners(&self) -> IngressListeners {
        let mut listeners = IngressListeners::new(&self.config.ingress, self.data_plane);
        listeners.further = FurtherAddresses::new(self.config, self.range);
        listeners
    }

    fn node_ports(&self, stored: &Slots<NetworkPlugin>) -> NodePorts {
        let stored = stored.sums().flat_map(|(_, datapath)| datapath.entries());
        let loopback = LoopbackPorts::new(self.range.gateway(), &self.config.ingress, stored);
        let checks = HealthChecks::new(&self.config.name, self.config.ranges.is_dual());
        NodePorts::new(loopback, checks, self.data_plane, self.health)
    }
}

fn machine_addresses(inputs: Sender<ControllerEvent>) -> MachineAddresses {
    MachineAddresses::follow(move || drop(inputs.send(ControllerEvent::MachineAddresses)))
}

fn tampering(network: &HostNetwork, inputs: Sender<ControllerEvent>) -> Tampering {
    if network.is_rootless {
        return Tampering::default();
    }
    let report = move |part| drop(inputs.send(ControllerEvent::Tampered(part)));
    Tampering::follow(
        network.port.clone(),
        network.overlay.interface.clone(),
        Arc::new(report),
    )
}

fn waking(plane: &ControlPlane, inputs: Sender<ControllerEvent>) -> Waking {
    Waking::new(plane, move |key, backend| {
        drop(inputs.send(ControllerEvent::Listens(key, backend)))
    })
}

/// Returns the node as plugins see it.
fn identity(config: &NetworkConfig, range: PodCidr) -> Identity {
    Identity {
        node: config.name.clone(),
        pod_ranges: if config.is_rootless {
            Vec::new()
        } else {
            ranges_of(range.ranges())
        },
        service_ranges: ranges_of(config.ranges.services),
    }
}
