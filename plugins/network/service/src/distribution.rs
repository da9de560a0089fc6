//! `trafficDistribution`: connections stay on the node or in its zone while a ready endpoint is there.
use sampan_sdk::network::{Address, Backend, NamespacedName, Node, Service, View, address};
use std::collections::BTreeSet;

pub fn zone(node: &Node) -> Option<&String> {
    node.metadata.labels.get("topology.kubernetes.io/zone")
}

/// Removes the backends that the Service does not prefer, unless none would remain.
pub fn keep_preferred(backends: &mut Vec<Backend>, name: &NamespacedName, service: &Service, view: &View) {
    let preference = service.spec.traffic_distribution.as_str();
    if preference.is_empty() || backends.iter().all(|backend| backend.terminating) {
        return;
    }
    if preference == "PreferSameNode" && backends.iter().any(|backend| backend.local) {
        return backends.retain(|backend| backend.local);
    }
    let near = in_own_zone(name, view);
    if backends.iter().any(|backend| near.contains(&backend.address)) {
        backends.retain(|backend| near.contains(&backend.address));
    }
}

/// Returns the addresses of the Service's endpoints in this node's zone. The label of an endpoint's node counts before
/// the zone in the slice, which may be older.
fn in_own_zone(service: &NamespacedName, view: &View) -> BTreeSet<Address> {
    let zone_of = |node: &str| view.nodes.get(&NamespacedName::new("", node)).and_then(zone);
    let own = zone_of(&view.node);
    view.slices_of(service)
        .flat_map(|slice| &slice.endpoints)
        .filter(|endpoint| own == zone_of(&endpoint.node_name).or(Some(&endpoint.zone)))
        .filter_map(|endpoint| address(endpoint.addresses.first()?))
        .collect()
}
