//! Server and node agent of this machine in one process. They communicate over gRPC as if they were remote.
use super::{
    Settings, addresses, data_dir, ingress_addresses::IngressPlaces, kube_api, max_pods, ports, quorum, ranges,
    readiness, saved_flags::SavedFlags, servers, snapshots,
};
use crate::in_container;
use anyhow::{Context, Result, bail};
use sampan_agent::{Agent, AgentConfig};
use sampan_api::{DEFAULT_NAMESPACE, Reason, SERVERS_HOST, ranges::OVERLAY_PORT};
use sampan_auth::{authentication::Authenticator, pki::Authority, revocation};
use sampan_output::terminal;
use sampan_rest::Gateway;
use sampan_server::{
    Server,
    backup::REVOCATIONS_FILE,
    enroll::{Enrolled, authority_file, enrolled, node_file, node_identity},
    token::Role,
};
use sampan_session::{contexts::Access, failure};
use sampan_tls::{Certificate, Validity, files::keep_stored};
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
    sync::OnceLock,
    time::{Duration, Instant},
};

/// The server and node agent of this machine.
pub struct Cluster {
    /// `None` on machines that joined as a node.
    server: Option<Server>,
    /// The Kubernetes API of the server, with its address.
    gateway: Option<(Gateway, SocketAddr)>,
    agent: Option<Agent>,
    /// Access to the cluster as administrator, or on a machine without a server as its node.
    access: Access,
    /// The server that has answered, on a machine without a server.
    reached: OnceLock<String>,
    /// Set if the node has not become ready during the start.
    unready: OnceLock<()>,
    node: String,
    /// Ranges of the node's pods.
    pod_cidr: String,
    rootless: bool,
    ingress: Option<IngressPlaces>,
}

impl Cluster {
    /// Starts the cluster of the data directory, or a new one, and waits until its node is ready.
    ///
    /// # Errors
    /// If it cannot start: the directory or a port is in use, or the log is damaged.
    pub async fn start(settings: Settings) -> Result<Self> {
        let cluster = Self::launch(settings).await?;
        match cluster.wait_until_ready().await {
            Ok(()) => Ok(cluster),
            Err(error) => {
                cluster.stop(false).await;
                Err(error)
            }
        }
    }

    /// As [`Cluster::start`], but does not wait for other servers, so that the node manages its pods meanwhile.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub async fn launch(mut settings: Settings) -> Result<Self> {
        // Fails if a provider is installed already, which is fine.
        sampan_tls::install_provider();
        data_dir::prepare(&settings.data)?;
        if settings.agent && !settings.rootless {
            in_container::delegate_cgroups();
            in_container::mount_layers(&settings.data);
        }
        let enrolled = enrolled(&settings.data)?;
        if let Some(enrolled) = enrolled
            .as_ref()
            .filter(|enrolled| enrolled.role == Role::Node.as_str())
        {
            if settings.server.force_new_cluster {
                bail!("--force-new-cluster cannot be used on a node: use it on a remaining server");
            }
            anyhow::ensure!(
                !settings.server.repair,
                "--repair cannot be used on a node, which has no log"
            );
            return Self::launch_node(settings, enrolled).await;
        }
        complete_ranges(&mut settings, enrolled.as_ref())?;
        snapshots::move_key(&settings);
        let joined = enrolled.is_some();
        let listener = kube_api::bind(&settings).await?;
        let mut config = settings.server_config(enrolled);
        config.kube_api = listener.as_ref().and_then(|listener| listener.local_addr().ok());
        let listening = listener.zip(config.kube_api);
        // The shim is installed while the server starts. If that fails, the agent's start retries it and reports the error.
        let data = settings.agent.then(|| settings.data.clone());
        let shim = sampan_tasks::spawn_blocking(move || data.map(|data| data_dir::install_shim(&data)));
        let (server, _) = tokio::join!(Server::launch(config), shim);
        let server = server.context("the control plane cannot start")?;
        if !joined {
            // The flags need not repeat the ranges of an existing cluster.
            settings.ranges = Some(server.ranges());
        }
        if settings.pod_cidr.is_empty() {
            settings.pod_cidr = server.pod_range(settings.addresses_needed());
            if let Err(error) = max_pods::check_range(&settings, &settings.pod_cidr, None) {
                server.shutdown().await;
                return Err(error);
            }
        }
        settings.keep_name(server.name());
        // The flags of a first start describe a cluster that exists from now on. Later ones count once the node has started.
        if matches!(SavedFlags::load(&settings.data), Ok(None)) {
            settings.save_flags();
        }
        let serve = |(listener, at)| kube_api::serve(listener, &server, &settings).map(|gateway| (gateway, at));
        let mut cluster = Cluster {
            gateway: listening.map(serve).transpose()?,
            access: admin_access(&settings, &server)?,
            reached: OnceLock::new(),
            unready: OnceLock::new(),
            server: Some(server),
            agent: None,
            ingress: settings.ingress_places(),
            node: settings.name.clone(),
            pod_cidr: settings.pod_cidr.clone(),
            rootless: settings.rootless,
        };
        if settings.agent {
            match cluster.start_agent(&settings).await {
                Ok(agent) => cluster.agent = Some(agent),
                Err(error) => {
                    cluster.stop(false).await;
                    return Err(error);
                }
            }
        } else {
            // No agent will update its tables.
            sampan_network::stop_data_plane(&settings.data.join("node"));
        }
        settings.save_flags();
        Ok(cluster)
    }

    /// Starts the node agent of a cluster whose servers are on other machines.
    async fn launch_node(mut settings: Settings, enrolled: &Enrolled) -> Result<Self> {
        for flag in settings.flags_of_servers() {
            terminal::warn(&format!(
                "{flag} has no effect: this machine is a node without a server"
            ));
        }
        if let Some(flags) = &mut settings.flags {
            // The flag is not saved, or each start would repeat the warning.
            flags.kube_api = None;
        }
        ranges::check_pod_cidr(&settings.pod_cidr, enrolled)?;
        max_pods::check_range(&settings, &enrolled.pod_cidr, Some(enrolled))?;
        settings.ranges = Some(ranges::of_joined(settings.ranges, enrolled)?);
        settings.pod_cidr.clone_from(&enrolled.pod_cidr);
        settings.keep_name(&enrolled.name);
        let (ca_pem, keys) = node_identity(&settings.data)?;
        let known = servers::known(&settings.data, &enrolled.servers);
        let access = servers::access(&enrolled.cluster_name, &known, &ca_pem, &keys);
        let mut config = settings.agent_config(&access, keys)?;
        config.address = match settings.advertise.parse() {
            Ok(address) => Some(address),
            Err(_) => find_address(&mut settings, enrolled, &known).await?,
        };
        let address = config.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        listen_for_others(&mut config, &settings, address).await;
        config.identity_file = Some(node_file(&settings.data));
        config.authority_file = Some(authority_file(&settings.data));
        let agent = ports::start_agent(config, &settings).await?;
        settings.save_flags();
        Ok(Cluster {
            server: None,
            gateway: None,
            ingress: settings.ingress_places(),
            agent: Some(agent),
            access,
            reached: OnceLock::new(),
            unready: OnceLock::new(),
            node: settings.name,
            pod_cidr: settings.pod_cidr,
            rootless: settings.rootless,
        })
    }

    /// Starts the node agent beside the server of this machine.
    async fn start_agent(&self, settings: &Settings) -> Result<Agent> {
        let server = self.server.as_ref().context("there is no server here")?;
        let host = server.advertised().rsplit_once(':').map_or("", |(host, _)| host);
        let mut names = vec![settings.listen.ip().to_string(), host.to_owned()];
        let address = addresses::of_node_beside_server(server.advertised(), server.local_addr().ip());
        if address.is_none() {
            // The node is on the loopback, and its pods reach it at their gateway.
            let gateway = addresses::of_node_ports(&settings.pod_cidr).filter(|_| !settings.rootless);
            names.extend([Ipv4Addr::LOCALHOST].iter().chain(&gateway).map(ToString::to_string));
        }
        let keys = server.authority().issue_node(&settings.name, &names)?;
        let mut config = settings.agent_config(&self.access, keys)?;
        // The local server first. The others are a fallback while it has no leader.
        for other in server.others() {
            config.server = format!("{},{other}", config.server);
        }
        config.control_plane = true;
        config.api = [server.local_addr()].into_iter().chain(self.kube_api()).collect();
        config.address = address;
        match config.address {
            Some(address) => listen_for_others(&mut config, settings, address).await,
            None => config.ingress = settings.ingress.addresses(config.listen.ip(), settings.rootless),
        }
        ports::start_agent(config, settings).await
    }

    /// Waits without limit for a majority of the servers, or on a node for any server, then with a timeout for the node.
    ///
    /// # Errors
    /// If the server can never reach a majority.
    pub async fn wait_until_ready(&self) -> Result<()> {
        if let Some(server) = &self.server {
            quorum::wait_for_quorum(server).await?;
            // The other servers may have been unreachable because of this machine's clock.
            self.replace_invalid_node_certificate();
        } else {
            // With an expired certificate a node reaches no server; the agent logs what to do.
            let reached = servers::wait_for_one(&self.access, self.has_expired()?).await;
            self.reached.get_or_init(|| reached);
        }
        if self.agent.is_none() {
            return Ok(());
        }
        match self.wait_for_node().await {
            // Servers on other machines may be unreachable, and the leader may be gone again.
            Err(error) if self.server.is_none() || failure::reason(&error) == Some(Reason::Unavailable) => {
                terminal::warn(&format!(
                    "cannot get the status of node {} ({error:#}): the node continues with its last known state, and \
                     retries",
                    self.node
                ));
                Ok(())
            }
            result => result,
        }
    }

    fn has_expired(&self) -> Result<bool> {
        let certificate = Certificate::of_pem(&self.access.cert_pem)?;
        Ok(certificate.validity(jiff::Timestamp::now()) == Validity::Over)
    }

    /// Waits until the node reports the condition Ready, or warns after a timeout.
    async fn wait_for_node(&self) -> Result<()> {
        let access = Access {
            server: self.address().to_owned(),
            ..self.access()
        };
        let begun = Instant::now();
        if !readiness::is_node_ready(&access, &self.node).await? {
            self.unready.get_or_init(|| ());
            terminal::warn(&format!(
                "node {} is not ready after {}s: see `sampan describe node`",
                self.node,
                begun.elapsed().as_secs()
            ));
        }
        Ok(())
    }

    /// Returns the address on which the Kubernetes API listens.
    pub fn kube_api(&self) -> Option<SocketAddr> {
        self.gateway.as_ref().map(|(_, address)| *address)
    }

    /// Returns the address of this machine's server, or of the one that its node has reached.
    pub(super) fn address(&self) -> &str {
        self.reached.get().unwrap_or(&self.access.server)
    }

    /// Returns the access to the cluster. On a server it has a new certificate if the first one is due, as after a correction of
    /// the clock, or revoked, or of an earlier authority.
    pub fn access(&self) -> Access {
        let mut access = self.access.clone();
        let Some(server) = &self.server else { return access };
        access.ca_pem = server.authority().ca_pem();
        if Certificate::of_pem(&access.cert_pem).is_ok_and(|first| {
            first.is_due(jiff::Timestamp::now())
                || revocation::is_revoked(&server.replica().snapshot(), &first)
                || !server.authority().is_issuer_of(&first)
        }) && let Ok(keys) = server.authority().issue_admin()
        {
            (access.cert_pem, access.key_pem) = (keys.cert_pem, keys.key_pem);
        }
        access
    }

    /// Issues a certificate for the node beside the server if its own is not valid now: it may be unable to ask for one.
    pub(super) fn replace_invalid_node_certificate(&self) {
        let (Some(server), Some(agent)) = (&self.server, &self.agent) else {
            return;
        };
        let current = agent.credentials().certificate();
        if current.validity(jiff::Timestamp::now()) == Validity::Good {
            return;
        }
        let addresses = current.addresses.iter().map(ToString::to_string);
        let names: Vec<String> = addresses.chain(current.names.clone()).collect();
        let replace = || -> Result<()> {
            let keys = server.authority().issue_node(&self.node, &names)?;
            Ok(agent.credentials().replace(&keys)?)
        };
        if let Err(error) = replace() {
            tracing::warn!("cannot replace the node's certificate: {error:#}");
        }
    }

    /// Describes the node in the message that the cluster is ready.
    pub(super) fn describe_node(&self) -> String {
        match (&self.agent, self.rootless) {
            (None, _) => ", without a node".to_owned(),
            _ if self.unready.get().is_some() => format!(", but node {} is not", self.node),
            (Some(_), false) if self.server.is_none() => format!(", with this machine as node {}", self.node),
            (Some(_), false) => format!(", with node {}", self.node),
            (Some(_), true) => format!(", with node {} (no root: Wasm workloads only)", self.node),
        }
    }

    /// Describes where this machine reaches Services. `None` if it does not: without a node, or without root.
    pub(super) fn describe_services(&self) -> Option<String> {
        if self.agent.is_none() || self.rootless {
            return None;
        }
        let address = addresses::of_node_ports(&self.pod_cidr)?;
        Some(format!(
            "this machine reaches Services at their cluster IPs, and node ports at {address} or any other of its \
             addresses, by TCP also at localhost"
        ))
    }

    /// A node that has just joined knows the cluster's limits only once it is ready.
    pub(super) fn describe_ingress(&self) -> Option<String> {
        Some(self.ingress.as_ref()?.describe(self.agent.as_ref()?.ingress_limits()))
    }

    /// Stops the agent and the server. Pods keep running unless `stop_pods` is set.
    pub async fn stop(self, stop_pods: bool) {
        if let Some(agent) = self.agent {
            agent.shutdown(stop_pods).await;
        }
        if let Some(server) = self.server {
            server.shutdown().await;
        }
    }

    /// Stops the containers, the agent and the server, because the host shuts down.
    pub(super) async fn stop_with_host(mut self) {
        if let Some(agent) = self.agent.take() {
            agent.shutdown_with_host().await;
        }
        self.stop(false).await;
    }

    /// Returns the longest time that stopping the pods can take; `None` without a node.
    pub(super) async fn pods_stop_timeout(&self) -> Option<Duration> {
        Some(self.agent.as_ref()?.stop_timeout().await)
    }

    /// Returns the addresses of all servers, as `HOST:PORT`; none on a machine without a server.
    pub(super) fn servers(&self) -> Vec<String> {
        let server = self.server.iter();
        let all = server.flat_map(|server| std::iter::once(server.advertised().to_owned()).chain(server.others()));
        all.collect()
    }

    /// Stores the server's revocations outside of its directory, where a restore finds them. It never returns.
    pub(super) async fn keep_revocations(&self, data: &Path) {
        if let Some(server) = &self.server {
            let (path, credentials) = (data.join(REVOCATIONS_FILE), server.credentials());
            let stored = std::fs::read_to_string(&path).unwrap_or_else(|_| "[]".to_owned());
            let json = || serde_json::json!(*credentials.revocations().borrow()).to_string();
            keep_stored(path, stored, credentials.revocations(), json).await;
        }
        std::future::pending().await
    }

    pub(super) fn authority(&self) -> Option<&Authority> {
        self.server.as_ref().map(Server::authority)
    }

    pub(super) fn authenticator(&self) -> Option<&Authenticator> {
        self.server.as_ref().map(Server::authenticator)
    }

    /// Reports whether this machine runs a server.
    pub fn has_server(&self) -> bool {
        self.server.is_some()
    }
}

/// Gives the settings of a server the address ranges that it got when it joined, and checks them.
fn complete_ranges(settings: &mut Settings, enrolled: Option<&Enrolled>) -> Result<()> {
    if let Some(enrolled) = enrolled {
        settings.ranges = Some(ranges::of_joined(settings.ranges, enrolled)?);
    }
    ranges::check(settings)?;
    if settings.pod_cidr.is_empty() {
        settings.pod_cidr = enrolled.map_or(String::new(), |own| own.pod_cidr.clone());
    }
    max_pods::check_cluster(settings)?;
    max_pods::check_range(settings, &settings.pod_cidr, enrolled)
}

/// Returns the address at which other machines reach a node, if `--advertise` was not given: that on the route to a server.
/// The one from its join may have changed since, and is used only while there is no route.
async fn find_address(settings: &mut Settings, enrolled: &Enrolled, servers: &[String]) -> Result<Option<IpAddr>> {
    let found = addresses::local_address_toward_any(servers).await;
    let joined: Option<IpAddr> = enrolled.advertise.parse().ok();
    let (Some(found), Some(joined)) = (found, joined) else {
        return Ok(found.or(joined));
    };
    // Earlier versions did not save flags, so the address may have been given at the join.
    if SavedFlags::load(&settings.data)?.is_some() || !addresses::is_behind_nat(found, joined) {
        return Ok(Some(found));
    }
    if let Some(flags) = &mut settings.flags {
        flags.advertise = joined.to_string();
    }
    Ok(Some(joined))
}

/// Sets the addresses on which a node listens that other machines reach at `address`: servers connect to it for logs
/// and images, nodes for the overlay, and clients for Ingresses.
async fn listen_for_others(config: &mut AgentConfig, settings: &Settings, address: IpAddr) {
    config.listen = addresses::node_listen(address).await;
    config.overlay = SocketAddr::new(config.listen.ip(), OVERLAY_PORT);
    config.ingress = settings.ingress.addresses(config.listen.ip(), settings.rootless);
}

/// Returns the access of a new administrator at the local server.
fn admin_access(settings: &Settings, server: &Server) -> Result<Access> {
    let keys = server.authority().issue_admin()?;
    let mut address = server.local_addr();
    if address.ip().is_unspecified() {
        address.set_ip(IpAddr::V4(Ipv4Addr::LOCALHOST));
    }
    Ok(Access {
        context: settings.cluster_name.clone(),
        server: format!("https://{address}"),
        tls_server_name: SERVERS_HOST.to_owned(),
        namespace: DEFAULT_NAMESPACE.to_owned(),
        ca_pem: server.authority().ca_pem(),
        cert_pem: keys.cert_pem,
        key_pem: keys.key_pem,
    })
}
