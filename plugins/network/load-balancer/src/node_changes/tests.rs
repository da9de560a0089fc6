//! Counts the work that a change of a node causes.
use super::all_nodes;
use crate::{LoadBalancer, addresses, backlog::MAX_WAKE_UPS, ingresses};
use sampan_sdk::{
    Value,
    controller::{Controller, FakeSnapshot, Key, Object, Operation, Plan, Query, Snapshot, Write},
    serde_json::json,
};
use std::{
    cell::Cell,
    collections::{BTreeSet, VecDeque},
};

const NODES: usize = 4;
const INGRESSES: usize = 10;

struct Cluster {
    plugin: LoadBalancer,
    state: FakeSnapshot,
    node_lists: Cell<usize>,
}

impl Snapshot for Cluster {
    fn get(&self, key: &Key) -> Option<Object> {
        self.state.get(key)
    }

    fn list(&self, query: &Query) -> Vec<Object> {
        self.node_lists
            .update(|lists| lists + usize::from(query.resource == "nodes"));
        self.state.list(query)
    }

    fn count(&self, query: &Query) -> usize {
        self.state.count(query)
    }
}

impl Cluster {
    /// Returns a cluster at rest, with nodes, Ingresses and one Service.
    fn new(config: &Value) -> Self {
        let nodes = (0..NODES).map(|at| {
            json!({"kind": "Node", "metadata": {"name": format!("n{at}")}, "status": {
                "conditions": [{"type": "Ready", "status": "True"}],
                "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{at}")}]}})
        });
        let ingress = |at| json!({"kind": "Ingress", "metadata": {"name": format!("i{at}"), "namespace": "default"}});
        let service = json!({"kind": "Service", "metadata": {"name": "web", "namespace": "default"},
            "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}});
        let objects = nodes.chain((0..INGRESSES).map(ingress)).chain([service]);

        let mut cluster = Cluster {
            plugin: LoadBalancer::default(),
            state: FakeSnapshot::from_json(&objects.collect()),
            node_lists: Cell::default(),
        };
        cluster.plugin.configure(config).unwrap();
        cluster.settle(node());
        cluster
    }

    fn patch_node(&mut self, patch: Value) {
        let mut plan = Plan::default();
        plan.writes.push(Write {
            key: node(),
            operation: Operation::Patch(patch),
            expect: 0,
        });
        self.state.apply(&plan);
    }

    /// Reconciles a key and all that follows from it. Returns the requeues of Services and of Ingresses.
    fn settle(&mut self, key: Key) -> [usize; 2] {
        self.node_lists.set(0);
        let mut requeued = Vec::new();
        let mut queue = VecDeque::from([key]);
        while let Some(key) = queue.pop_front() {
            let plan = self.plugin.reconcile(&key, self, 0).unwrap();
            self.state.apply(&plan);
            requeued.extend(plan.wake_ups.iter().map(|(key, _)| key.clone()));
            queue.extend(plan.wake_ups.into_iter().map(|(key, _)| key));
            queue.extend(plan.writes.into_iter().map(|write| write.key));
        }
        ["services", ingresses::RESOURCE].map(|resource| requeued.iter().filter(|key| key.resource == resource).count())
    }

    fn all_list(&self, resource: &str, count: usize) -> bool {
        let all = self.state.list(&Query::all(resource));
        all.iter().all(|object| addresses(object).len() == count)
    }
}

fn node() -> Key {
    Key::new("nodes", "", "n0")
}

fn cordon(is_cordoned: bool) -> Value {
    json!({"spec": {"unschedulable": is_cordoned}})
}

#[test]
fn a_change_requeues_only_the_objects_that_it_concerns() {
    let degraded = json!([{"type": "Ready", "status": "True"},
        {"type": "NetworkDegraded", "status": "True", "reason": "IngressUnavailable"}]);
    for (patch, requeues) in [
        (json!({"spec": {"taints": [{"key": "a"}]}}), [0, 0]),
        (json!({"metadata": {"labels": {"a": "b"}}}), [0, 0]),
        (cordon(true), [1, INGRESSES]),
        (json!({"status": {"conditions": []}}), [1, INGRESSES]),
        (json!({"status": {"addresses": []}}), [1, INGRESSES]),
        (json!({"status": {"conditions": degraded}}), [0, INGRESSES]),
        (json!({"spec": {"podCIDR": "10.42.0.0/24"}}), [1, 0]),
        (json!({"status": {"daemonEndpoints": {"ports": [{"port": 9}]}}}), [1, 0]),
        (json!({"status": {"failures": [{"reason": "NotAnnounced"}]}}), [1, 0]),
    ] {
        let mut cluster = Cluster::new(&json!({}));
        cluster.patch_node(patch.clone());
        assert_eq!(cluster.settle(node()), requeues, "{patch}");
        assert!(requeues[0] > 0 || cluster.node_lists.get() == 1, "{patch}");
    }
}

#[test]
fn a_cordon_lists_the_nodes_once_and_leaves_the_services_of_pools_alone() {
    let mut cluster = Cluster::new(&json!({"pool": ["198.51.100.0/30"]}));
    cluster.patch_node(cordon(true));
    assert_eq!(cluster.settle(node()), [0, INGRESSES]);
    assert_eq!(cluster.node_lists.get(), 1);
    assert!(cluster.all_list(ingresses::RESOURCE, NODES - 1));
}

#[test]
fn a_new_instance_requeues_everything() {
    let mut cluster = Cluster::new(&json!({}));
    cluster.plugin = LoadBalancer::default();
    cluster.patch_node(cordon(true));
    assert_eq!(cluster.settle(node()), [1, INGRESSES]);
    assert!(cluster.all_list("services", NODES - 1) && cluster.all_list(ingresses::RESOURCE, NODES - 1));
}

#[test]
fn a_status_from_a_change_that_was_undone_is_corrected() {
    let mut cluster = Cluster::new(&json!({}));
    cluster.patch_node(cordon(true));
    cluster.settle(Key::new("services", "default", "web"));
    cluster.settle(Key::new(ingresses::RESOURCE, "default", "i0"));
    assert!(cluster.all_list("services", NODES - 1));

    cluster.patch_node(cordon(false));
    cluster.settle(node());
    assert!(cluster.all_list("services", NODES) && cluster.all_list(ingresses::RESOURCE, NODES));
}

#[test]
fn a_service_lists_the_nodes_once() {
    let mut cluster = Cluster::new(&json!({}));
    cluster.settle(Key::new("services", "default", "web"));
    assert_eq!(cluster.node_lists.get(), 1);
}

#[test]
fn the_nodes_are_not_listed_without_load_balancers_and_ingresses() {
    let mut cluster = Cluster::new(&json!({}));
    cluster.state = FakeSnapshot::new(cluster.state.list(&Query::all("nodes")));
    cluster.patch_node(cordon(true));
    cluster.settle(node());
    assert_eq!(cluster.node_lists.get(), 0);
}

#[test]
fn a_large_cluster_gathers_changes() {
    let nodes = (0..500).map(|at| json!({"kind": "Node", "metadata": {"name": format!("n{at}")}}));
    let (plugin, state) = (LoadBalancer::default(), FakeSnapshot::from_json(&nodes.collect()));
    plugin.node_changes.refresh(&state);
    let plan = plugin.reconcile(&node(), &state, 0).unwrap();
    assert_eq!(plan.wake_ups, [(all_nodes(), 100)]);
}

#[test]
fn more_ingresses_than_fit_into_a_plan_are_all_requeued() {
    let count = 2 * MAX_WAKE_UPS + 1;
    let ingress = |at| json!({"kind": "Ingress", "metadata": {"name": format!("i{at}"), "namespace": "default"}});
    let state = FakeSnapshot::from_json(&(0..count).map(ingress).collect());

    let plugin = LoadBalancer::default();
    let mut queue = BTreeSet::from([all_nodes()]);
    while queue.remove(&all_nodes()) {
        let plan = plugin.reconcile(&all_nodes(), &state, 0).unwrap();
        assert!(plan.wake_ups.len() <= MAX_WAKE_UPS);
        queue.extend(plan.wake_ups.into_iter().map(|(key, _)| key));
    }
    assert_eq!(queue.len(), count);
}
