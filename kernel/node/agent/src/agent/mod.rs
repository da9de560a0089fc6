//! Starts and stops the agent with all its parts.
//!
//! A pod passes the modules in this order: `watches` brings it to the main loop in `pod_controller`, which asks `admission` and
//! keeps a `pod_entry`. `actions` does what the loop decides: `sandbox` creates the pod's place, `fetching` gets its images and
//! tokens, and `starting` sends each container to the shim, with a spec from `container_spec` or `wasm` and with its
//! `resources`. `simulated` replaces the actions, and `stopped` works on the pods of an agent that does not run.
mod actions;
mod admission;
mod adopt;
mod assembly;
mod container_spec;
mod directory;
mod error;
mod fetching;
mod machine;
mod pod_controller;
mod pod_entry;
mod resources;
mod sandbox;
mod simulated;
mod starting;
mod stopped;
mod tasks;
mod wasm;
mod watches;

pub use directory::last_pod_range;
pub use error::StartError;
pub use simulated::Simulation;
pub use stopped::{
    StoppedNode,
    removal::{RemovalError, remove_node},
};

use crate::{
    config::AgentConfig,
    control::{NodeInfo, monitor_disk, report_shutdown},
    eviction, metrics,
    node::{Node, event::AgentEvent},
    reconcile::{Endpoint, StopCause},
    serve,
};
use assembly::{NodeParts, assemble, initial_credentials, node_address, plugin_engine};
use futures::future::OptionFuture;
use machine::{disk_writers, listen, listen_for_pods, pod_range};
use pod_controller::PodController;
use resources::pinning;
use sampan_client::ControlPlane;
use sampan_images::Store;
use sampan_network::{Network, PreparedNetwork, Teardown};
use sampan_tasks::supervision::spawn_loop;
use sampan_tls::{Credentials, RenewalRequests, renewer};
use std::{fs, net::SocketAddr, sync::Arc, time::Duration};
use tasks::{collect_images, spawn_control_plane_tasks};
use tokio::{
    sync::{oneshot, watch},
    task::{JoinHandle, JoinSet},
};
use watches::{ingress_limits, policies, rootless_ingress};

/// Time after the longest grace period in which the pods of a stopping node are killed and removed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// That time is at least this long for each pod, since Linux removes interfaces and cgroups one at a time.
const REMOVAL_MILLIS_OF_POD: u64 = 200;

/// Time that a stopping agent waits for its last writes to the control plane.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);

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

impl Agent {
    /// Starts an agent: adopts its pods, serves requests, and follows the control plane as soon as that can be reached.
    /// Must be called within a tokio runtime, with a TLS provider installed.
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(config: AgentConfig) -> Result<Agent, StartError> {
        let cidr = pod_range(&config)?;
        let pinning = pinning::open(&config)?;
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
        sampan_tasks::spawn(collect_images(node.clone()));
        let pod_controller = spawn_loop(PodController::new(node.clone(), receiver, pods, actions::perform).run());

        // If the rest fails, dropping the agent stops what has started.
        let mut agent = Agent::new(node, serves, asks, pod_controller, lock);
        let node = &agent.node;
        let tasks = &mut agent.tasks;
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
            spawn_loop(node.storage.clone().expire_deleted()),
            spawn_loop(monitor_disk(node.config.data.clone(), node.identity.readiness.clone())),
            spawn_loop(rootless_ingress::serve(node.clone())),
        ]);
        tasks.extend(
            node.config
                .rootless
                .then(|| spawn_loop(policies::follow(node.plane.clone(), node.inputs.clone()))),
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

    /// Returns the node's client of the control plane.
    pub fn plane(&self) -> &ControlPlane {
        &self.node.plane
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
