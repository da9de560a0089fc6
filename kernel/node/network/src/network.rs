//! The running network of this node: passes events and requests to the network controller's thread.
use crate::{
    NetworkConfig, NodeAddress,
    compare::PluginComparer,
    controller::{self, ControllerEvent, ControllerParts, Teardown},
    dns::{CLUSTER_DOMAIN, DnsNames},
    error::NetworkError,
    health::{HealthReporter, NetworkHealth, Part},
    host_network::{HostNetwork, dns_addresses},
    interfaces::{AddressPool, Addresses, PodCidr},
    listening::{ListenerOwner, Listening},
    local_pod::LocalPod,
    metrics::NetworkMetrics,
    objects::{endpoints::ReadyUids, services::ServiceIndex},
    overlay,
    plugins::{
        events::{EventSink, PluginEvent},
        informers::{Informers, WatchSubscribers},
        ipam::{ClaimError, Ipam},
        isolation::{Isolation, Rules},
    },
    trace::{Packet, PacketLocation, TraceStep},
    trials,
};
use k8s_openapi::api::core::v1::Service;
use parking_lot::Mutex;
use sampan_api::{
    plugin::{PluginSpec, World},
    rpc::NodeDiff,
    views::PodStatus,
};
use sampan_client::{BatchWriter, ControlPlane, FailureSource, Failures};
use sampan_data_plane::{DataPlane, Event, tables::Settings};
use sampan_node_plugins::{PluginHost, ipam::Pod, network::Protocol};
use sampan_overlay::PeerStatus;
use sampan_tasks::supervision::spawn_loop;
use sampan_tls::Credentials;
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        mpsc::{Sender, channel},
    },
    thread::JoinHandle,
    time::Duration,
};
use tokio::sync::{broadcast::error::RecvError, oneshot, watch};
use tokio_util::task::AbortOnDropHandle;

/// Maximum time that a pod waits for the plugins.
const PLUGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum time that pods wait for the first plans of plugins. At the first start on a machine the plugins must be
/// compiled.
const FIRST_PLUGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Time that a pod of a namespace with NetworkPolicies waits in addition, before its sandbox fails.
const POLICY_TIMEOUT: Duration = Duration::from_secs(30);

/// Time in which other nodes take the announced addresses of this one.
const HANDOVER_TIME: Duration = Duration::from_secs(1);

/// The network before any server is contacted.
pub struct PreparedNetwork {
    host_network: HostNetwork,
    data_plane: DataPlane,
    identity: AbortOnDropHandle<()>,
    range: PodCidr,
    health: HealthReporter,
}

/// The running network.
pub struct Network {
    inputs: Sender<ControllerEvent>,
    thread: Mutex<Option<JoinHandle<()>>>,
    comparer: PluginComparer,
    ipam: Arc<Ipam>,
    isolation: Isolation,
    services: Arc<ServiceIndex>,
    ready_pods: watch::Receiver<ReadyUids>,
    data_plane: DataPlane,
    interface: String,
    _identity: AbortOnDropHandle<()>,
    synced: watch::Receiver<bool>,
    health: HealthReporter,
}

impl PreparedNetwork {
    /// Finds the data plane of an earlier agent, and sets up the overlay, the datapath and the sockets of DNS, as far as
    /// possible. Blocks for some milliseconds. Must be called within a tokio runtime.
    pub fn make(config: &NetworkConfig, range: PodCidr, credentials: &Arc<Credentials>) -> Self {
        let health = HealthReporter::default();
        let data_plane = DataPlane::attach(&config.data, config.data_plane.clone(), settings(config, range));
        PreparedNetwork {
            identity: overlay::share_identity(&data_plane, credentials),
            host_network: HostNetwork::start(config, range, &data_plane, health.clone()),
            data_plane,
            range,
            health,
        }
    }

    /// Returns the UDP address of the overlay.
    pub fn listens(&self) -> Option<SocketAddr> {
        self.host_network.listens()
    }

    /// Returns the state of the network, and its changes.
    pub fn health(&self) -> watch::Receiver<NetworkHealth> {
        self.health.subscribe()
    }

    /// Returns the address of the DNS server for pods.
    pub fn dns(&self) -> IpAddr {
        self.range.gateway().v4.into()
    }

    /// Adds the sockets of the overlay and of the DNS server.
    fn add_sockets(&self, listening: &Listening) {
        listening.set(
            ListenerOwner::Overlay,
            self.host_network.listens().map(|at| (at, Protocol::Udp)),
        );
        let at_dns = |address| [Protocol::Tcp, Protocol::Udp].map(|by| (address, by));
        listening.set(
            ListenerOwner::Dns,
            dns_addresses(self.range).into_iter().flat_map(at_dns),
        );
    }

    /// Starts to follow the control plane. The kernel does not change before [`Network::adopted`].
    ///
    /// # Errors
    /// If a thread cannot be started, or the access log cannot be opened.
    pub fn start(
        self,
        config: &NetworkConfig,
        plane: &ControlPlane,
        plugin_host: &Arc<PluginHost>,
        writer: &BatchWriter,
        node_address: &NodeAddress,
        pool: &Arc<Mutex<AddressPool>>,
    ) -> Result<Network, NetworkError> {
        let (inputs, receiver) = channel();
        let events = inputs.clone();
        let events = EventSink(Arc::new(move |event| drop(events.send(ControllerEvent::Plugin(event)))));

        let ipam = Arc::new(Ipam::new(
            &config.name,
            &config.data,
            self.range,
            pool.clone(),
            events.clone(),
        ));
        let comparer = PluginComparer::new(plugin_host.clone(), plane.clone(), ipam.clone(), inputs.clone());

        spawn_loop(trials::forward_reports(self.data_plane.events(), plane.clone()));
        let names = self.start_data_plane(config, writer, &inputs)?;

        let subscribers = WatchSubscribers::new(&config.name, events, names, self.host_network.gateways());
        let services = subscribers.services.clone();
        let synced = subscribers.synced.subscribe();
        let ready_pods = subscribers.ready_pods.subscribe();
        let dns_names = subscribers.dns.clone();
        let informers = Informers::start(plane.clone(), subscribers, writer);

        if !config.is_rootless {
            self.add_sockets(&node_address.listening);
        }
        forward_assignments(plugin_host, config, inputs.clone());

        let parts = ControllerParts {
            config,
            plane,
            plugin_host,
            writer,
            node_address,
            data_plane: &self.data_plane,
            range: self.range,
            health: &self.health,
            ipam: ipam.clone(),
            dns_names,
        };
        forward_cluster_settings(config, &inputs);
        let controller = parts.assemble(self.host_network, informers, (inputs.clone(), receiver));
        forward_changes(node_address.changes(), ControllerEvent::Moved, inputs.clone());

        Ok(Network {
            inputs,
            isolation: controller.isolation.clone(),
            interface: controller.host_network.overlay.interface.clone(),
            thread: Mutex::new(Some(controller.spawn()?)),
            comparer,
            ipam,
            services,
            ready_pods,
            data_plane: self.data_plane,
            _identity: self.identity,
            synced,
            health: self.health,
        })
    }

    /// Returns the names that the data plane's DNS server answers for.
    fn start_data_plane(
        &self,
        config: &NetworkConfig,
        writer: &BatchWriter,
        inputs: &Sender<ControllerEvent>,
    ) -> Result<DnsNames, NetworkError> {
        let data_plane = &self.data_plane;
        let access_log = config.ingress_settings.access_log.as_deref();
        data_plane
            .start_access_log(access_log)
            .map_err(NetworkError::AccessLog)?;

        // A node whose disk is full must still start.
        if let Err(error) = data_plane.open_body_directory() {
            tracing::warn!(%error, "large requests without a length get 507 until the next start: cannot create request-bodies");
        }

        let gateway = (!config.is_rootless).then(|| self.range.gateway().v4);
        let names = DnsNames::start(data_plane, config.data.join("dns.json"), gateway);

        forward_reports(data_plane, self.health.clone(), writer.failures.clone(), inputs.clone());
        data_plane.start()?;
        Ok(names)
    }
}

fn forward_cluster_settings(config: &NetworkConfig, inputs: &Sender<ControllerEvent>) {
    // The controller begins without trusted networks, so it also gets the present ones.
    let mut trusted_networks = config.trusted_networks.clone();
    trusted_networks.mark_changed();
    forward_changes(trusted_networks, ControllerEvent::TrustedNetworks, inputs.clone());

    // The data plane may have challenges of the previous agent.
    let mut challenges = config.acme_challenges.clone();
    challenges.mark_changed();
    forward_changes(challenges, ControllerEvent::Challenges, inputs.clone());

    forward_changes(config.ingress_limits.clone(), ControllerEvent::Limits, inputs.clone());
}

pub fn settings(config: &NetworkConfig, range: PodCidr) -> Settings {
    let cluster = config.ranges;
    Settings {
        node: config.name.clone(),
        own_ranges: range.ranges().iter().collect(),
        cluster_ranges: cluster.pods.iter().chain(cluster.services.iter()).collect(),
        mtu: overlay::underlay_mtu(),
        domain: CLUSTER_DOMAIN.to_owned(),
        dns_addresses: dns_addresses(range),
        https_port: config.ingress.https.first().map(SocketAddr::port),
        proxy: config.ingress_settings.proxy.clone(),
    }
}

/// Forwards the state of the data plane to the node's health, and its events to the network controller.
fn forward_reports(
    data_plane: &DataPlane,
    health: HealthReporter,
    failures: Failures,
    inputs: Sender<ControllerEvent>,
) {
    let mut status = data_plane.status();
    let mut events = data_plane.events();
    spawn_loop(async move {
        loop {
            let event = tokio::select! {
                Ok(()) = status.changed() => {
                    let status = status.borrow_and_update().clone();
                    health.set(Part::DataPlane, status.problem);
                    health.set(Part::Upgrade, status.failed_upgrade);
                    let lasting = status.failures.iter().filter_map(crate::failures::of_data_plane);
                    failures.set(FailureSource::DataPlane, lasting.collect());
                    ControllerEvent::Avoided(status.avoided)
                }
                event = events.recv() => match event {
                    Ok(Event::Trials(_)) | Err(RecvError::Lagged(_)) => continue,
                    Ok(event) => ControllerEvent::DataPlane(event),
                    Err(RecvError::Closed) => return,
                },
            };

            if inputs.send(event).is_err() {
                return;
            }
        }
    });
}

/// Lets the host load the network's plugins, and forwards their slots to the network controller.
fn forward_assignments(host: &Arc<PluginHost>, config: &NetworkConfig, inputs: Sender<ControllerEvent>) {
    let worlds: &[World] = if config.is_rootless {
        &[World::Ingress]
    } else {
        &controller::WORLDS
    };
    let mut assignments = host.follow(&[worlds, &[World::Filter]].concat());
    spawn_loop(async move {
        loop {
            let event = ControllerEvent::Plugin(PluginEvent::Assigned(assignments.borrow_and_update().clone()));
            if inputs.send(event).is_err() || assignments.changed().await.is_err() {
                return;
            }
        }
    });
}

/// Forwards the changes of a value to the network controller.
fn forward_changes<T: Clone + Send + Sync + 'static>(
    mut value: watch::Receiver<T>,
    event: fn(T) -> ControllerEvent,
    inputs: Sender<ControllerEvent>,
) {
    spawn_loop(async move {
        while value.changed().await.is_ok() {
            let next = value.borrow_and_update().clone();
            if inputs.send(event(next)).is_err() {
                return;
            }
        }
    });
}

impl Network {
    /// Returns the addresses of a pod, and assigns new ones if it has none.
    ///
    /// # Errors
    /// A message for users, if no address is free or the plugin refuses.
    pub async fn claim(&self, pod: Pod) -> Result<Addresses, ClaimError> {
        self.ipam.clone().claim(pod, self.plugin_timeout()).await
    }

    /// Gives a pod the address that it had in an earlier sandbox, if that is free. Blocks.
    pub fn reserve(&self, pod: Pod, address: Ipv4Addr) {
        self.ipam.reserve(pod, address);
    }

    /// Makes new connections to Services avoid a pod that has lost its sandbox, on all nodes, or ends that.
    pub fn set_starting(&self, addresses: Addresses, is_starting: bool) {
        let _ = self.inputs.send(ControllerEvent::Starting(addresses, is_starting));
    }

    /// Releases the addresses of a pod.
    pub async fn release(&self, uid: &str) {
        self.ipam.clone().release(uid.to_owned()).await;
    }

    /// Adds a pod that existed before the agent started.
    pub fn found(&self, pod: LocalPod, claimed: Pod) {
        self.ipam.found(claimed, pod.addresses.v4);
        let _ = self.inputs.send(ControllerEvent::PodUp { pod, ready: None });
    }

    /// Notes that the agent has a pod from its own records. It may start with the stored rules, if these know it.
    pub fn restored(&self, uid: &str) {
        self.isolation.restored(uid);
    }

    /// Ends the discovery of existing pods. The future completes when this agent's datapath has replaced the previous
    /// one, which may redirect ports that the node listens on now.
    pub fn adopted(&self) -> impl Future<Output = ()> + use<> {
        let (done, replaced) = oneshot::channel();
        let _ = self.inputs.send(ControllerEvent::Adopted(done));
        async {
            let _ = tokio::time::timeout(PLUGIN_TIMEOUT, replaced).await;
        }
    }

    /// Adds a pod whose interface exists. Returns when the plugins' plans for it are applied, or after a timeout.
    ///
    /// # Errors
    /// A message for users, if the plans are not applied in time and the pod's namespace has NetworkPolicies.
    pub async fn pod_up(&self, pod: LocalPod) -> Result<(), NetworkError> {
        let (ready, applied) = oneshot::channel();
        let key = pod.key();
        let uid = pod.uid.clone();
        let ready = Some(ready);
        // If the controller has stopped, the wait ends at once.
        let _ = self.inputs.send(ControllerEvent::PodUp { pod, ready });
        let timeouts = (self.plugin_timeout(), POLICY_TIMEOUT);
        match self.isolation.wait((&key.namespace, &uid), applied, timeouts).await {
            Rules::Applied => {}
            Rules::Late => tracing::warn!(
                pod = &*key.name,
                "timed out waiting for the network plugins: the pod starts with the rules that the node has"
            ),
            Rules::Missing => return Err(NetworkError::PoliciesMissing),
        }
        Ok(())
    }

    /// Returns whether a NetworkPolicy may name pods, which other nodes then admit only once they know their addresses.
    pub fn has_policies(&self) -> bool {
        self.isolation.has_policies()
    }

    /// Completes once the servers have sent this node the address of one of its pods, and its plugins have handled that.
    /// The other nodes get the address at the same time.
    pub async fn has_heard_address(&self, pod: &sampan_api::Key) {
        loop {
            let pod = pod.clone();
            let lacks_address = self.ask(|answer| {
                ControllerEvent::Inspection(Box::new(move |controller| {
                    let status = controller.objects.get(&pod).map(|pod| pod.field_value("status"));
                    let _ = answer.send(status.is_some_and(|status| !PodStatus::new(&status).has(PodStatus::POD_IP)));
                }))
            });
            if !lacks_address.await {
                return;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Returns the maximum time that a pod waits for the plugins.
    fn plugin_timeout(&self) -> Duration {
        if self.health.is_established() {
            PLUGIN_TIMEOUT
        } else {
            FIRST_PLUGIN_TIMEOUT
        }
    }

    pub fn pod_down(&self, uid: &str) {
        let _ = self.inputs.send(ControllerEvent::PodDown { uid: uid.to_owned() });
    }

    /// Returns the peers of the overlay.
    pub async fn peers(&self) -> Vec<PeerStatus> {
        self.ask_data_plane(overlay::peers).await
    }

    /// Returns the nodes to which the packets of pods go without encryption.
    pub fn direct_peers(&self) -> std::collections::BTreeSet<String> {
        self.health.direct_peers()
    }

    /// Returns whether the overlay trusts these authorities, or has no peers.
    pub async fn overlay_trusts(&self, ca_pem: &str) -> bool {
        let overlay = self.ask_data_plane(|data_plane, _| data_plane.overlay()).await;
        overlay.peers.is_empty() || overlay.authorities == ca_pem
    }

    /// Returns all metrics in Prometheus' text format.
    pub async fn metrics(&self) -> String {
        let both =
            |data_plane: &DataPlane, interface: &str| (overlay::status(data_plane, interface), data_plane.metrics());
        let (metrics, (overlay, data_plane)) =
            tokio::join!(self.ask(ControllerEvent::Metrics), self.ask_data_plane(both));
        let metrics = NetworkMetrics {
            peers: overlay.peers,
            drops: overlay.drops,
            data_plane,
            ..metrics
        };
        metrics.text()
    }

    /// Returns what a plugin would change if it took over its slot now, in at most `most` rows. Nothing is changed.
    pub async fn compare(&self, name: &str, spec: &PluginSpec, most: usize) -> NodeDiff {
        self.comparer.compare(name, spec, most).await
    }

    /// Returns the path of a packet from here on.
    pub async fn trace(&self, packet: Packet, at: PacketLocation) -> Vec<TraceStep> {
        self.ask(|answer| ControllerEvent::Trace { packet, at, answer }).await
    }

    /// Returns the Services for the environment variables of a pod: that of the API, and those of a namespace if one is
    /// given. After a start, waits a limited time for the control plane, and returns `None` if that has not listed them.
    pub async fn services(&self, namespace: Option<&str>) -> Option<Vec<Service>> {
        let mut synced = self.synced.clone();
        let _ = tokio::time::timeout(PLUGIN_TIMEOUT, synced.wait_for(|synced| *synced)).await;
        let is_synced = *synced.borrow();
        is_synced.then(|| self.services.of(namespace))
    }

    /// Returns the uids of this node's pods that EndpointSlices list as ready, and their changes.
    pub fn ready_pods(&self) -> watch::Receiver<ReadyUids> {
        self.ready_pods.clone()
    }

    /// Hands announced addresses over, and stops serving Ingresses. Returns when the current requests are complete, or after a timeout.
    pub async fn close_ingress(&self) {
        if self.ask(ControllerEvent::Leave).await {
            tokio::time::sleep(HANDOVER_TIME).await;
        }
        self.ask(ControllerEvent::CloseIngress).await;
        self.ask_data_plane(|data_plane, _| data_plane.wait_for_ingress()).await;
    }

    /// Asks on a thread of its own, so that a slow data plane holds up no change. `ask` also gets the overlay's interface.
    async fn ask_data_plane<T: Default + Send + 'static>(&self, ask: fn(&DataPlane, &str) -> T) -> T {
        let data_plane = self.data_plane.clone();
        let interface = self.interface.clone();
        let answer = sampan_tasks::spawn_blocking(move || ask(&data_plane, &interface)).await;
        answer.unwrap_or_default()
    }

    /// Returns the controller's answer to an event, or the default if the controller has stopped.
    async fn ask<T: Default>(&self, event: impl FnOnce(oneshot::Sender<T>) -> ControllerEvent) -> T {
        let (answer, wait) = oneshot::channel();
        let _ = self.inputs.send(event(answer));
        wait.await.unwrap_or_default()
    }

    /// Stops following the control plane. Blocks for some milliseconds.
    pub fn shutdown(&self, teardown: Teardown) {
        let _ = self.inputs.send(ControllerEvent::Stop(teardown));
        let thread = self.thread.lock().take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the network controller has panicked");
        }
        self.data_plane.detach();
    }
}
