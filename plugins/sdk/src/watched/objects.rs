//! The fields of Kubernetes' objects that a datapath depends on. Fields that are absent or null have their defaults.
use crate::Value;
use label_selector::Operator;
use pod_model::well_known;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use world_network::{
    address, range,
    sampan::network::types::{Address, Protocol, Range},
};

pub type Labels = BTreeMap<String, String>;

/// Reads null as the default.
pub(super) fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::<T>::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Defines structs whose fields may all be absent or null. A new field would break the literals of plugins: add a method to `View`.
macro_rules! objects {
    ($($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident: $type:ty,)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub struct $name {
            $($(#[$field_doc])* #[serde(deserialize_with = "nullable")] pub $field: $type,)*
        }
    )*};
}
pub(super) use objects;

objects! {
    Metadata {
        name: String,
        namespace: String,
        uid: String,
        labels: Labels,
        annotations: Labels,
        /// In UTC, so that comparing the strings compares the times.
        creation_timestamp: String,
    }

    Node { metadata: Metadata, spec: NodeSpec, status: NodeStatus, }
    NodeSpec {
        #[serde(rename = "podCIDR")]
        pod_cidr: String,
        #[serde(rename = "podCIDRs")]
        pod_cidrs: Vec<String>,
    }
    NodeStatus { addresses: Vec<NodeAddress>, }
    NodeAddress {
        /// `InternalIP`, `ExternalIP`, `Hostname`, …
        #[serde(rename = "type")]
        kind: String,
        address: String,
    }

    Namespace { metadata: Metadata, }

    Service { metadata: Metadata, spec: ServiceSpec, status: ServiceStatus, }
    ServiceSpec {
        #[serde(rename = "type")]
        kind: String,
        #[serde(rename = "clusterIP")]
        cluster_ip: String,
        #[serde(rename = "clusterIPs")]
        cluster_ips: Vec<String>,
        #[serde(rename = "externalIPs")]
        external_ips: Vec<String>,
        ports: Vec<ServicePort>,
        session_affinity: String,
        session_affinity_config: AffinityConfig,
        external_traffic_policy: String,
        internal_traffic_policy: String,
        traffic_distribution: String,
        load_balancer_source_ranges: Vec<String>,
    }
    ServicePort { name: String, protocol: Transport, port: u16, node_port: u16, app_protocol: String, }
    AffinityConfig {
        #[serde(rename = "clientIP")]
        client_ip: ClientAffinity,
    }
    ClientAffinity { timeout_seconds: Option<u32>, }
    ServiceStatus { load_balancer: LoadBalancer, }
    LoadBalancer { ingress: Vec<LoadBalancerAddress>, }
    LoadBalancerAddress { ip: String, ip_mode: String, }

    EndpointSlice { metadata: Metadata, endpoints: Vec<Endpoint>, ports: Vec<EndpointPort>, }
    Endpoint { addresses: Vec<String>, conditions: EndpointConditions, node_name: String, zone: String, }
    EndpointConditions { ready: Option<bool>, serving: Option<bool>, terminating: Option<bool>, }
    EndpointPort { name: String, protocol: Transport, port: Option<u16>, }

    Pod { metadata: Metadata, spec: PodSpec, status: PodStatus, }
    PodSpec { node_name: String, host_network: bool, containers: Vec<Container>, init_containers: Vec<Container>, }
    Container { ports: Vec<ContainerPort>, restart_policy: String, }
    ContainerPort { name: String, container_port: u16, protocol: Transport, }
    PodStatus {
        phase: String,
        #[serde(rename = "podIP")]
        pod_ip: String,
        #[serde(rename = "podIPs")]
        pod_ips: Vec<PodAddress>,
    }
    PodAddress { ip: String, }

    NetworkPolicy { metadata: Metadata, spec: NetworkPolicySpec, }
    NetworkPolicySpec {
        pod_selector: Selector,
        policy_types: Vec<String>,
        ingress: Vec<PolicyRule>,
        egress: Vec<PolicyRule>,
    }
    /// Both directions use `peers`: it is read from `from` or `to`.
    PolicyRule {
        #[serde(alias = "from", alias = "to")]
        peers: Vec<PolicyPeer>,
        ports: Vec<PolicyPort>,
    }
    PolicyPeer { pod_selector: Option<Selector>, namespace_selector: Option<Selector>, ip_block: Option<IpBlock>, }
    IpBlock { cidr: String, except: Vec<String>, }
    PolicyPort {
        protocol: Transport,
        /// A number, a port's name, or null.
        port: Value,
        end_port: Option<u16>,
    }

    /// A label selector; an empty one matches everything.
    Selector { match_labels: Labels, match_expressions: Vec<Expression>, }
    Expression { key: String, operator: String, values: Vec<String>, }
}

/// A protocol; TCP by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transport(pub Protocol);

impl Default for Transport {
    fn default() -> Self {
        Transport(Protocol::Tcp)
    }
}

impl<'de> Deserialize<'de> for Transport {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<str>::deserialize(deserializer)?;
        match &*text {
            "TCP" | "" => Ok(Transport(Protocol::Tcp)),
            "UDP" => Ok(Transport(Protocol::Udp)),
            "SCTP" => Ok(Transport(Protocol::Sctp)),
            other => Err(serde::de::Error::custom(format!("unknown protocol {other}"))),
        }
    }
}

/// Parses addresses and removes duplicates. Invalid ones are skipped.
fn addresses<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<Address> {
    let mut found: Vec<Address> = Vec::new();
    for one in texts.filter_map(address) {
        if !found.contains(&one) {
            found.push(one);
        }
    }
    found
}

/// Addresses and ranges. Invalid ones are skipped.
///
/// ```
/// use sampan_sdk::{network::{Node, range}, serde_json::{from_value, json}};
///
/// let status = json!({"addresses": [{"type": "InternalIP", "address": "10.244.1.1"}]});
/// let node: Node = from_value(json!({"spec": {"podCIDR": "10.244.1.0/24"}, "status": status})).unwrap();
/// assert_eq!(node.pod_ranges(), [range("10.244.1.0/24").unwrap()]);
/// assert!(node.internal_addresses().is_empty());
/// ```
impl Node {
    pub fn pod_ranges(&self) -> Vec<Range> {
        let all = std::iter::once(&self.spec.pod_cidr).chain(&self.spec.pod_cidrs);
        let mut found: Vec<Range> = all.filter_map(|text| range(text)).collect();
        found.sort();
        found.dedup();
        found
    }

    /// Returns the addresses of the type `InternalIP`, in order. A node on the loopback also lists the gateway of its pods,
    /// which is left out.
    pub fn internal_addresses(&self) -> Vec<Address> {
        let internal = self
            .status
            .addresses
            .iter()
            .filter(|address| address.kind == "InternalIP");
        let mut found = addresses(internal.map(|address| address.address.as_str()));
        let pods = self.pod_ranges();
        found.retain(|address| !pods.iter().any(|range| range.contains(*address)));
        found
    }

    /// Returns the ranges of its pods, and its own addresses, which pods on the host network use.
    pub fn address_ranges(&self) -> Vec<Range> {
        let own = self.internal_addresses().into_iter().map(Range::from);
        self.pod_ranges().into_iter().chain(own).collect()
    }
}

/// Addresses and session affinity.
///
/// ```
/// use sampan_sdk::{network::Service, serde_json::{from_value, json}};
///
/// let service: Service = from_value(json!({"spec": {"clusterIP": "None", "sessionAffinity": "ClientIP"}})).unwrap();
/// assert!(service.cluster_addresses().is_empty());
/// assert_eq!(service.affinity_seconds(), 10_800);
/// ```
impl Service {
    /// Returns its cluster IPs. A headless Service has none, nor has one of the type `ExternalName`.
    pub fn cluster_addresses(&self) -> Vec<Address> {
        if self.spec.kind == "ExternalName" {
            return Vec::new();
        }
        let all = std::iter::once(&self.spec.cluster_ip).chain(&self.spec.cluster_ips);
        addresses(all.map(String::as_str))
    }

    pub fn external_addresses(&self) -> Vec<Address> {
        addresses(self.spec.external_ips.iter().map(String::as_str))
    }

    /// Returns the addresses of its load balancer for which packets reach the nodes unchanged (`ipMode` is not
    /// `Proxy`).
    pub fn load_balancer_addresses(&self) -> Vec<Address> {
        let virtual_ones = self
            .status
            .load_balancer
            .ingress
            .iter()
            .filter(|one| one.ip_mode != "Proxy");
        addresses(virtual_ones.map(|one| one.ip.as_str()))
    }

    /// Returns how long a client stays with its backend; 0 without session affinity.
    pub fn affinity_seconds(&self) -> u32 {
        const THREE_HOURS: u32 = 10_800;
        match self.spec.session_affinity.as_str() {
            "ClientIP" => self
                .spec
                .session_affinity_config
                .client_ip
                .timeout_seconds
                .unwrap_or(THREE_HOURS),
            _ => 0,
        }
    }
}

impl EndpointSlice {
    /// Returns the name of the Service that the slice belongs to.
    pub fn service(&self) -> Option<&str> {
        self.metadata.labels.get(well_known::SERVICE_NAME).map(String::as_str)
    }
}

/// The conditions with their defaults.
///
/// ```
/// use sampan_sdk::{network::EndpointConditions, serde_json::{from_value, json}};
///
/// let conditions: EndpointConditions = from_value(json!({"ready": false})).unwrap();
/// assert!(!conditions.is_serving() && !conditions.is_terminating());
/// ```
impl EndpointConditions {
    /// Returns whether the endpoint is ready; an unknown state counts as ready.
    pub fn is_ready(&self) -> bool {
        self.ready.unwrap_or(true)
    }

    /// Returns whether the endpoint serves; if that is not set, it serves while it is ready.
    pub fn is_serving(&self) -> bool {
        self.serving.unwrap_or_else(|| self.is_ready())
    }

    pub fn is_terminating(&self) -> bool {
        self.terminating.unwrap_or(false)
    }
}

/// Addresses and ports.
///
/// ```
/// use sampan_sdk::{network::{Pod, Protocol}, serde_json::{from_value, json}};
///
/// let web = json!({"ports": [{"name": "http", "containerPort": 8080}]});
/// let pod: Pod = from_value(json!({"spec": {"containers": [web]}})).unwrap();
/// assert_eq!(pod.ports_named("http", Protocol::Tcp).collect::<Vec<_>>(), [8080]);
/// assert!(pod.is_networked() && pod.addresses().is_empty());
/// ```
impl Pod {
    /// Returns whether the pod has addresses of its own: it does not use the host network, and has not ended.
    pub fn is_networked(&self) -> bool {
        !self.spec.host_network && !pod_model::is_finished(&self.status.phase)
    }

    pub fn addresses(&self) -> Vec<Address> {
        let all = std::iter::once(&self.status.pod_ip).chain(self.status.pod_ips.iter().map(|one| &one.ip));
        addresses(all.map(String::as_str))
    }

    /// Returns the numbers of its ports with a name and protocol.
    pub fn ports_named<'a>(&'a self, name: &'a str, protocol: Protocol) -> impl Iterator<Item = u16> + 'a {
        let sidecars = self
            .spec
            .init_containers
            .iter()
            .filter(|container| pod_model::containers::is_sidecar(Some(&container.restart_policy)));
        let ports = self
            .spec
            .containers
            .iter()
            .chain(sidecars)
            .flat_map(|container| &container.ports);
        ports
            .filter(move |port| port.name == name && port.protocol.0 == protocol)
            .map(|port| port.container_port)
    }
}

/// Matches labels.
///
/// ```
/// use sampan_sdk::{network::{Labels, Selector}, serde_json::{from_value, json}};
///
/// let selector: Selector = from_value(json!({"matchLabels": {"app": "web"}})).unwrap();
/// assert!(selector.matches(&Labels::from([("app".into(), "web".into())])));
/// assert!(!selector.matches(&Labels::new()));
/// ```
impl Selector {
    pub fn matches(&self, labels: &Labels) -> bool {
        self.match_labels
            .iter()
            .all(|(name, value)| labels.get(name) == Some(value))
            && self
                .match_expressions
                .iter()
                .all(|expression| expression.matches(labels))
    }
}

impl Expression {
    fn matches(&self, labels: &Labels) -> bool {
        Operator::from_name(&self.operator)
            .is_some_and(|operator| operator.holds(labels.get(&self.key), |value| self.values.contains(value)))
    }
}

/// Parses an object. One that is invalid is treated as absent.
pub(super) fn read<T: for<'de> Deserialize<'de>>(json: &str) -> Option<T> {
    serde_json::from_str(json).ok()
}
