//! Rejects pods that cannot run on this node: those for another operating system, with a forbidden sysctl, with a host port
//! that another pod has, or too large. Reasons and messages are Kubernetes'.
pub mod allocation;
mod preemption;

use super::pod_entry::PodEntry;
use crate::{
    control::NodeInfo,
    pod::{priority::is_critical, sysctls},
    reconcile::{Deletion, Desired, Millis},
    settings::PodSettings,
};
use sampan_api::{
    Object, node_selector, quantity,
    views::{Affinity, Node, NodeStatus},
};
use sampan_devices::Devices;
use sampan_network::host_ports;
use sampan_node_plugins::network::Protocol;
use serde_json::{Value, json};
use std::collections::HashMap;

/// Why a pod is rejected.
pub struct Refusal {
    pub reason: String,
    pub message: String,
}

/// Checks whether a new pod can run on this node, beside the others. `stored` is the `Node` object, unless the pod [`is_scheduled`].
pub fn refusal(
    desired: &Desired,
    settings: &PodSettings,
    identity: &NodeInfo,
    stored: Option<&Object>,
    pods: &HashMap<String, PodEntry>,
) -> Option<Refusal> {
    let os = desired.pod.spec.as_ref().and_then(|spec| spec.os.as_ref());
    if os.is_some_and(|os| !matches!(os.name.as_str(), "" | "linux")) {
        return Some(Refusal {
            reason: "PodOSNotSupported".to_owned(),
            message: "Failed to admit pod as the OS field doesn't match node OS".to_owned(),
        });
    }

    if let Some(message) = sysctls::forbidden(&desired.pod, &settings.allowed_unsafe_sysctls) {
        return Some(Refusal {
            reason: "SysctlForbidden".to_owned(),
            message,
        });
    }

    port_conflict(desired, pods.values()).or_else(|| {
        let stored = stored?;
        // The object that a join has created lacks the labels until the first registration.
        let is_registered = NodeStatus::new(&stored.field_value(Node::STATUS.name))
            .node_info()
            .is_set();
        lack_of_room(desired, identity, stored, pods)
            .or_else(|| other_labels(desired, stored).filter(|_| is_registered))
    })
}

/// Returns whether a pod has got its node by a binding, which the servers have checked.
pub fn is_scheduled(desired: &Desired) -> bool {
    let mut conditions = desired
        .pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "PodScheduled")
}

/// Returns a warning if a pod requests an extended resource that the node does not offer. The kubelet admits such a pod, too.
pub fn missing_resource(desired: &Desired, devices: &Devices, stored: &Object) -> Option<String> {
    let status = stored.field_value(Node::STATUS.name);
    let allocatable = NodeStatus::new(&status).allocatable();
    let is_offered = |name: &str| allocatable.get(name).is_some_and(|amount| !amount.is_null()) || devices.has(name);

    let (name, _) = quantity::request_parts(desired.pod.spec.as_ref()?)
        .flat_map(|(_, requests)| requests)
        .filter(|(name, amount)| name.contains('/') && quantity::amount(name, amount) > 0)
        .find(|(name, _)| !is_offered(name))?;
    Some(format!(
        "The node has no {name}, so the pod runs without it: remove spec.nodeName to get a node that has it"
    ))
}

/// Returns how long a rejected pod stays pending. A controller replaces a failed pod at once and with the same result, so the delay
/// doubles with each rejected pod of that controller, up to about four minutes.
pub fn failure_delay(desired: &Desired, pods: &HashMap<String, PodEntry>) -> Millis {
    let owners = &desired.pod.metadata.owner_references;
    let is_sibling = |other: &&PodEntry| owners.is_some() && other.desired.pod.metadata.owner_references == *owners;
    let rejected = pods
        .values()
        .filter(is_sibling)
        .filter(|other| other.actual.never_began());
    (1000 << rejected.take(8).count()) - 1000
}

/// Returns the uids of the pods that must end before an admitted one starts.
pub fn victims(
    desired: &Desired,
    identity: &NodeInfo,
    stored: &Object,
    pods: &HashMap<String, PodEntry>,
) -> Vec<String> {
    let found = is_critical(&desired.pod).then(|| preemption::victims(desired, &allocatable(identity, stored), pods));
    found.flatten().unwrap_or_default()
}

fn allocatable(identity: &NodeInfo, stored: &Object) -> Value {
    let mut allocatable = identity.allocatable().clone();
    let devices = identity.devices.borrow();

    let status = stored.field_value(Node::STATUS.name);
    for (name, amount) in NodeStatus::new(&status).allocatable().iter() {
        // A pod waits for devices, since their plugin may only be restarting.
        if !devices.contains_key(name) {
            allocatable[name] = amount.clone();
        }
    }
    allocatable
}

fn lack_of_room(
    desired: &Desired,
    identity: &NodeInfo,
    stored: &Object,
    pods: &HashMap<String, PodEntry>,
) -> Option<Refusal> {
    let allocatable = allocatable(identity, stored);
    let lack = allocation::insufficient(desired, &allocatable, pods)?;
    if is_critical(&desired.pod) {
        return preemption::victims(desired, &allocatable, pods)
            .is_none()
            .then(|| Refusal {
                reason: "UnexpectedAdmissionError".to_owned(),
                message: format!("preemption: no set of running pods found to reclaim resources: {lack}"),
            });
    }
    Some(Refusal {
        reason: format!("OutOf{}", lack.resource),
        message: lack.to_string(),
    })
}

fn other_labels(desired: &Desired, stored: &Object) -> Option<Refusal> {
    let spec = desired.pod.spec.as_ref()?;
    let label = |key: &str| stored.metadata.labels.get(key).map(String::as_str);
    let mut selector = spec.node_selector.iter().flatten();
    let has_labels = selector.all(|(key, value)| label(key) == Some(value.as_str()));

    let affinity = json!(spec.affinity);
    let of_node = Affinity::new(&affinity).node_affinity();
    let required = of_node.required_during_scheduling_ignored_during_execution();
    let terms = required.node_selector_terms().as_slice();

    let matches = has_labels && (terms.is_empty() || node_selector::matches_any(terms, &stored.metadata.name, label));
    (!matches).then(|| Refusal {
        reason: "NodeAffinity".to_owned(),
        message: "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector".to_owned(),
    })
}

/// Checks the host ports of a pod, which may have been bound without the scheduler (`spec.nodeName`).
fn port_conflict<'a>(desired: &Desired, others: impl Iterator<Item = &'a PodEntry>) -> Option<Refusal> {
    let wanted = host_ports(&desired.pod);
    if wanted.is_empty() {
        return None;
    }

    // Pods that are gone or have ended no longer hold ports, even if their removal is not finished.
    let here = others.filter(|entry| entry.desired.deletion != Deletion::Gone && !entry.actual.has_ended());
    let (port, holder) = here.into_iter().find_map(|entry| {
        let held = host_ports(&entry.desired.pod);
        let port = wanted.iter().find(|one| {
            held.iter().any(|other| {
                // A host port without an address is on all addresses.
                let apart = one.address.zip(other.address).is_some_and(|(a, b)| a != b);
                one.number == other.number && one.protocol == other.protocol && !apart
            })
        })?;
        Some((port.clone(), &entry.desired))
    })?;

    let protocol = match port.protocol {
        Protocol::Tcp => "TCP",
        Protocol::Udp => "UDP",
        Protocol::Sctp => "SCTP",
    };
    Some(Refusal {
        reason: "NodePorts".to_owned(),
        message: format!(
            "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports: {}/{protocol} is used by \
             pod {}/{}",
            port.number, holder.namespace, holder.name
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconcile::Actual;

    #[test]
    fn the_pods_of_one_controller_fail_ever_later() {
        let mut pods = HashMap::new();
        let delays = ["a", "a", "b", "a"].map(|owner| {
            let pod = json!({"metadata": {"ownerReferences": [{"uid": owner}]}});
            let desired = Desired::compact(serde_json::from_value(pod).unwrap());
            let (delay, actual) = (
                failure_delay(&desired, &pods),
                Actual::refused(&desired, "", String::new(), 0),
            );
            pods.insert(pods.len().to_string(), PodEntry::new(desired, actual, None));
            delay
        });
        assert_eq!(delays, [0, 1000, 0, 3000]);
    }
}
