//! The network plugin `service`: computes the addresses and ports of Services, and the endpoints that receive their
//! connections.
//!
//! It follows the documentation of kube-proxy: <https://kubernetes.io/docs/reference/networking/virtual-ips/>.
mod distribution;
mod sources;

use sampan_sdk::network::{
    Address, Backend, Change, Description, Destination, Endpoints, Entry, Fallback, Family, Frontend, FrontendKey,
    NamespacedName, Network, Pool, Range, Scope, Service as Object, ServicePort, Table, TrafficPolicy, View,
    description,
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

/// The label of Services that another proxy handles.
const PROXY_NAME: &str = "service.kubernetes.io/service-proxy-name";

/// The kernel's limit of backends per pool. It refuses a plan beyond its limits as a whole, with all other Services.
const MAX_BACKENDS: usize = 10_000;

#[derive(Default)]
pub struct Service;

/// Some frontends of a Service. If several claims have the same address and port, the first in this order gets it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// The frontends at `externalIPs`. Anyone can name any address there, so those that the cluster assigned go first.
    is_external: bool,
    created: String,
    name: NamespacedName,
}

fn claims<'a>(name: &'a NamespacedName, service: &'a Object) -> impl Iterator<Item = Claim> {
    let kinds = [false]
        .into_iter()
        .chain((!service.spec.external_ips.is_empty()).then_some(true));
    kinds.map(|is_external| Claim {
        is_external,
        created: service.metadata.creation_timestamp.clone(),
        name: name.clone(),
    })
}

impl Network for Service {
    type Key = Claim;

    fn describe() -> Description {
        let summary = "Balances connections to Services over their endpoints, like kube-proxy.";
        description("service", env!("CARGO_PKG_VERSION"), summary)
    }

    fn watches() -> &'static [&'static str] {
        &["services", "endpointslices.discovery.k8s.io", "nodes"]
    }

    fn tables() -> &'static [Table] {
        &[Table::Frontends]
    }

    fn touched(&self, change: &Change<'_>, view: &View, keys: &mut BTreeSet<Claim>) {
        match change {
            Change::Service(pair) => keys.extend(pair.both().flat_map(|service| claims(pair.name, service))),
            Change::EndpointSlice(pair) => {
                let services = pair.both().filter_map(|slice| slice.service());
                let names = services.map(|service| NamespacedName::new(&pair.name.namespace, service));
                let services = names.filter_map(|name| view.services.get_key_value(&name));
                keys.extend(services.flat_map(|(name, service)| claims(name, service)));
            }
            Change::Node(pair)
                if pair.before.and_then(distribution::zone) != pair.after.and_then(distribution::zone) =>
            {
                let services = view.services.iter();
                let affected = services.filter(|(_, service)| distribution::has_preference(service));
                keys.extend(affected.flat_map(|(name, service)| claims(name, service)));
            }
            _ => {}
        }
    }

    fn desired(&self, claim: &Claim, view: &View) -> Vec<Entry> {
        let service = view.services.get(&claim.name);
        let Some(service) = service.filter(|service| service.metadata.creation_timestamp == claim.created) else {
            return Vec::new();
        };
        if service.cluster_addresses().is_empty() || service.metadata.labels.contains_key(PROXY_NAME) {
            return Vec::new();
        }
        let ports = service.spec.ports.iter();
        let is_external =
            |entry: &Entry| matches!(entry, Entry::Frontend(frontend) if frontend.scope == Scope::External);
        let entries = ports.flat_map(|port| of_port(&claim.name, service, port, view));
        entries
            .filter(|entry| is_external(entry) == claim.is_external)
            .collect()
    }
}

/// Returns the frontends of a port, for each address family of the Service.
fn of_port(key: &NamespacedName, service: &Object, port: &ServicePort, view: &View) -> Vec<Entry> {
    let mut entries = Vec::new();
    for family in [Family::V4, Family::V6] {
        let of_family = |address: &Address| address.family() == family;
        let cluster: Vec<Address> = service.cluster_addresses().into_iter().filter(of_family).collect();
        if cluster.is_empty() {
            continue;
        }

        let endpoints = Endpoints::of(view, key, port, family);
        let mut anywhere = pool(&endpoints, TrafficPolicy::Cluster, view);
        distribution::keep_preferred(&mut anywhere.backends, key, service, view);
        let frontend = |destination, number, scope, sources: &[Range], inside: &Pool, outside: Option<&Pool>| {
            Entry::Frontend(Frontend {
                key: FrontendKey {
                    destination,
                    port: number,
                    protocol: port.protocol.0,
                },
                scope,
                service: format!("{key}:{}", port.name),
                affinity_seconds: service.affinity_seconds(),
                sources: sources.to_vec(),
                inside: inside.clone(),
                outside: outside.cloned(),
            })
        };

        let inside = if service.spec.internal_traffic_policy == "Local" {
            pool(&endpoints, TrafficPolicy::Local, view)
        } else {
            anywhere.clone()
        };
        for destination in cluster.into_iter().map(Destination::Address) {
            entries.push(frontend(destination, port.port, Scope::Cluster, &[], &inside, None));
        }
        // `externalTrafficPolicy` applies only to clients outside of the cluster. Others are balanced over all
        // endpoints.
        let local_outside = service.spec.external_traffic_policy == "Local";
        let here = local_outside.then(|| pool(&endpoints, TrafficPolicy::Local, view));
        for (destination, number, scope, sources) in meant_for_outside(service, port, family) {
            entries.push(frontend(destination, number, scope, &sources, &anywhere, here.as_ref()));
        }
    }
    entries
}

/// Returns the destination, port, scope and allowed sources of each frontend for clients outside of the cluster.
fn meant_for_outside(
    service: &Object,
    port: &ServicePort,
    family: Family,
) -> Vec<(Destination, u16, Scope, Vec<Range>)> {
    let of_family = |address: &Address| address.family() == family;
    let at = Destination::Address;

    let side_sources = sources::of_node_ports(service);
    let external = service.external_addresses().into_iter().filter(of_family);
    let mut all = Vec::from_iter(external.map(|one| (at(one), port.port, Scope::External, side_sources.clone())));

    let balanced = service.spec.kind == "LoadBalancer";
    if balanced {
        let addresses = service.load_balancer_addresses().into_iter().filter(of_family);
        let sources = sources::of_load_balancer(service);
        all.extend(addresses.map(|one| (at(one), port.port, Scope::LoadBalancer, sources.clone())));
    }
    if (balanced || service.spec.kind == "NodePort") && port.node_port != 0 {
        all.push((Destination::Node(family), port.node_port, Scope::NodePort, side_sources));
    }
    all
}

/// Returns the backends that receive connections under a traffic policy.
fn pool(endpoints: &Endpoints, policy: TrafficPolicy, view: &View) -> Pool {
    let backends = endpoints
        .chosen(policy)
        .filter(|endpoint| endpoint.port != 0)
        .filter_map(|endpoint| {
            Some(Backend {
                address: reachable(endpoint.address, endpoint.local, view)?,
                port: endpoint.port,
                weight: 1,
                local: endpoint.local,
                terminating: endpoint.terminating,
            })
        });
    Pool {
        backends: backends.take(MAX_BACKENDS).collect(),
        otherwise: if endpoints.is_empty() {
            Fallback::Reject
        } else {
            Fallback::Drop
        },
    }
}

/// Returns the address at which pods reach an endpoint. Packets cannot be forwarded to a loopback address, which a pod with
/// `hostNetwork` has on a node at 127.0.0.1. Pods reach such an endpoint at their gateway, which they may connect to anyway.
fn reachable(address: Address, is_local: bool, view: &View) -> Option<Address> {
    let ip = IpAddr::from(address);
    if !ip.is_loopback() {
        let is_special = match ip {
            IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
            IpAddr::V6(ip) => ip.is_unicast_link_local() || ip.to_ipv4_mapped().is_some(),
        };
        // The kernel refuses a plan with such a backend.
        return (!is_special && !ip.is_unspecified() && !ip.is_multicast()).then_some(address);
    }
    let gateway = view.pod_ranges.iter().find_map(|range| match range.address {
        Address::V4(base) => base.checked_add(1).map(Address::V4),
        Address::V6(_) => None,
    });
    gateway.filter(|_| is_local && ip == Ipv4Addr::LOCALHOST)
}

sampan_sdk::export_network!(Service);
