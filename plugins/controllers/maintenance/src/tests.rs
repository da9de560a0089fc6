//! Whole turns on a cluster in memory. The golden cases have single decisions of a drain.
use crate::Maintenance;
use sampan_sdk::{
    controller::{Controller, FakeSnapshot, Key, Object, Plan, Query, Snapshot},
    pod_model::well_known::{MAINTENANCES, SERVER_PROGRESS},
};
use serde_json::{Value, json};

#[test]
fn golden() {
    sampan_sdk::testing::golden::<Maintenance>(concat!(env!("CARGO_MANIFEST_DIR"), "/golden"));
}

/// The servers s1, which leads, s2 and s3, and the node a1.
struct Cluster {
    snapshot: FakeSnapshot,
    now_ms: u64,
}

fn ready(is: bool) -> Value {
    json!({"conditions": [{"type": "Ready", "status": if is { "True" } else { "False" }}]})
}

impl Cluster {
    fn new(task: Value) -> Self {
        let mut spec = json!({"task": task});
        spec["task"]["nodes"] = json!(["a1", "s1", "s2", "s3"]);
        let mut objects = vec![
            json!({"kind": "Maintenance", "metadata": {"name": "default", "uid": "m"}, "spec": spec}),
            json!({"kind": SERVER_PROGRESS, "leader": "s1", "behind": []}),
        ];
        for name in ["a1", "s1", "s2", "s3"] {
            let mut status = ready(true);
            status["installation"] = json!("Package");
            objects.push(json!({"kind": "Node", "metadata": {"name": name}, "status": status}));
            objects.extend((name != "a1").then(|| json!({"kind": "Member", "metadata": {"name": name}})));
        }
        let mut cluster = Cluster {
            snapshot: FakeSnapshot::from_json(&json!(objects)),
            now_ms: 1_772_366_400_000,
        };
        cluster.settle();
        cluster
    }

    fn settle(&mut self) {
        for _ in 0..20 {
            let objects = [MAINTENANCES, "nodes"].map(|resource| self.snapshot.list(&Query::all(resource)));
            for object in objects.concat() {
                let plan = Maintenance.reconcile(&object.key, &self.snapshot, self.now_ms);
                self.snapshot.apply(&plan.unwrap());
            }
        }
    }

    fn get(&self, resource: &str, name: &str) -> Object {
        self.snapshot.get(&Key::new(resource, "", name)).unwrap()
    }

    fn patch(&mut self, resource: &str, name: &str, patch: Value) {
        let mut plan = Plan::default();
        plan.patch(&self.get(resource, name), patch);
        self.snapshot.apply(&plan);
        self.settle();
    }

    fn steer(&mut self, spec: Value) {
        self.patch(MAINTENANCES, "default", json!({"spec": spec}));
    }

    fn status(&self) -> Value {
        self.get(MAINTENANCES, "default").status().clone()
    }

    /// Returns the node and the action of the step.
    fn step(&self) -> String {
        let step = &self.status()["step"];
        let words = ["node", "action"].map(|field| step[field].as_str().unwrap_or_default());
        words.join(" ").trim().to_owned()
    }

    fn report(&mut self, phase: &str, boot: &str) {
        let report = json!({"step": self.status()["step"]["id"], "phase": phase, "bootID": boot, "output": phase});
        self.patch(MAINTENANCES, "default", json!({"status": {"report": report}}));
    }

    fn cordoned(&self) -> Vec<String> {
        let mut nodes = self.snapshot.list(&Query::all("nodes"));
        nodes.retain(crate::cordon::is_set);
        nodes.iter().map(|node| node.name().to_owned()).collect()
    }
}

fn command() -> Value {
    json!({"command": ["true"]})
}

#[test]
fn followers_come_first_then_the_leader_then_nodes_and_an_upgrade_cordons_none() {
    let mut cluster = Cluster::new(json!({"files": [{}]}));
    for name in ["s2", "s3", "s1", "a1"] {
        assert_eq!(cluster.step(), format!("{name} Install"));
        assert!(cluster.cordoned().is_empty());
        cluster.report("Succeeded", "");
    }
    assert_eq!(cluster.status()["phase"], "Succeeded");
}

#[test]
fn a_reboot_ends_when_the_node_of_the_new_boot_is_ready() {
    let mut cluster = Cluster::new(json!({"command": ["true"], "reboot": true}));
    cluster.report("Succeeded", "");
    cluster.report("Succeeded", "new");
    assert_eq!(cluster.step(), "s2 Reboot");

    let mut status = ready(false);
    status["nodeInfo"] = json!({"bootID": "new"});
    cluster.patch("nodes", "s2", json!({"status": status}));
    assert_eq!(cluster.cordoned(), ["s2"]);
    cluster.patch("nodes", "s2", json!({"status": ready(true)}));
    assert_eq!(cluster.cordoned(), ["s3"]);
}

#[test]
fn no_server_gets_a_step_while_another_is_behind() {
    let mut cluster = Cluster::new(command());
    cluster.patch(SERVER_PROGRESS, "", json!({"behind": ["s3"]}));
    assert_eq!(cluster.step(), "", "the step was not taken up, and is withdrawn");
    cluster.patch(SERVER_PROGRESS, "", json!({"behind": []}));
    cluster.report("Running", "");

    cluster.patch(SERVER_PROGRESS, "", json!({"behind": ["s2"]}));
    cluster.report("Succeeded", "");
    assert_eq!(cluster.status()["message"], "server s2 is away or lags");
    assert!(cluster.step().is_empty() && cluster.cordoned().is_empty());
}

#[test]
fn a_resumption_repeats_a_failed_step_but_not_a_late_one() {
    let mut cluster = Cluster::new(command());
    let first = cluster.status()["step"].clone();
    cluster.report("Running", "");
    cluster.now_ms += 1_800_000;
    cluster.settle();
    assert_eq!(cluster.status()["phase"], "Failed");
    cluster.steer(json!({"attempt": 1}));
    assert_eq!(cluster.status()["phase"], "Running");
    assert_eq!(cluster.status()["step"], first);

    cluster.report("Failed", "");
    assert_eq!(cluster.status()["machines"][0]["output"], "Failed");
    assert_eq!(cluster.cordoned(), ["s2"]);
    cluster.steer(json!({"attempt": 2}));
    assert_eq!(cluster.step(), "s2 Run");
    assert_ne!(cluster.status()["step"], first);
}

#[test]
fn a_cancellation_waits_for_the_command_and_keeps_the_cordon_of_the_operator() {
    let mut cluster = Cluster::new(json!({"command": ["true"], "reboot": true}));
    cluster.patch("nodes", "s3", json!({"spec": {"unschedulable": true}}));
    cluster.report("Running", "");
    cluster.steer(json!({"cancelled": true}));
    assert_eq!(cluster.cordoned(), ["s2", "s3"]);
    cluster.report("Succeeded", "");
    assert_eq!(cluster.status()["phase"], "Cancelled");
    assert!(cluster.step().is_empty() && cluster.cordoned() == ["s3"]);
}

#[test]
fn a_cancellation_waits_for_a_late_command_unless_its_machine_is_away() {
    for is_away in [false, true] {
        let mut cluster = Cluster::new(command());
        cluster.report("Running", "");
        cluster.now_ms += 1_800_000;
        cluster.settle();
        cluster.steer(json!({"cancelled": true}));
        assert_eq!(cluster.status()["phase"], "Failed");
        assert_eq!(cluster.cordoned(), ["s2"]);

        if is_away {
            cluster.patch("nodes", "s2", json!({"status": ready(false)}));
        } else {
            cluster.report("Succeeded", "");
        }
        assert_eq!(cluster.status()["phase"], "Cancelled");
        assert!(cluster.cordoned().is_empty());
    }
}

#[test]
fn a_pause_begins_after_the_machine_and_its_cordon_by_the_operator_stays() {
    let mut cluster = Cluster::new(command());
    cluster.patch("nodes", "s3", json!({"spec": {"unschedulable": true}}));
    cluster.report("Succeeded", "");
    cluster.steer(json!({"paused": true}));
    cluster.report("Succeeded", "");
    assert_eq!(cluster.status()["phase"], "Paused");
    assert_eq!(cluster.cordoned(), ["s3"]);
    cluster.steer(json!({"paused": null}));
    assert_eq!(cluster.step(), "s1 Run");
}

#[test]
fn a_node_is_uncordoned_when_its_maintenance_is_gone() {
    let mut cluster = Cluster::new(command());
    let mut plan = Plan::default();
    plan.delete(&cluster.get(MAINTENANCES, "default"));
    cluster.snapshot.apply(&plan);
    cluster.settle();
    assert!(cluster.cordoned().is_empty());
}
