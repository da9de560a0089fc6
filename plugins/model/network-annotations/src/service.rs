//! Annotations of Services for load balancers.
use crate::{Meaning, admits_all, has_any, is_off, is_within};
use pod_model::well_known;

/// The older form of `spec.loadBalancerSourceRanges`, which goes first.
pub const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";

/// The nodes' limit of the source ranges of a Service.
pub const MAX_SOURCE_RANGES: usize = 1000;

/// Makes each node's proxy the endpoint of a Service: with [`PROXY_GATEWAY`] its listeners at the Service's node ports, with
/// [`PROXY_INGRESS`] its ports for Ingresses.
pub const PROXY: &str = well_known::PROXY;
pub const PROXY_GATEWAY: &str = "gateway";
pub const PROXY_INGRESS: &str = "ingress";

/// The condition of a Service with [`PROXY`] that lacks an address. Its message is the cause.
pub const PENDING: &str = "sampan.dev/AddressPending";

/// The condition whose message lists the addresses for which a node answers ARP or neighbour discovery.
pub const ANNOUNCED: &str = "sampan.dev/AnnouncedAddresses";

/// The label of nodes that receive no traffic from outside the cluster.
pub const EXCLUDED_NODE: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// The annotations for topology-aware routing. As in Kubernetes, the older one goes first.
pub const TOPOLOGY: [&str; 2] = [
    "service.kubernetes.io/topology-aware-hints",
    "service.kubernetes.io/topology-mode",
];

/// This annotation of a Service requests addresses for its load balancer.
pub const OWN_ADDRESSES: &str = "sampan.dev/addresses";
pub const KUBE_VIP_ADDRESSES: &str = "kube-vip.io/loadbalancerIPs";

/// The annotations that request addresses, one of each family.
pub const ADDRESSES: [&str; 6] = [
    OWN_ADDRESSES,
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
    "lbipam.cilium.io/ips",
    "io.cilium/lb-ipam-ips",
    KUBE_VIP_ADDRESSES,
];

/// The annotations that name a pool.
pub const POOL: [&str; 2] = ["metallb.io/address-pool", "metallb.universe.tf/address-pool"];

/// The annotations with a key by which Services of any namespaces share an address.
pub const METALLB_SHARING: [&str; 2] = ["metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip"];

/// The same within a namespace, and with the namespaces of [`CILIUM_NAMESPACES`].
pub const CILIUM_SHARING: [&str; 2] = ["lbipam.cilium.io/sharing-key", "io.cilium/lb-ipam-sharing-key"];
pub const CILIUM_NAMESPACES: [&str; 2] = [
    "lbipam.cilium.io/sharing-cross-namespace",
    "io.cilium/lb-ipam-sharing-cross-namespace",
];

/// The annotations that other load balancers write to the Services that they serve.
pub const SERVED_BY_OTHER: [&str; 3] = [
    "metallb.io/ip-allocated-from-pool",
    "metallb.universe.tf/ip-allocated-from-pool",
    "kube-vip.io/vipHost",
];

#[rustfmt::skip]
const LOAD_BALANCERS: &[&str] = &[
    "service.beta.kubernetes.io", "service.kubernetes.io", "metallb.io", "metallb.universe.tf", "lbipam.cilium.io",
    "service.cilium.io", "io.cilium", "kube-vip.io", "purelb.io", "networking.gke.io", "cloud.google.com",
    "load-balancer.hetzner.cloud", "loadbalancer.openstack.org", "oraclecloud.com", "projectcalico.org", "loxilb.io",
    "lb.kubesphere.io", "openelb.kubesphere.io", "kubernetes.civo.com", "yandex.cloud",
];

const ALLOW_LISTS: &[&str] = &["allowed-ip", "allowed-service-tags", "allow-rules", "source-range"];

#[rustfmt::skip]
const RESTRICTIONS: &[&str] = &[
    "internal", "-private", "disable-public", "deny", "security-groups", "prefix-lists", "firewall", "-acl",
];

/// Returns whether Sampan's load balancer serves a `loadBalancerClass`.
pub fn is_served(class: &str) -> bool {
    class.is_empty() || class == "sampan.dev/nodes"
}

/// Returns whether Sampan's load balancer honours an annotation.
pub fn is_honoured(key: &str) -> bool {
    let pairs = [POOL, METALLB_SHARING, CILIUM_SHARING, CILIUM_NAMESPACES];
    key == SOURCE_RANGES || ADDRESSES.contains(&key) || pairs.as_flattened().contains(&key)
}

/// Returns whether a Service with these annotations asks for topology-aware routing.
pub fn is_topology_aware<'a>(annotation: impl Fn(&str) -> Option<&'a str>) -> bool {
    matches!(TOPOLOGY.into_iter().find_map(annotation), Some("Auto" | "auto"))
}

/// Returns whether the name of a network or a pool says that not everyone reaches it.
pub fn is_private(name: &str) -> bool {
    has_any(name, &["internal", "intranet", "private"])
}

/// Returns the meaning of an annotation of a Service of the type LoadBalancer.
pub fn meaning(key: &str, value: &str) -> Meaning {
    let (domain, name) = key.split_once('/').unwrap_or_default();
    let is_known = is_honoured(key) || TOPOLOGY.contains(&key) || SERVED_BY_OTHER.contains(&key);
    if is_known || !is_within(domain, LOAD_BALANCERS) {
        return Meaning::Accepted;
    }
    let selects_network = has_any(name, &["type", "scheme", "network", "address-pool"]);
    let is_restriction = (selects_network && is_private(value))
        || (has_any(name, ALLOW_LISTS) && !admits_all(value))
        || (has_any(name, RESTRICTIONS) && !has_any(name, &["use-private-ip", "disable-private"]))
        || (name == "src-ranges-policy" && value == "deny");
    if is_restriction && !is_off(value) {
        Meaning::Restriction
    } else {
        Meaning::NoEffect
    }
}

/// Returns whether an annotation without effect asks another load balancer for an address.
pub fn requests_address(key: &str) -> bool {
    let (_, name) = key.split_once('/').unwrap_or_default();
    has_any(
        name,
        &[
            "loadbalancerip",
            "addresses",
            "staticip",
            "-ipv4",
            "-ipv6",
            "eip-",
            "pip-name",
        ],
    )
}

/// Returns the consequence of a restriction and the remedy, for warnings and events.
pub fn refusal(key: &str) -> String {
    format!(
        "the load balancer gets no address, because Sampan cannot enforce the annotation {key}, which restricts access: \
         replace it with spec.loadBalancerSourceRanges, or set the spec.loadBalancerClass of a controller that enforces it. \
         Node ports stay open, as in Kubernetes, unless they are a Gateway's"
    )
}
