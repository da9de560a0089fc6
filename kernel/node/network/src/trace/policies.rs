//! Checks packets against the rules of pods, and finds the NetworkPolicies behind a refusal. The datapath's rules do
//! not name their policy. But if a packet is refused, no policy that isolates the pod allows it, so all of these are
//! named.
use super::{Packet, TraceContext, TraceStep, Verdict, step};
use crate::{local_pod::LocalPod, objects::NETWORK_POLICIES};
use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicySpec};
use sampan_api::{Key, LabelSelector};
use sampan_node_plugins::{
    ObjectIndex,
    network::{Address, Entry, EntryKey, PodKey, PodRules, Rule},
};
use std::net::IpAddr;

/// Maximum number of policies named in a refusal.
const MAX_NAMED_POLICIES: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Ingress,
    Egress,
}

impl TraceContext<'_> {
    fn rules(&self, pod: &LocalPod) -> Option<&PodRules> {
        let key = EntryKey::Rules(PodKey {
            namespace: pod.namespace.clone(),
            name: pod.name.clone(),
        });
        match self.datapath.get(&key) {
            Some(Entry::Rules(rules)) => Some(rules),
            _ => None,
        }
    }

    /// Returns whether the rules of a pod allow a packet. Without rules all packets are allowed.
    pub(super) fn passes(
        &self,
        pod: &LocalPod,
        direction: Direction,
        packet: Packet,
        way: Option<u32>,
        steps: &mut Vec<TraceStep>,
    ) -> bool {
        let (what, toward, other) = match direction {
            Direction::Ingress => ("ingress", "from", packet.source),
            Direction::Egress => ("egress", "to", packet.destination),
        };

        let rules = self.rules(pod).and_then(|rules| match direction {
            Direction::Ingress => rules.ingress.as_ref(),
            Direction::Egress => rules.egress.as_ref(),
        });
        let Some(rules) = rules else { return true };

        if self.allows(rules, other, packet) {
            let text = format!("a policy allows it {toward} {other}");
            steps.push(step(what, text, Verdict::GoesOn, way));
            return true;
        }

        let named = isolating(self.objects, &pod.key(), direction);
        let of = format_policies(&named);
        let port = packet.port;
        let text = match rules.len() {
            0 => format!("no rule in {of}: nothing is allowed {toward} {other}"),
            _ => format!("no rule of {of} allows it {toward} {other}, port {port}"),
        };
        steps.push(step(what, text, Verdict::Stops, way));
        false
    }

    fn allows(&self, rules: &[Rule], other: IpAddr, packet: Packet) -> bool {
        rules.iter().any(|rule| {
            let peers = rule.peers.as_ref().is_none_or(|set| self.is_in(set, other.into()));
            let ports = rule.ports.as_ref().is_none_or(|ports| {
                ports
                    .iter()
                    .any(|range| range.protocol == packet.protocol && (range.first..=range.last).contains(&packet.port))
            });
            peers && ports
        })
    }

    fn is_in(&self, set: &str, address: Address) -> bool {
        match self.datapath.get(&EntryKey::Peers(set.to_owned())) {
            Some(Entry::Peers(set)) => set.members.iter().any(|range| range.contains(address)),
            _ => false,
        }
    }
}

/// Returns the policies that isolate a pod in a direction, as `namespace/name`. Empty if the objects are unknown.
fn isolating(objects: &ObjectIndex, pod: &Key, direction: Direction) -> Vec<String> {
    let Some(labels) = objects.get(pod).map(|pod| &pod.metadata.labels) else {
        return Vec::new();
    };
    let within = objects
        .of(NETWORK_POLICIES)
        .filter(|(key, _)| key.namespace == pod.namespace);
    let takes = |spec: &NetworkPolicySpec| {
        let selector = spec.pod_selector.as_ref().map(LabelSelector::from_json);
        let selector = selector.unwrap_or_else(|| Ok(LabelSelector::default()));
        isolates(spec, direction) && selector.is_ok_and(|selector| selector.matches(labels))
    };
    let taking = within.filter(|(_, policy)| {
        let typed = policy.typed::<NetworkPolicy>();
        typed.is_ok_and(|policy| takes(&policy.spec.unwrap_or_default()))
    });
    taking
        .map(|(key, _)| format!("{}/{}", key.namespace, key.name))
        .collect()
}

/// Returns whether a policy isolates pods in a direction. Without `policyTypes`: always for ingress, and for egress if
/// it has egress rules.
fn isolates(spec: &NetworkPolicySpec, direction: Direction) -> bool {
    let types = spec.policy_types.as_deref().unwrap_or_default();
    match direction {
        Direction::Ingress => types.is_empty() || types.iter().any(|name| name == "Ingress"),
        Direction::Egress if types.is_empty() => spec.egress.as_ref().is_some_and(|rules| !rules.is_empty()),
        Direction::Egress => types.iter().any(|name| name == "Egress"),
    }
}

/// Lists policies by name, as many as fit on a line.
fn format_policies(named: &[String]) -> String {
    match named {
        [] => "policies".to_owned(),
        [one] => format!("policy {one}"),
        few if few.len() <= MAX_NAMED_POLICIES => format!("policies {}", few.join(", ")),
        many => {
            let (first, rest) = many.split_at(MAX_NAMED_POLICIES);
            format!("policies {} and {} more", first.join(", "), rest.len())
        }
    }
}
