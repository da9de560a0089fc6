//! Starts and stops the control plane: the order of its parts.
mod address;
mod background;
mod bootstrap;
mod certificate;
mod config;
mod data_dir;
mod health;
mod own_id;
mod quorum;
mod repair;
mod services;
mod shutdown;

pub use config::{NODE_GRACE, ServerConfig};
pub use health::Health;
pub use quorum::{MissingVoters, Quorum};

use crate::{
    StartError,
    api_server::{LocalService, RunningServer, serve, transport_threads::TransportThreads},
    backup::Target,
    credentials::certificates::OwnCertificateService,
    history::History,
    membership::{self, pod_range, removal},
    node_clients::NodeClients,
    plugins::{controller_api::ControllerApi, supervisor::Policies},
};
use address::{advertised, bind, duplicate, listen_error};
use bootstrap::bootstrap;
use certificate::OwnCertificate;
use sampan_admission::Admission;
use sampan_api::{Reason, dual_stack::ClusterRanges, version::OLDEST_PEER_LEVEL};
use sampan_auth::{
    audit::{AuditConfig, AuditLog},
    authentication::{AccountTokens, Authenticator},
    keys::{DiskKeys, Encryption, SharedKeys},
    pki::Authority,
    revocation,
};
use sampan_custom::Converters;
use sampan_objects::{NodeLiveness, check_write};
use sampan_plugin_host::EventRecorder;
use sampan_replica::{
    ReplicaHandle,
    peers::{AddressBook, LocalMember, Peers, members},
};
use sampan_sandbox::PluginEngine;
use sampan_state::ranges;
use sampan_tasks::supervision::spawn_loop;
use sampan_tls::{Credentials, files::private_dir};
use sampan_webhooks::WebhookClient;
use services::Parts;
use shutdown::{Lifecycle, stop_serving_when_removed};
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
    replica: ReplicaHandle,
    peers: Arc<Peers>,
    authority: Arc<Authority>,
    authenticator: Arc<Authenticator>,
    credentials: Arc<Credentials>,
    policies: Arc<Policies>,
    lifecycle: Lifecycle,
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
        bootstrap::wait_for_state(&server.replica).await;
        Ok(server)
    }

    /// Starts a server without waiting for the other servers: [`Server::quorum`] tells when it serves clients.
    ///
    /// # Errors
    /// As [`Server::start`].
    pub async fn launch(mut config: ServerConfig) -> Result<Self, StartError> {
        private_dir(&config.data).map_err(|source| StartError::io(&config.data, source))?;
        removal::check(&config.data, &config.build)?;
        if let Some(Target::Directory(dir)) = config.snapshots.as_ref().map(|schedule| &schedule.target) {
            // A server on a full disk must start, so that deletions can free it. Its schedule reports the failure.
            let created = sampan_atomic_file::ignoring(std::io::ErrorKind::StorageFull, private_dir(dir));
            created.map_err(|source| StartError::SnapshotDir {
                path: dir.clone(),
                source,
            })?;
        }

        let precompiled = config.compiler.precompiled();
        sampan_state::set_static_blobs(move |digest| precompiled.wasm(digest));

        // The replica comes first: it locks the directory, and only the holder of the lock may write there.
        let post = Arc::default();
        let (replica, cluster, disk) = data_dir::open(&config, &post).await?;
        config.take_identity(&replica.snapshot(), replica.status().member);
        // No writer checks the features of lower levels, and the state machine enforces them only from their level on.
        replica.hold_writes_below(OLDEST_PEER_LEVEL.min(config.build.level));

        let started = Self::start_on(config, cluster, disk, replica.clone(), &post).await;
        if started.is_err() {
            replica.shutdown().await;
        }
        started
    }

    async fn start_on(
        config: ServerConfig,
        cluster: String,
        disk: DiskKeys,
        replica: ReplicaHandle,
        post: &OnceLock<Arc<Peers>>,
    ) -> Result<Self, StartError> {
        check_build(&config, &replica)?;
        let port = listen(config.listen).await?;

        let authority = Authority::open_in(disk.files(), &config.cluster_name)?;
        let authority = Arc::new(authority.with_lifetimes(config.lifetimes));
        let keys = Arc::new(SharedKeys::open(disk.files(), replica.clone())?);
        let encryption = Arc::new(Encryption::new(disk, replica.clone()));
        let authenticator = authenticator(&config, &replica, &authority, &keys);
        let audit = config.audit.clone().map(open_audit_log).transpose()?;

        let advertised = advertised(&config, port.address);
        let names = config.certificate_names(port.address, &advertised, &replica.snapshot());
        let kube_api = config.advertised_kube_api(&advertised);
        revocation::update_generation(&authority.generation, &replica);
        let certificate = OwnCertificate::issue(&authority, &config.name, names)?;
        let credentials = certificate.credentials().clone();

        let peers = connect_peers(&config, cluster, advertised, &credentials, &replica, &port.threads);
        let _ = post.set(peers.clone());
        let closing = CancellationToken::new();
        let members = spawn_loop(membership::keep(replica.clone(), peers.clone(), closing.clone()));
        let renewer = certificate.renewer().clone();
        let tasks = [members, spawn_loop(certificate.keep(replica.clone(), closing.clone()))];

        if bootstraps(&replica, &config) {
            create_first_objects(&replica, &config, &peers, &authenticator.accounts, &keys, &encryption).await?;
        }

        let engine = plugin_engine(&config)?;
        let events = EventRecorder::start(replica.clone(), "control-plane");
        let (controllers, policies) = start_policies(&config, &replica, &engine, &events);
        let nodes = Arc::new(NodeClients::new(replica.clone(), credentials.clone(), &peers));
        let parts = Parts {
            config: &config,
            admission: Arc::new(admission(&replica, &policies, &authority, &nodes, &closing)),
            policies: Arc::new(policies),
            controllers,
            events,
            liveness: Arc::new(NodeLiveness::new(config.node_grace, config.node_clock.clone())),
            nodes,
            authority,
            keys,
            encryption,
            authenticator: Arc::new(authenticator),
            certificate: OwnCertificateService {
                peers: peers.clone(),
                credentials,
                renewer,
            },
            peers,
            kube_api,
            lifecycle: Lifecycle::new(closing),
            replica,
            engine,
        };
        parts.controllers.set_reviewer(&parts.admission);

        let mut server = Self::serve(&parts, audit, port).await?;
        server.tasks.extend(tasks);
        server.tasks.extend(background::spawn_all(&parts));
        tracing::info!(address = %server.address, cluster = config.cluster_name, "the control plane is ready");
        Ok(server)
    }

    /// Starts to serve. If that fails, the policies and the replica are stopped.
    async fn serve(parts: &Parts<'_>, audit: Option<AuditLog>, port: Port) -> Result<Self, StartError> {
        let Port {
            listener,
            address,
            threads,
        } = port;
        let again = duplicate(&listener).map_err(listen_error(address))?;
        let history = History::new(parts.replica.clone(), &parts.config.name, &parts.config.data);
        let services = parts.services(parts.inspection(history.clone()), history.clone());
        let steps = parts.authentication(audit, services.objects.clone());
        let credentials = parts.certificate.credentials.clone();
        let lifecycle = parts.lifecycle.clone();
        let mut tasks = parts.spawn_service_loops(&services, &steps);
        tasks.push(spawn_loop(history.keep(lifecycle.closing.clone())));

        let status = services.cluster.status.clone();
        let started = serve(services, steps, &credentials, &lifecycle.serving, listener, &threads).await;
        if started.is_err() {
            lifecycle.closing.cancel();
            tokio::join!(stop_policies(&parts.policies), parts.replica.shutdown());
        }
        let running = started?;
        tasks.push(spawn_loop(stop_serving_when_removed(status, lifecycle.clone(), again)));

        let mut server = Server {
            address,
            replica: parts.replica.clone(),
            peers: parts.peers.clone(),
            authority: parts.authority.clone(),
            authenticator: parts.authenticator.clone(),
            credentials,
            policies: parts.policies.clone(),
            lifecycle,
            running,
            tasks,
            threads,
        };
        let reporting = health::report(server.health(), server.running.health.clone());
        server.tasks.push(spawn_loop(reporting));
        Ok(server)
    }

    /// The address the server listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// The API for callers in this process.
    pub fn local_service(&self) -> LocalService {
        self.running.local.clone()
    }

    pub fn authenticator(&self) -> &Authenticator {
        &self.authenticator
    }

    /// The certificate with which the server listens.
    pub fn credentials(&self) -> &Arc<Credentials> {
        &self.credentials
    }

    /// The server's name among the members.
    pub fn name(&self) -> &str {
        &self.peers.own().name
    }

    /// The range of pod addresses for a node on this machine. If it has none yet, a free one for this many pods.
    pub fn pod_range(&self, pods: u32) -> String {
        let state = self.replica.snapshot();
        let own = self.peers.own();
        pod_range::beside_server(&state, &own.name, own.member, &ranges::of(&state), pods).to_string()
    }

    /// The ranges of the cluster's addresses.
    pub fn ranges(&self) -> ClusterRanges {
        ranges::of(&self.replica.snapshot())
    }

    /// The authority. No revocation in the server's state covers what it issues now.
    pub fn authority(&self) -> &Authority {
        revocation::update_generation(&self.authority.generation, &self.replica);
        &self.authority
    }

    /// The address at which other machines reach it, `HOST:PORT`.
    pub fn advertised(&self) -> &str {
        &self.peers.own().address
    }

    /// Known addresses of the other servers.
    pub fn others(&self) -> Vec<String> {
        let peers = &self.peers;
        let others = peers.book().all().into_iter();
        let others = others.filter(|peer| peer.id != peers.own().member);
        others.map(|peer| peer.address).collect()
    }

    /// The server's replica.
    pub fn replica(&self) -> &ReplicaHandle {
        &self.replica
    }

    /// Transfers leadership, closes the clients' connections, stops the policies, and closes the log after its last write.
    pub async fn shutdown(self) {
        let Server {
            replica,
            policies,
            lifecycle,
            running,
            tasks,
            threads,
            ..
        } = self;
        running
            .health
            .set_service_status("", tonic_health::ServingStatus::NotServing)
            .await;
        shutdown::transfer_leadership(&replica).await;
        shutdown::drain_requests(&lifecycle).await;

        lifecycle.closing.cancel();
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
        tokio::join!(stop_policies(&policies), replica.shutdown());
        drop(threads);
    }
}

/// The server's port, and the threads that serve the other servers on it.
struct Port {
    listener: TcpListener,
    address: SocketAddr,
    threads: TransportThreads,
}

/// Binds the server's port, and starts its threads.
async fn listen(address: SocketAddr) -> Result<Port, StartError> {
    let (listener, address) = bind(address).await?;
    let threads = TransportThreads::start().map_err(listen_error(address))?;
    let listener = threads.register(listener).map_err(listen_error(address))?;
    Ok(Port {
        listener,
        address,
        threads,
    })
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
    keys: &SharedKeys,
    encryption: &Encryption,
) -> Result<(), StartError> {
    match bootstrap(replica, config, peers.own(), tokens, keys).await {
        // A new build on a full disk must start, so that deletions can free it. The leader updates the plugins later.
        Err(error) if error.reason == Reason::Unavailable && replica.snapshot().revision() > 0 => {
            tracing::warn!(%error, "cannot update the built-in plugins yet");
        }
        result => result.map_err(StartError::Bootstrap)?,
    }

    // A restored server is the only one, so it always comes here.
    let taken_over = revocation::take_over_at_start(replica, &config.data).await;
    taken_over.map_err(StartError::Bootstrap)?;
    let authority = tokens.key_of_authority().ok();
    let state = replica.snapshot();
    let replaced = revocation::token_keys::replace_revoked(keys, authority, &state).await;
    replaced.map_err(StartError::Bootstrap)?;

    // In turn, since both write the Member. Their loops try again, and say what fails.
    let _ = (keys.report().await, encryption.step().await);
    ranges::check_given(config.ranges, &replica.snapshot()).map_err(StartError::Ranges)
}

/// Sets up the connections to the other servers.
fn connect_peers(
    config: &ServerConfig,
    cluster: String,
    advertised: String,
    credentials: &Arc<Credentials>,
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
    let peers = Peers::new(own, credentials.clone(), AddressBook::new(known));
    peers.serve(replica.clone());
    peers
}

/// Starts the plugins, and returns them with the interface that controllers call.
fn start_policies(
    config: &ServerConfig,
    replica: &ReplicaHandle,
    engine: &Arc<PluginEngine>,
    events: &EventRecorder,
) -> (Arc<ControllerApi>, Policies) {
    let declared = &config.builtin_plugins;
    let controllers = ControllerApi::new(config.event_ttl, config.pod_gc, declared);
    let controllers =
        Arc::new(controllers.with_server_progress(Arc::new(crate::membership::progress::of(replica.clone()))));
    let policies = Policies::start(replica, engine, declared, events, controllers.clone());
    (controllers, policies)
}

fn authenticator(
    config: &ServerConfig,
    replica: &ReplicaHandle,
    authority: &Arc<Authority>,
    keys: &Arc<SharedKeys>,
) -> Authenticator {
    let issuer = config.issuer.clone();
    let oidc = config.authentication.clone();
    Authenticator::new(replica.clone(), authority.clone(), keys.clone(), issuer, oidc)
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
    PluginEngine::compiled_by(
        config.compiler.clone(),
        Some(config.cache.join("wasm")),
        &[config.node_worlds, &[sampan_worlds::admission::CONTRACT]].concat(),
    )
    .map_err(|error| StartError::Engine(format!("{error:#}")))
}

fn open_audit_log(config: AuditConfig) -> Result<AuditLog, StartError> {
    let path = config.path.clone();
    AuditLog::open(config).map_err(|source| StartError::AuditLog { path, source })
}

async fn stop_policies(policies: &Arc<Policies>) {
    let policies = policies.clone();
    let _ = sampan_tasks::spawn_blocking(move || policies.shutdown()).await;
}
