//! Checks network plans: no packet leaves the ranges that the cluster assigned.
//!
//! A plan is checked as a whole, against the node's own knowledge and its datapath, before any operation is applied.
//!
//! Keeps the invariant P8 of `docs/internals/plugins.md`.
use super::{
    Address, Bounds, Datapath, Destination, Entry, EntryKey, Family, Frontend, Op, PeerSet, PodRules, Pool, Range,
    Route, Rule, Scope, Table,
};
use crate::tables::{EntriesAfterPlan, short};
use sampan_sandbox::{InvalidAnswer, invalid};

/// Limit of the backends of a frontend.
pub const MAX_BACKENDS: usize = 10_000;
/// Limit of the members of a set.
pub const MAX_MEMBERS: usize = 200_000;
/// Limit of the rules of a pod.
pub const MAX_RULES: usize = 10_000;
/// Limit of the ports of a rule.
pub const MAX_PORTS: usize = 1000;

/// Limit of a name in bytes.
const MAX_NAME_BYTES: usize = 1024;

/// Kubernetes' limit of session affinity: one day.
const MAX_AFFINITY_SECONDS: u32 = 86_400;

/// Checks a plan of a plugin that fills these tables.
///
/// # Errors
/// The first refused operation, and why.
pub fn check(ops: &[Op], tables: &[Table], bounds: &Bounds, datapath: &Datapath) -> Result<(), InvalidAnswer> {
    let after = EntriesAfterPlan::of(ops, tables, datapath, |entry| check_entry(entry, bounds))?;
    let is_set = |key: &EntryKey| matches!(key, EntryKey::Peers(_));
    after.check_references(datapath, is_set, |entry| {
        let Entry::Rules(rules) = entry else {
            return Vec::new();
        };
        let rules = rules.ingress.iter().chain(&rules.egress).flatten();
        rules
            .filter_map(|rule| rule.peers.clone())
            .map(EntryKey::Peers)
            .collect()
    })
}

fn check_entry(entry: &Entry, bounds: &Bounds) -> Result<(), InvalidAnswer> {
    match entry {
        Entry::Route(route) => check_route(route, bounds),
        Entry::Frontend(frontend) => check_frontend(frontend, bounds),
        Entry::Peers(set) => check_peers(set),
        Entry::Rules(rules) => check_rules(rules, bounds),
    }
}

fn check_range(range: Range) -> Result<(), InvalidAnswer> {
    if range.is_canonical() {
        return Ok(());
    }
    Err(invalid!("{range} is not a range: the bits beyond its prefix must be 0"))
}

fn check_route(route: &Route, bounds: &Bounds) -> Result<(), InvalidAnswer> {
    check_range(route.range)?;
    let known = |name: &str| {
        bounds
            .nodes
            .get(name)
            .ok_or_else(|| invalid!("there is no node {}", short(name)))
    };
    let peer = known(&route.peer)?;
    let via = known(&route.via)?;
    if route.peer == bounds.node || route.via == bounds.node {
        return Err(invalid!("it leads to this node itself"));
    }
    if !peer.pod_ranges.iter().any(|range| range.covers(route.range)) {
        return Err(invalid!("the pods of node {} are not in this range", route.peer));
    }
    if let Some(own) = bounds.nodes.get(&bounds.node)
        && own
            .pod_ranges
            .iter()
            .any(|own| own.covers(route.range) || route.range.covers(*own))
    {
        return Err(invalid!("this node's own pods are in this range"));
    }
    if !via.addresses.contains(&route.underlay) {
        return Err(invalid!("node {} has no address {}", route.via, route.underlay));
    }
    Ok(())
}

fn check_frontend(frontend: &Frontend, bounds: &Bounds) -> Result<(), InvalidAnswer> {
    let key = frontend.key;
    let within = |ranges: &[Range], address| ranges.iter().any(|range| range.contains(address));
    let (family, allowed) = match (key.destination, frontend.scope) {
        (Destination::Address(address), scope) => (
            address.family(),
            match scope {
                Scope::Cluster => within(&bounds.service_ranges, address),
                Scope::LoadBalancer => within(&bounds.load_balancer_ranges, address),
                Scope::External => bounds.external_addresses.contains(&address),
                Scope::NodePort => false,
            },
        ),
        (Destination::Node(family), scope) => (
            family,
            scope == Scope::NodePort && bounds.node_ports.contains(&key.port),
        ),
    };

    if key.port == 0 {
        return Err(invalid!("port 0 is invalid"));
    }
    if !allowed {
        return Err(match frontend.scope {
            Scope::Cluster => invalid!("the address is outside the Services' ranges"),
            Scope::LoadBalancer => invalid!("the address is outside the load balancers' ranges"),
            Scope::External => invalid!("no Service has this external address"),
            Scope::NodePort => invalid!(
                "a node port must be in {}-{} and at all addresses of the node",
                bounds.node_ports.start(),
                bounds.node_ports.end()
            ),
        });
    }

    if frontend.service.len() > MAX_NAME_BYTES {
        return Err(invalid!(
            "the Service's name has {} bytes: {MAX_NAME_BYTES} are the limit",
            frontend.service.len()
        ));
    }
    if frontend.affinity_seconds > MAX_AFFINITY_SECONDS {
        return Err(invalid!(
            "an affinity of {} s: {MAX_AFFINITY_SECONDS} s are the limit",
            frontend.affinity_seconds
        ));
    }
    if frontend.sources.len() > MAX_PORTS {
        return Err(invalid!(
            "{} sources: {MAX_PORTS} are the limit",
            frontend.sources.len()
        ));
    }

    frontend.sources.iter().try_for_each(|range| check_range(*range))?;
    check_pool(&frontend.inside, family)?;
    frontend.outside.iter().try_for_each(|pool| check_pool(pool, family))
}

fn check_pool(pool: &Pool, family: Family) -> Result<(), InvalidAnswer> {
    if pool.backends.len() > MAX_BACKENDS {
        return Err(invalid!(
            "{} backends: {MAX_BACKENDS} are the limit",
            pool.backends.len()
        ));
    }
    for backend in &pool.backends {
        let address: Address = backend.address;
        if address.family() != family {
            return Err(invalid!("the backend {address} is of the other address family"));
        }
        if !address.is_unicast() {
            return Err(invalid!("packets cannot be sent to a backend at {address}"));
        }
        if backend.port == 0 {
            return Err(invalid!("the backend {address} has port 0"));
        }
    }
    Ok(())
}

fn check_peers(set: &PeerSet) -> Result<(), InvalidAnswer> {
    if set.name.is_empty() || set.name.len() > MAX_NAME_BYTES {
        return Err(invalid!(
            "a name has 1 to {MAX_NAME_BYTES} bytes, and this one {}",
            set.name.len()
        ));
    }
    if set.members.len() > MAX_MEMBERS {
        return Err(invalid!("{} members: {MAX_MEMBERS} are the limit", set.members.len()));
    }
    set.members.iter().try_for_each(|range| check_range(*range))
}

fn check_rules(rules: &PodRules, bounds: &Bounds) -> Result<(), InvalidAnswer> {
    if !bounds.pods.contains(&rules.pod) {
        return Err(invalid!("no such pod is on this node"));
    }
    let count = rules.ingress.iter().chain(&rules.egress).map(Vec::len).sum::<usize>();
    if count > MAX_RULES {
        return Err(invalid!("{count} rules: {MAX_RULES} are the limit"));
    }
    rules
        .ingress
        .iter()
        .chain(&rules.egress)
        .flatten()
        .try_for_each(check_ports)
}

fn check_ports(rule: &Rule) -> Result<(), InvalidAnswer> {
    let ports = rule.ports.as_deref().unwrap_or_default();
    if ports.len() > MAX_PORTS {
        return Err(invalid!(
            "{} ranges of ports in a rule: {MAX_PORTS} are the limit",
            ports.len()
        ));
    }
    match ports.iter().find(|ports| ports.first > ports.last) {
        Some(ports) => Err(invalid!("{} to {} is not a range of ports", ports.first, ports.last)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
