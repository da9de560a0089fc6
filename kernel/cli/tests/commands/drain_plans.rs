//! Tests of the plans that take a node away, on nodes without agents.
use super::{
    draining::node,
    plans::{assert_plan, server_with_a_node, start},
};
use harness::test_server::TestServer;
use serde_json::{Value, json};

fn add_node(stage: &TestServer, name: &str) {
    node(stage, name);
    let status = json!({"status": {"allocatable": {"cpu": "1", "memory": "4Gi", "pods": "50"}}});
    stage.ok(&format!(
        "patch node {name} --subresource=status --type=merge -p {status}"
    ));
}

fn apply(stage: &TestServer, manifest: &Value) {
    assert_plan(&stage.feed("apply -f -", &manifest.to_string()), 0, &[]);
}

/// Returns a workload with one pod. `pod` and `more` have further fields of the pod's spec and of its own.
fn workload(kind: &str, name: &str, mut pod: Value, mut more: Value) -> Value {
    let labels = json!({"app": name});
    if pod["containers"].is_null() {
        pod["containers"] = json!([{"name": "c", "image": "a:1"}]);
    }
    more["template"] = json!({"metadata": {"labels": labels}, "spec": pod});
    let mut version = "batch/v1";
    if kind != "Job" {
        (version, more["selector"]) = ("apps/v1", json!({"matchLabels": labels}));
    }
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": more})
}

/// Starts the one pod of each workload on the first node.
fn start_all(stage: &TestServer, apps: &[&str]) {
    for app in apps {
        let name = format!("get pods -l app={app} -o jsonpath={{.items[*].metadata.name}}");
        start(stage, &stage.until(&name, |name| !name.is_empty()));
    }
}

#[test]
fn a_drain_fails_only_the_jobs_that_cannot_try_again() {
    let stage = server_with_a_node();
    let ignores = json!({"rules": [{"action": "Ignore", "onPodConditions": [{"type": "DisruptionTarget"}]}]});
    let job = |name, spec| workload("Job", name, json!({"restartPolicy": "Never"}), spec);
    apply(&stage, &job("once", json!({"backoffLimit": 0})));
    apply(&stage, &job("retries", json!({})));
    apply(
        &stage,
        &job("ignores", json!({"backoffLimit": 0, "podFailurePolicy": ignores})),
    );
    let indexed = json!({"completionMode": "Indexed", "completions": 2, "backoffLimitPerIndex": 0});
    apply(&stage, &job("indexed", indexed));
    let nightly =
        json!({"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job("nightly", json!({"backoffLimit": 0}))["spec"]}});
    apply(
        &stage,
        &json!({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "nightly"}, "spec": nightly}),
    );
    stage.ok("create job tonight --from=cronjob/nightly");
    start_all(&stage, &["once", "retries", "ignores", "indexed", "nightly"]);
    add_node(&stage, "n2");

    let effects = [
        "job/once 1 pod deleted; fails: BackoffLimitExceeded",
        "job/retries 1 pod replaced",
        "job/ignores 1 pod replaced",
        "fails: FailedIndexes 0",
        "its job tonight fails: BackoffLimitExceeded",
        "Harm to cj/nightly, job/indexed, job/once.",
    ];
    assert_plan(&stage.run("drain n1 --plan"), 2, &effects);
}

#[test]
fn no_remedy_undoes_the_drain_or_the_loss() {
    let stage = server_with_a_node();
    let volume = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "given",
        "local": {"path": "/disk"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [
            {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}]}}});
    let metadata = json!({"name": "disk", "labels": {sampan_api::storage::NODE_LABEL: "n1"}});
    apply(
        &stage,
        &json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": volume}),
    );
    let claim = json!({"storageClassName": "given", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let claims = json!({"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]});
    apply(&stage, &workload("StatefulSet", "db", json!({}), claims));
    let large = json!({"containers": [{"name": "c", "image": "a:1", "resources": {"requests": {"cpu": "1500m"}}}],
        "volumes": [{"name": "cache", "emptyDir": {}}]});
    apply(&stage, &workload("Deployment", "web", large, json!({})));
    start_all(&stage, &["db", "web"]);

    let plan = |command: &str, effects: &[&str]| {
        let done = stage.run(command);
        assert_plan(&done, 2, effects);
        for wrong in ["uncordon", "replaced", "no longer uses", "why the nodes are not ready"] {
            assert!(!done.out.contains(wrong), "{wrong} in {}", done.out);
        }
    };
    let drain = "drain n1 --delete-emptydir-data --plan";
    let paused = "sts/db 1 pod deleted; stuck at 0 of 1, 1 pod paused: its volume data-db-0 is on n1: move it with `sampan volume move`";
    plan(
        drain,
        &[
            paused,
            "the emptyDir data of 1 pod is deleted",
            "no other node is ready: add one",
        ],
    );

    add_node(&stage, "n2");
    plan(
        "plan --lose-node n1",
        &["pvc/data-db-0 its data is only on the node n1", "make another node fit"],
    );
    stage.ok("cordon n1");
    plan(drain, &[paused, "1 Insufficient cpu", "make another node fit"]);
    plan(&format!("{drain} -o json"), &[r#""type": "Paused""#]);
}

#[test]
fn two_budgets_block_a_drain_and_are_named() {
    let stage = server_with_a_node();
    apply(&stage, &workload("Deployment", "web", json!({}), json!({})));
    start_all(&stage, &["web"]);
    for name in ["a", "b"] {
        stage.ok(&format!("create pdb {name} --selector app=web --max-unavailable 1"));
    }

    let blocked = "deploy/web the eviction of 1 pod is blocked: the budgets a, b select the same pod";
    assert_plan(&stage.run("drain n1 --plan"), 2, &[blocked]);
    assert!(stage.run("status").out.contains("OverlappingBudgets"));
    assert_eq!(stage.refused("drain n1").matches("the budgets a, b").count(), 1);
}

#[test]
fn without_a_majority_no_pod_is_replaced() {
    let stage = server_with_a_node();
    let server = stage.ok("get members -o jsonpath={.items[0].metadata.name}");
    add_node(&stage, &server);
    stage.ok("cordon n1");
    apply(&stage, &workload("Deployment", "app", json!({}), json!({})));
    stage.until("get pods -o jsonpath={.items[*].spec.nodeName}", |node| node == server);
    stage.ok("uncordon n1");

    let done = stage.run(&format!("plan --lose-node {server}"));
    let effects = [
        "deploy/app 1 pod lost, and not replaced",
        "NO MAJORITY",
        "Harm to deploy/app, node/",
    ];
    assert_plan(&done, 2, &effects);
    assert!(!done.out.contains("pod replaced"), "{done:?}");
}
