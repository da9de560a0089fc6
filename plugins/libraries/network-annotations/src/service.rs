//! Annotations of Services for load balancers.
use crate::{Meaning, admits_all, has_any, is_off, is_within};

/// The older form of `spec.loadBalancerSourceRanges`, which goes first.
pub const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";

/// The nodes' limit of the source ranges of a Service.
pub const MAX_SOURCE_RANGES: usize = 1000;

/// The annotations that request addresses, one of each family.
pub const ADDRESSES: [&str; 5] = [
    "metallb.io/loadBalancerIPs",
    "metallb.universe.tf/loadBalancerIPs",
    "lbipam.cilium.io/ips",
    "io.cilium/lb-ipam-ips",
    "kube-vip.io/loadbalancerIPs",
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

/// Returns the meaning of an annotation of a Service of the type LoadBalancer.
pub fn meaning(key: &str, value: &str) -> Meaning {
    let (domain, name) = key.split_once('/').unwrap_or_default();
    if key == SOURCE_RANGES || ADDRESSES.contains(&key) || !is_within(domain, LOAD_BALANCERS) {
        return Meaning::Accepted;
    }
    let selects_network = has_any(name, &["type", "scheme", "network", "address-pool"]);
    let is_restriction = (selects_network && has_any(value, &["internal", "intranet", "private"]))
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
         Node ports stay open, as in Kubernetes"
    )
}
