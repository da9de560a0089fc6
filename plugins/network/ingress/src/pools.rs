//! Computes the backends of Services: the endpoints that receive connections, if their addresses belong to the cluster.
use crate::classes::is_ours;
use sampan_sdk::{
    ingress::{Backend, Entry, NamespacedName, Pool, Protocol, View},
    network::{Endpoints, Family, IngressBackend, IngressPort, ServicePort, TrafficPolicy, Transport},
};
use std::collections::BTreeMap;

/// Stands for backends that are not Services, which are not supported. No Service has this name.
pub const NOBODY: &str = "";

/// The `appProtocol` of Service ports that use HTTP/2 without TLS.
const H2C: &str = "kubernetes.io/h2c";

/// The kernel's limit of backends per pool.
const MAX_BACKENDS: usize = 10_000;

/// Returns the name of the pool of a backend.
pub fn name(namespace: &str, backend: &IngressBackend) -> String {
    match &backend.service {
        None => format!("{namespace}/"),
        Some(service) if service.port.name.is_empty() => {
            format!("{namespace}/{}:{}", service.name, service.port.number)
        }
        Some(service) => format!("{namespace}/{}:{}", service.name, service.port.name),
    }
}

/// Returns the pools of a Service: one for each way in which Ingresses refer to one of its ports.
pub fn of(service: &NamespacedName, view: &View) -> Vec<Entry> {
    let mut pools = BTreeMap::new();
    if service.name == NOBODY {
        let within = view
            .ingresses
            .iter()
            .filter(|(name, _)| name.namespace == service.namespace);
        let mut backends = within
            .filter(|(_, ingress)| is_ours(ingress, view))
            .flat_map(|(_, ingress)| ingress.backends());
        if let Some(backend) = backends.find(|backend| backend.service.is_none()) {
            let name = name(&service.namespace, backend);
            pools.insert(name.clone(), empty_pool(name));
        }
    }
    let ours = view
        .ingresses_for_service(service)
        .filter(|(_, ingress)| is_ours(ingress, view));
    for backend in ours.flat_map(|(_, ingress)| ingress.backends()) {
        let Some(named) = backend.service.as_ref().filter(|named| named.name == service.name) else {
            continue;
        };
        let name = name(&service.namespace, backend);
        pools
            .entry(name.clone())
            .or_insert_with(|| pool(name, service, &named.port, view));
    }
    pools.into_values().map(Entry::Pool).collect()
}

fn empty_pool(name: String) -> Pool {
    Pool {
        name,
        protocol: Protocol::Http1,
        backends: Vec::new(),
    }
}

fn pool(name: String, service: &NamespacedName, port: &IngressPort, view: &View) -> Pool {
    let ports = view
        .services
        .get(service)
        .into_iter()
        .flat_map(|known| &known.spec.ports);
    let is_meant = |known: &&ServicePort| {
        known.protocol == Transport::default()
            && match port.name.as_str() {
                "" => known.port == port.number,
                text => known.name == text,
            }
    };
    let Some(port) = ports.into_iter().find(is_meant) else {
        return empty_pool(name);
    };
    let of_family = |family| {
        let endpoints = Endpoints::of(view, service, port, family);
        // Endpoints outside of the cluster are ignored, so that users cannot direct the proxy to arbitrary addresses.
        let chosen = endpoints
            .chosen(TrafficPolicy::Cluster)
            .filter(|one| view.is_within_nodes(one.address));
        let backends = chosen.filter(|one| one.port != 0).map(|one| Backend {
            address: one.address,
            port: one.port,
            weight: 1,
        });
        backends.take(MAX_BACKENDS).collect::<Vec<_>>()
    };
    let mut backends = of_family(Family::V4);
    if backends.is_empty() {
        backends = of_family(Family::V6);
    }
    let protocol = match port.app_protocol.as_str() {
        H2C => Protocol::H2c,
        _ => Protocol::Http1,
    };
    Pool {
        name,
        protocol,
        backends,
    }
}
