//! Starts and stops the agent with all its parts.
mod actions;
mod admission;
mod adopt;
mod container_spec;
mod directory;
mod fetching;
mod pod_controller;
mod pod_entry;
mod resources;
mod sandbox;
mod simulated;
mod starting;
mod stopped;
mod wasm;
mod watches;

pub use directory::last_pod_range;
pub use simulated::Simulation;
pub use stopped::{
    StoppedNode,
    removal::{RemovalError, remove_node},
};

use crate::{
    apparmor::AppArmor,
    config::AgentConfig,
    control::{
        NodeInfo, keep_address_certified, keep_certificate, keep_overlay_certificate, keep_registered, monitor_disk,
        report_shutdown, restore_overlay_pair,
    },
    eviction, host,
    images::Images,
    metrics,
    node::{
        Node, counters::Counters, event::AgentEvent, objects, record::RecordWriter, stored_objects::StoredObjects,
        turns::NodeTurns, view,
    },
    reconcile::{Endpoint, StopCause},
    runtime::{Keepers, Template},
    serve,
};
use futures::future::OptionFuture;
use parking_lot::Mutex;
use pod_controller::PodController;
use resources::{devices, pinning};
use sampan_client::{BatchWriter, ControlPlane, WatchEvent};
use sampan_images::{ImageError, Store};
use sampan_network::{
    Network, NodeAddress, PreparedNetwork, ReadyUids, Teardown, dns,
    interfaces::{self, AddressPool, PodCidr},
    listening::{ListenerOwner, bind_early},
};
use sampan_node_plugins::{PluginHost, WORLDS, network::Protocol};
use sampan_sandbox::PluginEngine;
use sampan_storage::Storage;
use sampan_tasks::supervision::spawn_loop;
use sampan_tls::{Credentials, CredentialsError, KeyPair, RenewalRequests, Renewer, renewer};
use std::{
    collections::HashSet,
    fs, io,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot, watch},
    task::{JoinHandle, JoinSet},
};
use watches::{
    ingress_limits, rootless_ingress,
    trust::{follow_trust, stored_revocations},
};

/// Time after the longest grace period in which the pods of a stopping node are killed and removed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// That time is at least this long for each pod, since Linux removes interfaces and cgroups one at a time.
const REMOVAL_MILLIS_OF_POD: u64 = 200;

/// Time that a stopping agent waits for its last writes to the control plane.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

/// Why an agent could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("another agent uses {}", .0.display())]
    Busy(PathBuf),
    #[error("{0}")]
    Config(String),
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("cannot listen on {address}: {source}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("the node's image store: {0}")]
    Images(#[from] ImageError),
    #[error("the node's certificate: {0}")]
    Certificate(#[from] CredentialsError),
}

impl StartError {
    fn config(error: impl std::fmt::Display) -> Self {
        StartError::Config(error.to_string())
    }
}

/// A running agent.
pub struct Agent {
    node: Arc<Node>,
    serves: SocketAddr,
    registered: watch::Receiver<bool>,
    tasks: Vec<JoinHandle<()>>,
    pod_controller: JoinHandle<()>,
    /// Held as long as the agent runs.
    _lock: fs::File,
}

/// Returns the node's address, with the sockets on which the agent listens.
fn node_address(
    config: &AgentConfig,
    serves: SocketAddr,
    second: Option<SocketAddr>,
    metrics: Option<SocketAddr>,
) -> NodeAddress {
    let is_dual = config.ranges.is_dual() && !config.rootless;
    let node_address = NodeAddress::new(config.node_address(), config.listen.ip(), is_dual, config.api.clone());
    let by_tcp = |at| (at, Protocol::Tcp);
    node_address
        .listening
        .set(ListenerOwner::Agent, second.into_iter().chain([serves]).map(by_tcp));
    node_address.listening.set(ListenerOwner::Metrics, metrics.map(by_tcp));
    node_address
}

/// Pods cannot reach a loopback address, so the agent beside a server then listens at the address of their gateway, too.
fn listen_for_pods(config: &AgentConfig, cidr: PodCidr, serves: SocketAddr) -> Option<(TcpListener, SocketAddr)> {
    if config.rootless || !config.control_plane || !serves.ip().is_loopback() {
        return None;
    }
    let address = SocketAddr::from((cidr.gateway().v4, serves.port()));
    let listener = bind_early(address);
    let listener =
        listener.inspect_err(|error| tracing::warn!(%address, %error, "pods cannot reach the node's metrics"));
    Some((listener.ok()?, address))
}

fn plugin_engine(config: &AgentConfig) -> Result<Arc<PluginEngine>, StartError> {
    PluginEngine::compiled_by(config.compiler.clone(), Some(config.cache.clone()), WORLDS).map_err(StartError::config)
}

/// The parts that a real node and a simulated one prepare in their own ways.
struct NodeParts {
    pinning: Option<Arc<crate::node::pinning::Pinning>>,
    store: Store,
    engine: Arc<PluginEngine>,
    disk_writers: (RecordWriter, StoredObjects),
    credentials: Arc<Credentials>,
    plane: ControlPlane,
    renewer: Renewer,
    /// The range of the pods, unless they use loopback addresses.
    own: Option<PodCidr>,
    network: Option<PreparedNetwork>,
    identity: NodeInfo,
    node_address: NodeAddress,
}

/// Returns the node, and the receiver of its inputs.
async fn assemble(
    config: AgentConfig,
    parts: NodeParts,
) -> Result<(Node, mpsc::UnboundedReceiver<AgentEvent>), StartError> {
    let NodeParts {
        pinning,
        store,
        engine,
        disk_writers: (records, stored_objects),
        credentials,
        plane,
        renewer,
        own,
        network,
        mut identity,
        node_address,
    } = parts;
    let (inputs, receiver) = mpsc::unbounded_channel();
    let writer = BatchWriter::start(plane.clone(), &config.name, sampan_client::unix_millis());
    (identity.failures, identity.credentials) = (writer.failures.clone(), Some(credentials.clone()));
    let dns = cluster_dns(network.as_ref());
    let addresses = Arc::new(Mutex::new(AddressPool::new(own)));
    let events = writer.clone();
    let plugins = PluginHost::start(engine, plane.clone(), move |event| events.event(event));
    let network =
        network.map(|network| network.start(&config.network(), &plane, &plugins, &writer, &node_address, &addresses));
    let network = network.transpose().inspect_err(|_| plugins.close());
    let node = Node {
        is_simulated: false,
        keepers: Keepers::find(config.keepers_dir()).await,
        images: Images::new(store, &config).with_peers(&plane, &credentials),
        token_key: Default::default(),
        devices: devices::of_node(&config, &identity),
        pinning,
        storage: Storage::new(&config.storage(), &plane, &writer, &plugins),
        plugins,
        addresses,
        writer,
        records,
        stored_objects,
        views: view::PodViews::default(),
        counters: Counters::default(),
        clock: identity.clock.clone(),
        mtu: interfaces::mtu(),
        oom_floor: host::oom_floor(),
        runtime_cgroup: config.runtime_cgroup(),
        data_plane_cgroup: config.data_plane_cgroup(),
        template: template(&config),
        turns: NodeTurns::default(),
        apparmor: AppArmor::default(),
        gateway: own.map_or_else(|| Ipv4Addr::LOCALHOST.into(), PodCidr::gateway),
        dns,
        network: network.map_err(StartError::config)?,
        object_cache: objects::ObjectCache::for_pods(config.max_pods),
        plane,
        credentials,
        renewer,
        identity,
        node_address,
        inputs,
        config,
    };
    Ok((node, receiver))
}

impl Agent {
    /// Starts an agent: adopts its pods, serves requests, and follows the control plane as soon as that can be reached.
    /// Must be called within a tokio runtime, with a TLS provider installed.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(config: AgentConfig) -> Result<Agent, StartError> {
        let (cidr, pinning) = (pod_range(&config)?, pinning::open(&config)?);
        let (lock, store) = directory::open(&config).await?;
        config.network().check_access_log().map_err(StartError::config)?;
        let (listener, serves) = listen(config.listen).await?;
        let metrics = OptionFuture::from(config.metrics.map(listen)).await.transpose()?;
        let credentials = initial_credentials(&config)?;
        ingress_limits::restore(&config);
        let plane = ControlPlane::new(&config.server, credentials.clone())?;
        if !config.control_plane {
            plane.servers().start_anywhere();
        }
        let (renewer, asks) = renewer();
        // Without root, pods use loopback addresses.
        let own = (!config.rootless).then_some(cidr);
        let network = own.map(|cidr| PreparedNetwork::make(&config.network(), cidr, &credentials));
        let (for_pods, second) = listen_for_pods(&config, cidr, serves).unzip();
        let node_address = node_address(&config, serves, second, metrics.as_ref().map(|(_, at)| *at));
        let mut identity = NodeInfo::detect(&config, serves, network.as_ref());
        identity.for_pods = second.map(|at| at.ip());
        let engine = plugin_engine(&config)?;
        let parts = NodeParts {
            pinning,
            disk_writers: disk_writers(&config)?,
            store,
            engine,
            credentials,
            plane,
            renewer,
            own,
            network,
            identity,
            node_address,
        };
        let (node, receiver) = assemble(config, parts).await?;
        let node = Arc::new(node);
        eviction::measure(&node);
        let pods = adopt::adopt(&node).await;
        let replaced = OptionFuture::from(node.network.as_ref().map(Network::adopted));
        sampan_tasks::spawn(collect(node.clone()));
        let pod_controller = spawn_loop(PodController::new(node.clone(), receiver, pods, actions::perform).run());
        // If the rest fails, dropping the agent stops what has started.
        let mut agent = Agent::new(node, serves, asks, pod_controller, lock);
        let (node, tasks) = (&agent.node, &mut agent.tasks);
        let serving = serve::serve(node.clone(), listener, for_pods)?;
        tasks.push(spawn_loop(serving.follow(node.node_address.changes())));
        tasks.extend(metrics.map(|(listener, _)| spawn_loop(metrics::serve(node.clone(), listener))));
        replaced.await;
        Ok(agent)
    }

    fn new(
        node: Arc<Node>,
        serves: SocketAddr,
        asks: RenewalRequests,
        pod_controller: JoinHandle<()>,
        lock: fs::File,
    ) -> Self {
        let (mut tasks, registered) = spawn_control_plane_tasks(&node, asks);
        tasks.extend([
            spawn_loop(eviction::monitor(node.clone())),
            spawn_loop(monitor_disk(node.config.data.clone(), node.identity.readiness.clone())),
            spawn_loop(rootless_ingress::serve(node.clone())),
        ]);
        tasks.extend(
            node.config
                .rootless
                .then(|| spawn_loop(watches::policies::follow(node.clone()))),
        );
        Agent {
            node,
            serves,
            registered,
            tasks,
            pod_controller,
            _lock: lock,
        }
    }

    /// Waits until the control plane has the `Node` object, forever if it cannot be reached.
    pub async fn registered(&self) {
        let mut registered = self.registered.clone();
        // An error means that the agent is shutting down.
        let _ = registered.wait_for(|registered| *registered).await;
    }

    /// Returns the address at which it serves logs and images.
    pub fn serves(&self) -> SocketAddr {
        self.serves
    }

    /// Returns the certificate of the node, which can be replaced.
    pub fn credentials(&self) -> &Credentials {
        &self.node.credentials
    }

    /// Returns the limits that the cluster sets for Ingresses, as far as the node knows.
    pub fn ingress_limits(&self) -> sampan_api::ingress_limits::IngressLimits {
        *self.node.config.ingress_limits.borrow()
    }

    /// Returns the node's image store.
    pub fn images(&self) -> &Store {
        &self.node.images.store
    }

    /// Returns whether the agent knows the pod with this uid as a ready endpoint, whose stop waits for the EndpointSlices.
    pub async fn is_ready_endpoint(&self, uid: &str) -> bool {
        let pods = self.node.pods().await.unwrap_or_default();
        pods.iter()
            .any(|(desired, actual)| desired.uid == uid && actual.endpoint == Endpoint::Ready)
    }

    /// Returns the longest time that stopping the current pods can take.
    pub async fn stop_timeout(&self) -> Duration {
        let pods = self.node.pods().await.unwrap_or_default();
        let periods = &self.node.config.shutdown_grace;
        let longest = pods.iter().map(|(pod, _)| periods.grace_of(pod)).max();
        let removal = Duration::from_millis(REMOVAL_MILLIS_OF_POD * pods.len() as u64);
        let last = Duration::from_millis(longest.unwrap_or(0)) + removal.max(REMOVAL_TIMEOUT);
        periods.waits().fold(last, Duration::saturating_add)
    }

    /// Stops the pods stage by stage, and waits for all.
    async fn stop_pods(&self, cause: StopCause) {
        let waits = Vec::from_iter(self.node.config.shutdown_grace.waits().chain([Duration::MAX]));
        for (stage, longest) in waits.into_iter().enumerate() {
            let (done, wait) = oneshot::channel();
            let _ = self.node.inputs.send(AgentEvent::Shutdown { cause, stage, done });
            let _ = tokio::time::timeout(longest, wait).await;
        }
    }

    /// Stops the agent. With `stop_pods` all pods are stopped first and removed from the machine; their objects remain,
    /// and the next agent starts them again. Otherwise the pods keep running, and the next agent adopts them.
    pub async fn shutdown(self, stop_pods: bool) {
        self.stop(stop_pods.then_some(StopCause::NodeShutdown)).await;
    }

    /// Stops all containers and then the agent, because the host shuts down. The pods keep their logs and volumes, and
    /// the next agent starts them again.
    pub async fn shutdown_with_host(self) {
        self.stop(Some(StopCause::HostShutdown)).await;
    }

    async fn stop(mut self, cause: Option<StopCause>) {
        let removes = cause == Some(StopCause::NodeShutdown);
        // The ingress closes first, since its current requests need the pods and the network.
        if let Some(network) = self.node.network.as_ref().filter(|_| cause.is_some()) {
            network.close_ingress().await;
        }
        for task in &self.tasks {
            task.abort();
        }
        let node = &self.node;
        // After a mere restart of the agent the pods still serve, so their node stays ready.
        let report = || report_shutdown(node.plane.clone(), node.identity.clone(), node.node_address.clone());
        let mut reporting: JoinSet<()> = cause.map(|_| report()).into_iter().collect();
        if let Some(cause) = cause {
            let limit = self.stop_timeout().await;
            if tokio::time::timeout(limit, self.stop_pods(cause)).await.is_err() {
                tracing::warn!("some pods did not stop in time; the next agent will remove them");
            }
        }
        let reported = tokio::time::timeout(2 * FLUSH_TIMEOUT, reporting.join_next());
        let _ = tokio::join!(reported, self.node.writer.flush(FLUSH_TIMEOUT));
        self.node.stored_objects.keep_for_next_pod(None);
        tokio::join!(self.node.records.barrier(), self.node.stored_objects.barrier());
        self.pod_controller.abort();
        let _ = (&mut self.pod_controller).await;
        if let Some(template) = &self.node.template {
            template.stop().await;
        }
        if let Some(network) = &self.node.network {
            network.shutdown(match cause {
                _ if removes => Teardown::Everything,
                Some(_) => Teardown::DataPlane,
                None if directory::pod_dirs(&self.node.config).is_empty() => Teardown::IdleDataPlane,
                None => Teardown::Nothing,
            });
            self.node.data_plane_cgroup.remove();
        }
        if removes {
            directory::clear(&self.node.config);
            self.node.storage.unmount_all().await;
            let node = self.node.clone();
            let _ = sampan_tasks::spawn_blocking(move || directory::remove_cgroups(&node.config)).await;
        }
    }
}

/// Dropping the agent is like killing it: its pods keep running.
impl Drop for Agent {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
        self.node.plugins.close();
        self.pod_controller.abort();
        if let Some(network) = &self.node.network {
            network.shutdown(Teardown::Nothing);
        }
    }
}

fn template(config: &AgentConfig) -> Option<Template> {
    Some(Template::new(config.template.clone()?, config.runtime_cgroup()))
}

/// Returns the address range of the node's pods.
fn pod_range(config: &AgentConfig) -> Result<PodCidr, StartError> {
    let range = config.cidr().map_err(StartError::config)?;
    config.ranges.admits(range.ranges()).map_err(StartError::config)?;
    if !config.rootless {
        if range.ranges().is_dual() {
            interfaces::has_ipv6().map_err(StartError::config)?;
        }
        interfaces::check_host_overlap(range, config.ranges.services).map_err(StartError::config)?;
    }
    Ok(range)
}

fn cluster_dns(network: Option<&PreparedNetwork>) -> dns::ClusterDns {
    dns::ClusterDns {
        server: network.map(PreparedNetwork::dns),
        ..dns::ClusterDns::default()
    }
}

/// Starts the tasks that communicate with the control plane. The channel says whether the node is registered.
fn spawn_control_plane_tasks(node: &Arc<Node>, asks: RenewalRequests) -> (Vec<JoinHandle<()>>, watch::Receiver<bool>) {
    let (ready, registered) = watch::channel(false);
    let (plane, config) = (node.plane.clone(), node.config.clone());
    let node_address = &node.node_address;
    let endpoints = node.network.as_ref().map(Network::ready_pods);
    let endpoints = endpoints.map(|ready| spawn_loop(follow_endpoints(ready, node.inputs.clone())));
    let mut tasks = vec![
        spawn_loop(follow_trust(node.clone())),
        spawn_loop(follow_until_deleted(node.clone(), ready)),
        spawn_loop(node_address.clone().follow(plane.clone())),
        spawn_loop(keep_certificate(
            plane,
            node.credentials.clone(),
            config,
            node_address.clone(),
            asks,
            node.counters.failed_renewals.clone(),
        )),
        spawn_loop(keep_address_certified(
            node.credentials.clone(),
            node_address.clone(),
            node.renewer.clone(),
        )),
    ];
    tasks.extend(endpoints);
    if node.network.is_some() {
        let (plane, credentials) = (node.plane.clone(), node.credentials.clone());
        tasks.push(spawn_loop(keep_overlay_certificate(
            plane,
            credentials,
            node.config.clone(),
            node.writer.failures.clone(),
        )));
    }
    tasks.extend(node.pinning.clone().map(|shared| spawn_loop(pinning::follow(shared))));
    tasks.extend((!node.config.rootless).then(|| spawn_loop(devices::serve(node.clone()))));
    (tasks, registered)
}

/// Keeps the node registered, and follows its pods, its volumes and the requests for tunnels. Once the node is deleted its name
/// may be given to another machine, so the agent stops all pods and follows nothing by that name.
async fn follow_until_deleted(node: Arc<Node>, ready: watch::Sender<bool>) {
    let plane = &node.plane;
    let pods = watches::pods::follow(plane.clone(), node.config.name.clone(), node.inputs.clone());
    tokio::select! {
        () = keep_registered(plane.clone(), node.identity.clone(), node.node_address.clone(), ready) => {}
        _ = futures::future::join3(pods, node.storage.clone().follow(), serve::offer_tunnels(&node)) => return,
    }
    // The control plane deletes the pods without a grace period, and their replacements may start at once.
    let _ = node.inputs.send(AgentEvent::Change(WatchEvent::Synced(HashSet::new())));
    node.storage.keep_detaching().await;
}

/// Tells the pod controller which pods are ready endpoints of Services.
async fn follow_endpoints(mut ready: watch::Receiver<ReadyUids>, inputs: mpsc::UnboundedSender<AgentEvent>) {
    while ready.changed().await.is_ok() {
        let pods = ready.borrow_and_update().clone();
        if inputs.send(AgentEvent::Endpoints(pods)).is_err() {
            return;
        }
    }
}

async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |source| StartError::Listen { address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let serves = listener.local_addr().map_err(failed)?;
    Ok((listener, serves))
}

fn disk_writers(config: &AgentConfig) -> Result<(RecordWriter, StoredObjects), StartError> {
    let failed = |source| StartError::Io {
        path: config.data.clone(),
        source,
    };
    let objects = StoredObjects::open(&config.data, config.stores_secrets);
    Ok((RecordWriter::start().map_err(failed)?, objects.map_err(failed)?))
}

/// Returns the certificate that the agent starts with.
fn initial_credentials(config: &AgentConfig) -> Result<Arc<Credentials>, CredentialsError> {
    let own = KeyPair {
        cert_pem: config.cert_pem.clone(),
        key_pem: config.key_pem.clone(),
    };
    let credentials = Credentials::new(&config.ca_pem, &own)?;
    credentials.set_revocations(stored_revocations(&config.data));
    if !config.rootless {
        restore_overlay_pair(&config.data, &credentials);
    }
    Ok(credentials)
}

/// Removes remains of abandoned pulls, and images that no name and no pod uses.
async fn collect(node: Arc<Node>) {
    match node.images.store.collect_unless_pulling(&node.images.used()).await {
        Ok(removed) if removed.freed_bytes > 0 => {
            tracing::info!(bytes = removed.freed_bytes, "removed unused images");
        }
        Ok(_) => {}
        Err(error) => tracing::warn!(%error, "cannot remove unused images"),
    }
}
