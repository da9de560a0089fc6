//! Determines the path of a packet on this node: the rules, Services, routes and peers that it would meet, in the order
//! of the datapath, and where it would stop. This is computed from the wanted state; `sockets` then checks the last step.
mod firewall;
mod overlay;
mod policies;
mod sockets;

pub use sockets::Arrival;

use crate::{firewall::Firewall, local_pod::LocalPod};
use overlay::toward;
use policies::Direction;
use sampan_node_plugins::{
    ObjectIndex,
    network::{
        Address, Backend, Datapath, Destination, Entry, EntryKey, Fallback, Frontend, FrontendKey, NodeBounds, Pool,
        Protocol, Range,
    },
};
use sampan_overlay::PeerStatus;
use std::{collections::BTreeMap, net::IpAddr};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packet {
    pub source: IpAddr,
    pub destination: IpAddr,
    /// Port of the destination.
    pub port: u16,
    pub protocol: Protocol,
}

/// Position of a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PacketLocation {
    /// A pod of this node has just sent it.
    Pod,
    /// This node itself has just sent it, or a pod that uses the host's network.
    Host,
    /// It comes from another node, whose name may be unknown.
    Peer(Option<String>),
}

/// Result of a step for the packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    GoesOn,
    /// The packet has reached its destination.
    Arrives,
    /// The packet leaves the cluster.
    Leaves,
    Stops,
}

/// A step of the path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceStep {
    /// The kind of the step: `service`, `egress`, `ingress`, `firewall`, `route`, `peer`, `pod` or `node`.
    pub what: &'static str,
    pub text: String,
    pub verdict: Verdict,
    /// The number of the branch, if the path has several, such as one for each backend. None before the first branch.
    pub way: Option<u32>,
    /// The next node, and the packet when it arrives there.
    pub next: Option<(String, Packet)>,
    /// Where the packet arrives, for [`TraceStep::check_sockets`].
    pub arrival: Option<Arrival>,
}

impl TraceStep {
    /// Creates a step after which the packet continues on this node.
    pub fn on(what: &'static str, text: String) -> Self {
        step(what, text, Verdict::GoesOn, None)
    }

    /// Creates the last step of a packet for a pod, or else for this node.
    fn arrives(pod: Option<&LocalPod>, packet: Packet, text: String, way: Option<u32>) -> Self {
        let what = if pod.is_some() { "pod" } else { "node" };
        let pod = pod.map(|pod| pod.uid.clone());
        TraceStep {
            arrival: Some(Arrival { pod, packet }),
            ..step(what, text, Verdict::Arrives, way)
        }
    }
}

/// The state of this node that determines paths.
pub struct TraceContext<'a> {
    pub datapath: &'a Datapath,
    pub objects: &'a ObjectIndex,
    pub pods: Vec<&'a LocalPod>,
    pub peers: Vec<PeerStatus>,
    /// This node's name, and its addresses towards its pods.
    pub me: &'a str,
    pub gateways: Vec<IpAddr>,
    /// Returns whether connections to an address and port are never redirected.
    pub is_reserved: &'a dyn Fn(&FrontendKey) -> bool,
    /// The host's firewalls that drop packets by default.
    pub firewalls: &'a [Firewall],
    /// The addresses of all nodes, including this one.
    pub nodes: &'a BTreeMap<String, NodeBounds>,
    /// The ranges of this node's pods, those of all pods, and those of Services.
    pub own: Vec<Range>,
    pub cluster: Vec<Range>,
    pub services: Vec<Range>,
}

impl TraceContext<'_> {
    /// Returns the path of a packet from here on.
    pub fn trace(&self, packet: Packet, at: &PacketLocation) -> Vec<TraceStep> {
        let mut steps = Vec::new();
        if let PacketLocation::Peer(from) = at {
            self.receive_from_peer(packet, from.as_deref(), &mut steps);
            return steps;
        }

        if packet.destination.is_loopback() {
            let pod = self.pod_at(packet.source);
            let whose = if pod.is_some() { "the pod" } else { "this node" };
            let text = format!("{} is the loopback of {whose}", packet.destination);
            steps.push(TraceStep::arrives(pod, packet, text, None));
            return steps;
        }

        let address = Address::from(packet.destination);
        match self.frontend(packet) {
            Some(frontend) => self.by_service(packet, frontend, &mut steps),
            None if self.services.iter().any(|range| range.contains(address)) => {
                let text = format!(
                    "no Service has {}{}",
                    format_destination(packet),
                    self.others_at(packet)
                );
                steps.push(step("service", text, Verdict::Stops, None));
            }
            None => self.leave(packet, None, &mut steps),
        }

        steps
    }

    fn frontend(&self, packet: Packet) -> Option<&Frontend> {
        let key = |destination| FrontendKey::new(destination, packet.port, packet.protocol);
        let of = |destination| match self.datapath.get(&EntryKey::Frontend(key(destination))) {
            Some(Entry::Frontend(frontend)) => Some(frontend),
            _ => None,
        };
        let address = Address::from(packet.destination);
        if (self.is_reserved)(&key(Destination::Address(address))) {
            return None;
        }
        let at_node = || {
            self.is_here(packet.destination)
                .then(|| Destination::Node(address.family()))
        };
        of(Destination::Address(address)).or_else(|| of(at_node()?))
    }

    /// Describes the other ports of a Service's address.
    fn others_at(&self, packet: Packet) -> String {
        let at = Destination::Address(packet.destination.into());
        let there = self.datapath.entries().filter_map(|entry| match entry {
            Entry::Frontend(frontend) if frontend.key.destination == at => Some(frontend),
            _ => None,
        });
        let there: Vec<String> = there.map(|one| format!("{} ({})", one.key, named(one))).collect();
        if there.is_empty() {
            String::new()
        } else {
            format!(": there is {}", there.join(", "))
        }
    }

    fn by_service(&self, packet: Packet, frontend: &Frontend, steps: &mut Vec<TraceStep>) {
        let is_source = |range: &Range| range.contains(packet.source.into());
        if !frontend.sources.is_empty() && !frontend.sources.iter().any(is_source) {
            let text = format!(
                "the source ranges of {} do not include {}",
                named(frontend),
                packet.source
            );
            return steps.push(step("service", text, Verdict::Stops, None));
        }

        let Pool { backends, otherwise } = &frontend.inside;
        let taking: Vec<&Backend> = backends.iter().filter(|backend| backend.weight > 0).collect();
        if taking.is_empty() {
            let what = match otherwise {
                Fallback::Reject => "the connection is refused",
                Fallback::Drop => "the packet is dropped, since none is on this node",
            };
            let text = format!("{} has no endpoint: {what}", named(frontend));
            return steps.push(step("service", text, Verdict::Stops, None));
        }
        let stays = match frontend.affinity_seconds {
            0 => String::new(),
            seconds => format!(", with a session affinity of {seconds} s"),
        };
        let text = format!(
            "{} is {}: one of {} endpoints{stays}",
            format_destination(packet),
            named(frontend),
            taking.len()
        );
        steps.push(step("service", text, Verdict::GoesOn, None));
        for (number, backend) in (1..).zip(taking) {
            let packet = Packet {
                destination: backend.address.into(),
                port: backend.port,
                ..packet
            };
            self.leave(packet, Some(number), steps);
        }
    }

    /// Follows a packet that a pod of this node or the node itself has sent.
    fn leave(&self, packet: Packet, way: Option<u32>, steps: &mut Vec<TraceStep>) {
        if let Some(pod) = self.pod_at(packet.source)
            && packet.source != packet.destination
            && !self.passes(pod, Direction::Egress, packet, way, steps)
        {
            return;
        }

        steps.extend(self.firewall_of_forwarding(packet, way));
        if self.ends_here(packet.destination) {
            return self.arrive(packet, way, steps);
        }

        let to = packet.destination;
        let Some(route) = self.route(to) else {
            let (text, verdict) = match (
                self.cluster.iter().any(|range| range.contains(to.into())),
                self.node_at(to),
            ) {
                (true, _) => (format!("no node has {to}"), Verdict::Stops),
                (false, Some(node)) => (
                    format!("{to} is node {node}: sent with this node's address as its source"),
                    Verdict::Leaves,
                ),
                (false, None) => (
                    format!("{to} is outside the cluster: sent with this node's address as its source"),
                    Verdict::Leaves,
                ),
            };
            return steps.push(step("route", text, verdict, way));
        };

        steps.push(step("route", toward(packet, route), Verdict::GoesOn, way));
        steps.push(self.peer(&route.via, packet, way));
    }

    fn node_at(&self, address: IpAddr) -> Option<&str> {
        let has = |known: &NodeBounds| known.addresses.contains(&address.into());
        let mut having = self.nodes.iter().filter(|(_, known)| has(known));
        having.next().map(|(name, _)| &**name)
    }

    /// Returns whether an address is this node's own.
    fn is_here(&self, address: IpAddr) -> bool {
        self.gateways.contains(&address) || self.node_at(address) == Some(self.me)
    }

    fn ends_here(&self, address: IpAddr) -> bool {
        self.is_here(address) || self.own.iter().any(|range| range.contains(address.into()))
    }

    /// Follows a packet to a pod of this node, or to the node itself.
    fn arrive(&self, packet: Packet, way: Option<u32>, steps: &mut Vec<TraceStep>) {
        if self.is_here(packet.destination) {
            let text = format!("{} is on this node", format_destination(packet));
            let arrival = TraceStep::arrives(None, packet, text, way);
            return steps.push(self.firewall_of_input(packet, way).unwrap_or(arrival));
        }
        let Some(pod) = self.pod_at(packet.destination) else {
            let text = format!("no pod of this node has {}", packet.destination);
            return steps.push(step("pod", text, Verdict::Stops, way));
        };
        // Always allowed: packets from the node itself, and packets from a pod to itself through a Service.
        let always = self.is_here(packet.source) || packet.source == packet.destination;
        if !always && !self.passes(pod, Direction::Ingress, packet, way, steps) {
            return;
        }
        let text = format!(
            "{}/{} at {}, interface {}",
            pod.namespace,
            pod.name,
            format_destination(packet),
            pod.interface
        );
        steps.push(TraceStep::arrives(Some(pod), packet, text, way));
    }

    fn pod_at(&self, address: IpAddr) -> Option<&LocalPod> {
        self.pods
            .iter()
            .find(|pod| pod.addresses.iter().any(|own| own == address))
            .copied()
    }
}

fn step(what: &'static str, text: String, verdict: Verdict, way: Option<u32>) -> TraceStep {
    TraceStep {
        what,
        text,
        verdict,
        way,
        next: None,
        arrival: None,
    }
}

/// Returns the Service's port that a frontend belongs to. An unnamed port is shown by its number.
fn named(frontend: &Frontend) -> String {
    if frontend.service.ends_with(':') {
        format!("{}{}", frontend.service, frontend.key.port)
    } else {
        frontend.service.clone()
    }
}

fn format_destination(packet: Packet) -> String {
    let destination = Destination::Address(packet.destination.into());
    FrontendKey::new(destination, packet.port, packet.protocol).to_string()
}

#[cfg(test)]
mod tests;
