//! Configuration of a server.
use crate::{
    PluginSource, backup::schedule::SnapshotSchedule, enroll::Enrolled, loops::system_objects, membership::pod_range,
    own_objects::cluster_object::Build,
};
use sampan_api::{dual_stack::ClusterRanges, plugin::BuiltinPlugin};
use sampan_auth::{
    audit::AuditConfig,
    authentication::{AuthenticationConfig, IssuerConfig},
};
use sampan_replica::peers::member;
use sampan_sandbox::{Compiler, Contract};
use sampan_state::{Snapshot, ranges};
use sampan_tls::Lifetimes;
use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Default time without a heartbeat after which a node counts as lost. Kubernetes had the same default for a long time.
pub const NODE_GRACE: Duration = Duration::from_secs(40);

/// Configuration of a server.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// The server's data directory: authority, log, checkpoints.
    pub data: PathBuf,
    /// Cache of compiled plugins; may be emptied whenever the server is stopped.
    pub cache: PathBuf,
    pub listen: SocketAddr,
    /// Address on which a gateway in this process serves the Kubernetes API.
    pub kube_api: Option<SocketAddr>,
    /// Name of this server among the members.
    pub name: String,
    /// Address at which other machines reach it, `HOST:PORT`. Empty: the address it listens on.
    pub advertise: String,
    /// Result of the join. None: this server started the cluster.
    pub enrolled: Option<Enrolled>,
    /// Start a new group of this one member with the data on disk, because the other servers are lost
    /// (`--force-new-cluster`).
    pub alone: bool,
    /// Continue with the intact part of a damaged state that no other server has (`--repair`).
    pub repair: bool,
    /// True if a node of the server's name runs beside it.
    pub runs_agent: bool,
    /// The names of the flags that a restore must not lose.
    pub protections: Vec<String>,
    /// True if a node beside the server runs pods that need addresses.
    pub runs_pods: bool,
    /// Range of those pods' addresses. If it is empty, the machine keeps its range in the cluster, or gets a free one.
    pub pod_cidr: String,
    /// Number of pods that a free range must have addresses for. 0: the usual range.
    pub max_pods: u32,
    /// Ranges of addresses for a new cluster; an existing one must have the same. None: the default ones for a new cluster,
    /// any for an existing one.
    pub ranges: Option<ClusterRanges>,
    /// Further names and addresses for the server's certificate.
    pub names: Vec<String>,
    pub cluster_name: String,
    pub builtin_plugins: Vec<BuiltinPlugin>,
    /// Quota of the state, in bytes.
    pub quota_bytes: u64,
    /// Time without a heartbeat after which a node's status becomes unknown.
    pub node_grace: Duration,
    /// The clock on which that time passes; none: the monotonic clock. A test advances it by hand.
    pub node_clock: Option<watch::Receiver<Instant>>,
    /// Time for which events are kept.
    pub event_ttl: Duration,
    pub pod_gc: crate::PodGcConfig,
    /// Schedule of snapshots; none: only on request.
    pub snapshots: Option<SnapshotSchedule>,
    /// Version and feature level of this program.
    pub build: Build,
    /// Lifetimes of the certificates issued here, the server's own included.
    pub lifetimes: Lifetimes,
    /// The file of the audit log; none: there is no such log.
    pub audit: Option<AuditConfig>,
    pub tracer: sampan_traces::Tracer,
    /// The file with the key of the log and the checkpoints; none: one in `data`.
    pub encryption_key_file: Option<PathBuf>,
    /// The issuer of the tokens of ServiceAccounts.
    pub issuer: IssuerConfig,
    pub authentication: AuthenticationConfig,
    /// Compiles plugins.
    pub compiler: Compiler,
    /// The worlds of nodes. The server tests their plugins before it stores them, and refuses those of unknown worlds.
    pub node_worlds: &'static [Contract],
    /// Pulls the images of Plugin objects; none: such plugins stay pending.
    pub plugin_source: Option<Arc<dyn PluginSource>>,
    /// The module that is linked with policies for Kubewarden and OPA; empty: they are refused.
    pub policy_adapter: &'static [u8],
}

impl ServerConfig {
    /// Returns a configuration with the defaults.
    pub fn new(data: PathBuf, cache: PathBuf, listen: SocketAddr) -> Self {
        ServerConfig {
            data,
            cache,
            listen,
            kube_api: None,
            name: "server".to_owned(),
            advertise: String::new(),
            enrolled: None,
            alone: false,
            repair: false,
            runs_agent: false,
            protections: Vec::new(),
            runs_pods: false,
            pod_cidr: String::new(),
            max_pods: 0,
            ranges: None,
            names: Vec::new(),
            cluster_name: "sampan".to_owned(),
            builtin_plugins: Vec::new(),
            quota_bytes: sampan_replica::DEFAULT_QUOTA,
            node_grace: NODE_GRACE,
            node_clock: None,
            event_ttl: Duration::from_secs(60 * 60),
            pod_gc: crate::PodGcConfig::default(),
            snapshots: None,
            build: Build::this(),
            lifetimes: Lifetimes::default(),
            audit: None,
            tracer: Default::default(),
            encryption_key_file: None,
            issuer: IssuerConfig::default(),
            authentication: Default::default(),
            compiler: Compiler::default(),
            node_worlds: &[],
            plugin_source: None,
            policy_adapter: &[],
        }
    }

    /// Replaces the name and the range of pod addresses by those that this machine has in its cluster. Other servers know it by
    /// its name, so that stays when the machine gets another host name.
    pub(super) fn take_identity(&mut self, state: &Snapshot, id: u64) {
        if let Some((key, _)) = member(state, id) {
            self.name = key.name.to_string();
        }
        if self.runs_pods && self.pod_cidr.is_empty() {
            let cluster = self.ranges.unwrap_or_else(|| ranges::of(state));
            self.pod_cidr = pod_range::beside_server(state, &self.name, id, &cluster, self.max_pods).to_string();
        }
    }

    /// Returns the address at which others reach the Kubernetes API; an empty one if it is not served.
    pub(super) fn advertised_kube_api(&self, advertised: &str) -> String {
        let host = advertised.rsplit_once(':').map_or(advertised, |(host, _)| host);
        match self.kube_api {
            None => String::new(),
            Some(at) if at.ip().is_unspecified() || at.ip() == self.listen.ip() => format!("{host}:{}", at.port()),
            Some(at) => at.to_string(),
        }
    }

    /// Returns all names and addresses for the server's certificate.
    pub(super) fn certificate_names(
        &self,
        address: SocketAddr,
        advertised: &str,
        state: &Snapshot,
    ) -> BTreeSet<String> {
        let mut names: BTreeSet<String> = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).into();
        names.extend(self.names.iter().cloned());
        if let Some((host, _)) = advertised.rsplit_once(':') {
            names.insert(host.trim_matches(['[', ']']).to_owned());
        }
        let listening = [address].into_iter().chain(self.kube_api).map(|at| at.ip());
        names.extend(listening.filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string()));
        if self.kube_api.is_some() {
            let ranges = self.ranges.unwrap_or_else(|| ranges::of(state));
            names.extend(system_objects::service_names(&ranges, state));
            // This may be the Service's endpoint, to which Prometheus connects.
            names.extend(system_objects::gateway(&self.pod_cidr).map(|ip| ip.to_string()));
        }
        let host = rustix::system::uname().nodename().to_string_lossy().to_lowercase();
        if sampan_api::is_name(&host) {
            names.insert(host);
        }
        names
    }
}
