//! Decides which Service has a port of the nodes: the first that got it. Its status records each port as a condition,
//! since the addresses there are gone while no node is ready or has an endpoint. The ingress of each node reads these
//! conditions, too.
use crate::{
    addresses, age, cordons, ingresses, load_balancers,
    others::{self, ADDRESS, CONDITION, EXTERNAL_IP, NODE_PORT, PORT},
    planned::Planned,
    spec,
    waiting::{Cause, Waiting},
};
use sampan_sdk::{
    Value,
    controller::{Key, Object, Plan, Query, Snapshot},
    pod_model::conditions,
    serde_json::json,
    time,
    views::{Condition, Field, NodeAddress, NodeStatus, ServicePort, ServiceStatus},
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
    let (protocol, number) = Condition::new(condition)
        .type_()
        .strip_prefix(PREFIX)?
        .split_once('-')?;
    Some((number.parse().ok()?, protocol.to_owned()))
}

pub fn recorded(service: &Object) -> BTreeSet<Port> {
    conditions::all(service.status()).iter().filter_map(port_of).collect()
}

/// Returns a condition of a Service that holds from now on.
pub fn condition(kind: &str, reason: &str, message: &str, now_ms: u64) -> Value {
    Condition::builder()
        .type_(kind)
        .status("True")
        .reason(reason)
        .message(message)
        .last_transition_time(time::format(now_ms))
        .build()
}

/// Returns the patch of a status that records exactly these ports.
pub fn record(service: &Object, held: &BTreeSet<Port>, now_ms: u64) -> Value {
    let before = recorded(service);
    if before == *held {
        return json!({});
    }

    let stays = |condition: &&Value| port_of(condition).is_none_or(|port| held.contains(&port));
    let mut conditions: Vec<Value> = conditions::all(service.status())
        .iter()
        .filter(stays)
        .cloned()
        .collect();
    conditions.extend(held.difference(&before).map(|(number, protocol)| {
        let message = format!("The Service holds port {number}/{protocol} of the nodes");
        condition(&format!("{PREFIX}{protocol}-{number}"), "Allocated", &message, now_ms)
    }));
    json!({ServiceStatus::CONDITIONS: (!conditions.is_empty()).then_some(conditions)})
}

fn parsed<'a>(texts: impl Iterator<Item = &'a str>) -> BTreeSet<IpAddr> {
    texts.filter_map(|text| text.parse().ok()).collect()
}

fn external_addresses(service: &Object) -> BTreeSet<IpAddr> {
    parsed(spec(service).external_ips().iter())
}

/// Returns the ports that a Service holds. Older versions did not record them: without a record, a Service that has an address of
/// a node holds all its ports.
fn held_by(service: &Object, of_nodes: &BTreeSet<IpAddr>) -> BTreeSet<Port> {
    if spec(service).type_() != "LoadBalancer" {
        return BTreeSet::new();
    }
    let wanted = ports(service);
    let recorded = recorded(service);
    if recorded.is_empty() && !addresses(service).is_disjoint(of_nodes) {
        return wanted;
    }
    &recorded & &wanted
}

/// Returns the other Services that may hold a port of the nodes that a Service wants.
fn rivals(service: &Object, planned: &Planned<Port>, snapshot: &dyn Snapshot) -> Vec<Object> {
    let queries = |number: &str, protocol: &str| {
        vec![
            load_balancers().with_field(CONDITION, &format!("{PREFIX}{protocol}-{number}")),
            load_balancers().with_field(PORT, number).having_field(ADDRESS),
            Query::all("services")
                .with_field(PORT, number)
                .having_field(EXTERNAL_IP),
            Query::all("services").with_field(NODE_PORT, number),
        ]
    };
    let mut found = others::by_port(service, ports(service), queries, snapshot);
    found.extend(planned.services(&ports(service), snapshot));
    others::sorted(service, found)
}

/// Returns the other Services that may have a port of a Service at one of these addresses.
fn rivals_at(service: &Object, addresses: &BTreeSet<IpAddr>, snapshot: &dyn Snapshot) -> Vec<Object> {
    let queries = |number: &str, _: &str| {
        let with_port = || Query::all("services").with_field(PORT, number);
        let mut queries = vec![with_port().with_field(CONDITION, cordons::CONDITION)];
        for path in [ADDRESS, EXTERNAL_IP] {
            queries.extend(
                addresses
                    .iter()
                    .filter(|address| address.is_ipv4())
                    .map(|address| with_port().with_field(path, &address.to_string())),
            );
            // An index compares text, and an IPv6 address has many spellings.
            queries.extend(
                addresses
                    .iter()
                    .any(IpAddr::is_ipv6)
                    .then(|| with_port().having_field(path)),
            );
        }
        queries
    };
    others::by_port(service, ports(service), queries, snapshot)
}

/// Returns the ports that a Service keeps, and a message if someone else holds one that it wants.
pub fn check(
    plan: &mut Plan,
    service: &Object,
    nodes: &[Object],
    planned: &Planned<Port>,
    waiting: &Waiting,
    snapshot: &dyn Snapshot,
) -> (BTreeSet<Port>, Option<String>) {
    let of_nodes = nodes.iter().flat_map(|node| NodeStatus::new(node.status()).addresses());
    let of_nodes = parsed(of_nodes.map(NodeAddress::address));
    let mut held = held_by(service, &of_nodes);
    let new = &ports(service) - &held;

    let mut why = None;
    for other in rivals(service, planned, snapshot) {
        let theirs = held_by(&other, &of_nodes);
        let mut taken = &theirs & &new;
        // Two Services got the port at the same time.
        if age(&other) < age(service) {
            taken.extend(&theirs & &held);
            held = &held - &theirs;
        }
        let mut asked = &planned.of(&other) | &node_ports(&other);
        if !external_addresses(&other).is_disjoint(&of_nodes) {
            asked.extend(ports(&other));
        }
        if why.is_none() && !asked.is_disjoint(&new) {
            plan.requeue_after(&service.key, RETRY_MS);
            taken.extend(&asked & &new);
        }
        if let (None, Some((number, protocol))) = (&why, taken.first()) {
            let Key { namespace, name, .. } = &other.key;
            why = Some(format!(
                "port {number}/{protocol} of the nodes is that of the Service {namespace}/{name}"
            ));
            waiting.insert(service, Cause::Holder(other.key, other.revision));
        }
    }

    let why = why.or_else(|| of_ingress(plan, service, &new, nodes, snapshot));
    (held, why.map(|why| format!("{why}: {INSTEAD}")))
}

/// Returns a message if the ingress of any node holds one of these ports. A node that is not ready keeps its ports while
/// there is an Ingress.
fn of_ingress(
    plan: &mut Plan,
    service: &Object,
    wanted: &BTreeSet<Port>,
    nodes: &[Object],
    snapshot: &dyn Snapshot,
) -> Option<String> {
    let is_reachable = |node: &&Object| {
        [false, true]
            .iter()
            .any(|is_v6| crate::address_of(node, *is_v6).is_some())
    };
    let listed = nodes.iter().filter(is_reachable).filter_map(|node| {
        let own = NodeStatus::new(node.status()).daemon_endpoints().ports().iter();
        let own = own.filter(|own| own.name() == "ingress");
        let mut numbers = own.filter_map(|own| u64::try_from(own.port()).ok());
        Some((
            node,
            numbers.find(|number| wanted.contains(&(*number, "TCP".to_owned())))?,
        ))
    });

    let is_ready = |node: &Object| node.has_condition("Ready", "True");
    let (node, number) = listed.min_by_key(|(node, _)| !is_ready(node))?;
    let message = format!("port {number}/TCP of node {} is used by its ingress", node.name());
    if is_ready(node) {
        return Some(message);
    }
    ingresses::is_any_served(snapshot).then(|| {
        plan.requeue_after(&service.key, RETRY_MS);
        message
    })
}

/// Emits an event if another Service has a port at one of a Service's `externalIPs`, by the order of the plugin `service`.
pub fn check_external(plan: &mut Plan, service: &Object, snapshot: &dyn Snapshot) {
    let own = external_addresses(service);
    if own.is_empty() {
        return;
    }

    let wanted = ports(service);
    let taken = rivals_at(service, &own, snapshot).into_iter().find_map(|other| {
        let mut theirs = &addresses(&other) | &cordons::recorded(&other);
        if age(&other) < age(service) {
            theirs.extend(external_addresses(&other));
        }
        let address = (&theirs & &own).pop_first()?;
        let (number, protocol) = (&ports(&other) & &wanted).pop_first()?;
        let Key { namespace, name, .. } = &other.key;
        Some(format!(
            "port {number}/{protocol} of {address} is that of the Service {namespace}/{name}: use another port"
        ))
    });
    if let Some(why) = taken {
        plan.warning(service, "AllocationFailed", why);
    }
}

pub fn ports(service: &Object) -> BTreeSet<Port> {
    numbers(service, ServicePort::PORT)
}

pub fn node_ports(service: &Object) -> BTreeSet<Port> {
    numbers(service, ServicePort::NODE_PORT)
}

/// Returns the numbers in a field of the ports that have it.
fn numbers(service: &Object, field: Field<ServicePort<'_>, i64>) -> BTreeSet<Port> {
    let ports = spec(service).ports().iter();
    ports
        .filter_map(|port| Some((port.json()[field].as_u64()?, port.protocol().to_owned())))
        .collect()
}

#[cfg(test)]
mod tests;
