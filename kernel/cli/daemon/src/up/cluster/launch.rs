//! Starts the server and the node agent of this machine, as its data directory says.
use super::Cluster;
use crate::{
    in_container,
    up::{
        Settings, addresses, data_dir, kube_api, max_pods, ports, ranges, saved_flags::SavedFlags, servers, snapshots,
    },
};
use anyhow::{Context, Result, bail};
use sampan_agent::{Agent, AgentConfig};
use sampan_api::{DEFAULT_NAMESPACE, SERVERS_HOST, ranges::OVERLAY_PORT};
use sampan_output::terminal;
use sampan_server::{
    Server,
    enroll::{Enrolled, authority_file, enrolled, node_file, node_identity},
    token::Role,
};
use sampan_session::contexts::Access;
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::OnceLock,
};

impl Cluster {
    /// As [`Cluster::start`], but does not wait for other servers, so that the node manages its pods meanwhile.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub async fn launch(settings: Settings) -> Result<Self> {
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
        Self::launch_server(settings, enrolled).await
    }

    /// Starts the server of this machine, and its node agent if it has one.
    async fn launch_server(mut settings: Settings, enrolled: Option<Enrolled>) -> Result<Self> {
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

        if let Err(error) = complete_from_server(&mut settings, &server, joined) {
            server.shutdown().await;
            return Err(error);
        }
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

/// Gives the settings the ranges and the name that the started server has, and checks the range of the node.
fn complete_from_server(settings: &mut Settings, server: &Server, has_joined: bool) -> Result<()> {
    if !has_joined {
        // The flags need not repeat the ranges of an existing cluster.
        settings.ranges = Some(server.ranges());
    }
    if settings.pod_cidr.is_empty() {
        settings.pod_cidr = server.pod_range(settings.addresses_needed());
        max_pods::check_range(settings, &settings.pod_cidr, None)?;
    }

    settings.keep_name(server.name());
    Ok(())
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
