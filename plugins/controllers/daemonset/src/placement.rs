//! The nodes that are eligible for the pods of a DaemonSet, and the fields that tie a pod to one of them.
use sampan_sdk::{Value, controller::Object, pod_model::tolerations::tolerates, serde_json::json};
use workload::{items, ownership::has_labels, template};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// The taints below `node.kubernetes.io/` that all pods of DaemonSets tolerate.
const TOLERATED: [(&str, &str); 6] = [
    ("not-ready", "NoExecute"),
    ("unreachable", "NoExecute"),
    ("disk-pressure", "NoSchedule"),
    ("memory-pressure", "NoSchedule"),
    ("pid-pressure", "NoSchedule"),
    ("unschedulable", "NoSchedule"),
];

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Eligibility {
    /// The node should have a pod.
    Eligible,
    /// The node keeps its pod, but gets no new one.
    NoSchedule,
    /// The node must not have a pod, or does not exist.
    #[default]
    Excluded,
}

/// Returns the manifest of the set's pods, without a node.
pub fn pod(set: &Object) -> Value {
    let mut pod = template::pod(&set.spec()["template"], set);
    let mut tolerations = items(&pod["spec"]["tolerations"]).to_vec();
    let network = (pod["spec"]["hostNetwork"] == true).then_some(("network-unavailable", "NoSchedule"));
    for (name, effect) in TOLERATED.into_iter().chain(network) {
        let key = format!("node.kubernetes.io/{name}");
        tolerations.retain(|own| own["key"] != key || own["effect"] != effect);
        tolerations.push(json!({"key": key, "operator": "Exists", "effect": effect}));
    }
    pod["spec"]["tolerations"] = tolerations.into();
    pod
}

/// Replaces the required node affinity of a pod with the name of one node.
pub fn pinned(mut pod: Value, node: &str) -> Value {
    let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    pod["spec"]["affinity"]["nodeAffinity"][REQUIRED] = json!({"nodeSelectorTerms": [term]});
    pod
}

/// Returns the node that a pod is bound or pinned to.
pub fn node_of(pod: &Object) -> Option<&str> {
    let term = &pod.spec()["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"][0];
    bound_node(pod.spec()).or(term["matchFields"][0]["values"][0].as_str())
}

pub fn bound_node(spec: &Value) -> Option<&str> {
    spec["nodeName"].as_str().filter(|name| !name.is_empty())
}

/// Returns the eligibility of a node for pods with this spec. Free resources are left to the scheduler.
pub fn eligibility(spec: &Value, node: &Object) -> Eligibility {
    let required = &spec["affinity"]["nodeAffinity"][REQUIRED];
    let terms = items(&required["nodeSelectorTerms"]);
    let label = |key: &str| node.labels().get(key).and_then(Value::as_str);
    let is_selected = bound_node(spec).is_none_or(|name| name == node.name())
        && has_labels(node, &spec["nodeSelector"])
        && (required.is_null() || node_selector::matches_any(terms, node.name(), label));
    let is_tolerated = |taint: &Value| items(&spec["tolerations"]).iter().any(|one| tolerates(one, taint));
    let taints = items(&node.spec()["taints"]);
    let repels = |effect: &str| {
        taints
            .iter()
            .any(|taint| taint["effect"] == effect && !is_tolerated(taint))
    };
    if !is_selected || repels("NoExecute") {
        Eligibility::Excluded
    } else if repels("NoSchedule") {
        Eligibility::NoSchedule
    } else {
        Eligibility::Eligible
    }
}
