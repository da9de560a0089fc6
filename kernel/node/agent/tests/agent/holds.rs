//! Tests of pods that must not run: those that may have been replaced, and those with a restriction that the node cannot enforce.
use crate::{
    control_plane::manifest,
    networking::{load_wasm, stand_in},
    reboots::reboot,
    support::{SLEEP, TestNode, container, waiting},
};
use sampan_agent::{
    Agent,
    apparmor::{AppArmor, Support},
};
use serde_json::{Value, json};
use std::{fs, time::Duration};

/// Waits until the record of a pod has a text: without servers, its status is only there.
async fn until_recorded(bench: &TestNode, pod: &Value, text: &str) {
    let file = bench
        .pod_dir(pod["metadata"]["uid"].as_str().unwrap())
        .join("record.json");
    test_support::until_async!(let record = fs::read_to_string(&file).unwrap(); record.contains(text),
        within Duration::from_secs(60), every 25 ms, "no {text:?} in {record}");
}

async fn until_restarted(bench: &TestNode, name: &str) {
    let runs_again = |pod: &Value| {
        let container = &pod["status"]["containerStatuses"][0];
        container["restartCount"] == 1 && container["state"]["running"].is_object()
    };
    bench.plane.until("pods", name, runs_again).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_reboot_a_pod_of_a_stateful_set_waits_for_a_server() {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    let names = [
        ("replaced", "StatefulSet"),
        ("kept", "StatefulSet"),
        ("web", "ReplicaSet"),
    ];
    let [replaced, kept, web] = names.map(|(name, kind)| {
        let spec = json!({"nodeName": "n1", "containers": [container("main", &format!("echo runs; {SLEEP}"))]});
        let mut pod = manifest("Pod", name, json!({"spec": spec}));
        pod["metadata"]["ownerReferences"] =
            json!([{"apiVersion": "apps/v1", "kind": kind, "name": "owner", "uid": "1", "controller": true}]);
        bench.plane.create(&pod).to_value()
    });
    for (name, _) in names {
        bench.plane.until_phase(name, "Running").await;
    }

    bench.plane.pause();
    reboot(&mut bench, &[&replaced, &kept, &web]).await;
    until_recorded(&bench, &web, "\"restartCount\":1").await;
    for pod in [&replaced, &kept] {
        until_recorded(&bench, pod, "WaitingForServer").await;
        assert_eq!(bench.log(pod, 1), "");
    }

    bench.plane.delete("pods", "replaced", 0);
    bench.plane.resume().await;
    until_restarted(&bench, "kept").await;
    let dir = bench.pod_dir(replaced["metadata"]["uid"].as_str().unwrap());
    test_support::until_async!(!dir.exists(), within Duration::from_secs(30), every 25 ms, "the replaced pod stays");
    bench.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_root_a_pod_does_not_run_while_a_policy_restricts_it() {
    if !test_support::programs::have(&["busybox"]) {
        return;
    }
    let mut bench = TestNode::prepare(true).await;
    stand_in(&mut bench);
    load_wasm(&bench).await;
    bench.start_agent().await;
    let spec = json!({"containers": [{"name": "main", "image": "hello:1"}]});
    let vault = bench.create_pod("vault", spec.clone());
    bench.until_log(&vault, "listen").await;

    let closed = json!({"spec": {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}});
    bench.plane.create(&manifest("NetworkPolicy", "closed", closed));
    let is_held = |pod: &Value| waiting(pod)["reason"] == "NetworkPolicyNotEnforced";
    let held = bench.plane.until("pods", "vault", is_held).await;
    assert!(
        waiting(&held)["message"]
            .as_str()
            .unwrap()
            .contains("NetworkPolicy closed")
    );
    bench.create_pod("client", spec);
    let client = bench.plane.until("pods", "client", is_held).await;
    assert!(client["status"]["podIP"].is_null(), "{client}");

    // The next agent does not take the lack of a server for the end of the policy.
    bench.plane.pause();
    bench.agent.take().unwrap().shutdown(false).await;
    bench.agent = Some(Agent::start(bench.config.clone()).await.unwrap());
    until_recorded(&bench, &vault, "WaitingForServer").await;

    bench.plane.delete("networkpolicies.networking.k8s.io", "closed", 0);
    bench.plane.resume().await;
    until_restarted(&bench, "vault").await;
    bench.plane.until_phase("client", "Running").await;
    bench.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_that_asks_for_apparmor_runs_only_with_it() {
    let Some(bench) = TestNode::start().await else {
        return;
    };
    let context = json!({"appArmorProfile": {"type": "RuntimeDefault"}});
    let main = container("main", &format!("cat /proc/self/attr/current; {SLEEP}"));
    let pod = bench.create_pod("confined", json!({"securityContext": context, "containers": [main]}));
    if matches!(AppArmor::default().support(), Support::Parser(_)) {
        bench.until_log(&pod, "sampan-default").await;
    } else {
        let is_refused = |pod: &Value| waiting(pod)["reason"] == "CreateContainerConfigError";
        let pod = bench.plane.until("pods", "confined", is_refused).await;
        assert!(waiting(&pod)["message"].as_str().unwrap().contains("lacks AppArmor"));
    }
    bench.finish().await;
}
