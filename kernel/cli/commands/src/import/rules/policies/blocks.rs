//! Keeps the meaning that ranges of addresses have under Cilium, where they match no pod and no node.
use super::{cilium, plugins::cilium_settings};
use crate::{
    any_object::SPEC,
    import::{
        guard::Scope,
        item::Fate,
        plan::{ImportPlan, Section},
        rules::components::CILIUM,
    },
};
use ipnet::IpNet;
use sampan_api::views::{
    ConfigMap, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicySpec, Node,
};
use serde_json::Value;
use std::net::IpAddr;

/// The rules of each direction, and the peers of such a rule.
const DIRECTIONS: [(&str, &str); 2] = [
    (NetworkPolicySpec::INGRESS.name, NetworkPolicyIngressRule::FROM.name),
    (NetworkPolicySpec::EGRESS.name, NetworkPolicyEgressRule::TO.name),
];

/// Returns the ranges of pods in the new cluster. Without one yet, they are those that the report tells to install.
fn pod_ranges(plan: &ImportPlan) -> &[IpNet] {
    let new = &plan.options.new_pod_ranges;
    if new.is_empty() { &plan.pod_ranges } else { new }
}

/// Returns the addresses that Cilium's ranges do not match, if they are known.
pub fn inside(plan: &ImportPlan) -> Option<Vec<IpNet>> {
    let matches_nodes = |at: &usize| {
        let mode = ConfigMap::new(&plan.items[*at].object)
            .data()
            .get("policy-cidr-match-mode");
        mode.is_some_and(|mode| mode.contains("nodes"))
    };
    let mut nodes = Vec::new();
    if !cilium_settings(plan).iter().any(matches_nodes) {
        let old = plan.items.iter().filter(|item| item.kind() == "Node");
        nodes.extend(old.map(|node| &node.object).chain(&plan.options.new_nodes));
    }

    let addresses = nodes.into_iter().flat_map(|node| Node::new(node).status().addresses());
    let addresses = addresses.filter_map(|one| one.address().parse::<IpAddr>().ok());
    let addresses = addresses.filter(|address| !address.is_loopback()).map(IpNet::from);

    let mut all = Vec::from_iter(pod_ranges(plan).iter().copied().chain(addresses));
    all.sort();
    all.dedup();
    (!pod_ranges(plan).is_empty()).then_some(all)
}

/// Returns the spec of a NetworkPolicy whose blocks match no pod and no node.
fn narrowed(mut spec: Value, inside: Option<&[IpNet]>) -> Result<Value, String> {
    for (direction, way) in DIRECTIONS {
        let Some(Value::Array(rules)) = spec.get_mut(direction) else {
            continue;
        };
        for mut rule in std::mem::take(rules) {
            let mut peers = Vec::new();
            let old = rule[way].as_array().cloned().unwrap_or_default();
            for peer in &old {
                let block = NetworkPolicyPeer::new(peer).ip_block();
                if block.is_set() {
                    peers.extend(cilium::block(block.cidr(), block.except().as_slice(), inside)?);
                } else {
                    peers.push(peer.clone());
                }
            }
            // A rule that has lost all its peers would allow everybody.
            if !peers.is_empty() {
                rule[way] = peers.into();
                rules.push(rule);
            } else if old.is_empty() {
                rules.push(rule);
            }
        }
    }
    Ok(spec)
}

/// Narrows the NetworkPolicies of a source with Cilium, and lets the cluster refuse later ones that would admit pods by a range.
pub fn narrow(plan: &mut ImportPlan, inside: Option<&[IpNet]>) {
    let is_running = |kind: &str| ["DaemonSet", "CiliumNode"].contains(&kind);
    let has_cilium = plan
        .items
        .iter()
        .any(|item| item.fate == Fate::Replaced(CILIUM) && is_running(item.any_kind()));
    if !has_cilium {
        return;
    }

    for at in plan.moving("NetworkPolicy") {
        let policy = &mut plan.items[at];
        // Narrowing would drop exceptions of the wrong type, before validation can refuse them.
        let Ok(old) = NetworkPolicySpec::checked(policy.spec()) else {
            continue;
        };

        match narrowed(old.json().clone(), inside) {
            Ok(spec) if spec == *old.json() => {}
            Ok(mut spec) => {
                // Without rules for egress, a policy that names no types would stop restricting it.
                if !old.has(NetworkPolicySpec::POLICY_TYPES) && !old.egress().is_empty() {
                    spec[NetworkPolicySpec::POLICY_TYPES] = ["Ingress", "Egress"].as_slice().into();
                }
                policy.set(&[SPEC], spec);
                let message =
                    "Under Cilium an ipBlock matches no pod and no node, so it gets their addresses as exceptions.";
                plan.translated(at, message, "Add them to the manifest or the chart.");
            }
            Err(why) => {
                let cause = policy.id.clone();
                let namespace = policy.namespace().to_owned();
                let message = format!("Under Cilium an ipBlock matches no pod. That cannot be kept, because of {why}.");
                plan.hold_pods(&cause, &namespace, &message, "Export the Nodes too, or add --apply.");
            }
        }
    }

    let ranges = pod_ranges(plan).to_vec();
    let listed = Vec::from_iter(ranges.iter().map(ToString::to_string)).join(" and ");
    if !ranges.is_empty() {
        let message = format!(
            "Under Cilium an ipBlock matched no pod, so the cluster refuses one that does not except {listed}."
        );
        plan.guard("cilium/ip-blocks", &message, Scope::IpBlocks(ranges));
        plan.tell(Section::Translated, "cilium/ip-blocks", &message, "");
    }
}
