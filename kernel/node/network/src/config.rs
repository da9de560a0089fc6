//! Configuration of a node's network.
use crate::NetworkError;
use ipnet::IpNet;
use sampan_api::{dual_stack::ClusterRanges, ingress_limits::IngressLimits, rpc::AcmeChallenge};
use sampan_data_plane::{
    DataPlane, Program,
    tables::{ProxySettings, address_or_range},
};
use sampan_sandbox::Compiler;
use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};
use tokio::sync::watch;

#[derive(Clone)]
pub struct NetworkConfig {
    /// The node's name in the cluster.
    pub name: String,
    /// Data directory of the node. It identifies the node's interfaces and tables, and holds the persisted state.
    pub data: PathBuf,
    /// Cache of compiled Wasm.
    pub cache: PathBuf,
    pub compiler: Compiler,
    /// None: the data plane is part of this process, and ends with it.
    pub data_plane: Option<Program>,
    /// Address ranges of the cluster's pods and Services.
    pub ranges: ClusterRanges,
    /// UDP address of the overlay. Port 0: any free port.
    pub overlay: SocketAddr,
    /// Addresses on which the node serves Ingresses.
    pub ingress: IngressAddresses,
    /// The limits that the cluster sets for Ingresses.
    pub ingress_limits: watch::Receiver<IngressLimits>,
    /// The networks on which the cluster allows direct routes.
    pub trusted_networks: watch::Receiver<Vec<String>>,
    /// The challenges of the cluster's ACME orders.
    pub acme_challenges: watch::Receiver<Vec<AcmeChallenge>>,
    /// Only the ingress runs, for pods at addresses of the loopback.
    pub is_rootless: bool,
    pub ingress_settings: IngressSettings,
    /// If true, the node stores the certificates and keys of Ingresses on disk. It reads them when it starts and reaches
    /// no server.
    pub stores_secrets: bool,
}

impl NetworkConfig {
    /// Tries the access log early: without root the network starts only with the first Ingress.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub fn check_access_log(&self) -> Result<(), NetworkError> {
        let path = self.ingress_settings.access_log.as_deref().filter(|_| self.is_rootless);
        path.map(DataPlane::access_log_file)
            .transpose()
            .map(drop)
            .map_err(NetworkError::AccessLog)
    }
}

// The flags of `up` for Ingresses.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct IngressSettings {
    /// Port of the node for HTTP to Ingresses, opened once there is an Ingress; 0 disables it [default: 80, without root 9080]
    #[arg(long = "ingress-http", value_name = "PORT")]
    pub http_port: Option<u16>,
    /// Port of the node for HTTPS to Ingresses; 0 disables it [default: 443, without root 9443]
    #[arg(long = "ingress-https", value_name = "PORT")]
    pub https_port: Option<u16>,
    /// The machine's addresses, or ranges of them, at which Ingresses answer besides the node's own; 0.0.0.0/0 for all of
    /// IPv4 [default: as at the last start, else all, without root the loopback]
    #[arg(long = "ingress-addresses", value_name = "CIDR", value_delimiter = ',', value_parser = address_or_range)]
    #[arg(group = "stored-elsewhere")]
    pub ranges: Vec<IpNet>,
    #[command(flatten)]
    pub proxy: ProxySettings,
    /// Append a line of JSON to this file for each request to an Ingress or a Gateway
    #[arg(long = "ingress-access-log", value_name = "FILE")]
    pub access_log: Option<PathBuf>,
}

impl IngressSettings {
    /// Returns the ports for HTTP and HTTPS; 0 disables one.
    pub fn ports(&self, is_rootless: bool) -> (u16, u16) {
        let (http, https) = if is_rootless { (9080, 9443) } else { (80, 443) };
        (self.http_port.unwrap_or(http), self.https_port.unwrap_or(https))
    }

    /// Returns the addresses on which a node at `address` accepts requests to Ingresses.
    pub fn addresses(&self, address: IpAddr, is_rootless: bool) -> IngressAddresses {
        let (http, https) = self.ports(is_rootless);
        let at = |port: u16| Vec::from_iter((port > 0).then(|| SocketAddr::new(address, port)));
        IngressAddresses {
            http: at(http),
            https: at(https),
        }
    }
}

/// Addresses that the ingress listens on. If there are none, it does not open.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IngressAddresses {
    pub http: Vec<SocketAddr>,
    pub https: Vec<SocketAddr>,
}

impl IngressAddresses {
    pub(crate) fn has(&self, address: SocketAddr) -> bool {
        self.http.contains(&address) || self.https.contains(&address)
    }

    pub(crate) fn ports(&self) -> impl Iterator<Item = u16> {
        self.http.iter().chain(&self.https).map(SocketAddr::port)
    }
}
