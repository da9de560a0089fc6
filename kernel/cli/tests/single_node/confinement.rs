//! Tests of the confinement that a node's files and flags add to its pods.
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    tools::have,
};
use serde_json::json;
use std::fs;

#[test]
fn a_node_applies_its_seccomp_profiles_and_its_limit_of_pids() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &["--pod-max-pids", "10"]);
    cluster.load_busybox("localhost/busybox:1");
    let apply = |file: &str| {
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {
            "securityContext": {"seccompProfile": {"type": "Localhost", "localhostProfile": file}},
            "containers": [{"name": "c", "image": "localhost/busybox:1", "command": ["sh", "-c", SLEEP]}]}});
        cluster.feed("apply -f -", &pod.to_string())
    };
    assert!(apply("../p.json").err.contains("must be a relative path"));
    assert!(apply("").err.contains("must be set"));
    assert_eq!(apply("p.json").code, 0);
    cluster.until("get pod p -o json", |pod| {
        pod.contains("cannot load the seccomp profile")
    });

    let dir = cluster.data().join("node/kubelet/seccomp");
    let profile = json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"}]});
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("p.json"), profile.to_string()).unwrap();
    cluster.ok("wait pod/p --for=condition=Ready --timeout=60s");
    let done = cluster.feed(
        "exec -i p -- sh",
        "mkdir /a; for i in $(seq 10); do sleep 60 >/dev/null 2>&1 & done",
    );
    assert!(
        done.err.contains("not permitted") && done.err.contains("can't fork"),
        "{done:?}"
    );
    cluster.finish();
}
