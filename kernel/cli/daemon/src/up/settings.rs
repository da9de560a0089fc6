//! Settings of this machine's server and node, and the configurations made from them.
use super::{
    data_dir, ingress_addresses::IngressPlaces, kube_api_flag::KubeApi, plugin_images::PluginImages,
    saved_flags::SavedFlags,
};
use crate::compile;
use anyhow::{Context, Result};
use sampan_agent::{
    AgentConfig, Registration, ShutdownPeriods, SysctlPattern, pressure::PressureConfig,
    resource_config::ResourceConfig,
};
use sampan_api::dual_stack::ClusterRanges;
use sampan_images::{Auth, PublicKey, PullOptions, Verification};
use sampan_network::{IngressAddresses, dns::IpNet};
use sampan_output::terminal;
use sampan_sandbox::Compiler;
use sampan_server::{Lifetimes, ServerConfig, backup::schedule::SnapshotSchedule, enroll::Enrolled};
use sampan_session::contexts::Access;
use sampan_tls::KeyPair;
use sampan_traces::Tracer;
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

/// Settings of this machine's server and node.
#[derive(Clone, Debug)]
pub struct Settings {
    pub data: PathBuf,
    /// Directory of the logs of containers. `None`: one in the data directory.
    pub log_dir: Option<PathBuf>,
    /// Directory of the sockets of CSI drivers and device plugins. `None`: one in the data directory.
    pub kubelet_dir: Option<PathBuf>,
    pub listen: SocketAddr,
    pub kube_api: KubeApi,
    /// Port of the node's agent; 0 for any. `None`: the default one, or another if that is taken.
    pub agent_port: Option<u16>,
    /// Address at which other machines reach the server, `HOST:PORT`; if empty, that of `listen`.
    pub advertise: String,
    /// Flags to save for the next start.
    pub flags: Option<SavedFlags>,
    /// The flags for `/flagz`.
    pub shown_flags: BTreeMap<String, String>,
    /// Name of the machine as node and as server. One that is in a cluster keeps its name there.
    pub name: String,
    /// Whether the name is from the command line.
    pub is_named: bool,
    pub cluster_name: String,
    /// Ranges of a new cluster; an existing one must have the same.
    pub ranges: Option<ClusterRanges>,
    /// `10.42.0.0/24`, or one range per IP family; if empty, the machine's own in the cluster, else a free one.
    pub pod_cidr: String,
    /// Most pods on the node. `None`: the default, or fewer if the node's range is smaller.
    pub max_pods: Option<u32>,
    /// The sysctls that pods may set besides the safe ones.
    pub allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// Most processes and threads of each new pod.
    pub pod_max_pids: Option<u32>,
    /// Longest delay before the restart of a container.
    pub max_restart_delay: Option<Duration>,
    /// If true, the node stores Secrets on its disk. It reads them when it starts and reaches no server.
    pub stores_secrets: bool,
    /// Parent cgroup of the pods.
    pub cgroup: String,
    pub insecure_registries: Vec<String>,
    pub registry_mirrors: Vec<sampan_images::Mirror>,
    pub registry_ca: Vec<PathBuf>,
    pub registry_auth: Auth,
    pub image_verification: Verification,
    pub ids_per_pod: u32,
    /// Unless this is empty, one of the keys must have signed each new plugin.
    pub plugin_keys: Vec<PublicKey>,
    pub rootless: bool,
    /// Ports of the node for HTTP and HTTPS to Ingresses; 0 disables them.
    pub ingress_ports: (u16, u16),
    /// Ranges of the machine's further addresses for Ingresses. Empty: the default.
    pub ingress_ranges: Vec<IpNet>,
    pub registration: Registration,
    /// Proxies in front of the ingress, which may name the client of a request.
    pub trusted_proxies: Vec<IpNet>,
    /// Load balancers whose connections to the ports for Ingresses begin with a header of the PROXY protocol.
    pub proxy_protocol_senders: Vec<IpNet>,
    /// The file that the ingress appends a line to for each request.
    pub access_log: Option<PathBuf>,
    /// Address of the node's Prometheus metrics.
    pub metrics: Option<SocketAddr>,
    pub pressure: PressureConfig,
    pub resources: ResourceConfig,
    /// Whether to run a node.
    pub agent: bool,
    /// Maximum size of the state. Bytes.
    pub quota_bytes: u64,
    /// Time that a node may be unresponsive before it is marked unhealthy.
    pub node_grace: Duration,
    /// Number of terminated pods that are kept; 0 keeps all.
    pub terminated_pods: usize,
    /// Longest grace period of pods that are stopped with the node or with the host. It is short by default, for the
    /// temporary clusters of the demo and the benchmarks.
    pub shutdown_grace: ShutdownPeriods,
    /// Schedule of automatic snapshots.
    pub snapshots: Option<SnapshotSchedule>,
    /// Continue with this server alone, after the loss of the others.
    pub force_new_cluster: bool,
    /// Continue with the intact part of a damaged state.
    pub repair: bool,
    /// The file of `--config-file`.
    pub config_file: Option<PathBuf>,
    /// The file with the key of the log and the checkpoints. `None`: one in the data directory.
    pub encryption_key_file: Option<PathBuf>,
    pub audit: Option<sampan_auth::audit::AuditConfig>,
    pub tracing: Option<sampan_traces::Config>,
    pub issuer: sampan_auth::authentication::IssuerConfig,
    pub authentication: super::authentication::Authentication,
    /// Lifetimes of the certificates that the server issues.
    pub lifetimes: Lifetimes,
    /// Compiler of Wasm: in this process by default, since only the `sampan` binary has the `__compile` subcommand.
    pub compiler: Compiler,
}

impl Settings {
    /// Returns default settings for a data directory, with a random port on the loopback address.
    pub fn new(data: PathBuf) -> Self {
        Settings {
            data,
            log_dir: None,
            kubelet_dir: None,
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            kube_api: KubeApi::Default,
            agent_port: None,
            advertise: String::new(),
            flags: None,
            shown_flags: BTreeMap::new(),
            name: "local".to_owned(),
            is_named: false,
            cluster_name: "sampan".to_owned(),
            ranges: None,
            pod_cidr: String::new(),
            max_pods: None,
            allowed_unsafe_sysctls: Vec::new(),
            pod_max_pids: None,
            max_restart_delay: None,
            stores_secrets: false,
            cgroup: "sampan".to_owned(),
            insecure_registries: Vec::new(),
            registry_mirrors: Vec::new(),
            registry_ca: Vec::new(),
            image_verification: Verification::default(),
            ids_per_pod: sampan_agent::IDS_PER_POD,
            registry_auth: Auth::Anonymous,
            plugin_keys: Vec::new(),
            rootless: !rustix::process::geteuid().is_root(),
            ingress_ports: (0, 0),
            ingress_ranges: Vec::new(),
            registration: Registration::default(),
            trusted_proxies: Vec::new(),
            proxy_protocol_senders: Vec::new(),
            access_log: None,
            metrics: None,
            pressure: PressureConfig::default(),
            resources: ResourceConfig::default(),
            agent: true,
            quota_bytes: sampan_replica::DEFAULT_QUOTA,
            node_grace: sampan_server::NODE_GRACE,
            terminated_pods: sampan_server::PodGcConfig::default().threshold,
            shutdown_grace: Duration::from_secs(2).into(),
            snapshots: None,
            force_new_cluster: false,
            repair: false,
            encryption_key_file: None,
            config_file: None,
            audit: None,
            tracing: None,
            issuer: Default::default(),
            authentication: Default::default(),
            lifetimes: Lifetimes::default(),
            compiler: Compiler::Here(compile::precompiled()),
        }
    }

    /// Takes the name that the machine has in its cluster, and warns if `--name` gives another.
    pub(super) fn keep_name(&mut self, name: &str) {
        if self.is_named && self.name != name {
            terminal::warn(&format!(
                "this machine keeps its name \"{name}\" in the cluster: --name has no effect"
            ));
        }
        name.clone_into(&mut self.name);
    }

    /// Returns the number of pods that the node's range must hold; 0 if any range will do. Without root, pods have loopback
    /// addresses.
    pub(super) fn addresses_needed(&self) -> u32 {
        self.max_pods.filter(|_| self.agent && !self.rootless).unwrap_or(0)
    }

    pub(super) fn server_config(&self, enrolled: Option<Enrolled>) -> ServerConfig {
        let mut config = ServerConfig::new(self.data.join("server"), self.data.join("cache"), self.listen);
        let (cluster_name, name) = match &enrolled {
            Some(enrolled) => (&enrolled.cluster_name, &enrolled.name),
            None => (&self.cluster_name, &self.name),
        };
        config.cluster_name.clone_from(cluster_name);
        config.name.clone_from(name);
        config.enrolled = enrolled;
        config.repair = self.repair;
        config.encryption_key_file.clone_from(&self.encryption_key_file);
        config.alone = self.force_new_cluster;
        config.quota_bytes = self.quota_bytes;
        config.node_grace = self.node_grace;
        config.pod_gc.threshold = self.terminated_pods;
        config.snapshots.clone_from(&self.snapshots);
        config.advertise.clone_from(&self.advertise);
        config.runs_agent = self.agent;
        config.protections = self
            .flags
            .as_ref()
            .map(SavedFlags::protections_in_force)
            .unwrap_or_default();
        config.runs_pods = self.agent && !self.rootless;
        if config.runs_pods {
            config.pod_cidr.clone_from(&self.pod_cidr);
        }
        config.max_pods = self.addresses_needed();
        config.audit.clone_from(&self.audit);
        config.tracer = self.tracer("apiserver");
        config.issuer.clone_from(&self.issuer);
        config.authentication.clone_from(&self.authentication.config);
        config.ranges = self.ranges;
        config.lifetimes = self.lifetimes;
        config.compiler = self.compiler.clone();
        config.node_worlds = sampan_node_plugins::WORLDS;
        config.plugin_source = Some(Arc::new(self.plugin_images()));
        config.policy_adapter = sampan_builtin::POLICY_ADAPTER;
        config.builtin_plugins = sampan_builtin::DECLARED.to_vec();
        config
    }

    fn tracer(&self, service: &str) -> Tracer {
        let start = |config| Tracer::start(config, service, &self.name);
        self.tracing.as_ref().map(start).unwrap_or_default()
    }

    fn plugin_images(&self) -> PluginImages {
        let auth = self.registry_auth.clone();
        let options = PullOptions {
            mirrors: self.registry_mirrors.clone(),
            mirror_auth: auth.clone(),
            auth,
            extra_ca: self.registry_ca.clone(),
            plain_http: self.insecure_registries.clone(),
            ..PullOptions::default()
        };
        let keys = self.plugin_keys.clone();
        PluginImages { options, keys }
    }

    /// Returns the flags that are set and have no effect on a node without a server.
    pub(super) fn flags_of_servers(&self) -> Vec<&'static str> {
        let flags = [
            ("--no-agent", !self.agent),
            ("--encryption-key-file", self.encryption_key_file.is_some()),
            ("--kube-api", self.kube_api != KubeApi::Default),
            ("--quota", self.quota_bytes != sampan_replica::DEFAULT_QUOTA),
            ("--audit-log", self.audit.is_some()),
            ("--service-account-issuer", !self.issuer.issuers.is_empty()),
            ("--service-account-jwks-uri", self.issuer.jwks_uri.is_some()),
            (
                "--oidc-issuer-url or --authentication-config",
                self.authentication.is_set(),
            ),
            (
                "--service-account-signing-endpoint",
                self.issuer.signing_endpoint.is_some(),
            ),
            ("--plugin-key", !self.plugin_keys.is_empty()),
            ("--snapshot-every", self.shown_flags.contains_key("snapshot-every")),
        ];
        flags
            .into_iter()
            .filter(|(_, is_set)| *is_set)
            .map(|(flag, _)| flag)
            .collect()
    }

    /// Returns the configuration of a node that listens on the loopback address. `keys` is the node's certificate.
    pub(super) fn agent_config(&self, access: &Access, keys: KeyPair) -> Result<AgentConfig> {
        let mut config = AgentConfig::new(self.data.join("node"), &self.name, &access.server);
        config.cache = self.data.join("cache/wasm");
        config.log_dir = self.log_dir.clone().unwrap_or(config.log_dir);
        config.kubelet_dir = self.kubelet_dir.clone().unwrap_or(config.kubelet_dir);
        config.ca_pem.clone_from(&access.ca_pem);
        config.cert_pem = keys.cert_pem;
        config.key_pem = keys.key_pem;
        config.shim = data_dir::install_shim(&self.data)?;
        config.builtin_images = sampan_builtin::IMAGES;
        // Unlike its path, this link names the running build also after an upgrade.
        config.template = Some("/proc/self/exe".into());
        config.data_plane.clone_from(&config.template);
        config.sampan = std::env::current_exe().context("the path of this binary is not known")?;
        config.pod_cidr.clone_from(&self.pod_cidr);
        config.max_pods = self.max_pods.unwrap_or(config.max_pods);
        config.ranges = self.ranges.unwrap_or_default();
        config.cgroup.clone_from(&self.cgroup);
        config.trusted_proxies.clone_from(&self.trusted_proxies);
        config.proxy_protocol_senders.clone_from(&self.proxy_protocol_senders);
        config.ingress_ranges.clone_from(&self.ingress_ranges);
        if self.rootless && self.ingress_ranges.is_empty() {
            config.ingress_ranges.push(IpAddr::from(Ipv4Addr::LOCALHOST).into());
        }
        config.registration = self.registration.clone();
        config.access_log.clone_from(&self.access_log);
        config.rootless = self.rootless;
        config.shutdown_grace = self.shutdown_grace.clone();
        config.compiler = self.compiler.clone();
        config.pressure = self.pressure.clone();
        config.resources = self.resources.clone();
        config.metrics = self.metrics;
        config.stores_secrets = self.stores_secrets;
        anyhow::ensure!(
            !self.rootless || self.pod_max_pids.is_none(),
            "--pod-max-pids needs root, for cgroups"
        );
        config.pod_max_pids = self.pod_max_pids;
        config.tracer = self.tracer("kubelet");
        config.ids_per_pod = self.ids_per_pod;
        config.image_verification = self.image_verification.clone();
        config.max_restart_delay = self.max_restart_delay;
        config.allowed_unsafe_sysctls.clone_from(&self.allowed_unsafe_sysctls);
        config.insecure_registries.clone_from(&self.insecure_registries);
        config.registry_ca.clone_from(&self.registry_ca);
        config.registry_mirrors.clone_from(&self.registry_mirrors);
        config.registry_auth.clone_from(&self.registry_auth);
        Ok(config)
    }

    /// Saves the flags for the next start. Without them a server could come back at another address.
    pub(super) fn save_flags(&self) {
        let saved = self.flags.as_ref().map(|flags| flags.save(&self.data));
        if let Some(Err(error)) = saved {
            terminal::warn(&format!("the next start needs the same flags again: {error:#}"));
        }
    }

    /// Returns where Ingresses answer, if they do.
    pub(super) fn ingress_places(&self) -> Option<IngressPlaces> {
        let ports = [("http", self.ingress_ports.0), ("https", self.ingress_ports.1)];
        let ports = Vec::from_iter(ports.into_iter().filter(|(_, port)| *port > 0 && self.agent));
        (!ports.is_empty()).then_some(IngressPlaces {
            ports,
            has_ranges: !self.ingress_ranges.is_empty(),
            is_rootless: self.rootless,
        })
    }

    /// Returns the addresses on which a node at `address` accepts requests to Ingresses.
    pub(super) fn ingress(&self, address: IpAddr) -> IngressAddresses {
        let (http, https) = self.ingress_ports;
        let at = |port: u16| (port > 0).then(|| SocketAddr::new(address, port)).into_iter().collect();
        IngressAddresses {
            http: at(http),
            https: at(https),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_servers_are_known() {
        let mut settings = Settings::new(PathBuf::new());
        assert_eq!(settings.flags_of_servers(), Vec::<&str>::new());
        settings.agent = false;
        settings.quota_bytes = 1 << 30;
        assert_eq!(settings.flags_of_servers(), ["--no-agent", "--quota"]);
    }
}
