//! Finds the other Services that can matter to a Service. They come from indexes: if each Service read all others, the work
//! would grow with the square of their number.
use crate::load_balancers;
use sampan_sdk::controller::{Object, Query, Snapshot};
use std::{collections::BTreeSet, net::IpAddr};

pub const ADDRESS: &str = "status.loadBalancer.ingress.ip";
pub const CONDITION: &str = "status.conditions.type";
pub const EXTERNAL_IP: &str = "spec.externalIPs";
pub const NODE_PORT: &str = "spec.ports.nodePort";
pub const PORT: &str = "spec.ports.port";

/// A Service with more ports reads all Services once, since the lookup of each port may return the same large objects.
const MAX_PORTS: usize = 32;

/// Returns the other Services that any of these queries selects, in the order of their keys.
pub fn find(service: &Object, queries: impl IntoIterator<Item = Query>, snapshot: &dyn Snapshot) -> Vec<Object> {
    let found = queries.into_iter().flat_map(|query| snapshot.list(&query));
    sorted(service, found)
}

/// Returns these Services without `service`, each once and in the order of their keys.
pub fn sorted(service: &Object, found: impl IntoIterator<Item = Object>) -> Vec<Object> {
    let mut found = Vec::from_iter(found.into_iter().filter(|other| other.key != service.key));
    found.sort_by(|a, b| a.key.cmp(&b.key));
    found.dedup_by(|a, b| a.key == b.key);
    found
}

/// Returns at least the other Services that the queries for any of these ports of a Service select.
pub fn by_port(
    service: &Object,
    ports: BTreeSet<(u64, String)>,
    queries: impl Fn(&str, &str) -> Vec<Query>,
    snapshot: &dyn Snapshot,
) -> Vec<Object> {
    if ports.len() > MAX_PORTS {
        return find(service, [Query::all("services")], snapshot);
    }

    let mut all = Vec::new();
    for (number, protocol) in ports {
        let number = number.to_string();
        // A count reads no object. The Service itself is one of those with the port.
        let count = |path| snapshot.count(&Query::all("services").with_field(path, &number));
        if count(PORT) > 1 || count(NODE_PORT) > 0 {
            all.extend(queries(&number, &protocol));
        }
    }
    find(service, all, snapshot)
}

/// Returns the other load balancers that have one of these addresses in their status.
pub fn by_address(service: &Object, addresses: &BTreeSet<IpAddr>, snapshot: &dyn Snapshot) -> Vec<Object> {
    let with = |address: &IpAddr| load_balancers().with_field(ADDRESS, &address.to_string());
    find(service, addresses.iter().map(with), snapshot)
}

/// Returns the path of an annotation, for a query.
pub fn annotation(key: &str) -> String {
    format!("metadata.annotations.{key}")
}

#[cfg(test)]
mod tests;
