//! Assigns the nodes' own addresses. A port of the nodes belongs to one Service, or to the node itself if it listens on
//! it.
use crate::{
    SLICES, address_of,
    cordons::NodeAddresses,
    families,
    holders::{self, INSTEAD, Port, node_ports, ports},
    others::{EXTERNAL_IP, NODE_PORT},
    planned::Planned,
    spec, takes_traffic,
    waiting::Waiting,
};
use network_annotations::service::{EXCLUDED_NODE, PROXY};
use sampan_sdk::{
    controller::{Object, Plan, Query, Snapshot},
    pod_model::well_known,
    serde_json::json,
    views::{EndpointSlice, List, NodeSpec, NodeStatus},
};
use std::{collections::BTreeSet, net::IpAddr};

/// The label with the name of a slice's Service.
pub const SERVICE_NAME: &str = well_known::SERVICE_NAME;

/// Returns the addresses of the nodes that serve a Service. Sets `held` to the ports that it holds afterwards.
pub fn addresses(
    plan: &mut Plan,
    service: &Object,
    held: &mut BTreeSet<Port>,
    planned: &Planned<Port>,
    waiting: &Waiting,
    nodes: &[Object],
    snapshot: &dyn Snapshot,
) -> Result<NodeAddresses, String> {
    let wanted = ports(service);
    let (kept, conflict) = holders::check(plan, service, nodes, planned, waiting, snapshot);
    *held = kept;
    conflict.map_or(Ok(()), Err)?;

    let local = spec(service).external_traffic_policy() == "Local" && service.annotation(PROXY).is_none();
    let with_endpoints = if local {
        endpoints_nodes(service, snapshot)
    } else {
        BTreeSet::new()
    };
    let serves = |node: &&Object| takes_traffic(node) && (!local || with_endpoints.contains(node.name()));
    let families = families(service);

    let mut given = NodeAddresses::default();
    let is_away = |node: &&Object| !node.has_condition("Ready", "True") && !node.labels().contains_key(EXCLUDED_NODE);
    for node in nodes
        .iter()
        .filter(is_away)
        .filter(|node| !local && listens(node, &wanted).is_none())
    {
        given
            .away
            .extend(families.iter().filter_map(|is_v6| address_of(node, *is_v6)));
    }

    let mut taken = None;
    let mut unreachable = None;
    for node in nodes.iter().filter(serves) {
        let mut own = families.iter().filter_map(|is_v6| address_of(node, *is_v6)).peekable();
        if own.peek().is_none() {
            unreachable = unreachable.or_else(|| on_loopback(node));
            continue;
        }
        match listens(node, &wanted) {
            Some(why) => drop(taken.get_or_insert(why)),
            None => own.for_each(|address| given.insert(node, address)),
        }
    }

    match taken.map(|why| format!("{why}: {INSTEAD}")).or(unreachable) {
        Some(why) if given.all.is_empty() => return Err(why),
        Some(why) => plan.warning(service, "AllocationFailed", why),
        None => {}
    }
    if !given.all.is_empty() {
        planned.insert(service, &wanted - &*held);
        *held = wanted;
    }
    Ok(given)
}

/// Returns a message if all nodes that could announce one of these addresses report that they cannot.
pub fn unannounced(addresses: &BTreeSet<IpAddr>, nodes: &[Object]) -> Option<String> {
    let could_announce = |node: &&Object| takes_traffic(node) && NodeSpec::new(node.spec()).has(NodeSpec::POD_CIDR);
    addresses.iter().map(IpAddr::to_string).find_map(|address| {
        let cause = |node: &Object| {
            let mut failures = NodeStatus::new(node.status()).failures().iter();
            let failure = failures.find(|one| one.reason() == "NotAnnounced" && one.address() == address)?;
            Some(format!("node {}: {}", node.name(), failure.message()))
        };
        let causes: Vec<String> = nodes.iter().filter(could_announce).map(cause).collect::<Option<_>>()?;
        Some(format!("no node can announce {address} ({})", causes.first()?))
    })
}

pub fn all_addresses(nodes: &[Object]) -> BTreeSet<IpAddr> {
    nodes.iter().flat_map(own_addresses).collect()
}

fn own_addresses(node: &Object) -> impl Iterator<Item = IpAddr> {
    let own = NodeStatus::new(node.status()).addresses().iter();
    own.filter_map(|own| own.address().parse().ok())
}

/// Returns a message if other machines cannot reach a node, since it is on the loopback. Any other address of it is for
/// its pods.
pub fn on_loopback(node: &Object) -> Option<String> {
    let address = own_addresses(node).find(IpAddr::is_loopback)?;
    let name = node.name();
    // Without root a node has no addresses for pods, and does not even serve Services to itself.
    if !NodeSpec::new(node.spec()).has(NodeSpec::POD_CIDR) {
        return Some(format!(
            "node {name} runs without root, so the Service is not served there: start `sampan up` on that machine \
             as root"
        ));
    }
    Some(format!(
        "node {name} has only the address {address}, which other machines cannot reach, so the Service is not served \
         there: start `sampan up` on that machine with --listen ADDRESS:PORT, an address of its network. The machine \
         itself reaches the Service at its cluster IP"
    ))
}

/// Returns the nodes that [`check_asked`] needs: none, unless the Service requests a port.
pub fn list_if_asked(service: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    if AskedPorts::of(service).is_none() {
        return Vec::new();
    }
    snapshot.list(&Query::all("nodes").only(&["metadata.name", "status.addresses", "status.daemonEndpoints"]))
}

/// Emits an event if a node itself listens on a port that the Service requests by `externalIPs` or as a node port.
pub fn check_asked(plan: &mut Plan, service: &Object, nodes: &[Object]) {
    let Some(asked) = AskedPorts::of(service) else { return };
    let taken = nodes.iter().find_map(|node| asked.taken_by(node));
    if let Some(why) = taken {
        plan.warning(service, "AllocationFailed", format!("{why}: use another port"));
    }
}

/// Returns the Services that request a port on which a node itself listens, by `externalIPs` or as a node port. They come
/// from indexes, since a new leader asks this for each node.
pub fn refused_by(node: &Object, snapshot: &dyn Snapshot) -> Vec<Object> {
    let with = |path: &str, value: &str| {
        let query = Query::all("services").with_field(path, value);
        snapshot.list(&query.only(&["spec.externalIPs", "spec.ports"]))
    };

    let status = NodeStatus::new(node.status());
    let mut found = Vec::new();
    for own in status.addresses() {
        found.extend(with(EXTERNAL_IP, own.address()));
    }
    for own in status.daemon_endpoints().ports() {
        found.extend(with(NODE_PORT, &own.port().to_string()));
    }

    found.retain(|service| AskedPorts::of(service).is_some_and(|asked| asked.taken_by(node).is_some()));
    found
}

/// The ports that a Service requests by `externalIPs` and as node ports.
struct AskedPorts<'a> {
    external_ips: List<'a, &'a str>,
    /// The ports at the external addresses.
    ports: BTreeSet<Port>,
    node_ports: BTreeSet<Port>,
}

impl<'a> AskedPorts<'a> {
    /// Returns `None` if the Service requests none.
    fn of(service: &'a Object) -> Option<Self> {
        let external_ips = spec(service).external_ips();
        let node_ports = node_ports(service);
        let asks = !external_ips.is_empty() || !node_ports.is_empty();
        asks.then(|| AskedPorts {
            external_ips,
            ports: ports(service),
            node_ports,
        })
    }

    /// Returns a message if a node itself listens on one of the ports.
    fn taken_by(&self, node: &Object) -> Option<String> {
        let mut own = NodeStatus::new(node.status()).addresses().iter();
        let is_named = own.any(|own| self.external_ips.contains(own.address()));
        let at_address = is_named.then(|| listens(node, &self.ports)).flatten();
        at_address.or_else(|| listens(node, &self.node_ports))
    }
}

/// Returns a message if a node itself listens on one of these ports.
fn listens(node: &Object, ports: &BTreeSet<Port>) -> Option<String> {
    let own = NodeStatus::new(node.status()).daemon_endpoints().ports();
    own.iter().find_map(|own| {
        let port = (u64::try_from(own.port()).ok()?, own.protocol().to_owned());
        let (number, protocol) = ports.get(&port)?;
        let node = node.name();
        let part = own.name();
        Some(format!(
            "port {number}/{protocol} of node {node} is used by its {part}, so the Service is not served there"
        ))
    })
}

/// Returns the nodes that run ready endpoints.
fn endpoints_nodes(service: &Object, snapshot: &dyn Snapshot) -> BTreeSet<String> {
    let labels = json!({SERVICE_NAME: service.name()});
    let slices = Query::in_namespace(SLICES, &service.key.namespace)
        .matching_labels(&labels)
        .only(&["endpoints"]);
    let mut nodes = BTreeSet::new();
    for slice in snapshot.list(&slices) {
        for endpoint in EndpointSlice::new(&slice.json).endpoints() {
            if endpoint.conditions().ready() != Some(false)
                && let Some(node) = endpoint.node_name()
            {
                nodes.insert(node.to_owned());
            }
        }
    }
    nodes
}
