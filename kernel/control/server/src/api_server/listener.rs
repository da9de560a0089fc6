//! The TLS listener, its limits, and the services behind authentication.
use super::{
    connections::{self, Connection},
    transport_threads::TransportThreads,
};
use crate::{
    aggregation::Extensions,
    credentials::{certificates::Certificates, keys::Keys},
    membership::service::Membership,
    node_clients::tunnels::TunnelsService,
    nodes::{image_sources::ImageSources, runtime::Runtime, service::Nodes},
    plugins::service::Plugins,
    rollouts::Rollouts,
    status::service::Cluster,
    volumes::service::Volumes,
};
use futures::{FutureExt, future::join_all};
use sampan_api::rpc::{
    self, certificates_server::CertificatesServer, cluster_server::ClusterServer, extensions_server::ExtensionsServer,
    image_sources_server::ImageSourcesServer, keys_server::KeysServer, membership_server::MembershipServer,
    nodes_server::NodesServer, objects_server::ObjectsServer, own_certificate_server::OwnCertificateServer,
    plugins_server::PluginsServer, rollouts_server::RolloutsServer, trust_server::TrustServer,
    tunnels_server::TunnelsServer, volumes_server::VolumesServer,
};
use sampan_auth::revocation::TrustService;
use sampan_objects::{
    MAX_REQUEST_BYTES, Objects, PeersService,
    authentication::{AuthLayer, AuthService, Authentication},
};
use sampan_tasks::supervision::{spawn_loop, supervised};
use sampan_tls::{Clients, Credentials, CredentialsError, TlsIncoming, grpc};
use std::{sync::Arc, time::Duration};
use tokio::{net::TcpListener, runtime::Handle, sync::mpsc};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tonic::{service::Routes, transport::Server};
use tonic_health::server::HealthReporter;
use tower::Layer;

/// Size limit of a message in a stream of plugins or images.
const MAX_CHUNK_BYTES: usize = 64 << 20;
const KEEP_ALIVE: Duration = Duration::from_secs(20);
const MAX_HEADERS: u32 = 64 << 10;
/// Concurrent calls on one connection, until they return; streamed responses do not count.
const MAX_CALLS: usize = 512;
const MAX_STREAMS: u32 = 2048;

/// The services for objects, pods and the cluster's status, for callers in this process. It authenticates each call.
pub type LocalService = AuthService;

/// The services of the protocol.
pub struct Services {
    /// The services that are above this module.
    pub further: Routes,
    pub objects: Arc<Objects>,
    pub cluster: Cluster,
    pub runtime: Runtime,
    pub extensions: Extensions,
    pub membership: Membership,
    pub certificates: Certificates,
    pub image_sources: ImageSources,
    pub rollouts: Rollouts,
    pub keys: Keys,
    pub peers: PeersService,
    pub nodes: Nodes,
    pub tunnels: TunnelsService,
    pub trust: TrustService,
    pub volumes: Volumes,
    pub plugins: Plugins,
}

/// A running listener.
pub struct RunningServer {
    pub local: LocalService,
    pub task: tokio::task::JoinHandle<()>,
    pub health: HealthReporter,
}

/// Serves on a listener until `serving` is cancelled. The listener must be registered with the thread that accepts.
///
/// # Errors
/// If the server's credentials cannot be used.
pub async fn serve(
    services: Services,
    steps: Authentication,
    credentials: &Arc<Credentials>,
    serving: &CancellationToken,
    listener: TcpListener,
    threads: &TransportThreads,
) -> Result<RunningServer, CredentialsError> {
    // Fails if a provider is installed already, which is always this one.
    sampan_tls::install_provider();
    let incoming = connections::incoming(listener, KEEP_ALIVE);
    // Clients without a certificate may connect for health checks and joins; the authentication layer refuses their other
    // calls.
    let incoming = TlsIncoming::new(incoming, credentials, Clients::Anybody)?.admitting_revoked();

    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_serving::<ObjectsServer<Objects>>().await;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(rpc::DESCRIPTORS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .build_v1();
    let reflection = reflection
        .inspect_err(|error| tracing::error!(%error, "cannot offer gRPC reflection"))
        .ok();

    let (local, mut routes) = routes(services);
    routes = routes.add_service(health_service);
    if let Some(reflection) = reflection {
        routes = routes.add_service(reflection);
    }

    let steps = Arc::new(steps);
    let authentication = |handlers| AuthLayer {
        steps: steps.clone(),
        handlers,
    };
    let (to_servers, servers) = mpsc::unbounded_channel();
    let (to_clients, clients) = mpsc::unbounded_channel();
    let distribute = connections::distribute(incoming, to_servers, to_clients);
    let distribute = serving.clone().run_until_cancelled_owned(distribute);

    let tasks = [
        threads.accept.spawn(supervised(distribute.map(drop))),
        threads.peers.spawn(supervised(serve_queue(
            servers,
            authentication(Some(Handle::current())),
            routes.clone(),
            serving.clone(),
        ))),
        spawn_loop(serve_queue(clients, authentication(None), routes, serving.clone())),
    ];
    Ok(RunningServer {
        local: authentication(None).layer(local.prepare()),
        task: tokio::spawn(join_all(tasks.map(AbortOnDropHandle::new)).map(drop)),
        health,
    })
}

/// Returns the services for callers in this process, and all of the protocol.
fn routes(services: Services) -> (Routes, Routes) {
    let own_certificate = services.certificates.own.clone();
    let cluster = ClusterServer::new(services.cluster).max_decoding_message_size(MAX_REQUEST_BYTES);
    let runtime = sampan_relay::Server::new(services.runtime, MAX_CHUNK_BYTES);
    let extensions = ExtensionsServer::new(services.extensions).max_decoding_message_size(MAX_REQUEST_BYTES);
    let local = services
        .objects
        .add_to(services.further)
        .add_service(cluster)
        .add_service(runtime)
        .add_service(extensions);
    let all = local
        .clone()
        .add_service(MembershipServer::new(services.membership).max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(CertificatesServer::new(services.certificates).max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(OwnCertificateServer::new(own_certificate).max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(NodesServer::new(services.nodes).max_decoding_message_size(MAX_REQUEST_BYTES))
        .add_service(TunnelsServer::new(services.tunnels).max_decoding_message_size(sampan_tunnel::MAX_MESSAGE_BYTES))
        .add_service(ImageSourcesServer::new(services.image_sources))
        .add_service(RolloutsServer::new(services.rollouts))
        .add_service(KeysServer::new(services.keys))
        .add_service(TrustServer::new(services.trust))
        .add_service(VolumesServer::new(services.volumes))
        .add_service(PluginsServer::new(services.plugins).max_decoding_message_size(MAX_CHUNK_BYTES));
    (local, services.peers.add_to(all))
}

/// Serves the connections of a queue on the current runtime.
async fn serve_queue(
    queue: mpsc::UnboundedReceiver<Connection>,
    authentication: AuthLayer,
    routes: Routes,
    serving: CancellationToken,
) {
    let settings = Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE))
        .http2_keepalive_timeout(Some(KEEP_ALIVE))
        .http2_max_header_list_size(MAX_HEADERS)
        .max_frame_size(rpc::MAX_FRAME_SIZE)
        .initial_stream_window_size(rpc::STREAM_WINDOW)
        .initial_connection_window_size(rpc::CONNECTION_WINDOW)
        .max_concurrent_streams(MAX_STREAMS)
        .concurrency_limit_per_connection(MAX_CALLS);
    let service = grpc::Service::new(authentication.layer(routes.prepare()));
    let incoming = Box::pin(connections::taken_from(queue));
    let served = grpc::serve(settings, service, incoming, Some(serving.cancelled_owned().boxed()));
    if let Err(error) = served.await {
        sampan_tasks::supervision::fail(format!("the listener failed: {error}"));
    }
}
