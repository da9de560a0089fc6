//! Decides which Service has a port of the nodes: the first that got it. Its status records each port as a condition,
//! since the addresses there are gone while no node is ready or has an endpoint. The ingress of each node reads these
//! conditions, too.
use crate::{addresses, age, cordons, ingresses, planned::Planned};
use sampan_sdk::{
    Value,
    controller::{Object, Plan, Query, Snapshot},
    items,
    serde_json::json,
    time,
};
use std::{collections::BTreeSet, net::IpAddr};

/// The advice if a port of the nodes is not available.
pub const INSTEAD: &str = "use another port, or a pool of addresses (the configuration of the plugin load-balancer)";

/// A port and its protocol.
pub type Port = (u64, String);

/// Begins the type of a port's condition, as in `ports.sampan.dev/TCP-80`.
const PREFIX: &str = "ports.sampan.dev/";

/// Retry interval of a Service that waits for a port whose release does not trigger it.
const RETRY_MS: u64 = 60_000;

fn port_of(condition: &Value) -> Option<Port> {
    let (protocol, number) = condition["type"].as_str()?.strip_prefix(PREFIX)?.split_once('-')?;
    Some((number.parse().ok()?, protocol.to_owned()))
}

pub fn recorded(service: &Object) -> BTreeSet<Port> {
    items(&service.status()["conditions"])
        .iter()
        .filter_map(port_of)
        .collect()
}

/// Returns the patch of a status that records exactly these ports.
pub fn record(service: &Object, held: &BTreeSet<Port>, now_ms: u64) -> Value {
    let before = recorded(service);
    if before == *held {
        return json!({});
    }
    let stays = |condition: &&Value| port_of(condition).is_none_or(|port| held.contains(&port));
    let mut conditions: Vec<Value> = items(&service.status()["conditions"])
        .iter()
        .filter(stays)
        .cloned()
        .collect();
    conditions.extend(held.difference(&before).map(|(number, protocol)| {
        json!({"type": format!("{PREFIX}{protocol}-{number}"), "status": "True", "reason": "Allocated",
            "message": format!("The Service holds port {number}/{protocol} of the nodes"),
            "lastTransitionTime": time::format(now_ms)})
    }));
    json!({"conditions": (!conditions.is_empty()).then_some(conditions)})
}

fn parsed<'a>(texts: impl Iterator<Item = &'a Value>) -> BTreeSet<IpAddr> {
    texts.filter_map(|text| text.as_str()?.parse().ok()).collect()
}

fn external_addresses(service: &Object) -> BTreeSet<IpAddr> {
    parsed(items(&service.spec()["externalIPs"]).iter())
}

/// Returns the ports that a Service holds. Older versions did not record them: without a record, a Service that has an address of
/// a node holds all its ports.
fn held_by(service: &Object, of_nodes: &BTreeSet<IpAddr>) -> BTreeSet<Port> {
    if service.spec()["type"] != "LoadBalancer" {
        return BTreeSet::new();
    }
    let (wanted, recorded) = (ports(service, "port"), recorded(service));
    if recorded.is_empty() && !addresses(service).is_disjoint(of_nodes) {
        return wanted;
    }
    &recorded & &wanted
}

fn other_services(service: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let all = Query::all("services").only(&["metadata", "spec.type", "spec.ports", "spec.externalIPs", "status"]);
    let mut all = snapshot.list(&all);
    all.retain(|other| other.key != service.key);
    all
}

/// Returns the ports that a Service keeps, and a message if someone else holds one that it wants.
pub fn check(
    plan: &mut Plan,
    service: &Object,
    nodes: &[Object],
    planned: &Planned<Port>,
    snapshot: &dyn Snapshot,
) -> (BTreeSet<Port>, Option<String>) {
    let of_nodes = nodes.iter().flat_map(|node| items(&node.status()["addresses"]));
    let of_nodes = parsed(of_nodes.map(|address| &address["address"]));
    let mut held = held_by(service, &of_nodes);
    let new = &ports(service, "port") - &held;
    let mut why = None;
    let others = other_services(service, snapshot);
    for (mut asked, other) in planned.of(&others).into_iter().zip(others) {
        let theirs = held_by(&other, &of_nodes);
        let mut taken = &theirs & &new;
        // Two Services got the port at the same time.
        if age(&other) < age(service) {
            taken.extend(&theirs & &held);
            held = &held - &theirs;
        }
        asked.extend(ports(&other, "nodePort"));
        if !external_addresses(&other).is_disjoint(&of_nodes) {
            asked.extend(ports(&other, "port"));
        }
        if why.is_none() && !asked.is_disjoint(&new) {
            plan.requeue_after(&service.key, RETRY_MS);
            taken.extend(&asked & &new);
        }
        if let Some((number, protocol)) = taken.first() {
            let (namespace, name) = (&other.key.namespace, other.name());
            why.get_or_insert(format!(
                "port {number}/{protocol} of the nodes is that of the Service {namespace}/{name}"
            ));
        }
    }
    let why = why.or_else(|| of_ingress(&new, nodes, snapshot));
    (held, why.map(|why| format!("{why}: {INSTEAD}")))
}

/// Returns a message if the ingress of any node holds one of these ports. A node that is not ready keeps its ports while
/// there is an Ingress.
fn of_ingress(wanted: &BTreeSet<Port>, nodes: &[Object], snapshot: &dyn Snapshot) -> Option<String> {
    let is_reachable = |node: &&Object| {
        [false, true]
            .iter()
            .any(|is_v6| crate::address_of(node, *is_v6).is_some())
    };
    let listed = nodes.iter().filter(is_reachable).filter_map(|node| {
        let own = items(&node.status()["daemonEndpoints"]["ports"])
            .iter()
            .filter(|own| own["name"] == "ingress");
        let mut numbers = own.filter_map(|own| own["port"].as_u64());
        Some((
            node,
            numbers.find(|number| wanted.contains(&(*number, "TCP".to_owned())))?,
        ))
    });
    let is_ready = |node: &Object| node.has_condition("Ready", "True");
    let (node, number) = listed.min_by_key(|(node, _)| !is_ready(node))?;
    let message = format!("port {number}/TCP of node {} is used by its ingress", node.name());
    (is_ready(node) || ingresses::is_any_served(snapshot)).then_some(message)
}

/// Emits an event if another Service has a port at one of a Service's `externalIPs`, by the order of the plugin `service`.
pub fn check_external(plan: &mut Plan, service: &Object, snapshot: &dyn Snapshot) {
    let (own, wanted) = (external_addresses(service), ports(service, "port"));
    if own.is_empty() {
        return;
    }
    let taken = other_services(service, snapshot).into_iter().find_map(|other| {
        let mut theirs = &addresses(&other) | &cordons::recorded(&other);
        if age(&other) < age(service) {
            theirs.extend(external_addresses(&other));
        }
        let (address, (number, protocol)) = (
            (&theirs & &own).pop_first()?,
            (&ports(&other, "port") & &wanted).pop_first()?,
        );
        let (namespace, name) = (&other.key.namespace, other.name());
        Some(format!(
            "port {number}/{protocol} of {address} is that of the Service {namespace}/{name}: use another port"
        ))
    });
    if let Some(why) = taken {
        plan.warning(service, "AllocationFailed", why);
    }
}

/// Returns the ports of a Service, or its node ports.
pub fn ports(service: &Object, field: &str) -> BTreeSet<Port> {
    let ports = service.spec()["ports"].as_array();
    let one = |port: &Value| {
        let protocol = port["protocol"].as_str().unwrap_or("TCP").to_owned();
        Some((port[field].as_u64()?, protocol))
    };
    ports.into_iter().flatten().filter_map(one).collect()
}

#[cfg(test)]
mod tests;
