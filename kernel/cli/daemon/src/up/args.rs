//! Flags of `up`, which `join` also has.
use super::{
    Settings, data_dir,
    flags::{
        access::AccessArgs, registration::RegistrationArgs, registry_auth::RegistryAuthArgs, resources::ResourceArgs,
        shutdown::ShutdownArgs,
    },
    ingress_addresses,
    kube_api_flag::KubeApi,
    plugin_images::read_keys,
    ranges,
    saved_flags::{Remembered, SavedFlags},
    snapshots::ScheduleArgs,
};
use crate::pod_limits::MAX_PODS;
use anyhow::Result;
use clap::Args;
use sampan_agent::{
    IDS_PER_POD, SysctlPattern,
    pressure::{PressureConfig, Thresholds},
};
use sampan_network::dns::IpNet;
use sampan_printers::age;
use sampan_server::enroll::enrolled;
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

/// Default address of the server.
pub const LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7443);

/// Minimum quota: the built-in plugins alone need almost this much. Bytes.
const MIN_QUOTA: u64 = 64 << 20;

const EXAMPLES: &str = "Examples:
  sudo sampan up
  sampan up                                   # without root: Wasm workloads only
  sudo sampan up --data-dir /srv/sampan --listen 127.0.0.1:7444 --cluster-name lab
  sudo sampan up --cluster-cidr 10.42.0.0/16,fd42::/56 --service-cidr 10.96.0.0/12,fd96::/112
  sudo sampan up --max-pods 2000              # a new cluster whose node takes 2,000 pods
  sudo sampan up --config-file /etc/sampan/config.yaml
  sudo sampan up --insecure-registry 127.0.0.1:5000
  sudo sampan up --snapshot-every 1h --snapshot-keep 24    # more automatic backups
  sudo sampan up --unset audit-log            # flags hold at later starts, until they are ended
  sudo sampan up --server 10.0.0.9:7443       # on a node whose server has a new address
  sudo sampan up --force-new-cluster          # all other servers are lost: continue with this one";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct UpArgs {
    /// YAML file with further flags as its keys; the command line overrides them
    #[arg(long, value_name = "FILE")]
    pub(crate) config_file: Option<PathBuf>,
    /// End these flags of earlier starts, as in 'audit-log,plugin-key'. Other flags hold until they get another value
    #[arg(long, value_name = "FLAG", value_delimiter = ',', allow_hyphen_values = true)]
    unset: Vec<String>,
    /// Data directory [default: /var/lib/sampan as root, else ~/.local/share/sampan]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Directory for the logs of containers, in `pods` and `containers` [default: as at the last start, else /var/log
    /// for `install` and for the data directory /var/lib/sampan, else node/log in the data directory]
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
    /// Directory for the sockets of CSI drivers and device plugins, and for the mounts of CSI volumes [default: as at the
    /// last start, else /var/lib/kubelet for `install` and for the data directory /var/lib/sampan, else node/kubelet in
    /// the data directory]
    #[arg(long, value_name = "DIR")]
    kubelet_dir: Option<PathBuf>,
    /// Address the server listens on [default: as at the last start, else 127.0.0.1:7443]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Address of the Kubernetes API for kubectl, Helm and operators, or `off` [default: as at the last start, else port
    /// 6443 at the IP of --listen, or a free port if that is taken]
    #[arg(long, value_name = "ADDRESS")]
    kube_api: Option<KubeApi>,
    /// Address at which other machines reach the server [default: as at the last start, else that of --listen; for a
    /// node that joins, its local address toward the server]
    #[arg(long, value_name = "HOST:PORT", default_value = "", hide_default_value = true)]
    advertise: String,
    /// Port of the node's agent, at which the servers fetch logs and open sessions; 0 for any [default: as at the last
    /// start, else 10250, or a free port if that is taken]
    #[arg(long, value_name = "PORT", conflicts_with = "no_agent")]
    agent_port: Option<u16>,
    /// Name of this machine as node and as server, which it keeps in its cluster [default: the host name]
    #[arg(long)]
    name: Option<String>,
    /// Name of the cluster and of its context [default: as at the last start, else sampan, or with `join` the name of the
    /// joined cluster]
    #[arg(long)]
    cluster_name: Option<String>,
    /// Range of the pod IPs of a new cluster; with an IPv6 range after a comma it is dual-stack [default: 10.42.0.0/16]
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "", hide_default_value = true)]
    cluster_cidr: String,
    /// Range of the Service IPs of a new cluster, with an IPv6 range for dual-stack [default: 10.96.0.0/12]
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "", hide_default_value = true)]
    service_cidr: String,
    /// Range of the pod IPs of this node, within --cluster-cidr (`up` only) [default: the range that the node already has,
    /// else the first free /24 (and /64) of --cluster-cidr, or a larger one for --max-pods]
    #[arg(long, value_name = "CIDR[,CIDR]", default_value = "", hide_default_value = true, value_parser = pod_cidr)]
    pub(super) pod_cidr: String,
    /// Most pods on this node; a new node gets a range of pod IPs that holds them [default: as at the last start, else 250]
    #[arg(long, value_name = "COUNT", conflicts_with = "no_agent", value_parser = clap::value_parser!(u32).range(MAX_PODS))]
    max_pods: Option<u32>,
    /// Most processes and threads of each new pod on this node [default: no limit]
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["no_agent", "rootless"], value_parser = clap::value_parser!(u32).range(1..=4_194_304))]
    pod_max_pids: Option<u32>,
    /// Users and groups of each new pod with hostUsers: false; a multiple of 65536
    #[arg(long, value_name = "COUNT", default_value_t = IDS_PER_POD, value_parser = ids_per_pod)]
    ids_per_pod: u32,
    /// Longest delay before the restart of a container that keeps ending, from 1s to 5m [default: 5m]
    #[arg(long, value_name = "TIME", conflicts_with = "no_agent", value_parser = restart_period)]
    max_container_restart_period: Option<Duration>,
    /// Parent cgroup of the pods; `sampan cluster` gives each of its nodes another
    #[arg(long, hide = true, value_name = "PATH", default_value = "sampan")]
    cgroup_root: String,
    /// Sysctls that pods on this node may set besides the safe ones, as in 'net.core.somaxconn,kernel.msg*'
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    allowed_unsafe_sysctls: Vec<SysctlPattern>,
    /// Keep the Secrets of the node's pods and the certificates of Ingresses on its disk, unencrypted, for a start while no
    /// server answers; --store-secrets=false removes them [default: as at the last start, else false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    store_secrets: Option<bool>,
    /// Image registry to access without TLS, as HOST:PORT
    #[arg(long, value_name = "REGISTRY", value_delimiter = ',')]
    insecure_registry: Vec<String>,
    /// Mirror to ask before an image registry, or before all with `*`; repeat it for several, which are asked in order
    #[arg(long, value_name = "REGISTRY=HOST[:PORT][/PREFIX]")]
    registry_mirror: Vec<sampan_images::Mirror>,
    /// File with CA certificates of image registries, in PEM
    #[arg(long, value_name = "FILE")]
    registry_ca: Vec<PathBuf>,
    #[command(flatten)]
    registry_auth: RegistryAuthArgs,
    /// File with public keys of cosign, in PEM: the server then takes only plugins that one of them has signed. Give every
    /// server the same keys
    #[arg(long, value_name = "FILE")]
    plugin_key: Vec<PathBuf>,
    /// Port of the node for HTTP to Ingresses, opened once there is an Ingress; 0 disables it [default: 80, without root 9080]
    #[arg(long, value_name = "PORT")]
    ingress_http: Option<u16>,
    /// Port of the node for HTTPS to Ingresses; 0 disables it [default: 443, without root 9443]
    #[arg(long, value_name = "PORT")]
    ingress_https: Option<u16>,
    /// The machine's addresses, or ranges of them, at which Ingresses answer besides the node's own; 0.0.0.0/0 for all of
    /// IPv4 [default: as at the last start, else all, without root the loopback]
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = ingress_addresses::parse)]
    ingress_addresses: Vec<IpNet>,
    /// Ranges of proxies in front of the Ingresses, whose X-Forwarded-* headers are passed on
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    ingress_trusted_proxies: Vec<IpNet>,
    /// Addresses or ranges of load balancers whose connections to Ingresses begin with a header of the PROXY protocol
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = ingress_addresses::parse)]
    ingress_proxy_protocol: Vec<IpNet>,
    /// Append a line of JSON to this file for each request to an Ingress or a Gateway
    #[arg(long, value_name = "FILE")]
    ingress_access_log: Option<PathBuf>,
    /// Serve Prometheus metrics of the node at http://ADDRESS/metrics; must be a loopback address
    #[arg(long, value_name = "ADDRESS", value_parser = loopback_address)]
    metrics: Option<SocketAddr>,
    /// Evict pods below these thresholds, as in 'memory.available<500Mi,nodefs.available<10%'; further signals are
    /// nodefs.inodesFree and pid.available. An empty list turns eviction off [default: the smaller of 10% and 100Mi
    /// for memory, 10% and 1Gi for the disk, 5% and 50000 for inodes, 5% and 1000 for PIDs]
    #[arg(long, value_name = "THRESHOLDS")]
    eviction_hard: Option<Thresholds>,
    /// Time that a pressure condition of the node stays true after the shortage
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = age::parse_duration)]
    eviction_pressure_transition_period: Duration,
    /// Disk usage above which unused pulled images are removed [default: 85, and only while less than 5Gi are free]
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    image_gc_high_threshold: Option<u8>,
    /// Time without use after which a pulled image is removed, however empty the disk is [default: never]
    #[arg(long, value_name = "TIME", value_parser = age::parse_duration)]
    image_maximum_gc_age: Option<Duration>,
    #[command(flatten)]
    registration: RegistrationArgs,
    #[command(flatten)]
    resources: ResourceArgs,
    /// Use rootless mode, which runs only Wasm workloads, even when started as root
    #[arg(long)]
    rootless: bool,
    /// Run only the server, without a node
    #[arg(long)]
    no_agent: bool,
    /// Size of the cluster's state at which the server rejects new objects [default: 8Gi]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    quota: Option<u64>,
    /// File with the key of the server's state and of its other keys; created if missing [default: the systemd credential
    /// encryption-key, or server/encryption.key in the data directory]
    #[arg(long, value_name = "FILE")]
    encryption_key_file: Option<PathBuf>,
    #[command(flatten)]
    snapshots: ScheduleArgs,
    /// Seconds that a node may be unresponsive before it is marked unhealthy
    #[arg(long, value_name = "SECONDS", default_value_t = 40, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    node_monitor_grace_period: u64,
    /// Number of terminated pods above which the oldest are deleted; 0 keeps all
    #[arg(long, value_name = "COUNT", default_value_t = sampan_server::PodGcConfig::default().threshold)]
    terminated_pod_gc_threshold: usize,
    /// Continue with this server alone, after the permanent loss of a majority of the servers (`up` only)
    #[arg(long)]
    pub(crate) force_new_cluster: bool,
    /// Continue with the records before the damage, if the only server's log or checkpoint is damaged (`up` only)
    #[arg(long)]
    pub(crate) repair: bool,
    /// Terminate the pods when this process ends
    #[arg(long)]
    pub(super) stop_pods: bool,
    #[command(flatten)]
    shutdown: ShutdownArgs,
    #[command(flatten)]
    access: AccessArgs,
    #[arg(skip)]
    pub shown: BTreeMap<String, String>,
    /// The flags for the next start. `None` keeps the saved ones.
    #[arg(skip)]
    pub remembered: Option<Remembered>,
}

/// Parses a loopback address.
fn loopback_address(text: &str) -> Result<SocketAddr, String> {
    let address: SocketAddr = text
        .parse()
        .map_err(|_| "expected an address as in 127.0.0.1:9444".to_owned())?;
    if address.ip().is_loopback() {
        Ok(address)
    } else {
        Err("metrics are served without TLS, so only on loopback addresses: choose one as in 127.0.0.1:9444".to_owned())
    }
}

/// Checks the pod range of a node.
fn pod_cidr(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        sampan_api::dual_stack::of_node(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

/// Parses a size in Kubernetes' notation.
fn size(text: &str) -> Result<u64, String> {
    let bytes = sampan_api::quantity::units(text).map_err(|error| error.to_string())?;
    let bytes = u64::try_from(bytes).ok().filter(|bytes| *bytes >= MIN_QUOTA);
    bytes.ok_or_else(|| format!("must be at least {}Mi", MIN_QUOTA >> 20))
}

/// Returns the flags of the last start.
fn saved_flags(data: &Path) -> Result<SavedFlags> {
    Ok(match SavedFlags::load(data)? {
        Some(saved) => saved,
        None => enrolled(data)?.as_ref().map(SavedFlags::of_join).unwrap_or_default(),
    })
}

impl UpArgs {
    /// Returns the warnings for values that are valid, but hardly meant.
    fn warnings(&self) -> impl Iterator<Item = String> {
        self.resources.warning().into_iter().chain(self.shutdown.warning())
    }

    fn pressure(&self) -> PressureConfig {
        PressureConfig {
            thresholds: self.eviction_hard.clone().unwrap_or_default(),
            transition_period: self.eviction_pressure_transition_period,
            image_gc_threshold: self.image_gc_high_threshold,
            max_image_age: self.image_maximum_gc_age.filter(|age| !age.is_zero()),
        }
    }

    fn flags_to_save(&self) -> Result<SavedFlags> {
        let ranges = Vec::from_iter(self.ingress_addresses.iter().map(IpNet::to_string));
        Ok(SavedFlags {
            listen: self.listen,
            kube_api: self.kube_api,
            agent_port: self.agent_port,
            max_pods: self.max_pods,
            store_secrets: self.store_secrets,
            log_dir: self.log_dir.as_ref().map(std::path::absolute).transpose()?,
            kubelet_dir: self.kubelet_dir.as_ref().map(std::path::absolute).transpose()?,
            ingress_addresses: (!ranges.is_empty()).then_some(ranges),
            advertise: self.advertise.clone(),
            cluster_name: self.cluster_name.clone(),
            remembered: self.remembered.clone(),
            protections: Vec::new(),
        })
    }

    pub(crate) fn settings(self) -> Result<Settings> {
        self.warnings()
            .for_each(|warning| sampan_output::terminal::warn(&warning));
        let data = data_dir::data_dir(self.data_dir.as_deref())?;
        // A restored cluster has the names given to `snapshot restore`.
        let restored = sampan_server::backup::names(&data)?;
        let (is_named, given, pressure) = (self.name.is_some(), self.flags_to_save()?, self.pressure());
        let name = self.name.or(restored.name).unwrap_or_else(data_dir::host_name);
        let flags = given.or(saved_flags(&data)?);
        let cluster_name = flags.cluster_name.clone().or(restored.cluster_name);
        let rootless = self.rootless || !rustix::process::geteuid().is_root();
        let (http, https) = if rootless { (9080, 9443) } else { (80, 443) };
        let system = |dir| data_dir::system_dir(dir, &data, rootless);
        let encryption_key_file = super::encryption_key::file(self.encryption_key_file)?;
        let snapshots = self.snapshots.schedule(&data, encryption_key_file.as_deref())?;
        Ok(Settings {
            log_dir: flags.log_dir.clone().or(system(data_dir::SYSTEM_LOG_DIR)),
            kubelet_dir: flags.kubelet_dir.clone().or(system(data_dir::SYSTEM_KUBELET_DIR)),
            listen: flags.listen.unwrap_or(LISTEN),
            kube_api: flags.kube_api.unwrap_or_default(),
            agent_port: flags.agent_port,
            max_pods: flags.max_pods,
            stores_secrets: flags.store_secrets == Some(true),
            advertise: flags.advertise.clone(),
            ingress_ranges: flags.ingress_ranges()?,
            flags: Some(flags),
            shown_flags: self.shown,
            name: data_dir::node_name(&name)?,
            is_named,
            cluster_name: data_dir::node_name(cluster_name.as_deref().unwrap_or("sampan"))?,
            ranges: ranges::parse(&self.cluster_cidr, &self.service_cidr)?,
            pod_cidr: self.pod_cidr,
            cgroup: self.cgroup_root,
            pod_max_pids: self.pod_max_pids,
            ids_per_pod: self.ids_per_pod,
            max_restart_delay: self.max_container_restart_period,
            allowed_unsafe_sysctls: self.allowed_unsafe_sysctls,
            insecure_registries: self.insecure_registry,
            registry_mirrors: self.registry_mirror,
            registry_ca: self.registry_ca,
            image_verification: self.registry_auth.verification()?,
            registry_auth: self.registry_auth.auth()?,
            plugin_keys: read_keys(&self.plugin_key)?,
            rootless,
            ingress_ports: (self.ingress_http.unwrap_or(http), self.ingress_https.unwrap_or(https)),
            registration: self.registration.into(),
            resources: self.resources.config()?,
            trusted_proxies: self.ingress_trusted_proxies,
            proxy_protocol_senders: self.ingress_proxy_protocol,
            access_log: self.ingress_access_log,
            metrics: self.metrics,
            pressure,
            audit: self.access.audit()?,
            tracing: self.access.tracing()?,
            issuer: self.access.issuer(),
            authentication: self.access.authentication()?,
            agent: !self.no_agent,
            encryption_key_file,
            quota_bytes: self.quota.unwrap_or(sampan_replica::DEFAULT_QUOTA),
            node_grace: Duration::from_secs(self.node_monitor_grace_period),
            terminated_pods: self.terminated_pod_gc_threshold,
            shutdown_grace: self.shutdown.periods()?,
            snapshots,
            force_new_cluster: self.force_new_cluster,
            repair: self.repair,
            config_file: self.config_file,
            ..Settings::new(data)
        })
    }
}

fn ids_per_pod(text: &str) -> Result<u32> {
    let count: u32 = text.parse()?;
    anyhow::ensure!(
        count > 0 && count.is_multiple_of(IDS_PER_POD),
        "expected a positive multiple of {IDS_PER_POD}"
    );
    Ok(count)
}

fn restart_period(text: &str) -> Result<Duration> {
    let period = age::parse_duration(text)?;
    anyhow::ensure!((1..=300).contains(&period.as_secs()), "expected 1s to 5m");
    Ok(period)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::FromArgMatches;

    fn parse(flags: &str) -> Result<UpArgs, clap::Error> {
        let command = UpArgs::augment_args(clap::Command::new("up").no_binary_name(true));
        UpArgs::from_arg_matches(&command.try_get_matches_from(flags.split_whitespace())?)
    }

    #[test]
    fn likely_mistakes_are_named() {
        let warnings = |flags: &str| parse(flags).unwrap().warnings().collect::<String>();
        assert_eq!(warnings("--cpu-cfs-quota-period=100ms"), "");
        assert!(warnings("--cpu-cfs-quota-period=1ms").contains("below 1000m"));
        assert!(warnings("--shutdown-grace-period=9s --shutdown-grace-period-critical-pods=9s").contains("other pods"));
        for flag in ["--system-reserved=memory=500m", "--reserved-memory=0:memory=500m"] {
            assert!(parse(flag).unwrap_err().to_string().contains("500Mi"));
        }
    }
}
