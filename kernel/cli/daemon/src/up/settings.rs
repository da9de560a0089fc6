//! Settings of this machine's server and node, and the configurations made from them.
use super::{
    data_dir, flags::server::ServerSettings, ingress_addresses::IngressPlaces, kube_api_flag::KubeApi,
    plugin_images::PluginImages, saved_flags::SavedFlags,
};
use crate::compile;
use crate::maintenance::Service;
use anyhow::{Context, Result};
use sampan_agent::{
    AgentConfig, PodSettings, Registration, RegistrySettings, ShutdownPeriods, pressure::PressureConfig,
    resource_config::ResourceConfig,
};
use sampan_api::dual_stack::ClusterRanges;
use sampan_images::PublicKey;
use sampan_network::IngressSettings;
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
    /// The flags in force that a restored server must get again.
    pub protections: Vec<String>,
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
    pub pods: PodSettings,
    /// Longest delay before the restart of a container.
    pub max_restart_delay: Option<Duration>,
    /// If true, the node stores Secrets on its disk. It reads them when it starts and reaches no server.
    pub stores_secrets: bool,
    /// Parent cgroup of the pods.
    pub cgroup: String,
    pub registries: RegistrySettings,
    /// Unless this is empty, one of the keys must have signed each new plugin.
    pub plugin_keys: Vec<PublicKey>,
    pub rootless: bool,
    pub ingress: IngressSettings,
    pub registration: Registration,
    /// Address of the node's Prometheus metrics.
    pub metrics: Option<SocketAddr>,
    pub pressure: PressureConfig,
    pub resources: ResourceConfig,
    /// Whether to run a node.
    pub agent: bool,
    pub server: ServerSettings,
    /// Longest grace period of pods that are stopped with the node or with the host. It is short by default, for the
    /// temporary clusters of the demo and the benchmarks.
    pub shutdown_grace: ShutdownPeriods,
    /// Schedule of automatic snapshots.
    pub snapshots: Option<SnapshotSchedule>,
    /// The file of `--config-file`.
    pub config_file: Option<PathBuf>,
    /// The installed service, if this process is that.
    pub service: Option<Service>,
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
            protections: Vec::new(),
            shown_flags: BTreeMap::new(),
            name: "local".to_owned(),
            is_named: false,
            cluster_name: "sampan".to_owned(),
            ranges: None,
            pod_cidr: String::new(),
            max_pods: None,
            pods: PodSettings::default(),
            max_restart_delay: None,
            stores_secrets: false,
            cgroup: "sampan".to_owned(),
            registries: RegistrySettings::default(),
            plugin_keys: Vec::new(),
            rootless: !rustix::process::geteuid().is_root(),
            ingress: IngressSettings {
                http_port: Some(0),
                https_port: Some(0),
                ..IngressSettings::default()
            },
            registration: Registration::default(),
            metrics: None,
            pressure: PressureConfig::default(),
            resources: ResourceConfig::default(),
            agent: true,
            server: ServerSettings::default(),
            shutdown_grace: Duration::from_secs(2).into(),
            snapshots: None,
            encryption_key_file: None,
            config_file: None,
            service: None,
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

        self.server.apply_to(&mut config);
        config.encryption_key_file.clone_from(&self.encryption_key_file);
        config.snapshots.clone_from(&self.snapshots);
        config.advertise.clone_from(&self.advertise);
        config.protections.clone_from(&self.protections);

        config.runs_agent = self.agent;
        config.runs_pods = self.agent && !self.rootless;
        if config.runs_pods {
            config.pod_cidr.clone_from(&self.pod_cidr);
        }
        config.max_pods = self.addresses_needed();
        config.ranges = self.ranges;

        config.audit.clone_from(&self.audit);
        config.tracer = self.tracer("apiserver");
        config.issuer.clone_from(&self.issuer);
        config.authentication.clone_from(&self.authentication.config);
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
        PluginImages {
            options: self.registries.pull_options(),
            keys: self.plugin_keys.clone(),
        }
    }

    /// Returns the flags that are set and have no effect on a node without a server.
    pub(super) fn flags_of_servers(&self) -> Vec<&'static str> {
        let flags = [
            ("--no-agent", !self.agent),
            ("--encryption-key-file", self.encryption_key_file.is_some()),
            ("--kube-api", self.kube_api != KubeApi::Default),
            ("--quota", self.server.quota_bytes() != sampan_replica::DEFAULT_QUOTA),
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
        config.compiler = self.compiler.clone();

        config.pod_cidr.clone_from(&self.pod_cidr);
        config.ranges = self.ranges.unwrap_or_default();
        config.ingress_settings = self.ingress.clone();
        if self.rootless && self.ingress.ranges.is_empty() {
            config
                .ingress_settings
                .ranges
                .push(IpAddr::from(Ipv4Addr::LOCALHOST).into());
        }

        anyhow::ensure!(
            !self.rootless || self.pods.max_pids.is_none(),
            "--pod-max-pids needs root, for cgroups"
        );
        config.rootless = self.rootless;
        config.cgroup.clone_from(&self.cgroup);
        config.pods = self.pods.clone();
        config.max_pods = self.max_pods.unwrap_or(config.max_pods);
        config.max_restart_delay = self.max_restart_delay;
        config.stores_secrets = self.stores_secrets;

        config.registration = self.registration.clone();
        config.installation = self.service.as_ref().map(Service::format);
        config.registries = self.registries.clone();
        config.shutdown_grace = self.shutdown_grace.clone();
        config.pressure = self.pressure.clone();
        config.resources = self.resources.clone();
        config.metrics = self.metrics;
        config.tracer = self.tracer("kubelet");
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
        let (http, https) = self.ingress.ports(self.rootless);
        let ports = [("http", http), ("https", https)];
        let ports = Vec::from_iter(ports.into_iter().filter(|(_, port)| *port > 0 && self.agent));
        (!ports.is_empty()).then_some(IngressPlaces {
            ports,
            has_ranges: !self.ingress.ranges.is_empty(),
            is_rootless: self.rootless,
        })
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
        settings.server.quota = Some(1 << 30);
        assert_eq!(settings.flags_of_servers(), ["--no-agent", "--quota"]);
    }
}
