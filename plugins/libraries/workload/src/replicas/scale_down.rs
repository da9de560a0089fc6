//! Chooses the pods to delete when a ReplicaSet has too many, in Kubernetes' order (`ActivePodsWithRanks` in
//! `pkg/controller/controller_utils.go`).
use crate::{
    pods::{POD, is_live, ready_since},
    spec,
};
use sampan_sdk::{
    controller::{Key, Object, Query, Snapshot},
    pod_model::containers::{self, Role},
    views::{Container, ContainerStatus, PodSpec, PodStatus},
};
use std::{cmp::Reverse, collections::BTreeMap};

/// The annotation by which pods with a higher cost are deleted later.
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// The fields that a pod's restarts are read from.
const CONTAINERS: &[&str] = &[
    "spec.initContainers",
    "status.containerStatuses",
    "status.initContainerStatuses",
];

/// Returns `count` of a ReplicaSet's live pods: those that are deleted first.
pub fn pods_to_delete<'a>(
    set: &Object,
    live: &[&'a Object],
    count: usize,
    snapshot: &dyn Snapshot,
    now_ms: u64,
) -> Vec<&'a Object> {
    let mut pods = live.to_vec();
    // If all pods are deleted, in several plans, the order does not matter.
    if count < pods.len() && spec(set).replicas() > 0 {
        let neighbours = pods_by_node(set, live, snapshot);
        let restarts = restarts(set, snapshot);
        pods.sort_by_cached_key(|&pod| {
            let node = Some(PodSpec::new(pod.spec()).node_name()).filter(|node| !node.is_empty());
            let started = match pod.phase() {
                "Pending" => 0,
                "Unknown" => 1,
                _ => 2,
            };
            (
                node.is_some(),
                started,
                pod.has_condition("Ready", "True"),
                deletion_cost(pod),
                Reverse(node.and_then(|node| neighbours.get(node)).copied()),
                age_rank(ready_since(pod), now_ms),
                Reverse(restarts.get(&pod.key).copied()),
                age_rank(Some(pod.created_ms()), now_ms),
                pod.uid(),
            )
        });
    }

    pods.truncate(count);
    pods
}

/// Returns the value of the annotation; 0 if it is not an integer as Kubernetes writes it.
fn deletion_cost(pod: &Object) -> i32 {
    let text = pod.annotation(DELETION_COST).unwrap_or_default();
    let cost: Option<i32> = text.parse().ok();
    cost.filter(|cost| cost.to_string() == text).unwrap_or(0)
}

/// Returns the binary logarithm of an age in nanoseconds, so that pods of about the same age are equal. An unknown age and
/// one of 0 come first.
fn age_rank(since_ms: Option<u64>, now_ms: u64) -> Option<u32> {
    let age_ms = now_ms.saturating_sub(since_ms?);
    age_ms.saturating_mul(1_000_000).checked_ilog2()
}

/// Returns how many live pods of all ReplicaSets with the same controller each node has. Without a controller there are no
/// such ReplicaSets.
fn pods_by_node(set: &Object, live: &[&Object], snapshot: &dyn Snapshot) -> BTreeMap<String, usize> {
    let mut nodes: BTreeMap<String, usize> = BTreeMap::new();
    let Some(controller) = set.controller() else {
        return nodes;
    };

    let mut count = |pod: &Object| {
        let node = PodSpec::new(pod.spec()).node_name();
        if !node.is_empty() {
            *nodes.entry(node.to_owned()).or_default() += 1;
        }
    };
    live.iter().for_each(|pod| count(pod));

    let owned = Query {
        owner: Some(controller.to_owned()),
        ..Query::all("replicasets.apps")
    };
    let others = snapshot.list(&owned.only(&["metadata"]));
    let others = others.iter().filter(|other| other.controller() == Some(controller));
    for other in others.filter(|other| other.key != set.key) {
        let pods = snapshot.list(&Query::owned("pods", other).only(POD));
        let pods = pods.iter().filter(|pod| pod.controller() == Some(other.uid()));
        pods.filter(|pod| is_live(pod)).for_each(&mut count);
    }
    nodes
}

/// Returns the most restarts of a container, and of a sidecar, of each pod that has the labels of the selector.
fn restarts(set: &Object, snapshot: &dyn Snapshot) -> BTreeMap<Key, (i64, i64)> {
    let labels = spec(set).selector().match_labels();
    let labelled = Query::in_namespace("pods", &set.key.namespace).matching_labels(labels.json());

    let of = |pod: Object| {
        let is_sidecar = |status: &ContainerStatus<'_>| {
            containers::of_json(pod.spec())
                .any(|(role, container)| role == Role::Sidecar && Container::new(container).name() == status.name())
        };
        let status = PodStatus::new(pod.status());
        let containers = most_restarts(status.container_statuses().iter());
        let sidecars = most_restarts(status.init_container_statuses().iter().filter(is_sidecar));
        (pod.key, (containers, sidecars))
    };
    snapshot.list(&labelled.only(CONTAINERS)).into_iter().map(of).collect()
}

fn most_restarts<'a>(statuses: impl Iterator<Item = ContainerStatus<'a>>) -> i64 {
    statuses.map(ContainerStatus::restart_count).max().unwrap_or(0)
}
