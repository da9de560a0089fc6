//! The overlay's steps of a path: the peer that a packet is sent to, or was received from, and forwarding.
use super::{Packet, TraceContext, TraceStep, Verdict, step};
use sampan_node_plugins::network::{Address, Entry, Route};
use std::net::IpAddr;

impl TraceContext<'_> {
    pub(super) fn peer(&self, name: &str, packet: Packet, way: Option<u32>) -> TraceStep {
        let peer = self.peers.iter().find(|peer| peer.name == name);
        match peer.map(|peer| (peer.address, peer.connected)) {
            // The overlay does not list idle peers.
            None if !self.peers.is_empty() && self.routes().count() > sampan_overlay::FULL_MESH_PEERS => TraceStep {
                next: Some((name.to_owned(), packet)),
                ..step(
                    "peer",
                    format!("{name} is idle: the first packet connects to it"),
                    Verdict::GoesOn,
                    way,
                )
            },
            None => step(
                "peer",
                format!("{name} is not a peer of this node"),
                Verdict::Stops,
                way,
            ),
            Some((address, None)) => {
                let text = format!("{name} is not connected: connecting to {address}");
                step("peer", text, Verdict::Stops, way)
            }
            Some((_, Some(connected))) => {
                let rtt = connected.rtt.as_secs_f64() * 1000.0;
                let text = format!("{name} at {}, round trip {rtt:.2} ms", connected.address);
                TraceStep {
                    next: Some((name.to_owned(), packet)),
                    ..step("peer", text, Verdict::GoesOn, way)
                }
            }
        }
    }

    /// Follows a packet from a peer, like the overlay: it is dropped if the peer may not send from its source address,
    /// and forwarded by this node's routes if its destination is not on this node.
    pub(super) fn receive_from_peer(&self, packet: Packet, from: Option<&str>, steps: &mut Vec<TraceStep>) {
        let source = Address::from(packet.source);
        let may_send = |from: &str| {
            self.routes()
                .any(|route| route.via == from && route.range.contains(source))
        };

        let mut stops = |text| steps.push(step("route", text, Verdict::Stops, None));
        if let Some(from) = from.filter(|from| !may_send(from)) {
            let text = match self.route(packet.source) {
                Some(back) => format!(
                    "the route to {} leads through {}: dropped, since it comes from {from}",
                    packet.source, back.via
                ),
                None => format!(
                    "there is no route to {}: dropped, since it comes from {from}",
                    packet.source
                ),
            };
            return stops(text);
        }

        if self.ends_here(packet.destination) {
            steps.extend(self.firewall_of_forwarding(packet, None));
            return self.arrive(packet, None, steps);
        }

        match self.route(packet.destination) {
            None => stops(format!("no node has {}", packet.destination)),
            Some(route) if Some(&*route.via) == from => {
                let to = packet.destination;
                let via = &route.via;
                stops(format!("the route to {to} leads back to {via}: dropped"));
            }
            Some(route) => {
                let text = format!("forwarded: {}", toward(packet, route));
                steps.push(step("route", text, Verdict::GoesOn, None));
                steps.push(self.peer(&route.via, packet, None));
            }
        }
    }

    fn routes(&self) -> impl Iterator<Item = &Route> {
        self.datapath.entries().filter_map(|entry| match entry {
            Entry::Route(route) => Some(route),
            _ => None,
        })
    }

    pub(super) fn route(&self, to: IpAddr) -> Option<&Route> {
        let there = self.routes().filter(|route| route.range.contains(to.into()));
        there.max_by_key(|route| route.range.prefix)
    }
}

pub(super) fn toward(packet: Packet, route: &Route) -> String {
    let through = if route.via == route.peer {
        String::new()
    } else {
        format!(" through {}", route.via)
    };
    let (to, Route { peer, range, .. }) = (packet.destination, route);
    format!("{to} is on node {peer}{through} ({range})")
}
