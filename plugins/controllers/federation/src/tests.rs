//! Tests of the controller against members whose reports the test writes.
mod changes;
mod freshness;
mod names;
mod replacements;

use crate::{CLUSTERS, Federation, POLICIES, works::work_key};
use federation_model::{FINALIZER, TEMPLATE, text};
use sampan_sdk::{
    controller::{Controller, FakeSnapshot, Key, Object, Plan, Query, Snapshot},
    items, time,
};
use serde_json::{Value, json};

const NAMES: [&str; 3] = ["a", "b", "c"];

struct Hub {
    state: FakeSnapshot,
    now_ms: u64,
}

fn policy_key() -> Key {
    Key::new(POLICIES, "shop", "web")
}

fn cluster_key(name: &str) -> Key {
    Key::new(CLUSTERS, "", name)
}

fn deployment_key() -> Key {
    Key::new("deployments.apps", "shop", "web")
}

impl Hub {
    /// Returns a hub whose three members run their shares of nine replicas.
    fn new() -> Self {
        let named = |name: &str| json!({"name": name, "namespace": "shop"});
        let kind = |kind: &str| json!({"name": format!("{}s", kind.to_lowercase()), "kind": kind, "namespaced": true});
        let kinds = ["Deployment", "DaemonSet"].map(kind);
        let of_v1 = [
            "ConfigMap",
            "Secret",
            "Service",
            "ServiceAccount",
            "PersistentVolumeClaim",
        ]
        .map(kind);
        let container = json!({"image": "web:1", "resources": {"requests": {"cpu": "1"}}});
        let pod = json!({"containers": [container], "volumes": [{"configMap": {"name": "used"}}]});
        let mut objects = vec![
            json!({"kind": "APIResourceList", "metadata": {"name": "apps/v1"}, "resources": kinds}),
            json!({"kind": "APIResourceList", "metadata": {"name": "v1"}, "resources": of_v1}),
            json!({"apiVersion": "apps/v1", "kind": "Deployment",
                "metadata": {"name": "web", "namespace": "shop", "uid": "1", "labels": {TEMPLATE: ""}},
                "spec": {"replicas": 9, "template": {"metadata": {"labels": {"app": "web"}}, "spec": pod}}}),
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": named("used")}),
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": named("unused")}),
            json!({"apiVersion": "v1", "kind": "Service", "metadata": named("web"),
                "spec": {"selector": {"app": "web"}, "clusterIP": "10.96.0.9", "ports": [{"port": 80, "nodePort": 30000}]}}),
            json!({"kind": POLICIES, "metadata": named("web"), "spec": {
                "resourceSelectors": [{"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}],
                "placement": {"replicaScheduling": {"replicaSchedulingType": "Divided"}}}}),
        ];
        objects
            .extend(NAMES.map(|name| json!({"kind": CLUSTERS, "metadata": {"name": name, "finalizers": [FINALIZER]}})));
        let mut hub = Hub {
            state: FakeSnapshot::from_json(&objects.into()),
            now_ms: 1_772_366_400_000,
        };
        NAMES.iter().for_each(|name| hub.set_ready(name, true));
        hub.run(&NAMES);
        assert_eq!(hub.shares(), [3, 3, 3]);
        hub
    }

    fn get(&self, key: &Key) -> Object {
        self.state.get(key).unwrap()
    }

    fn work(&self, name: &str) -> Option<Object> {
        self.state.get(&work_key(name, &policy_key()))
    }

    fn patch(&mut self, key: &Key, patch: Value) {
        let mut plan = Plan::default();
        plan.patch(&self.get(key), patch);
        self.state.apply(&plan);
    }

    fn set_ready(&mut self, name: &str, is_ready: bool) {
        let status = if is_ready { "True" } else { "False" };
        let since = time::format(self.now_ms);
        let ready = json!({"type": "Ready", "status": status, "reason": "Unreachable", "lastTransitionTime": since});
        self.patch(&cluster_key(name), json!({"status": {"conditions": [ready]}}));
    }

    fn reconcile(&mut self, key: &Key) {
        for _ in 0..5 {
            let plan = Federation.reconcile(key, &self.state, self.now_ms).unwrap();
            if plan.writes.is_empty() {
                return;
            }
            self.state.apply(&plan);
        }
        panic!("the controller never stops writing");
    }

    /// Returns the replicas in each member's Work, after a reconciliation.
    fn shares(&mut self) -> [u64; 3] {
        self.reconcile(&policy_key());
        let work = |name| self.work(name).filter(|work| !work.is_deleting());
        let share = |work: Object| work.spec()["manifests"][2]["spec"]["replicas"].as_u64().unwrap();
        NAMES.map(|name| work(name).map_or(0, share))
    }

    fn after(&mut self, seconds: u64) -> [u64; 3] {
        self.now_ms += seconds * 1000;
        self.shares()
    }

    fn report(&mut self, name: &str, ready: Option<u64>) {
        let work = self.work(name).unwrap();
        let mut manifests = items(&work.spec()["manifests"]).to_vec();
        manifests.iter_mut().for_each(|one| one["current"] = json!(true));
        manifests[2]["status"] = json!({"readyReplicas": ready.or(manifests[2]["spec"]["replicas"].as_u64())});
        let conditions = json!([{"type": "Applied", "status": "True"}]);
        let status = json!({"observedGeneration": work.generation(), "manifests": manifests, "conditions": conditions});
        self.patch(&work.key, json!({"status": status}));
    }

    /// Lets members report that all their replicas are ready.
    fn run(&mut self, names: &[&str]) {
        self.shares();
        names.iter().for_each(|name| self.report(name, None));
        self.shares();
    }

    fn prefer(&mut self, preference: Value) {
        let placement = json!({"replicaScheduling": {"weightPreference": preference}});
        self.patch(&policy_key(), json!({"spec": {"placement": placement}}));
    }

    fn reason(&self, kind: &str) -> Value {
        self.get(&policy_key()).condition(kind).unwrap()["reason"].clone()
    }
}

#[test]
fn a_workload_goes_with_its_dependencies_and_its_status_comes_back() {
    let hub = Hub::new();
    let manifests = hub.work("a").unwrap().spec()["manifests"].clone();
    let kinds: Vec<&Value> = items(&manifests).iter().map(|one| &one["kind"]).collect();
    assert_eq!(kinds, ["ConfigMap", "Service", "Deployment"]);
    assert_eq!(
        manifests[1]["spec"],
        json!({"selector": {"app": "web"}, "ports": [{"port": 80}]})
    );
    let metadata = json!({"name": "web", "namespace": "shop", "labels": {}, "annotations": {}});
    assert_eq!(manifests[2]["metadata"], metadata);
    assert_eq!(hub.get(&deployment_key()).status()["readyReplicas"], 9);
    assert_eq!([hub.reason("Applied"), hub.reason("Ready")], ["Applied", "Ready"]);
}

#[test]
fn a_copy_is_removed_only_after_a_report_that_is_newer_than_the_change() {
    let mut hub = Hub::new();
    hub.patch(
        &policy_key(),
        json!({"spec": {"placement": {"replicaScheduling": null}}}),
    );
    hub.run(&NAMES);
    hub.patch(
        &policy_key(),
        json!({"spec": {"placement": {"clusterAffinity": {"clusterNames": ["b"]}}}}),
    );
    assert_eq!(hub.shares(), [9, 9, 9]);
    hub.run(&["b"]);
    assert_eq!(hub.shares(), [0, 9, 0]);
}

#[test]
fn replicas_leave_a_silent_member_late_and_return_as_they_become_ready() {
    let mut hub = Hub::new();
    hub.set_ready("a", false);
    assert_eq!(hub.after(59), [3, 3, 3]);
    assert_eq!(hub.reason("Applied"), "Unreachable");
    let moved = hub.after(1);
    assert_eq!((moved[0], moved[1] + moved[2]), (3, 9));
    hub.run(&["b", "c"]);
    assert_eq!(hub.reason("Ready"), "Ready");
    hub.report("a", Some(0));
    hub.set_ready("a", true);
    assert_eq!(hub.after(600), moved);
    hub.report("a", Some(2));
    assert_eq!(hub.shares().iter().sum::<u64>(), 10);
    hub.report("a", Some(3));
    assert_eq!(hub.shares(), [3, 3, 3]);
}

#[test]
fn a_member_that_comes_and_goes_gets_nothing_back() {
    let mut hub = Hub::new();
    hub.set_ready("a", false);
    let moved = hub.after(60);
    hub.run(&NAMES);
    for is_ready in [true, false, true] {
        hub.set_ready("a", is_ready);
        assert_eq!(hub.after(59), moved);
    }
    assert_ne!(hub.after(1), moved);
}

#[test]
fn replicas_return_in_steps_and_leave_at_once_if_the_member_falls_silent_between_them() {
    let mut hub = Hub::new();
    let in_others = |shares: [u64; 3]| shares[1] + shares[2];
    hub.set_ready("a", false);
    hub.after(60);
    hub.run(&NAMES);
    hub.set_ready("a", true);
    assert_eq!(in_others(hub.after(60)), 8);
    hub.set_ready("a", false);
    assert_eq!(in_others(hub.shares()), 9);
    hub.run(&NAMES);
    hub.set_ready("a", true);
    let steps = [59, 1, 59, 1, 60].map(|seconds| in_others(hub.after(seconds)));
    assert_eq!(steps, [9, 8, 8, 7, 6]);
    assert_eq!(hub.work("a").unwrap().spec()["evicted"], false);
}

#[test]
fn nothing_moves_while_all_are_silent_nor_to_the_first_that_answers_again() {
    let mut hub = Hub::new();
    NAMES.iter().for_each(|name| hub.set_ready(name, false));
    assert_eq!(hub.after(3600), [3, 3, 3]);
    hub.set_ready("b", true);
    assert_eq!(hub.after(59), [3, 3, 3]);
    assert_eq!(hub.after(1), [3, 9, 3]);
}

#[test]
fn a_short_toleration_lasts_until_the_silence_of_the_others_would_be_known() {
    for others_answer in [false, true] {
        let mut hub = Hub::new();
        hub.patch(&policy_key(), json!({"spec": {"failover": {"tolerationSeconds": 3}}}));
        for name in NAMES {
            hub.patch(&cluster_key(name), json!({"spec": {"periodSeconds": 5}}));
        }
        hub.set_ready("a", false);
        assert_eq!(hub.after(11), [3, 3, 3]);
        if !others_answer {
            hub.set_ready("b", false);
            hub.set_ready("c", false);
        }
        let shares = hub.after(1);
        assert_eq!(shares[1] + shares[2], if others_answer { 9 } else { 6 });
    }
}

#[test]
fn a_silent_member_gets_no_further_replicas() {
    let mut hub = Hub::new();
    hub.set_ready("a", false);
    hub.patch(&deployment_key(), json!({"spec": {"replicas": 15}}));
    assert_eq!(hub.shares(), [3, 6, 6]);
    hub.patch(&deployment_key(), json!({"spec": {"replicas": 0}}));
    assert_eq!(hub.shares(), [0, 0, 0]);
}

#[test]
fn weights_are_stated_or_follow_free_capacity() {
    let mut hub = Hub::new();
    let entry = |name, weight| json!({"targetCluster": {"clusterNames": [name]}, "weight": weight});
    hub.prefer(json!({"staticWeightList": [entry("a", 2), entry("b", 1)]}));
    assert_eq!(hub.shares(), [6, 3, 3]);
    hub.run(&NAMES);
    assert_eq!(hub.shares(), [6, 3, 0]);

    hub.prefer(json!({"staticWeightList": null, "dynamicWeight": "AvailableReplicas"}));
    for (name, cpu) in [("a", "6"), ("b", "6"), ("c", "12")] {
        let allocated = json!({"cpu": if name == "a" { "6" } else { "3" }});
        let summary = json!({"allocatable": {"cpu": cpu, "pods": "100"}, "allocated": allocated});
        hub.patch(&cluster_key(name), json!({"status": {"resourceSummary": summary}}));
    }
    assert_eq!(hub.shares(), [6, 3, 0]);
    hub.patch(&deployment_key(), json!({"spec": {"replicas": 21}}));
    assert_eq!(hub.shares(), [6, 6, 9]);
}

#[test]
fn an_override_changes_one_member_and_a_wrong_one_changes_none() {
    let mut hub = Hub::new();
    let image = "/spec/template/spec/containers/0/image";
    for (path, reason) in [
        (image, "Scheduled"),
        ("/spec/x/y", "OverrideFailed"),
        ("/kind", "OverrideFailed"),
    ] {
        let rule = json!({
            "targetCluster": {"clusterNames": ["b"]}, "resourceSelectors": [{"apiVersion": "apps/v1", "kind": "Deployment"}],
            "overriders": {"plaintext": [{"operator": "replace", "path": path, "value": "web:2"}]},
        });
        hub.patch(&policy_key(), json!({"spec": {"overrideRules": [rule]}}));
        hub.shares();
        let images = NAMES.map(|name| hub.work(name).unwrap().spec()["manifests"][2].pointer(image).cloned());
        assert_eq!(images.map(Option::unwrap), ["web:1", "web:2", "web:1"]);
        assert_eq!(hub.reason("Scheduled"), reason);
    }
}

#[test]
fn a_member_leaves_after_its_replicas_are_ready_elsewhere() {
    let mut hub = Hub::new();
    let mut plan = Plan::default();
    plan.delete(&hub.get(&cluster_key("a")));
    hub.state.apply(&plan);
    assert_eq!(hub.shares().iter().sum::<u64>(), 12);
    hub.run(&["b", "c"]);
    let work = hub.work("a").unwrap();
    hub.reconcile(&work.key);
    assert!(work.is_deleting() && hub.state.get(&cluster_key("a")).is_some());
    hub.patch(&work.key, json!({"metadata": {"finalizers": null}}));
    hub.reconcile(&work.key);
    assert_eq!(hub.state.count(&Query::all(CLUSTERS)), 2);
}

#[test]
fn a_workload_belongs_to_the_oldest_policy() {
    let mut hub = Hub::new();
    let mut plan = Plan::default();
    let second = json!({"metadata": {"name": "second"}, "spec": hub.get(&policy_key()).spec()});
    plan.create(POLICIES, "shop", second);
    hub.state.apply(&plan);
    let key = Key::new(POLICIES, "shop", "second");
    hub.reconcile(&key);
    assert_eq!(
        hub.get(&key).condition("Scheduled").unwrap()["reason"],
        "PolicyConflict"
    );
    assert_eq!(hub.get(&work_key("a", &key)).spec()["manifests"], json!([]));
}

#[test]
fn the_works_of_an_unreadable_policy_stay() {
    let mut hub = Hub::new();
    hub.patch(&policy_key(), json!({"spec": {"resourceSelectors": "web"}}));
    let plan = Federation.reconcile(&policy_key(), &hub.state, hub.now_ms).unwrap();
    assert!(plan.writes.is_empty() && plan.events[0].reason == "Unreadable");
}
