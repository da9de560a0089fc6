//! The host's firewall on a path. The node knows the chains that drop by default and its own rules in them. It does not
//! evaluate the administrator's rules.
use super::{Packet, TraceContext, TraceStep, Verdict, format_destination, step};
use crate::firewall::Firewall;
use sampan_node_plugins::network::Protocol;

impl TraceContext<'_> {
    fn firewalls_of(&self, packet: Packet, is_input: bool) -> impl Iterator<Item = &Firewall> {
        let family = if packet.destination.is_ipv4() { "ip" } else { "ip6" };
        let all = self.firewalls.iter();
        all.filter(move |firewall| firewall.is_input == is_input && [family, "inet"].contains(&firewall.family))
    }

    /// Returns the last known step of a packet for this node, if no rule of the node admits it. Only packets that this
    /// node has translated for a Service have a `way`.
    pub(super) fn firewall_of_input(&self, packet: Packet, way: Option<u32>) -> Option<TraceStep> {
        let is_dns = packet.port == 53 && packet.protocol != Protocol::Sctp;
        let has_rule = self.pod_at(packet.source).is_some() && (way.is_some() || is_dns);
        let mut firewalls = self.firewalls_of(packet, true);
        let closed = firewalls.find(|firewall| firewall.remedy.is_some() || !has_rule);
        Some(undecided(closed.filter(|_| !self.is_here(packet.source))?, packet, way))
    }

    /// Returns a step for a forwarded packet, if a firewall lacks the node's rules.
    pub(super) fn firewall_of_forwarding(&self, packet: Packet, way: Option<u32>) -> Option<TraceStep> {
        let is_forwarded = !self.is_here(packet.source) && !self.is_here(packet.destination);
        let closed = self
            .firewalls_of(packet, false)
            .find(|firewall| firewall.remedy.is_some());
        Some(undecided(closed.filter(|_| is_forwarded)?, packet, way))
    }
}

fn undecided(firewall: &Firewall, packet: Packet, way: Option<u32>) -> TraceStep {
    let chain = &firewall.chain;
    let to = format_destination(packet);
    let text = format!("{chain} drops packets by default: this one reaches {to} only if a rule of yours admits it");
    step("firewall", text, Verdict::GoesOn, way)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LocalPod, trace::PacketLocation};
    use sampan_node_plugins::{
        ObjectIndex,
        network::{Backend, Datapath, Destination, Entry, Fallback, Frontend, FrontendKey, Pool, Scope},
    };
    use std::{
        collections::BTreeMap,
        net::{IpAddr, Ipv4Addr},
    };

    const POD: Ipv4Addr = Ipv4Addr::new(10, 42, 0, 2);
    const NODE: [u8; 4] = [10, 42, 0, 1];
    const SERVICE: [u8; 4] = [10, 96, 0, 1];

    /// A Service whose endpoint is on the node.
    fn datapath() -> Datapath {
        let backend = Backend {
            address: IpAddr::from(NODE).into(),
            port: 6443,
            weight: 1,
            local: true,
            terminating: false,
        };
        Datapath::with([Entry::Frontend(Frontend {
            key: FrontendKey {
                destination: Destination::Address(IpAddr::from(SERVICE).into()),
                port: 443,
                protocol: Protocol::Tcp,
            },
            scope: Scope::Cluster,
            service: "default/kubernetes:https".to_owned(),
            affinity_seconds: 0,
            sources: Vec::new(),
            inside: Pool {
                backends: vec![backend],
                otherwise: Fallback::Reject,
            },
            outside: None,
        })])
    }

    /// Returns the kinds of the steps of a pod's packet.
    fn path(firewall: &Firewall, to: [u8; 4], port: u16) -> Vec<&'static str> {
        let pod = LocalPod {
            uid: "a".into(),
            namespace: "default".into(),
            name: "a".into(),
            interface: "sp-a".into(),
            addresses: POD.into(),
            host_ports: Vec::new(),
        };
        let here = TraceContext {
            datapath: &datapath(),
            objects: &ObjectIndex::default(),
            pods: vec![&pod],
            peers: Vec::new(),
            me: "n1",
            gateways: vec![NODE.into()],
            is_reserved: &|_| false,
            firewalls: std::slice::from_ref(firewall),
            nodes: &BTreeMap::new(),
            own: Vec::new(),
            cluster: Vec::new(),
            services: Vec::new(),
        };
        let packet = Packet {
            source: POD.into(),
            destination: to.into(),
            port,
            protocol: Protocol::Tcp,
        };
        let steps = here.trace(packet, &PacketLocation::Pod);
        steps.iter().map(|step| step.what).collect()
    }

    #[test]
    fn a_packet_arrives_only_where_the_node_has_a_rule_for_it() {
        let mut firewall = Firewall {
            chain: "INPUT".into(),
            family: "ip",
            is_input: true,
            remedy: None,
            opening: None,
        };
        assert_eq!(path(&firewall, SERVICE, 443), ["service", "node"]);
        assert_eq!(path(&firewall, NODE, 53), ["node"]);
        assert_eq!(path(&firewall, NODE, 6443), ["firewall"]);
        firewall.remedy = Some("a command".into());
        assert_eq!(path(&firewall, SERVICE, 443), ["service", "firewall"]);
        assert_eq!(path(&firewall, [192, 0, 2, 9], 80), ["route"]);
        firewall.is_input = false;
        assert_eq!(path(&firewall, SERVICE, 443), ["service", "node"]);
        assert_eq!(path(&firewall, [192, 0, 2, 9], 80), ["firewall", "route"]);
        firewall.family = "ip6";
        assert_eq!(path(&firewall, [192, 0, 2, 9], 80), ["route"]);
    }
}
