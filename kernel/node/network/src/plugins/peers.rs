//! The overlay's peers: the nodes that routes lead through, at the ports in their Node objects.
use ipnet::IpNet;
use sampan_api::{
    Object, ranges,
    views::{DaemonEndpoint, NodeStatus},
};
use sampan_node_plugins::{
    ObjectChange,
    network::{Datapath, Entry, Op, Range, Table},
    tables::TableEntry,
};
use sampan_overlay::Peer;
use std::{collections::BTreeMap, net::SocketAddr};

/// The peers, updated from nodes and routes.
#[derive(Clone, Default)]
pub struct Peers {
    /// By node.
    ports: BTreeMap<String, u16>,
    stale: bool,
}

impl Peers {
    /// Creates the peers with stored ports.
    pub fn resuming(ports: BTreeMap<String, u16>) -> Self {
        Peers { ports, stale: true }
    }

    pub fn ports(&self) -> &BTreeMap<String, u16> {
        &self.ports
    }

    /// Applies a change of an object of any resource.
    pub fn update(&mut self, change: &ObjectChange) {
        if &*change.key.resource != "nodes" {
            return;
        }
        let name = change.key.name.to_string();
        let before = match change.object.as_deref().map(port) {
            Some(port) => self.ports.insert(name.clone(), port),
            None => self.ports.remove(&name),
        };
        self.stale |= before.as_ref() != self.ports.get(&name);
    }

    /// Returns all peers, if these operations may have changed them.
    pub fn changed<'a>(&mut self, datapaths: impl Iterator<Item = &'a Datapath>, ops: &[Op]) -> Option<Vec<Peer>> {
        let is_route = |op: &Op| Entry::key_of(op).table() == Table::Routes;
        if !self.stale && !ops.iter().any(is_route) {
            return None;
        }
        self.stale = false;
        Some(self.of(datapaths).into_values().collect())
    }

    /// Returns the peers that the routes in some datapaths need, by name.
    pub fn of<'a>(&self, datapaths: impl Iterator<Item = &'a Datapath>) -> BTreeMap<String, Peer> {
        let mut peers: BTreeMap<String, Peer> = BTreeMap::new();
        for entry in datapaths.flat_map(Datapath::entries) {
            let Entry::Route(route) = entry else { continue };
            let Some(range) = cidr(route.range) else { continue };
            let port = self.ports.get(&route.via).copied().unwrap_or(ranges::OVERLAY_PORT);
            let peer = peers.entry(route.via.clone()).or_insert_with(|| Peer {
                name: route.via.clone(),
                address: SocketAddr::new(route.underlay.into(), port),
                ranges: Vec::new(),
            });
            peer.ranges.push(range);
        }
        peers
    }
}

fn cidr(range: Range) -> Option<IpNet> {
    let range = IpNet::new(range.address.into(), range.prefix).ok()?;
    (range.trunc() == range).then_some(range)
}

fn port(node: &Object) -> u16 {
    let status = node.field_value("status");
    let endpoint = NodeStatus::new(&status).daemon_endpoints().overlay_endpoint();
    let port = u16::try_from(endpoint.port())
        .ok()
        .filter(|_| endpoint.has(DaemonEndpoint::PORT));
    port.unwrap_or(ranges::OVERLAY_PORT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::Key;
    use sampan_node_plugins::network::Route;
    use serde_json::json;
    use std::net::IpAddr;

    fn route(range: &str, via: &str, underlay: &str) -> Entry {
        Entry::Route(Route {
            range: Range::parse(range).unwrap(),
            peer: "x".into(),
            via: via.into(),
            underlay: underlay.parse::<IpAddr>().unwrap().into(),
        })
    }

    fn node(name: &str, port: Option<u16>) -> ObjectChange {
        let object = |port| {
            let status = json!({"daemonEndpoints": {"overlayEndpoint": {"Port": port}}});
            Box::new(Object::default().with_field("status", &status))
        };
        ObjectChange {
            key: Key::new("nodes", "", name),
            object: port.map(object),
        }
    }

    #[test]
    fn peers_are_those_that_routes_go_by() {
        let mut peers = Peers::default();
        let datapath = Datapath::with([
            route("10.42.1.0/24", "hub", "192.0.2.1"),
            route("10.42.2.0/24", "hub", "192.0.2.1"),
            route("10.42.3.0/24", "b", "192.0.2.3"),
        ]);
        let ops = [Op::Set(route("10.42.1.0/24", "hub", "192.0.2.1"))];
        let changed_peers = |peers: &mut Peers, ops: &[Op]| {
            let text = |peer: Peer| format!("{} {} {}", peer.name, peer.address, peer.ranges.len());
            let changed = peers.changed([&datapath].into_iter(), ops);
            changed.map(|peers| peers.into_iter().map(text).collect::<Vec<_>>().join(", "))
        };
        assert_eq!(changed_peers(&mut peers, &[]), None);
        assert_eq!(
            changed_peers(&mut peers, &ops).unwrap(),
            "b 192.0.2.3:7444 1, hub 192.0.2.1:7444 2"
        );
        peers.update(&node("hub", Some(9000)));
        assert_eq!(
            changed_peers(&mut peers, &[]).unwrap(),
            "b 192.0.2.3:7444 1, hub 192.0.2.1:9000 2"
        );
        peers.update(&node("hub", Some(9000)));
        assert_eq!(changed_peers(&mut peers, &[]), None);
        peers.update(&node("hub", None));
        assert_eq!(
            changed_peers(&mut peers, &[]).unwrap(),
            "b 192.0.2.3:7444 1, hub 192.0.2.1:7444 2"
        );
    }
}
