//! The tables that the agent writes and the worker serves from.
//!
//! An agent may write to the data plane of another version, and a worker that has retired gets its successor's rows. So a
//! type may only gain fields that have a default, and that an older worker can ignore. Any other change needs a table with
//! a new name.
use crate::{
    Table,
    dns::{
        Forwarding,
        zone::{NodeFacts, RecordFacts, ServiceFacts, SliceFacts},
    },
    held::HeldService,
};
use ipnet::IpNet;
use rollout_model::Mark;
use sampan_node_plugins::{
    ingress::{Authority, HostKey, ListenerProtocol, Pool, Reference, Route, RouteKey, VirtualHost},
    network::Protocol,
};
use sampan_overlay::{Peer, ranges_as_text};
use sampan_tls::{KeyPair, Revocations};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

macro_rules! tables {
    ($($(#[$doc:meta])* $table:ident $name:literal: $key:ty => $value:ty;)*) => {$(
        $(#[$doc])*
        pub struct $table;

        impl Table for $table {
            const NAME: &str = $name;
            type Key = $key;
            type Value = $value;
        }
    )*};
}

tables! {
    /// The one row that never changes: other settings need another process.
    Process "process": () => ProcessSettings;
    /// The certificate of the cluster's authority, and the node's own with its key.
    Identity "identity": () => (String, Pem);
    /// The certificates that the overlay refuses.
    Revoked "revoked": () => Revocations;
    /// With the UDP socket.
    OverlaySocket "overlay-socket": () => OverlayAddress;
    /// With the TUN device. The value is the index of its interface.
    OverlayDevice "overlay-device": () => u32;
    /// By name.
    Peers "peers": String => Peer;
    /// The addresses of this node's pods that have not been ready since they lost their sandbox, as by a reboot.
    StartingPods "starting-pods": IpAddr => ();
    /// With a socket of the DNS server.
    DnsSockets "dns-sockets": (SocketAddr, Protocol) => ();
    /// By namespace and name.
    Services "services": (String, String) => ServiceFacts;
    /// By namespace and name.
    Slices "slices": (String, String) => SliceFacts;
    /// By the empty namespace and name.
    DnsNodes "dns-nodes": (String, String) => NodeFacts;
    /// The administrator's records.
    DnsRecords "dns-records": () => RecordFacts;
    /// The cluster's upstream servers.
    DnsForwarding "dns-forwarding": () => Forwarding;
    /// The addresses of the Service `kube-dns`, while it leads to the DNS server.
    DnsServiceAddresses "dns-service-addresses": () => Vec<SocketAddr>;
    /// The name servers in the node's `resolv.conf`, if only root may read that.
    DnsNodeServers "dns-node-servers": () => Vec<String>;
    /// With a listener of the ingress. The value is true for HTTPS.
    IngressSockets "ingress-sockets": SocketAddr => bool;
    /// By name.
    Pools "pools": String => Pool;
    /// The addresses of all nodes, if backends outside the cluster are refused.
    InsideBackends "inside-backends": () => BTreeSet<IpAddr>;
    /// The addresses of nodes and Services beyond the cluster's ranges.
    ClusterAddresses "cluster-addresses": () => BTreeSet<IpAddr>;
    /// With a socket of another listener than that for Ingresses.
    ListenerSockets "listener-sockets": (SocketAddr, Protocol) => ListenerSocket;
    Routes "routes": RouteKey => Box<Route>;
    Hosts "virtual-hosts": HostKey => VirtualHost;
    /// None: the source has no usable data. One without a row was not read yet.
    Credentials "credentials": CredentialSource => Option<Credential>;
    /// By slot, with a file of the filter's machine code.
    Filters "filters": String => FilterSettings;
    /// The Services that a request can wake, as `default/web`.
    HeldServices "held-services": String => HeldService;
    /// The rollouts on trial in an EndpointSlice, by its Service, as `default/web`, and its name.
    Trials "trials": (String, String) => Vec<Mark>;
    /// The challenges of the cluster's ACME orders, if there are any.
    Challenges "acme-challenges": () => Vec<Challenge>;
    /// With a listener.
    Ports "ports": SocketAddr => PortTarget;
    /// The addresses of load balancers that are on this node's links.
    Announcements "announcements": IpAddr => Announcement;
    /// By the index of an interface and an EtherType, with a packet socket.
    LinkSockets "link-sockets": (u32, u16) => ();
    /// The agent changes it each second while there are announcements.
    AgentHeartbeat "agent-heartbeat": () => u64;
    /// With the file that the ingress appends its requests to.
    AccessLog "access-log": () => ();
    /// With the directory in which the ingress keeps large bodies of requests.
    BodyDirectory "body-directory": () => ();
}

/// The settings of a node's data plane.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The node's name.
    pub node: String,
    /// The ranges of this node's pods.
    #[serde(with = "ranges_as_text")]
    pub own_ranges: Vec<IpNet>,
    /// The ranges of the cluster's pods and Services.
    #[serde(with = "ranges_as_text")]
    pub cluster_ranges: Vec<IpNet>,
    /// MTU of the network between nodes.
    pub mtu: u16,
    /// The cluster's domain.
    pub domain: String,
    pub dns_addresses: Vec<SocketAddr>,
    /// The port that redirects to HTTPS lead to.
    pub https_port: Option<u16>,
    #[serde(flatten)]
    pub proxy: ProxySettings,
}

// The flags of `up` that the proxy reads. The names of the fields are part of the table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[serde(default)]
pub struct ProxySettings {
    /// Ranges of proxies in front of the Ingresses, whose X-Forwarded-* headers are passed on
    #[arg(
        long = "ingress-trusted-proxies",
        value_name = "CIDR",
        value_delimiter = ',',
        group = "protection"
    )]
    #[serde(with = "ranges_as_text")]
    pub trusted_proxies: Vec<IpNet>,
    /// Addresses or ranges of load balancers whose connections to Ingresses begin with a header of the PROXY protocol
    #[arg(long = "ingress-proxy-protocol", value_name = "CIDR", value_delimiter = ',', value_parser = address_or_range)]
    #[serde(with = "ranges_as_text")]
    pub proxy_protocol_senders: Vec<IpNet>,
}

/// Parses the value of a flag that takes a range or a single address.
///
/// # Errors
/// If it is neither.
pub fn address_or_range(text: &str) -> Result<IpNet, &'static str> {
    let range = text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse());
    range.map_err(|_| "expected an address or a range, as in 192.0.2.7 or 192.0.2.0/24")
}

/// All that a data plane was started with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessSettings {
    pub settings: Settings,
    /// Identifies the binary.
    pub build: String,
    /// The value of `RUST_LOG`.
    pub log_filter: String,
    /// The inode of its network namespace.
    pub namespace: u64,
}

/// The listener that a socket belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerSocket {
    pub listener: String,
    pub protocol: ListenerProtocol,
    /// The port that clients know.
    pub port: u16,
}

impl ListenerSocket {
    pub fn for_ingresses(port: u16, is_https: bool) -> Self {
        let protocol = if is_https {
            ListenerProtocol::Tls
        } else {
            ListenerProtocol::Http
        };
        ListenerSocket {
            listener: String::new(),
            protocol,
            port,
        }
    }
}

/// An HTTP-01 challenge, which the port for Ingresses and the listeners of some Gateways answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Challenge {
    pub host: String,
    pub token: String,
    pub answer: String,
    /// Each as `default/edge`.
    pub gateways: Vec<String>,
}

/// A Secret or a ConfigMap, and the use that the proxy has for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CredentialSource {
    Certificate(Reference),
    Authority(Authority),
    Users { secret: Reference, key_per_user: bool },
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Credential {
    Certificate(Pem),
    /// In PEM.
    Authority(String),
    Users(Users),
}

/// The hash of each user's password.
pub type Users = BTreeMap<String, String>;

/// A certificate and its key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pem(String, String);

impl From<KeyPair> for Pem {
    fn from(pair: KeyPair) -> Self {
        Pem(pair.cert_pem, pair.key_pem)
    }
}

impl From<Pem> for KeyPair {
    fn from(Pem(cert_pem, key_pem): Pem) -> Self {
        KeyPair { cert_pem, key_pem }
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct OverlayAddress {
    pub bound: SocketAddr,
    /// The machine's address after its last change. A socket for all addresses stays the same then, but the peers must
    /// learn of it.
    pub moved_to: Option<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FilterSettings {
    /// The digest of the component.
    pub digest: String,
    pub config: Value,
}

/// The use of a port that the kernel's datapath cannot serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PortTarget {
    /// Connections are passed on to this address.
    Forward(SocketAddr),
    /// A `healthCheckNodePort`, with the number of the Service's ready endpoints on this node.
    HealthCheck {
        namespace: String,
        name: String,
        endpoints: usize,
    },
}

/// An address for which this node is a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The index of the interface.
    pub interface: u32,
    pub mac: Mac,
    pub fitness: Fitness,
}

/// The agent's knowledge of how well this node serves an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fitness {
    pub endpoints: Endpoints,
    pub is_schedulable: bool,
    /// Time without the agent after which a node with current tables is preferred.
    pub agent_timeout: Duration,
}

pub type Mac = [u8; 6];

/// The endpoints to which this node passes the connections to an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Endpoints {
    #[default]
    Missing,
    Terminating,
    Ready,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_settings_of_the_proxy_have_the_names_that_other_versions_read() {
        let row = json!({"mtu": 1500, "trusted_proxies": ["10.0.0.0/8"], "of_a_later_version": 1});
        let settings = Settings::deserialize(&row).unwrap();
        assert_eq!(
            settings.proxy.trusted_proxies,
            [address_or_range("10.0.0.0/8").unwrap()]
        );

        let written = json!(settings);
        assert_eq!(written["trusted_proxies"], row["trusted_proxies"]);
        assert_eq!(written["proxy_protocol_senders"], json!([]));
    }
}
