//! Puts a [`Node`] together, for a real machine or for a simulated one.
use super::{error::StartError, resources::devices, watches::trust::stored_revocations};
use crate::{
    apparmor::AppArmor,
    config::AgentConfig,
    control::{NodeInfo, restore_overlay_pair},
    host,
    images::Images,
    node::{
        Node, counters::Counters, event::AgentEvent, objects::ObjectCache, pinning::Pinning, record::RecordWriter,
        stored_objects::StoredObjects, turns::NodeTurns, view::PodViews,
    },
    runtime::{Keepers, Template},
};
use parking_lot::Mutex;
use sampan_client::{BatchWriter, ControlPlane};
use sampan_images::Store;
use sampan_network::{
    NodeAddress, PreparedNetwork, dns,
    interfaces::{self, AddressPool, PodCidr},
    listening::ListenerOwner,
};
use sampan_node_plugins::{PluginHost, WORLDS, network::Protocol};
use sampan_sandbox::PluginEngine;
use sampan_storage::Storage;
use sampan_tls::{Credentials, CredentialsError, KeyPair, Renewer};
use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};
use tokio::sync::mpsc;

/// The parts that a real node and a simulated one prepare in their own ways.
pub struct NodeParts {
    pub pinning: Option<Arc<Pinning>>,
    pub store: Store,
    pub engine: Arc<PluginEngine>,
    pub disk_writers: (RecordWriter, StoredObjects),
    pub credentials: Arc<Credentials>,
    pub plane: ControlPlane,
    pub renewer: Renewer,
    /// The range of the pods, unless they use loopback addresses.
    pub own: Option<PodCidr>,
    pub network: Option<PreparedNetwork>,
    pub identity: NodeInfo,
    pub node_address: NodeAddress,
}

/// Returns the node, and the receiver of its inputs.
pub async fn assemble(
    config: AgentConfig,
    parts: NodeParts,
) -> Result<(Node, mpsc::UnboundedReceiver<AgentEvent>), StartError> {
    let NodeParts {
        credentials,
        plane,
        own,
        mut identity,
        node_address,
        ..
    } = parts;
    let (records, stored_objects) = parts.disk_writers;

    let writer = BatchWriter::start(plane.clone(), &config.name, sampan_client::unix_millis());
    identity.failures = writer.failures.clone();
    identity.credentials = Some(credentials.clone());

    let events = writer.clone();
    let plugins = PluginHost::start(parts.engine, plane.clone(), move |event| events.event(event));

    let dns = cluster_dns(parts.network.as_ref());
    let addresses = Arc::new(Mutex::new(AddressPool::new(own)));
    let start = |network: PreparedNetwork| {
        network.start(&config.network(), &plane, &plugins, &writer, &node_address, &addresses)
    };
    let network = parts.network.map(start).transpose().inspect_err(|_| plugins.close());

    let storage = Storage::new(&config.storage(), &plane, &writer, &plugins);
    let volumes = storage.clone();
    parts
        .store
        .set_free_space(Box::new(move |dir, is_short| volumes.free_space(dir, is_short)));

    let (inputs, receiver) = mpsc::unbounded_channel();
    let node = Node {
        is_simulated: false,
        keepers: Keepers::find(config.keepers_dir()).await,
        images: Images::new(parts.store, &config).with_peers(&plane, &credentials),
        token_key: Default::default(),
        devices: devices::of_node(&config, &identity),
        pinning: parts.pinning,
        storage,
        plugins,
        addresses,
        writer,
        records,
        stored_objects,
        views: PodViews::default(),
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
        object_cache: ObjectCache::for_pods(config.max_pods),
        plane,
        credentials,
        renewer: parts.renewer,
        identity,
        node_address,
        inputs,
        config,
    };
    Ok((node, receiver))
}

/// Returns the node's address, with the sockets on which the agent listens.
pub fn node_address(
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

pub fn plugin_engine(config: &AgentConfig) -> Result<Arc<PluginEngine>, StartError> {
    PluginEngine::compiled_by(config.compiler.clone(), Some(config.cache.clone()), WORLDS).map_err(StartError::config)
}

/// Returns the certificate that the agent starts with.
pub fn initial_credentials(config: &AgentConfig) -> Result<Arc<Credentials>, CredentialsError> {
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

fn template(config: &AgentConfig) -> Option<Template> {
    Some(Template::new(config.template.clone()?, config.runtime_cgroup()))
}

fn cluster_dns(network: Option<&PreparedNetwork>) -> dns::ClusterDns {
    dns::ClusterDns {
        server: network.map(PreparedNetwork::dns),
        ..dns::ClusterDns::default()
    }
}
