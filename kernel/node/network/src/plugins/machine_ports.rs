//! The ports that the cluster uses on other machines: those that Node objects list, and the Kubernetes API of the servers,
//! which need not be nodes. Without them a Service's `externalIPs` would redirect this node's connections to them.
//!
//! Keeps the invariant N11 of `docs/internals/networking.md`.
use super::remote_sockets::SocketChanges;
use crate::{datapath::Listener, listening::word, objects::endpoints};
use sampan_api::{
    DEFAULT_NAMESPACE, Key, Object,
    pod_model::well_known,
    views::{EndpointPort, EndpointSlice, ListeningPort, NodeStatus},
};
use sampan_node_plugins::{
    ObjectChange, ObjectIndex,
    network::{Bounds, Protocol},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// The label of the EndpointSlices that the servers write for the Service `kubernetes`.
const OF_SERVERS: (&str, &str) = (well_known::SLICE_MANAGED_BY, "servers.sampan.dev");

#[derive(Default)]
pub struct MachinePorts {
    /// The sockets that each Node or EndpointSlice lists. No set is empty.
    listed: BTreeMap<Key, BTreeSet<Listener>>,
    /// The sockets that the previous agent stored. Like its frontends, they apply until the objects are known.
    stored: BTreeSet<Listener>,
    changes: Option<SocketChanges>,
}

impl MachinePorts {
    pub fn resuming(stored: BTreeSet<Listener>) -> Self {
        MachinePorts {
            listed: BTreeMap::new(),
            changes: Some(SocketChanges {
                added: stored.iter().copied().collect(),
                removed: Vec::new(),
            }),
            stored,
        }
    }

    /// Applies a change of an object of any resource. `bounds` must have it already.
    pub fn update(&mut self, ObjectChange { key, object }: &ObjectChange, bounds: &Bounds) {
        let read: fn(&Key, &Object, &Bounds) -> BTreeSet<Listener> = match &*key.resource {
            "nodes" if *key.name != *bounds.node => of_node,
            endpoints::RESOURCE if *key.namespace == *DEFAULT_NAMESPACE => of_servers,
            _ => return,
        };
        let mut now = object
            .as_deref()
            .map(|object| read(key, object, bounds))
            .unwrap_or_default();
        // A loopback address belongs to no other machine, and no object may disable a cluster IP by reserving it.
        let is_service = |at: IpAddr| bounds.service_ranges.iter().any(|range| range.contains(at.into()));
        now.retain(|(at, _)| !at.ip().is_loopback() && !at.ip().is_unspecified() && !is_service(at.ip()));

        let before = self.listed.remove(key).unwrap_or_default();
        if before != now {
            let changes = self.changes.get_or_insert_default();
            changes.added.extend(&now);
            changes.removed.extend(before);
        }
        if !now.is_empty() {
            self.listed.insert(key.clone(), now);
        }
    }

    pub fn all(&self) -> BTreeSet<Listener> {
        self.listed.values().flatten().chain(&self.stored).copied().collect()
    }

    /// Returns the changes since the last call.
    pub fn changed(&mut self, objects: &ObjectIndex) -> Option<SocketChanges> {
        if !self.stored.is_empty() && objects.is_synced("nodes") && objects.is_synced(endpoints::RESOURCE) {
            let stored = std::mem::take(&mut self.stored);
            self.changes.get_or_insert_default().removed.extend(stored);
        }
        self.changes.take()
    }
}

fn of_node(key: &Key, node: &Object, bounds: &Bounds) -> BTreeSet<Listener> {
    let addresses = bounds
        .nodes
        .get(&*key.name)
        .into_iter()
        .flat_map(|known| &known.addresses);
    let status = node.field_value("status");
    let ports = NodeStatus::new(&status).daemon_endpoints().ports().iter();
    let ports = ports.filter(|port| port.has(ListeningPort::PORT));

    let at = |address| {
        ports
            .clone()
            .filter_map(move |port| listener(address, port.port(), port.protocol()))
    };
    addresses.flat_map(|address| at((*address).into())).collect()
}

fn of_servers(_: &Key, slice: &Object, _: &Bounds) -> BTreeSet<Listener> {
    if slice
        .metadata
        .labels
        .get(OF_SERVERS.0)
        .is_none_or(|by| by != OF_SERVERS.1)
    {
        return BTreeSet::new();
    }

    let endpoints = slice.field_value(EndpointSlice::ENDPOINTS.name);
    let endpoints = EndpointSlice::ENDPOINTS.read(&endpoints).iter();
    let addresses = endpoints.filter_map(|endpoint| endpoint.addresses().first()?.parse().ok());

    let ports = slice.field_value(EndpointSlice::PORTS.name);
    let ports = EndpointSlice::PORTS.read(&ports).iter();
    let ports = ports.filter(|port| port.has(EndpointPort::PROTOCOL));

    let at = |address| {
        ports
            .clone()
            .filter_map(move |port| listener(address, port.port()?, port.protocol()))
    };
    addresses.flat_map(at).collect()
}

/// Returns None unless it is a port of TCP or UDP.
fn listener(address: IpAddr, port: i64, protocol: &str) -> Option<Listener> {
    let port = u16::try_from(port).ok()?;
    let protocol = [Protocol::Tcp, Protocol::Udp]
        .into_iter()
        .find(|known| word(*known) == protocol)?;
    Some((SocketAddr::new(address, port), protocol))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::{dual_stack::DualStackRange, ranges};
    use sampan_client::WatchEvent;
    use sampan_node_plugins::ClusterBounds;
    use serde_json::json;

    #[test]
    fn ports_follow_other_nodes_and_the_servers_slices() {
        let mut bounds = ClusterBounds::new("here", DualStackRange::of_v4(ranges::SERVICES));
        let mut ports = MachinePorts::resuming([("192.0.2.9:1".parse().unwrap(), Protocol::Tcp)].into());
        let mut objects = ObjectIndex::default();
        let mut all = Vec::<Listener>::new();
        let mut apply = |key: Key, object: Option<Object>| {
            let change = ObjectChange {
                key,
                object: object.map(Box::new),
            };
            bounds.update(&change);
            ports.update(&change, bounds.bounds());
            let changes = ports.changed(&objects)?;
            all.extend(changes.added);
            for removed in changes.removed {
                all.remove(all.iter().position(|one| *one == removed).unwrap());
            }
            all.sort_unstable();
            assert_eq!(all, Vec::from_iter(ports.all()));
            Some(Vec::from_iter(all.iter().map(|(at, by)| format!("{at}/{}", word(*by)))).join(" "))
        };
        let listed = json!([{"port": 10250, "protocol": "TCP"}, {"port": 7444, "protocol": "UDP"}]);
        let addresses = ["192.0.2.2", "10.96.0.1", "127.0.0.1", "name"].map(|address| json!({"address": address}));
        let node = Object::default().with_field(
            "status",
            &json!({"addresses": addresses, "daemonEndpoints": {"ports": listed}}),
        );
        let there = || Key::new("nodes", "", "there");
        assert_eq!(
            apply(Key::new("nodes", "", "here"), Some(node.clone())).unwrap(),
            "192.0.2.9:1/TCP"
        );
        assert_eq!(
            apply(there(), Some(node.clone())).unwrap(),
            "192.0.2.2:7444/UDP 192.0.2.2:10250/TCP 192.0.2.9:1/TCP"
        );
        assert_eq!(apply(there(), Some(node)), None);
        assert_eq!(apply(there(), None).unwrap(), "192.0.2.9:1/TCP");

        let mut slice = Object::default()
            .with_field("endpoints", &json!([{"addresses": ["192.0.2.1"]}]))
            .with_field("ports", &json!([{"port": 6443, "protocol": "TCP"}]));
        let within = |namespace| Key::new(endpoints::RESOURCE, namespace, "kubernetes");
        assert_eq!(apply(within("default"), Some(slice.clone())), None);
        slice.metadata.labels.insert(OF_SERVERS.0.into(), OF_SERVERS.1.into());
        assert_eq!(apply(within("team"), Some(slice.clone())), None);
        assert_eq!(
            apply(within("default"), Some(slice)).unwrap(),
            "192.0.2.1:6443/TCP 192.0.2.9:1/TCP"
        );

        for resource in ["nodes", endpoints::RESOURCE] {
            objects.take(resource, WatchEvent::Synced(Default::default()));
        }
        assert_eq!(
            ports.changed(&objects).unwrap().removed.len(),
            1,
            "the stored port is gone"
        );
        assert_eq!(ports.all().len(), 1);
    }
}
