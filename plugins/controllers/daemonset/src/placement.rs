//! The nodes that are eligible for the pods of a DaemonSet, and the fields that tie a pod to one of them.
use sampan_sdk::{
    Value,
    controller::Object,
    pod_model::tolerations::tolerates,
    serde_json::json,
    views::{Affinity, DaemonSetSpec, NodeAffinity, NodeSelector, NodeSpec, Pod, PodSpec, Taint, Toleration},
};
use workload::{ownership::has_labels, template};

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
    let mut pod = template::pod(DaemonSetSpec::new(set.spec()).template(), set);
    let spec = Pod::new(&pod).spec();

    let mut tolerations = spec.tolerations().as_slice().to_vec();
    let network = spec.host_network().then_some(("network-unavailable", "NoSchedule"));
    for (name, effect) in TOLERATED.into_iter().chain(network) {
        let key = format!("node.kubernetes.io/{name}");
        tolerations.retain(|own| Toleration::new(own).key() != key || Toleration::new(own).effect() != effect);
        tolerations.push(json!({"key": key, "operator": "Exists", "effect": effect}));
    }

    pod[Pod::SPEC][PodSpec::TOLERATIONS] = tolerations.into();
    pod
}

/// Replaces the required node affinity of a pod with the name of one node.
pub fn pinned(mut pod: Value, node: &str) -> Value {
    let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
    let affinity = &mut pod[Pod::SPEC][PodSpec::AFFINITY][Affinity::NODE_AFFINITY];
    affinity[NodeAffinity::REQUIRED_DURING_SCHEDULING_IGNORED_DURING_EXECUTION] = json!({"nodeSelectorTerms": [term]});
    pod
}

/// Returns the node that a pod is bound or pinned to.
pub fn node_of(pod: &Object) -> Option<&str> {
    let spec = PodSpec::new(pod.spec());
    let pinned = || {
        required(spec)
            .node_selector_terms()
            .first()?
            .match_fields()
            .first()?
            .values()
            .first()
    };
    bound_node(spec).or_else(pinned)
}

fn required(spec: PodSpec<'_>) -> NodeSelector<'_> {
    let affinity = spec.affinity().node_affinity();
    affinity.required_during_scheduling_ignored_during_execution()
}

pub fn bound_node(spec: PodSpec<'_>) -> Option<&str> {
    Some(spec.node_name()).filter(|name| !name.is_empty())
}

/// Returns the eligibility of a node for pods with this spec. Free resources are left to the scheduler.
pub fn eligibility(spec: PodSpec<'_>, node: &Object) -> Eligibility {
    let required = required(spec);
    let terms = required.node_selector_terms().as_slice();
    let label = |key: &str| node.labels().get(key).and_then(Value::as_str);
    let is_selected = bound_node(spec).is_none_or(|name| name == node.name())
        && has_labels(node, spec.node_selector().json())
        && (!required.is_set() || node_selector::matches_any(terms, node.name(), label));

    let is_tolerated = |taint: Taint<'_>| spec.tolerations().iter().any(|one| tolerates(one.json(), taint.json()));
    let taints = NodeSpec::new(node.spec()).taints();
    let repels = |effect: &str| {
        taints
            .iter()
            .any(|taint| taint.effect() == effect && !is_tolerated(taint))
    };
    if !is_selected || repels("NoExecute") {
        Eligibility::Excluded
    } else if repels("NoSchedule") {
        Eligibility::NoSchedule
    } else {
        Eligibility::Eligible
    }
}
