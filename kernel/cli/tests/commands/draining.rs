//! Tests of `cordon` and `drain`.
use harness::test_server::TestServer;
use serde_json::json;
use test_support::manifests::PodManifest;

/// Creates a node that is ready, as its agent would.
pub fn node(stage: &TestServer, name: &str) {
    let manifest = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}});
    let done = stage.feed("create -f -", &manifest.to_string());
    assert_eq!(done.code, 0, "{done:?}");
    let ready = r#"{"status":{"conditions":[{"type":"Ready","status":"True"}]}}"#;
    let words = [
        "patch",
        "node",
        name,
        "--subresource=status",
        "--type=merge",
        "-p",
        ready,
    ];
    let done = stage.run_with(&words, "", &[]);
    assert_eq!(done.code, 0, "{done:?}");
}

/// Creates a running pod without a grace period.
pub fn create_running_pod(stage: &TestServer, name: &str, node: &str) {
    let manifest = PodManifest::named(name)
        .labels(json!({"app": "web"}))
        .spec(json!({"nodeName": node, "terminationGracePeriodSeconds": 0}))
        .container(json!({"name": "c", "image": "i"}))
        .json();
    let done = stage.feed("create -f -", &manifest.to_string());
    assert_eq!(done.code, 0, "{done:?}");
    let running = r#"{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"True"}]}}"#;
    let words = [
        "patch",
        "pod",
        name,
        "--subresource=status",
        "--type=merge",
        "-p",
        running,
    ];
    let done = stage.run_with(&words, "", &[]);
    assert_eq!(done.code, 0, "{done:?}");
}

/// Creates a PodDisruptionBudget that keeps one of the pods.
pub fn budget(stage: &TestServer) {
    let spec = json!({"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}});
    let budget =
        json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web"}, "spec": spec});
    let done = stage.feed("apply -f -", &budget.to_string());
    assert_eq!(done.out, "poddisruptionbudget.policy/web created\n", "{done:?}");
}

#[test]
fn dry_runs_ask_the_server_and_change_nothing() {
    let stage = TestServer::new();
    node(&stage, "n1");
    create_running_pod(&stage, "a", "n1");
    for (how, suffix) in [("client", "(dry run)"), ("server", "(server dry run)")] {
        let cordoned = format!("node/n1 cordoned {suffix}\n");
        assert_eq!(stage.ok(&format!("cordon n1 --dry-run={how}")), cordoned);
        let drained = format!("{cordoned}evicting pod default/a {suffix}\nnode/n1 drained {suffix}\n");
        assert_eq!(stage.ok(&format!("drain n1 --force --dry-run={how}")), drained);
    }
    // Only the server knows that the budget does not allow the eviction.
    budget(&stage);
    let refused = stage.refused("drain n1 --force --dry-run=server");
    let expected = "error when evicting pods/\"a\" -n \"default\": Cannot evict pod";
    assert!(refused.contains(expected), "{refused}");
    assert_eq!(stage.ok("get pods -o name"), "pod/a\n");
    let cordoned = "get node n1 -o jsonpath={.spec.unschedulable}";
    assert_eq!(stage.ok(cordoned), "");
    stage.ok("cordon n1");
    let uncordoned = stage.ok("uncordon n1 --dry-run=server");
    assert_eq!(uncordoned, "node/n1 uncordoned (server dry run)\n");
    assert_eq!(stage.ok(cordoned), "true");
}

#[test]
fn a_refused_drain_changes_nothing() {
    let stage = TestServer::new();
    node(&stage, "n1");
    node(&stage, "n2");
    create_running_pod(&stage, "a", "n2");
    stage.ok("create clusterrole cordoner --verb=get,list,watch,patch --resource=nodes,pods");
    stage.ok("create clusterrolebinding anna --clusterrole=cordoner --user=anna");
    for (flags, cause) in [("", "use --force"), (" --force --as anna", "pods/eviction")] {
        let refused = stage.refused(&format!("drain n1 n2{flags}"));
        assert!(refused.contains(cause), "{refused}");
        assert!(!stage.ok("get nodes").contains("SchedulingDisabled"));
    }
}

#[test]
fn drain_waits_for_the_disruption_budget() {
    let stage = TestServer::new();
    node(&stage, "n1");
    node(&stage, "n2");
    create_running_pod(&stage, "a", "n1");
    create_running_pod(&stage, "b", "n1");
    budget(&stage);
    stage.until("get pdb web --no-headers", |out| {
        out.split_whitespace().nth(3) == Some("1")
    });
    let drained = std::thread::scope(|scope| {
        let drain = scope.spawn(|| stage.run("drain n1 --force --timeout=60s"));
        stage.until("get pods -o name", |out| out.lines().count() == 1);
        assert_eq!(stage.ok("get pdb web -o jsonpath={.status.disruptionsAllowed}"), "0");
        create_running_pod(&stage, "c", "n2");
        drain.join().unwrap()
    });
    assert_eq!(drained.code, 0, "{drained:?}");
    let retried = "(will retry after 5s): Cannot evict pod as it would violate the pod's disruption budget.: DisruptionBudget: The \
                   disruption budget web needs 1 healthy pods and has ";
    assert!(drained.err.contains("error when evicting pods/"), "{drained:?}");
    assert!(drained.err.contains(retried), "{drained:?}");
    for words in ["pod/a evicted", "pod/b evicted", "node/n1 drained"] {
        assert!(drained.out.contains(words), "{drained:?}");
    }
    assert_eq!(stage.ok("get pods -o name"), "pod/c\n");
    // The last pod stays until the timeout, unless budgets are ignored.
    let refused = stage.refused("drain n2 --force --timeout=1s");
    assert!(
        refused.contains("timed out waiting for pods to terminate after 1s"),
        "{refused}"
    );
    stage.ok("drain n2 --force --disable-eviction");
    assert_eq!(stage.ok("get pods -o name"), "");
}
