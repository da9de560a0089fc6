//! Configuration of a node's network.
use crate::NetworkError;
use ipnet::IpNet;
use sampan_api::{dual_stack::ClusterRanges, ingress_limits::IngressLimits};
use sampan_data_plane::{DataPlane, Program};
use sampan_sandbox::Compiler;
use std::{net::SocketAddr, path::PathBuf};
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
    /// The ingress also listens at the machine's other addresses in these ranges; without any, at all.
    pub ingress_ranges: Vec<IpNet>,
    /// The limits that the cluster sets for Ingresses.
    pub ingress_limits: watch::Receiver<IngressLimits>,
    /// Only the ingress runs, for pods at addresses of the loopback.
    pub is_rootless: bool,
    /// Proxies in front of the ingress, which may name the client of a request.
    pub trusted_proxies: Vec<IpNet>,
    /// Load balancers whose connections to the ports for Ingresses begin with a header of the PROXY protocol.
    pub proxy_protocol_senders: Vec<IpNet>,
    /// The file that the ingress appends a line to for each request.
    pub access_log: Option<PathBuf>,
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
        let path = self.access_log.as_deref().filter(|_| self.is_rootless);
        path.map(DataPlane::access_log_file)
            .transpose()
            .map(drop)
            .map_err(NetworkError::AccessLog)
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
