//! Golden cases, and clusters whose nodes fall silent and return.
use super::*;
use sampan_sdk::{
    controller::{FakeSnapshot, Operation},
    serde_json::json,
};
use std::collections::BTreeMap;

/// Nodes with one pod each, and a work queue as the kernel has it.
struct Cluster {
    controller: NodeLifecycle,
    state: FakeSnapshot,
    queue: BTreeMap<Key, u64>,
    now_ms: u64,
    /// The second and the name of each deleted pod.
    evicted: Vec<(u64, String)>,
    /// The reasons of warnings.
    warnings: Vec<String>,
    /// How often all nodes were read.
    passes: usize,
}

impl Cluster {
    /// Creates groups of ready nodes, each with a size and labels. The nodes and their pods are named by numbers from 0.
    fn new(groups: &[(usize, Value)]) -> Self {
        let labels = groups.iter().flat_map(|(size, labels)| vec![labels; *size]);
        let objects = labels.enumerate().flat_map(|(number, labels)| {
            let name = number.to_string();
            let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
            [
                json!({"kind": "Node", "metadata": {"name": name, "labels": labels}, "status": ready}),
                json!({"kind": "Pod", "metadata": {"name": name, "namespace": "default"}, "spec": {"nodeName": name}}),
            ]
        });
        Cluster {
            controller: NodeLifecycle::default(),
            state: FakeSnapshot::from_json(&objects.collect()),
            queue: BTreeMap::new(),
            now_ms: 0,
            evicted: Vec::new(),
            warnings: Vec::new(),
            passes: 0,
        }
    }

    fn of(size: usize) -> Self {
        Cluster::new(&[(size, json!({}))])
    }

    /// Sets the condition `Ready` of nodes.
    fn set(&mut self, nodes: impl IntoIterator<Item = usize>, status: &str) -> &mut Self {
        let mut plan = Plan::default();
        for number in nodes {
            let node = self.state.get(&Key::new("nodes", "", &number.to_string())).unwrap();
            let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": time::format(self.now_ms)});
            plan.patch_status(&node, json!({"conditions": [ready]}));
        }
        self.commit(plan);
        self
    }

    fn evict_after(&mut self, seconds: u64) -> &mut Self {
        let mut plan = Plan::default();
        let configuration = json!({"metadata": {"name": "default"}, "evictionSeconds": seconds});
        plan.create(EVICTION_CONFIGURATIONS, "", configuration);
        plan.requeue_after(&Key::new(EVICTION_CONFIGURATIONS, "", "default"), 0);
        self.commit(plan);
        self
    }

    fn commit(&mut self, plan: Plan) {
        self.state.apply(&plan);
        let mut due = plan.wake_ups;
        for write in plan.writes {
            match write.operation {
                Operation::Delete => self.evicted.push((self.now_ms / 1000, write.key.name)),
                _ if write.key.resource == "nodes" => due.push((write.key, 0)),
                _ => {}
            }
        }
        for (key, after_ms) in due {
            let at_ms = self.queue.entry(key).or_insert(u64::MAX);
            *at_ms = (*at_ms).min(self.now_ms + after_ms);
        }
        let warnings = plan.events.into_iter().filter(|event| event.warning);
        self.warnings.extend(warnings.map(|event| event.reason));
    }

    /// Reconciles until a second, and returns the seconds of all evictions.
    fn until(&mut self, second: u64) -> Vec<u64> {
        while let Some((at_ms, key)) = self.queue.iter().map(|(key, at_ms)| (*at_ms, key.clone())).min()
            && at_ms <= second * 1000
        {
            self.queue.remove(&key);
            self.now_ms = at_ms;
            self.passes += usize::from(key == zones::key());
            self.commit(self.controller.reconcile(&key, &self.state, at_ms).unwrap());
        }
        self.now_ms = second * 1000;
        self.evicted.iter().map(|(second, _)| *second).collect()
    }
}

#[test]
fn nothing_is_evicted_while_all_nodes_are_silent() {
    let mut cluster = Cluster::of(2);
    cluster.set([0], "Unknown").until(10);
    assert_eq!(cluster.set([1], "Unknown").until(3600), [0; 0]);
    assert!(cluster.warnings.contains(&"EvictionsStopped".to_owned()));
    assert!(cluster.queue.is_empty());
    for node in cluster.state.list(&Query::all("nodes")) {
        let no_schedule = json!({"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"});
        assert_eq!(taints::of(&node).as_slice(), [no_schedule]);
    }
}

#[test]
fn tolerations_count_anew_when_the_first_node_returns() {
    let mut cluster = Cluster::of(3);
    cluster.set(0..3, "Unknown").until(1000);
    cluster.set([2], "True").until(1200);
    cluster.set([0], "True").until(3600);
    assert_eq!(cluster.evicted, [(1311, "1".to_owned())]);
}

#[test]
fn the_rate_depends_on_the_health_and_the_size_of_the_zone() {
    for (size, silent, evictions) in [
        (3, 2, vec![301, 311]),
        (6, 3, vec![301, 311, 321]),
        (5, 3, vec![]),
        (20, 11, vec![]),
        (50, 28, vec![]),
        (51, 29, vec![301, 401, 501]),
    ] {
        let seen = Cluster::of(size).set(0..silent, "Unknown").until(600);
        assert_eq!(seen, evictions, "{silent} of {size}");
    }
}

#[test]
fn the_node_that_has_been_unready_longest_is_next() {
    let mut cluster = Cluster::of(9);
    for (node, second) in [(3, 2), (2, 4), (1, 600)] {
        cluster.set([node], "False").until(second);
    }
    assert_eq!(
        Vec::from_iter(cluster.evicted.iter().map(|(_, pod)| pod)),
        ["3", "2", "1"]
    );
}

#[test]
fn each_zone_has_its_own_rate_and_one_that_has_failed_is_evacuated() {
    let zone = |name: &str| json!({"topology.kubernetes.io/zone": name});
    let other_region = json!({"topology.kubernetes.io/zone": "a", "topology.kubernetes.io/region": "r"});
    let mut cluster = Cluster::new(&[(3, zone("a")), (2, zone("b")), (1, other_region)]);
    assert_eq!(cluster.set(0..4, "Unknown").until(600), [301, 301, 311, 321]);
}

#[test]
fn excluded_nodes_do_not_count() {
    let excluded = json!({"node.kubernetes.io/exclude-disruption": ""});
    let mixed = || Cluster::new(&[(3, excluded.clone()), (1, json!({}))]);
    assert_eq!(mixed().set([3], "Unknown").until(600), [0; 0]);
    assert_eq!(mixed().set(0..3, "Unknown").until(600), [301, 311, 321]);
    let mut only = Cluster::new(&[(1, excluded.clone())]);
    assert_eq!(only.set([0], "Unknown").until(600), [301]);
}

#[test]
fn nodes_that_change_together_are_read_once() {
    let mut cluster = Cluster::of(200);
    cluster.set(0..200, "Unknown").until(600);
    assert_eq!(cluster.passes, 1);
}

#[test]
fn the_limits_can_be_configured() {
    let mut cluster = Cluster::of(5);
    let config = json!({"secondaryNodeEvictionRate": 0.5, "largeClusterSizeThreshold": 4});
    cluster.controller.configure(&config).unwrap();
    cluster.evict_after(10);
    assert_eq!(cluster.set(0..3, "Unknown").until(600), [11, 13, 15]);
    let refused = cluster.controller.configure(&json!({"unhealthyZoneThreshold": 55}));
    assert_eq!(
        refused.unwrap_err(),
        "unhealthyZoneThreshold is 55: expected a share from 0 to 1"
    );
}

#[test]
fn a_shorter_time_holds_for_pods_that_are_waiting() {
    let mut cluster = Cluster::of(2);
    assert!(cluster.set([0], "Unknown").until(20).is_empty());
    assert_eq!(cluster.evict_after(60).until(600), [61]);
}

#[test]
fn a_taint_from_a_clock_that_was_ahead_counts_from_now() {
    let mut cluster = Cluster::of(2);
    cluster.until(7200);
    cluster.set([0], "Unknown").until(7210);
    cluster.now_ms = 0;
    cluster.queue = [(Key::new("nodes", "", "0"), 0)].into();
    assert_eq!(cluster.until(600), [300]);
}

#[test]
fn all_pods_are_evicted() {
    let taint = json!({"key": "drain", "effect": "NoExecute"});
    let node = json!({"kind": "Node", "metadata": {"name": "n"}, "spec": {"taints": [taint]},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    // The first pods stay.
    let pod = |number: usize| {
        let operator = if number < MAX_BATCH { "Exists" } else { "Equal" };
        json!({"kind": "Pod", "metadata": {"name": format!("{number:04}"), "namespace": "default"},
                "spec": {"nodeName": "n", "tolerations": [{"operator": operator}]}})
    };
    let objects: Vec<Value> = (0..=2 * MAX_BATCH).map(pod).chain([node]).collect();
    let mut state = FakeSnapshot::from_json(&json!(objects));
    let key = Key::new("nodes", "", "n");
    let later = vec![(key.clone(), 10_000)];
    for (evicted, wake_ups) in [(MAX_BATCH, vec![(key.clone(), 0)]), (1, later.clone()), (0, later)] {
        let plan = NodeLifecycle::default().reconcile(&key, &state, 0).unwrap();
        let deleted = plan.writes.iter().filter(|write| write.operation == Operation::Delete);
        assert_eq!((deleted.count(), plan.wake_ups[1..].to_vec()), (evicted, wake_ups));
        assert_eq!(plan.writes.len(), 2 * evicted);
        state.apply(&plan);
    }
}

#[test]
fn an_unknown_key_is_refused() {
    let refused = NodeLifecycle::default().configure(&json!({"nodeEvictionRat": 10}));
    let expected = "unknown key \"nodeEvictionRat\": did you mean \"nodeEvictionRate\"?";
    assert_eq!(refused, Err(expected.to_owned()));

    let moved = NodeLifecycle::default().configure(&json!({"evictionSeconds": 10}));
    assert!(moved.unwrap_err().contains("EvictionConfiguration"));
}

#[test]
fn golden() {
    sampan_sdk::testing::golden::<NodeLifecycle>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
}

#[test]
fn one_write_marks_an_evicted_pod_before_its_deletion() {
    let ready = |status| json!({"conditions": [{"type": "Ready", "status": status}]});
    for is_ready in ["True", "False"] {
        let state = FakeSnapshot::from_json(&json!([
            {"kind": "Node", "metadata": {"name": "n"}, "status": ready(is_ready),
                "spec": {"taints": [{"key": "x", "effect": "NoExecute"}]}},
            {"kind": "Pod", "metadata": {"name": "p", "namespace": "default"}, "spec": {"nodeName": "n"},
                "status": ready("True")},
        ]));
        let plan = NodeLifecycle::default().reconcile(&Key::new("nodes", "", "n"), &state, 0);
        let writes = plan.unwrap().writes.into_iter().filter(|write| write.key.name == "p");
        let operations: Vec<_> = writes.map(|write| write.operation).collect();
        let [Operation::PatchStatus(patch), Operation::Delete] = &operations[..] else {
            panic!("{operations:?}");
        };
        let condition = |kind| conditions::find(&patch["status"], kind).unwrap();
        assert_eq!(condition("DisruptionTarget")["reason"], "DeletionByTaintManager");
        assert_eq!(condition("Ready")["status"], is_ready);
    }
}

/// Returns the seconds of the evictions within an hour, if a pod with these `tolerationSeconds` is created at second 1000 on a
/// node that has had a taint since second 0.
fn evictions_of_late_pod(seconds: Value) -> Vec<u64> {
    let taint = json!({"key": "x", "effect": "NoExecute", "timeAdded": time::format(0)});
    let node = json!({"kind": "Node", "metadata": {"name": "n"}, "spec": {"taints": [taint]},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let pod = json!({"kind": "Pod",
        "metadata": {"name": "p", "namespace": "default", "creationTimestamp": time::format(1_000_000)},
        "spec": {"nodeName": "n", "tolerations": [{"operator": "Exists", "tolerationSeconds": seconds}]}});
    let mut cluster = Cluster::of(0);
    cluster.state = FakeSnapshot::from_json(&json!([node]));
    cluster.queue = [(Key::new("nodes", "", "n"), 0)].into();
    cluster.until(1000);
    cluster.state = FakeSnapshot::from_json(&json!([node, pod]));
    cluster.until(3600)
}

#[test]
fn a_toleration_counts_from_the_arrival_of_a_pod_on_a_tainted_node() {
    assert_eq!(evictions_of_late_pod(json!(65)), [1065]);
    assert_eq!(evictions_of_late_pod(json!(-1)), [1010]);
    assert_eq!(evictions_of_late_pod(json!(i64::MAX)), [0; 0]);
    assert_eq!(evictions_of_late_pod(Value::Null), [0; 0]);
}

#[test]
fn the_time_of_the_pods_of_a_node_that_shuts_down_counts_from_its_silence() {
    let mut cluster = Cluster::of(2);
    let (mut plan, key) = (Plan::default(), Key::new("nodes", "", "0"));
    let ready = json!({"type": "Ready", "status": "False", "message": "node is shutting down"});
    plan.patch_status(&cluster.state.get(&key).unwrap(), json!({"conditions": [ready]}));
    cluster.commit(plan);
    cluster.until(40);
    let no_schedule = json!({"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"});
    assert_eq!(taints::of(&cluster.state.get(&key).unwrap()).as_slice(), [no_schedule]);
    assert_eq!(cluster.set([0], "Unknown").until(3600), [341]);
}

#[test]
fn a_joining_node_is_tainted_without_an_event() {
    let unready = |reason| json!({"conditions": [{"type": "Ready", "status": "False", "reason": reason}]});
    for (status, events) in [
        (json!({}), 0),
        (unready("NetworkPluginNotReady"), 0),
        (unready("KubeletNotReady"), 1),
    ] {
        let state = FakeSnapshot::from_json(&json!([{"kind": "Node", "metadata": {"name": "n"}, "status": status}]));
        let plan = NodeLifecycle::default()
            .reconcile(&Key::new("nodes", "", "n"), &state, 0)
            .unwrap();
        assert_eq!((plan.writes.len(), plan.events.len()), (1, events), "{status}");
    }
}

/// A snapshot that refuses to list all nodes.
struct IndexesOnly(FakeSnapshot);

impl Snapshot for IndexesOnly {
    fn get(&self, key: &Key) -> Option<Object> {
        self.0.get(key)
    }

    fn list(&self, query: &Query) -> Vec<Object> {
        assert!(!query.labels.is_empty(), "{query:?}");
        self.0.list(query)
    }

    fn count(&self, query: &Query) -> usize {
        self.list(query).len()
    }
}

#[test]
fn all_nodes_are_read_only_if_a_joining_one_stays_unready() {
    let ready = json!({"kind": "Node", "metadata": {"name": "old"},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let joining = json!({"kind": "Node", "metadata": {"name": "new", "creationTimestamp": time::format(1_000_000)},
        "spec": {"taints": [{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]},
        "status": {"conditions": [{"type": "Ready", "status": "False", "reason": "NetworkPluginNotReady"}]}});
    let limits = RateLimits::default();

    let state = IndexesOnly(FakeSnapshot::from_json(&json!([ready])));
    assert!(zones::reconcile(&limits, &state, 1_001_000).wake_ups.is_empty());

    let state = IndexesOnly(FakeSnapshot::from_json(&json!([ready, joining])));
    let plan = zones::reconcile(&limits, &state, 1_001_000);
    assert_eq!(plan.wake_ups, [(zones::key(), zones::DEBOUNCE_MS)]);
    assert_eq!(zones::reconcile(&limits, &state.0, 1_030_000).writes.len(), 1);
}
