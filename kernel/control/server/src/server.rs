//! Starts and stops the control plane: the order of its parts.
mod address;
mod bootstrap;
mod certificate;
mod config;
mod data_dir;
mod health;
mod own_id;
mod quorum;
mod repair;
mod shutdown;

pub use config::{NODE_GRACE, ServerConfig};
pub use health::Health;
pub use quorum::{MissingVoters, Quorum};
pub use repair::PendingRepair;

use crate::{
    StartError,
    api_server::{ApiServer, LocalService, NodeLiveness, RunningServer, aggregation, check_write, flow_control, serve},
    builtins,
    controller_api::ControllerApi,
    loops::{kept_objects, quota_status, retention, storage_migration, system_objects},
    membership::{self, pod_range, removal},
    node_clients::NodeClients,
    plugin_supervisor::Policies,
    pod_metrics,
    snapshot_schedule::take_snapshots,
    transport_threads::TransportThreads,
};
use address::{advertised, bind, duplicate, listen_error};
use bootstrap::bootstrap;
use certificate::OwnCertificate;
use sampan_admission::Admission;
use sampan_api::{Reason, dual_stack::ClusterRanges};
use sampan_auth::{
    audit::{AuditConfig, AuditLog},
    authentication::{AccountTokens, Authenticator},
    authorization::roles,
    pki::Authority,
};
use sampan_custom::Converters;
use sampan_plugin_host::EventRecorder;
use sampan_replica::{
    ReplicaHandle,
    peers::{AddressBook, LocalMember, Peers, members},
};
use sampan_sandbox::PluginEngine;
use sampan_state::ranges;
use sampan_supervision::spawn_loop;
use sampan_tls::{Credentials, files::private_dir};
use sampan_webhooks::WebhookClient;
use shutdown::stop_serving_when_removed;
use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::sync::CancellationToken;

/// Connections that are still open after this time are closed.
pub(crate) const CONNECTION_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A running control plane.
pub struct Server {
    address: SocketAddr,
    pub(crate) api: Arc<ApiServer>,
    running: RunningServer,
    tasks: Vec<JoinHandle<()>>,
    threads: TransportThreads,
}

impl Server {
    /// Starts a server. It serves clients when this returns.
    ///
    /// # Errors
    /// The cause, and how to resolve it.
    pub async fn start(config: ServerConfig) -> Result<Self, StartError> {
        let server = Self::launch(config).await?;
        bootstrap::wait_for_state(&server.api.replica).await;
        Ok(server)
    }

    /// Starts a server without waiting for the other servers: [`Server::quorum`] tells when it serves clients.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub async fn launch(mut config: ServerConfig) -> Result<Self, StartError> {
        private_dir(&config.data).map_err(|source| StartError::io(&config.data, source))?;
        removal::check(&config.data, &config.build)?;
        if let Some(schedule) = &config.snapshots {
            private_dir(&schedule.dir).map_err(|source| StartError::NotWritable {
                path: schedule.dir.clone(),
                source,
            })?;
        }
        let precompiled = config.compiler.precompiled();
        sampan_state::set_static_blobs(move |digest| precompiled.wasm(digest));
        // The replica comes first: it locks the directory, and only the holder of the lock may write there.
        let post = Arc::default();
        let (replica, cluster) = data_dir::open(&config, &post).await?;
        config.take_identity(&replica.snapshot(), replica.status().member);
        let started = Self::start_on(config, cluster, replica.clone(), &post).await;
        if started.is_err() {
            replica.shutdown().await;
        }
        started
    }

    async fn start_on(
        config: ServerConfig,
        cluster: String,
        replica: ReplicaHandle,
        post: &OnceLock<Arc<Peers>>,
    ) -> Result<Self, StartError> {
        check_build(&config, &replica)?;
        let (listener, address, threads) = listen(config.listen).await?;
        let authority = Arc::new(Authority::open(&config.data, &config.cluster_name)?.with_lifetimes(config.lifetimes));
        let (issuer, oidc) = (config.issuer.clone(), config.oidc.clone());
        let authenticator = Authenticator::new(replica.clone(), authority.clone(), issuer, oidc);
        let audit = config.audit.clone().map(open_audit_log).transpose()?;
        let advertised = advertised(&config, address);
        let names = config.certificate_names(address, &advertised, &replica.snapshot());
        let kube_api = config.advertised_kube_api(&advertised);
        let certificate = OwnCertificate::issue(&authority, &config.name, names)?;
        let credentials = certificate.credentials().clone();
        let peers = connect_peers(&config, cluster, advertised, credentials.clone(), &replica, &threads);
        let _ = post.set(peers.clone());
        let closing = CancellationToken::new();
        let members = membership::keep(replica.clone(), peers.clone(), closing.clone());
        let renewer = certificate.renewer().clone();
        let mut tasks = vec![spawn_loop(members), spawn_loop(certificate.keep(closing.clone()))];
        if bootstraps(&replica, &config) {
            create_first_objects(&replica, &config, &peers, &authenticator.accounts).await?;
        }
        let engine = plugin_engine(&config)?;
        let events = EventRecorder::start(replica.clone(), "control-plane");
        let controllers = Arc::new(ControllerApi::new(config.event_ttl, config.pod_gc));
        let defaults = builtins::defaults(&config.builtin_plugins);
        let policies = Policies::start(&replica, &engine, defaults, &events, controllers.clone());
        let nodes = Arc::new(NodeClients::new(replica.clone(), credentials.clone()));
        let api = Arc::new(ApiServer {
            admission: admission(&replica, &policies, &authority, &nodes, &closing),
            cluster_name: config.cluster_name.clone(),
            policies: Arc::new(policies),
            events,
            liveness: Arc::new(NodeLiveness::new(config.node_grace, config.node_clock.clone())),
            nodes,
            extensions: Default::default(),
            flow_control: Default::default(),
            authority,
            authenticator,
            audit,
            credentials,
            renewer,
            peers,
            pages: Default::default(),
            recent_json: Default::default(),
            kube_api,
            serving: closing.child_token(),
            calls: Default::default(),
            lost: OnceLock::new(),
            closing: closing.clone(),
            data: config.data.clone(),
            build: config.build.clone(),
            replica: replica.clone(),
            plugin_source: config.plugin_source.clone(),
            builtins_stored: Default::default(),
            engine,
        });
        controllers.set_reviewer(&api);
        let again = duplicate(&listener).map_err(listen_error(address))?;
        let running = serve_clients(&api, listener, &threads).await?;
        tasks.extend(spawn_background_tasks(&api, &running, &controllers, &config));
        tasks.push(spawn_loop(stop_serving_when_removed(api.clone(), again)));
        tracing::info!(%address, cluster = config.cluster_name, "the control plane is ready");
        Ok(Server {
            address,
            api,
            running,
            tasks,
            threads,
        })
    }

    /// The address the server listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// The API for callers in this process.
    pub fn local_service(&self) -> LocalService {
        self.running.local.clone()
    }

    /// The certificate with which the server listens.
    pub fn credentials(&self) -> &Arc<Credentials> {
        &self.api.credentials
    }

    /// The server's name among the members.
    pub fn name(&self) -> &str {
        &self.api.peers.own().name
    }

    /// The range of pod addresses for a node on this machine. If it has none yet, a free one for this many pods.
    pub fn pod_range(&self, pods: u32) -> String {
        let (state, own) = (self.api.replica.snapshot(), self.api.peers.own());
        pod_range::beside_server(&state, &own.name, own.member, &ranges::of(&state), pods).to_string()
    }

    /// The ranges of the cluster's addresses.
    pub fn ranges(&self) -> ClusterRanges {
        ranges::of(&self.api.replica.snapshot())
    }

    pub fn authority(&self) -> &Authority {
        &self.api.authority
    }

    /// The address at which other machines reach it, `HOST:PORT`.
    pub fn advertised(&self) -> &str {
        &self.api.peers.own().address
    }

    /// Known addresses of the other servers.
    pub fn others(&self) -> Vec<String> {
        let peers = &self.api.peers;
        let others = peers.book().all().into_iter();
        let others = others.filter(|peer| peer.id != peers.own().member);
        others.map(|peer| peer.address).collect()
    }

    /// The server's replica.
    pub fn replica(&self) -> &ReplicaHandle {
        &self.api.replica
    }

    /// Transfers leadership, closes the clients' connections, stops the policies, and closes the log after its last write.
    pub async fn shutdown(self) {
        let Server {
            api,
            running,
            tasks,
            threads,
            ..
        } = self;
        running
            .health
            .set_service_status("", tonic_health::ServingStatus::NotServing)
            .await;
        shutdown::transfer_leadership(&api.replica).await;
        shutdown::drain_requests(&api).await;
        api.closing.cancel();
        for task in tasks {
            let _ = task.await;
        }
        let mut serving = running.task;
        if tokio::time::timeout(CONNECTION_CLOSE_TIMEOUT, &mut serving)
            .await
            .is_err()
        {
            serving.abort();
        }
        // Shutting down the replica ends the loops that wait for changes. Decisions in progress are lost and made again by
        // the next leader, since policies decide on the state.
        tokio::join!(stop_policies(&api.policies), api.replica.shutdown());
        drop(threads);
    }
}

/// Binds the server's port, and starts the threads that serve the other servers on it.
async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr, TransportThreads), StartError> {
    let (listener, address) = bind(address).await?;
    let threads = TransportThreads::start().map_err(listen_error(address))?;
    let listener = threads.register(listener).map_err(listen_error(address))?;
    Ok((listener, address, threads))
}

/// Starts to serve. If that fails, the policies and the replica are stopped.
async fn serve_clients(
    api: &Arc<ApiServer>,
    listener: TcpListener,
    threads: &TransportThreads,
) -> Result<RunningServer, StartError> {
    let started = serve(api.clone(), listener, threads).await;
    if started.is_err() {
        api.closing.cancel();
        tokio::join!(stop_policies(&api.policies), api.replica.shutdown());
    }
    Ok(started?)
}

/// Returns whether this server creates missing objects at its start. Of several voters, the leader creates them later.
fn bootstraps(replica: &ReplicaHandle, config: &ServerConfig) -> bool {
    (config.enrolled.is_none() || config.alone) && replica.status().voters.len() == 1
}

async fn create_first_objects(
    replica: &ReplicaHandle,
    config: &ServerConfig,
    peers: &Peers,
    tokens: &AccountTokens,
) -> Result<(), StartError> {
    match bootstrap(replica, config, peers.own(), tokens).await {
        // A new build on a full disk must start, so that deletions can free it. The leader updates the plugins later.
        Err(error) if error.reason == Reason::Unavailable && replica.snapshot().revision() > 0 => {
            tracing::warn!(%error, "cannot update the built-in plugins yet");
        }
        result => result.map_err(StartError::Bootstrap)?,
    }
    ranges::check_given(config.ranges, &replica.snapshot()).map_err(StartError::Ranges)
}

/// Sets up the connections to the other servers.
fn connect_peers(
    config: &ServerConfig,
    cluster: String,
    advertised: String,
    credentials: Arc<Credentials>,
    replica: &ReplicaHandle,
    threads: &TransportThreads,
) -> Arc<Peers> {
    let own = LocalMember {
        cluster,
        name: config.name.clone(),
        member: replica.status().member,
        address: advertised,
    };
    // The peers from the join count only until the state has members: messages of a removed member must be refused.
    let mut known = members(&replica.snapshot());
    if known.is_empty() && !config.alone {
        known = config
            .enrolled
            .iter()
            .flat_map(|enrolled| enrolled.peers.clone())
            .collect();
    }
    let _links_run_there = threads.peers.enter();
    let peers = Peers::new(own, credentials, AddressBook::new(known));
    peers.serve(replica.clone());
    peers
}

/// Starts the tasks that run until the server closes.
fn spawn_background_tasks(
    api: &Arc<ApiServer>,
    running: &RunningServer,
    controllers: &ControllerApi,
    config: &ServerConfig,
) -> Vec<JoinHandle<()>> {
    let parts = || (api.liveness.clone(), api.replica.clone(), api.closing.clone());
    let ((liveness, replica, closing), peers) = (parts(), api.peers.clone());
    let watching = async move { liveness.mark_silent_nodes(replica, peers, closing).await };
    let ((liveness, replica, closing), peers) = (parts(), api.peers.clone());
    let forwarding = async move { liveness.forward_heartbeats(replica, peers, closing).await };
    let (_, replica, closing) = parts();
    let (peers, build, kube_api) = (api.peers.clone(), api.build.clone(), api.kube_api.clone());
    let reporting = membership::status::keep_updated(replica.clone(), peers, build, kube_api, closing.clone());
    let mut tasks = vec![
        spawn_loop(watching),
        spawn_loop(forwarding),
        spawn_loop(crate::api_server::move_volumes(api.clone())),
        spawn_loop(reporting),
        spawn_loop(membership::availability::run(replica, closing)),
        spawn_loop(crate::api_server::follow_plugins(api.clone())),
        spawn_loop(retention::run(api.clone())),
        spawn_loop(health::report(api.clone(), running.health.clone())),
        spawn_loop(repair::record_members(api.clone())),
        spawn_loop(crate::api_server::keep_time(api.clone())),
        spawn_loop(aggregation::follow(api.clone())),
        spawn_loop(flow_control::follow(api.clone())),
    ];
    let (_, replica, closing) = parts();
    tasks.push(spawn_loop(storage_migration::run(replica, closing)));
    let (_, replica, closing) = parts();
    tasks.push(spawn_loop(builtins::keep(
        replica,
        config.builtin_plugins.clone(),
        config.build.clone(),
        api.engine.clone(),
        api.events.of("plugins"),
        closing,
    )));
    let (_, replica, closing) = parts();
    let storing = builtins::components::store_later(replica, api.engine.precompiled(), closing);
    tasks.push(spawn_loop(storing));
    for leader_loop in [
        sampan_custom::cleanup::LOOP,
        aggregation::LOOP,
        flow_control::LOOP,
        system_objects::LOOP,
        quota_status::LOOP,
        sampan_admission::type_checking::LOOP,
    ] {
        tasks.push(spawn_loop(leader_loop.run(api.replica.clone(), api.closing.clone())));
    }
    let (_, replica, closing) = parts();
    tasks.push(spawn_loop(roles::keep(replica, closing)));
    let ((_, replica, closing), tokens) = (parts(), api.authenticator.accounts.clone());
    tasks.push(spawn_loop(kept_objects::keep(tokens, replica, closing)));
    let ((_, replica, closing), authority) = (parts(), api.authority.clone());
    tasks.push(spawn_loop(crate::signing_requests::run(authority, replica, closing)));
    if let Some(schedule) = config.snapshots.clone() {
        let (_, replica, closing) = parts();
        let taking = take_snapshots(replica, schedule, config.cluster_name.clone(), closing);
        tasks.push(spawn_loop(taking));
    }
    let sampling = pod_metrics::run(api.nodes.clone(), controllers.samples.clone(), api.closing.clone());
    tasks.push(spawn_loop(sampling));
    tasks
}

fn admission(
    replica: &ReplicaHandle,
    policies: &Policies,
    authority: &Arc<Authority>,
    nodes: &Arc<NodeClients>,
    closing: &CancellationToken,
) -> Admission {
    let webhooks = WebhookClient::new(replica.clone(), authority.clone(), nodes.clone(), closing.clone());
    let webhooks = Arc::new(webhooks);
    Admission {
        replica: replica.clone(),
        plugins: policies.admission.clone(),
        default_plugins: policies.default_admission.clone(),
        webhooks: webhooks.clone(),
        converters: Converters {
            webhooks,
            plugins: policies.conversion.clone(),
        },
        check_write,
        configurations: Default::default(),
    }
}

/// Refuses a build that does not understand the feature level in force.
fn check_build(config: &ServerConfig, replica: &ReplicaHandle) -> Result<(), StartError> {
    let checked = config.build.check(&replica.snapshot());
    checked.map_err(|error| StartError::TooOld(error.message))
}

fn plugin_engine(config: &ServerConfig) -> Result<Arc<PluginEngine>, StartError> {
    PluginEngine::compiled_by(config.compiler.clone(), Some(config.cache.join("wasm")))
        .map_err(|error| StartError::Engine(format!("{error:#}")))
}

fn open_audit_log(config: AuditConfig) -> Result<AuditLog, StartError> {
    let path = config.path.clone();
    AuditLog::open(config).map_err(|source| StartError::AuditLog { path, source })
}

async fn stop_policies(policies: &Arc<Policies>) {
    let policies = policies.clone();
    let _ = tokio::task::spawn_blocking(move || policies.shutdown()).await;
}
