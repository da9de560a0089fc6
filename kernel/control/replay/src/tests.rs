//! Tests of simulated placements: preemption, pod groups, and pods that stay.
use super::*;
use sampan_api::{Object, Operation, Write, plugin::World as PluginWorld};
use sampan_replica::{ReplicaConfig, ReplicaHandle};
use sampan_sandbox::{Limits, PluginEngine, scheduler::SchedulerPlugin};
use serde_json::{Value, json};
use test_support::manifests::PodManifest;

/// The state of a server.
struct State {
    replica: ReplicaHandle,
    _dir: tempfile::TempDir,
    made: std::cell::Cell<u32>,
}

impl State {
    /// Creates a state with nodes that have room for two pods each.
    fn of(nodes: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let replica = ReplicaHandle::open(&ReplicaConfig::first_member(dir.path(), "test"));
        let state = State {
            replica: replica.unwrap(),
            _dir: dir,
            made: Default::default(),
        };
        state.create(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}}));
        for name in nodes {
            let status = json!({"allocatable": {"cpu": "200m", "memory": "1Gi", "pods": "10"},
                "conditions": [{"type": "Ready", "status": "True"}]});
            state.create(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "status": status}));
        }
        state
    }

    fn create(&self, value: Value) {
        let object = Object::from_value(&value).unwrap();
        let write = Write::new(object.key().unwrap(), Operation::Create(object));
        self.replica
            .commit_blocking(vec![write.into()])
            .unwrap()
            .remove(0)
            .unwrap();
    }

    /// Creates a pod that requests half of a node's CPU, with more fields in its spec. Its name begins with a number,
    /// since pods that were created in the same millisecond are ordered by name.
    fn create_pod(&self, name: &str, labels: Value, more: Value) {
        let container = json!({"name": "c", "image": "i", "resources": {"requests": {"cpu": "100m"}}});
        let number = self.made.get();
        self.made.set(number + 1);
        let pod = PodManifest::named(&format!("{number:02}-{name}")).namespace("default");
        self.create(pod.labels(labels).container(container).spec(more).json());
    }

    fn scenario(&self) -> Scenario {
        scenario_of(&self.replica.snapshot(), "default-scheduler")
    }
}

fn plugin(name: &str) -> SchedulerPlugin {
    let bytes = sampan_builtin::component(sampan_builtin::PLUGINS, name).unwrap();
    let limits = Limits {
        deadline: Duration::from_secs(30),
        ..Limits::default()
    };
    let engine = PluginEngine::new(None).unwrap();
    let loaded = engine.load(PluginWorld::Scheduler, bytes, &Value::Null, limits);
    loaded.unwrap().scheduler().unwrap()
}

fn answer(scenario: &Scenario, outcome: &SimulationResult, name: &str) -> PodSimulationResult {
    let at = scenario.pods.iter().position(|pod| pod.name.ends_with(name)).unwrap();
    outcome.answers[at].clone()
}

#[test]
fn the_less_important_make_room_and_come_again() {
    let state = State::of(&["n"]);
    state.create_pod("low", json!({}), json!({"priority": 1}));
    state.create_pod("middle", json!({}), json!({"priority": 5}));
    state.create_pod("high", json!({}), json!({"priority": 9}));
    let scenario = state.scenario();
    let outcome = simulate_placement(&scenario, plugin("scheduler")).unwrap();
    let all = (outcome.placed, outcome.waiting, outcome.preemptors, outcome.victims);
    assert_eq!(all, (2, 1, 1, 1), "{:?}", outcome.answers);
    assert_eq!(answer(&scenario, &outcome, "high").node, "n");
    assert_eq!(answer(&scenario, &outcome, "middle").node, "n");
    let low = answer(&scenario, &outcome, "low");
    assert!(low.node.is_empty() && low.why.contains("1 Insufficient cpu"), "{low:?}");
    let figures = scenario.figures(&outcome);
    assert_eq!(
        (figures.cpu.mean, figures.cpu.deviation, figures.used_nodes),
        (100.0, 0.0, 1)
    );
    // None of them is bound now.
    assert_eq!(scenario.now().cpu.mean, 0.0);
}

#[test]
fn a_group_comes_whole_or_not_and_others_stay() {
    let state = State::of(&["m", "n"]);
    let member = |group: &str| json!({"scheduling.x-k8s.io/pod-group": group, "scheduling.x-k8s.io/min-member": "3"});
    state.create_pod("other", json!({}), json!({"schedulerName": "mine", "nodeName": "m"}));
    state.create_pod(
        "gated",
        json!({}),
        json!({"schedulingGates": [{"name": "example.com/wait"}]}),
    );
    for n in 0..2 {
        state.create_pod(&format!("few{n}"), member("few"), json!({}));
    }
    for n in 0..3 {
        state.create_pod(&format!("all{n}"), member("all"), json!({}));
    }
    state.create_pod("late", json!({}), json!({"nodeName": "n"}));
    let scenario = state.scenario();
    assert_eq!((scenario.staying(), scenario.pods.len()), (1, 6));
    let outcome = simulate_placement(&scenario, plugin("scheduler")).unwrap();
    assert_eq!(
        (outcome.placed, outcome.waiting, outcome.refused),
        (3, 3, 0),
        "{:?}",
        outcome.answers
    );
    for n in 0..3 {
        assert!(!answer(&scenario, &outcome, &format!("all{n}")).node.is_empty());
    }
    // There was no room left for the last pod, although it has a node now.
    let late = answer(&scenario, &outcome, "late");
    assert!(
        late.node.is_empty() && late.why.contains("2 Insufficient cpu"),
        "{late:?}"
    );
    assert_eq!(scenario.pods.last().unwrap().on, "n");
}

#[test]
fn free_capacity_is_fragmented_where_a_large_pod_has_no_room() {
    let state = State::of(&["m", "n", "o"]);
    for n in 0..3 {
        state.create_pod(&format!("p{n}"), json!({}), json!({"priority": n}));
    }
    let container = json!({"name": "c", "image": "i", "resources": {"requests": {"cpu": "150m"}}});
    state.create_pod("large", json!({}), json!({"containers": [container]}));
    let scenario = state.scenario();
    assert_eq!((scenario.large().milli_cpu, scenario.pods.len()), (150, 4));
    let outcome = simulate_placement(&scenario, plugin("scheduler")).unwrap();
    // With one pod on each node there is no room for the large one; packed, a node and a half are free.
    assert_eq!((outcome.placed, outcome.waiting), (3, 1));
    assert_eq!(scenario.figures(&outcome).cpu_fragmented, 100.0);
    let outcome = simulate_placement(&scenario, plugin("binpack")).unwrap();
    assert_eq!((outcome.placed, outcome.waiting), (4, 0), "{:?}", outcome.answers);
    let figures = scenario.figures(&outcome);
    assert_eq!((figures.cpu_fragmented, figures.used_nodes), (100.0, 3));
    assert_eq!(scenario.now().cpu_fragmented, 0.0);
}

#[test]
fn the_failure_of_a_policy_names_the_pod() {
    let state = State::of(&["n"]);
    state.create_pod("web", json!({}), json!({}));
    let scenario = state.scenario();
    let failure = |how: &str| {
        let bytes = sampan_builtin::component(test_plugins::HOSTILE, "hostile-scheduler").unwrap();
        let engine = PluginEngine::new(None).unwrap();
        let loaded = engine.load(PluginWorld::Scheduler, bytes, &json!(how), Limits::default());
        let failed = simulate_placement(&scenario, loaded.unwrap().scheduler().unwrap()).unwrap_err();
        failed.to_string()
    };
    for (how, words) in [("lie", "which does not exist"), ("trap", "trapped")] {
        let failed = failure(how);
        assert!(failed.contains(words) && failed.contains("default/00-web"), "{failed}");
    }
}
