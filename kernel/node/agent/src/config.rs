//! Configuration of an agent.
use crate::{
    pod::resource_config::ResourceConfig,
    pressure::{PressureConfig, Signal},
    settings::{PodSettings, RegistrySettings},
};
use sampan_api::dual_stack::{ClusterRanges, RangeError};
use sampan_api::{ingress_limits::IngressLimits, rpc::AcmeChallenge};
use sampan_network::{
    DataPlaneProgram, IngressAddresses, IngressSettings, NetworkConfig,
    interfaces::{PodCidr, SharedVethPair},
};
use sampan_pod_lifecycle::shutdown::ShutdownPeriods;
use sampan_sandbox::Compiler;
use sampan_shim::RuntimeCgroup;
use sampan_storage::StorageConfig;
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;

/// Configuration of an agent.
#[derive(Clone)]
pub struct AgentConfig {
    /// The node's data directory, with pods, images and a lock.
    pub data: PathBuf,
    /// Directory of compiled Wasm.
    pub cache: PathBuf,
    /// Directory with `pods` and `containers`, for the logs of containers: `/var/log`. Other programs may use it too.
    pub log_dir: PathBuf,
    /// Directory with the sockets of CSI drivers and device plugins, and the mounts of CSI volumes: `/var/lib/kubelet`.
    /// Paths in it may be longer than the 107 bytes of a socket's address.
    pub kubelet_dir: PathBuf,
    /// Directories of the files of CDI devices. Later ones take precedence.
    pub cdi_dirs: Vec<PathBuf>,
    /// The node's name in the cluster.
    pub name: String,
    /// Servers of the control plane: `https://10.0.0.1:7443,https://10.0.0.2:7443`.
    pub server: String,
    /// The cluster's authority, and the node's certificate and key; PEM.
    pub ca_pem: String,
    pub cert_pem: String,
    pub key_pem: String,
    /// File for a renewed certificate and its key. `None`: not stored, since the agent gets another one at each start.
    pub identity_file: Option<PathBuf>,
    /// The file of `ca_pem`, which a rotation of the authority replaces.
    pub authority_file: Option<PathBuf>,
    /// The shim's binary.
    pub shim: PathBuf,
    /// The binary that has the `__wasm` subcommand.
    pub sampan: PathBuf,
    /// The binary that has the `__template` subcommand. `None`: all shims and runners are executed.
    pub template: Option<PathBuf>,
    /// The binary that has the `__data-plane` subcommand. `None`: the data plane is part of this process.
    pub data_plane: Option<PathBuf>,
    /// The components that the binary carries, by the repository of their images.
    pub builtin_images: &'static [(&'static str, &'static [u8])],
    /// Compiler for Wasm.
    pub compiler: Compiler,
    /// Address range of the node's pods: `10.42.0.0/24`, or one of each family: `10.42.0.0/24,fd42::/64`.
    pub pod_cidr: String,
    /// The cluster's address ranges, for all pods and for Services.
    pub ranges: ClusterRanges,
    /// Runs without root: Wasm workloads only, on loopback addresses.
    pub rootless: bool,
    pub registries: RegistrySettings,
    /// Address for the control plane's requests, such as logs and images. Port 0: any.
    pub listen: SocketAddr,
    /// The address in the `Node` object. `None`: that of `listen`, or the one from which the server is reached.
    pub address: Option<IpAddr>,
    /// Address of the overlay (UDP). Port 0: any.
    pub overlay: SocketAddr,
    /// Addresses for Ingresses.
    pub ingress: IngressAddresses,
    pub ingress_settings: IngressSettings,
    /// The limits that the cluster sets for Ingresses. The agent updates them, and clones share them.
    pub ingress_limits: watch::Sender<IngressLimits>,
    /// The networks on which the cluster allows direct routes; none until a server has named them.
    pub trusted_networks: watch::Sender<Vec<String>>,
    /// The challenges of the cluster's ACME orders.
    pub acme_challenges: watch::Sender<Vec<AcmeChallenge>>,
    pub registration: Registration,
    /// `Package` or `Binary`, if the node is the machine's installed service.
    pub installation: Option<&'static str>,
    /// Loopback address that serves metrics for Prometheus. `None`: none are served.
    pub metrics: Option<SocketAddr>,
    pub tracer: sampan_traces::Tracer,
    /// Whether a server of the control plane also runs on this machine.
    pub control_plane: bool,
    /// Addresses on which that server listens.
    pub api: Vec<SocketAddr>,
    /// Most pods on this node. The address range may allow fewer.
    pub max_pods: u32,
    pub pods: PodSettings,
    /// Longest delay before the restart of a container, if less than five minutes.
    pub max_restart_delay: Option<Duration>,
    /// If true, the agent stores the Secrets of pods and the certificates of Ingresses on disk, and reads them when it
    /// starts and reaches no server. If false, it removes the stored ones.
    pub stores_secrets: bool,
    /// When pods are evicted and images are collected.
    pub pressure: PressureConfig,
    /// Reserved resources, the policies for CPUs and NUMA nodes, and swap.
    pub resources: ResourceConfig,
    /// Parent cgroup of the pods' cgroups, without a leading slash: `sampan`.
    pub cgroup: String,
    /// Order and longest grace periods of pods that are stopped with the node or with the host.
    pub shutdown_grace: ShutdownPeriods,
}

/// The operator's additions to the `Node` object.
#[derive(Clone, Debug, Default)]
pub struct Registration {
    pub labels: Vec<(String, String)>,
    /// Only the first registration sets them, so a controller can remove them.
    pub taints: Vec<serde_json::Value>,
    pub provider_id: Option<String>,
    pub external_addresses: Vec<IpAddr>,
}

impl AgentConfig {
    /// Creates a configuration with defaults: rootless unless run as root, no special registries, and any loopback
    /// ports.
    pub fn new(data: PathBuf, name: &str, server: &str) -> Self {
        AgentConfig {
            cache: data.join("cache"),
            log_dir: data.join("log"),
            kubelet_dir: data.join("kubelet"),
            cdi_dirs: vec!["/etc/cdi".into(), "/var/run/cdi".into()],
            shim: data.join("sampan-shim"),
            data,
            name: name.to_owned(),
            server: server.to_owned(),
            ca_pem: String::new(),
            cert_pem: String::new(),
            key_pem: String::new(),
            identity_file: None,
            authority_file: None,
            sampan: PathBuf::from("/proc/self/exe"),
            template: None,
            data_plane: None,
            builtin_images: &[],
            compiler: Compiler::default(),
            pod_cidr: "10.42.0.0/24".to_owned(),
            ranges: ClusterRanges::default(),
            rootless: !rustix::process::geteuid().is_root(),
            registries: RegistrySettings::default(),
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            address: None,
            overlay: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            ingress: IngressAddresses::default(),
            ingress_settings: IngressSettings::default(),
            ingress_limits: watch::Sender::default(),
            trusted_networks: watch::Sender::default(),
            acme_challenges: watch::Sender::default(),
            registration: Registration::default(),
            installation: None,
            metrics: None,
            tracer: sampan_traces::Tracer::default(),
            control_plane: false,
            api: Vec::new(),
            max_pods: sampan_api::dual_stack::DEFAULT_MAX_PODS,
            pods: PodSettings::default(),
            max_restart_delay: None,
            stores_secrets: false,
            pressure: PressureConfig::default(),
            resources: ResourceConfig::default(),
            cgroup: "sampan".to_owned(),
            shutdown_grace: Duration::MAX.into(),
        }
    }

    pub(crate) fn pods_dir(&self) -> PathBuf {
        self.data.join("pods")
    }

    pub(crate) fn checkpoints_dir(&self) -> PathBuf {
        self.kubelet_dir.join("checkpoints")
    }

    pub(crate) fn keepers_dir(&self) -> PathBuf {
        self.data.join("keepers")
    }

    /// Returns the veth pair of a keeper. Without root it has none.
    pub(crate) fn keeper_veth(&self, id: &str, mtu: u32) -> Option<SharedVethPair> {
        Some(SharedVethPair {
            owner: self.data.to_string_lossy().into_owned(),
            id: id.to_owned(),
            range: self.cidr().ok().filter(|_| !self.rootless)?,
            mtu,
        })
    }

    /// Returns the cgroup of shims and FUSE daemons. Without root they stay in the agent's.
    pub(crate) fn runtime_cgroup(&self) -> RuntimeCgroup {
        if self.rootless {
            return RuntimeCgroup::default();
        }
        RuntimeCgroup::below(&self.cgroup)
    }

    /// Returns the cgroup of the data plane, which must outlive the agent's.
    pub(crate) fn data_plane_cgroup(&self) -> RuntimeCgroup {
        self.runtime_cgroup().beside("_data-plane")
    }

    fn data_plane_program(&self, binary: PathBuf) -> DataPlaneProgram {
        let cgroup = self.data_plane_cgroup();
        let on_start = Arc::new(move |pid: u32| match cgroup.add(pid.cast_signed()) {
            // All traffic between nodes waits while the data plane waits for a processor.
            Ok(()) => cgroup.prefer(),
            Err(error) => {
                tracing::warn!(%error, "the data plane stays in the agent's cgroup, and may end with its unit")
            }
        });
        DataPlaneProgram { binary, on_start }
    }

    /// Returns the configuration of the network of pods.
    pub(crate) fn network(&self) -> NetworkConfig {
        // A worker changes its user, which needs root.
        let program = self.data_plane.clone().filter(|_| !self.rootless);
        NetworkConfig {
            name: self.name.clone(),
            data: self.data.clone(),
            cache: self.cache.clone(),
            compiler: self.compiler.clone(),
            data_plane: program.map(|binary| self.data_plane_program(binary)),
            ranges: self.ranges,
            overlay: self.overlay,
            ingress: self.ingress.clone(),
            ingress_limits: self.ingress_limits.subscribe(),
            trusted_networks: self.trusted_networks.subscribe(),
            acme_challenges: self.acme_challenges.subscribe(),
            is_rootless: self.rootless,
            ingress_settings: self.ingress_settings.clone(),
            stores_secrets: self.stores_secrets,
        }
    }

    /// Returns the configuration of the node's volumes.
    pub(crate) fn storage(&self) -> StorageConfig {
        StorageConfig {
            name: self.name.clone(),
            boot: crate::host::boot_id(),
            rootless: self.rootless,
            data: self.data.clone(),
            pods_dir: self.pods_dir(),
            kubelet_dir: self.kubelet_dir.clone(),
            runtime_cgroup: self.runtime_cgroup(),
            min_free_bytes: self.pressure.thresholds.min_free(Signal::Space, &self.data),
            min_free_inodes: self.pressure.thresholds.min_free(Signal::Inodes, &self.data),
        }
    }

    pub(crate) fn cidr(&self) -> Result<PodCidr, RangeError> {
        self.pod_cidr.parse()
    }

    /// Returns the address at which pods and users reach the node.
    pub(crate) fn node_address(&self) -> IpAddr {
        let listen = self.listen.ip();
        self.address.unwrap_or(if listen.is_unspecified() {
            IpAddr::V4(Ipv4Addr::LOCALHOST)
        } else {
            listen
        })
    }
}

/// Removes what an agent left of its network, the data plane too, for when no agent will start again.
pub fn sweep_network(config: &AgentConfig) {
    if let Ok(range) = config.cidr()
        && !config.rootless
    {
        sampan_network::sweep(&config.network(), range);
        config.data_plane_cgroup().remove();
    }
}
