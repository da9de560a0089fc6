//! The overlay's peers: the nodes that routes lead through, at the ports in their Node objects.
use super::remote_sockets::SocketChanges;
use ipnet::IpNet;
use sampan_api::{
    Object, ranges,
    views::{DaemonEndpoint, NodeStatus},
};
use sampan_node_plugins::{
    ObjectChange,
    network::{Datapath, Entry, EntryKey, Op, Protocol, Range, Route},
    tables::TableEntry,
};
use sampan_overlay::Peer;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

/// The peers, updated from nodes and routes.
#[derive(Clone, Default)]
pub struct Peers {
    /// By node.
    ports: BTreeMap<String, u16>,
    /// The nodes whose ports have changed since the last result.
    touched: BTreeSet<String>,
    /// The ports are those of the previous agent, whose peers may be outdated.
    is_resuming: bool,
    /// The routes of the last result; None before the first.
    routes: Option<Routes>,
    /// The addresses of the peers in all results so far.
    addresses: BTreeMap<String, SocketAddr>,
}

#[derive(Default)]
pub struct PeerChanges {
    /// By name. None: it is no peer.
    pub peers: Vec<(String, Option<Peer>)>,
    /// True if there are no other peers, whichever an earlier agent had.
    pub is_whole: bool,
    pub sockets: SocketChanges,
}

/// Routes, by their range and by the node that they lead through.
#[derive(Clone, Default)]
struct Routes {
    via: BTreeMap<Range, String>,
    /// The underlay's addresses. No range is None, which precedes all others.
    by_node: BTreeMap<(String, Option<Range>), IpAddr>,
}

impl Routes {
    fn of<'a>(datapaths: impl Iterator<Item = &'a Datapath>) -> Self {
        let mut routes = Routes::default();
        for entry in datapaths.flat_map(Datapath::entries) {
            if let Entry::Route(route) = entry {
                routes.remove(route.range);
                routes.insert(route);
            }
        }
        routes
    }

    fn insert(&mut self, route: &Route) {
        self.via.insert(route.range, route.via.clone());
        self.by_node
            .insert((route.via.clone(), Some(route.range)), route.underlay.into());
    }

    /// Returns the node that the route has led through.
    fn remove(&mut self, range: Range) -> Option<String> {
        let via = self.via.remove(&range)?;
        self.by_node.remove(&(via.clone(), Some(range)));
        Some(via)
    }

    /// Returns None if no route leads through the node.
    fn peer(&self, name: &str, ports: &BTreeMap<String, u16>) -> Option<Peer> {
        let from = self.by_node.range((name.to_owned(), None)..);
        let own = from.take_while(|((via, _), _)| via == name);
        let mut own = own
            .filter_map(|((_, range), underlay)| Some((cidr((*range)?)?, *underlay)))
            .peekable();

        let port = ports.get(name).copied().unwrap_or(ranges::OVERLAY_PORT);
        Some(Peer {
            name: name.to_owned(),
            address: SocketAddr::new(own.peek()?.1, port),
            ranges: own.map(|(range, _)| range).collect(),
        })
    }
}

impl Peers {
    /// Creates the peers with stored ports.
    pub fn resuming(ports: BTreeMap<String, u16>) -> Self {
        Peers {
            ports,
            is_resuming: true,
            ..Peers::default()
        }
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
        if before.as_ref() != self.ports.get(&name) {
            self.touched.insert(name);
        }
    }

    /// Returns the peers that may have changed, and all in the first result. After that one, `ops` must be all operations that
    /// have led to these datapaths.
    pub fn changed(&mut self, datapaths: &[&Datapath], ops: &[Op]) -> Option<PeerChanges> {
        let ranges = ops.iter().filter_map(|op| match Entry::key_of(op) {
            EntryKey::Route(range) => Some(range),
            _ => None,
        });
        let ranges = BTreeSet::from_iter(ranges);
        if !std::mem::take(&mut self.is_resuming) && self.touched.is_empty() && ranges.is_empty() {
            return None;
        }

        let is_whole = self.routes.is_none();
        let routes = self.routes.get_or_insert_with(|| Routes::of(datapaths.iter().copied()));
        if is_whole {
            self.touched.extend(routes.via.values().cloned());
        }
        for range in ranges {
            self.touched.extend(routes.remove(range));
            let key = EntryKey::Route(range);
            if let Some(Entry::Route(route)) = datapaths.iter().rev().find_map(|datapath| datapath.get(&key)) {
                routes.insert(route);
                self.touched.insert(route.via.clone());
            }
        }

        let mut changes = PeerChanges {
            is_whole,
            ..PeerChanges::default()
        };
        for name in std::mem::take(&mut self.touched) {
            let peer = routes.peer(&name, &self.ports);
            let address = peer.as_ref().map(|peer| peer.address);
            let before = match address {
                Some(address) => self.addresses.insert(name.clone(), address),
                None => self.addresses.remove(&name),
            };
            changes.sockets.added.extend(address.map(|at| (at, Protocol::Udp)));
            changes.sockets.removed.extend(before.map(|at| (at, Protocol::Udp)));
            changes.peers.push((name, peer));
        }
        Some(changes)
    }

    /// Returns the peers that the routes in some datapaths need, by name.
    pub fn of<'a>(&self, datapaths: impl Iterator<Item = &'a Datapath>) -> BTreeMap<String, Peer> {
        let routes = Routes::of(datapaths);
        let names = BTreeSet::from_iter(routes.via.values());
        let peers = names.into_iter().filter_map(|name| routes.peer(name, &self.ports));
        peers.map(|peer| (peer.name.clone(), peer)).collect()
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
    use serde_json::json;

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
    fn peers_are_those_that_routes_go_by_and_a_change_names_only_its_own() {
        let mut peers = Peers::default();
        let mut routes = vec![
            route("10.42.1.0/24", "hub", "192.0.2.1"),
            route("10.42.2.0/24", "hub", "192.0.2.1"),
            route("10.42.3.0/24", "b", "192.0.2.3"),
            route("10.42.4.0/24", "c", "192.0.2.4"),
        ];
        let mut sockets = Vec::new();
        let mut changed = |peers: &mut Peers, routes: &[Entry], set: &[Entry]| {
            let datapath = Datapath::with(routes.iter().cloned());
            let ops = Vec::from_iter(set.iter().cloned().map(Op::Set));
            let changes = peers.changed(&[&datapath], &ops)?;

            sockets.extend(changes.sockets.added.iter().map(|(at, _)| *at));
            for (removed, _) in changes.sockets.removed {
                sockets.remove(sockets.iter().position(|at: &SocketAddr| *at == removed).unwrap());
            }
            sockets.sort_unstable();
            let all = peers.of([&datapath].into_iter()).into_values();
            let all = BTreeSet::from_iter(all.map(|peer| peer.address));
            assert_eq!(sockets, Vec::from_iter(all));

            let text = |(name, peer): (String, Option<Peer>)| match peer {
                Some(peer) => format!("{name} {} {}", peer.address, peer.ranges.len()),
                None => format!("no {name}"),
            };
            let whole = changes.is_whole.then(|| "only".to_owned());
            Some(Vec::from_iter(whole.into_iter().chain(changes.peers.into_iter().map(text))).join(", "))
        };

        assert_eq!(changed(&mut peers, &routes, &[]), None);
        assert_eq!(
            changed(&mut peers, &routes, &routes[..1]).unwrap(),
            "only, b 192.0.2.3:7444 1, c 192.0.2.4:7444 1, hub 192.0.2.1:7444 2"
        );
        peers.update(&node("hub", Some(9000)));
        assert_eq!(changed(&mut peers, &routes, &[]).unwrap(), "hub 192.0.2.1:9000 2");
        peers.update(&node("hub", Some(9000)));
        assert_eq!(changed(&mut peers, &routes, &[]), None);
        peers.update(&node("hub", None));
        assert_eq!(changed(&mut peers, &routes, &[]).unwrap(), "hub 192.0.2.1:7444 2");

        routes[2] = route("10.42.3.0/24", "hub", "192.0.2.1");
        assert_eq!(
            changed(&mut peers, &routes, &routes[2..3]).unwrap(),
            "no b, hub 192.0.2.1:7444 3"
        );
    }
}
