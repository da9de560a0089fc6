//! Tests of CronJobs, StatefulSets, DaemonSets, ReplicationControllers and quotas, with real containers and Wasm.
use harness::{
    cluster::{Cluster, get, is_root},
    tools::have,
};
use serde_json::json;

const WORKLOADS: &str = include_str!("../fixtures/workloads.yaml");

#[test]
fn each_kind_of_workload_runs_and_is_operated_by_the_commands() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1.36");
    for outcome in ["created", "unchanged"] {
        let applied = cluster.feed("apply -f -", WORKLOADS);
        assert_eq!(applied.out.matches(outcome).count(), 3, "{applied:?}");
    }
    cron_job(&cluster);
    replicas_within_a_quota(&cluster);
    stateful_set(&cluster);
    daemon_set(&cluster);
    cluster.finish();
}

#[test]
fn each_kind_of_workload_runs_wasm() {
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &["--rootless"]);
    for (name, bytes) in [("hello", sampan_builtin::HELLO), ("primes", sampan_builtin::PRIMES)] {
        let component = cluster.dir.path().join(format!("{name}.wasm"));
        std::fs::write(&component, bytes).unwrap();
        cluster.ok(&format!("image build {} -t localhost/{name}:1", component.display()));
    }
    for (version, kind) in [
        ("v1", "ReplicationController"),
        ("apps/v1", "DaemonSet"),
        ("apps/v1", "StatefulSet"),
    ] {
        let (name, labels) = (kind.to_lowercase(), json!({"app": kind}));
        let selector = if version == "v1" {
            labels.clone()
        } else {
            json!({"matchLabels": labels})
        };
        let pod = json!({"containers": [{"name": "c", "image": "localhost/hello:1"}]});
        let spec = json!({"selector": selector, "template": {"metadata": {"labels": labels}, "spec": pod}});
        let object = json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
        assert_eq!(cluster.feed("apply -f -", &object.to_string()).code, 0);
        cluster.until(
            &format!("get pods -l app={kind} -o jsonpath={{.items[*].status.podIP}}"),
            |address| get(&format!("{address}:8080")).contains(&format!("hello from the component {name}")),
        );
    }
    let create = [
        "create",
        "cronjob",
        "tick",
        "--image=localhost/primes:1",
        "--schedule=@every 1s",
    ];
    assert_eq!(cluster.run_with(&create, "", &[]).code, 0);
    shows(&cluster, "describe cj tick", "condition: Complete");
    crate::single_node::wasm_fields::refused_without_root(&cluster, "localhost/hello:1");
    cluster.finish();
}

/// Waits until a command prints these words, whatever the space between them.
#[track_caller]
fn shows(cluster: &Cluster, command: &str, words: &str) {
    cluster.until(command, |out| {
        Vec::from_iter(out.split_whitespace()).join(" ").contains(words)
    });
}

fn cron_job(cluster: &Cluster) {
    let create = [
        "create",
        "cronjob",
        "tick",
        "--image=busybox:1.36",
        "--schedule=@every 2s",
        "--",
        "echo",
        "tick",
    ];
    let created = cluster.run_with(&create, "", &[]);
    assert_eq!(created.out, "cronjob.batch/tick created\n", "{created:?}");
    shows(cluster, "describe cj tick", "Saw completed job: tick-");
    cluster.ok(r#"patch cj tick -p {"spec":{"suspend":true}}"#);
    shows(cluster, "get cj", "tick @every 2s <none> True 0");
    cluster.ok("create job now --from=cj/tick");
    shows(cluster, "logs job/now", "tick");
    // Only while a controller has objects does it have an instance.
    assert!(!cluster.ok("plugin describe cronjob").contains(" 0B"));
    cluster.ok("delete cj tick");
    cluster.until("get jobs -o name", str::is_empty);
    shows(cluster, "plugin describe cronjob", "Memory: 0B");
}

fn replicas_within_a_quota(cluster: &Cluster) {
    shows(cluster, "get pods -o name", "pod/db-1");
    cluster.ok("create quota few --hard=pods=5");
    cluster.ok("scale rc/web --replicas=4");
    shows(cluster, "get rc", "web 4 2 2");
    shows(cluster, "describe rc web", "exceeded quota: few");
    shows(cluster, "get quota", "few pods: 5/5");
    cluster.ok("delete rc/web quota/few");
}

fn stateful_set(cluster: &Cluster) {
    shows(cluster, "logs sts/db", "db-0");
    cluster.ok("create pdb db --selector=app=db --max-unavailable=1");
    shows(cluster, "get pdb db -o jsonpath={.status.disruptionsAllowed}", "1");
    cluster.ok("set env sts/db V=two");
    cluster.ok("rollout status sts/db --timeout=60s");
    shows(cluster, "logs db-0", "db-0 db-0 two");
    shows(cluster, "logs db-1", "db-1 db-1 two");

    cluster.ok("set image sts/db main=missing:1");
    shows(
        cluster,
        "get pod db-1 -o jsonpath={.spec.containers[0].image}",
        "missing:1",
    );
    cluster.ok("rollout undo sts/db");
    shows(cluster, "logs db-1", "db-1 db-1 two db-1 two");
    assert_eq!(cluster.ok("logs db-0"), "db-0\ndb-0 two\n");
    shows(cluster, "rollout history sts/db", "1 <none> 3 <none> 4 <none>");

    let refused = cluster.refused(r#"patch sts db -p {"spec":{"serviceName":"other"}}"#);
    assert!(refused.contains("field is immutable"), "{refused}");
    cluster.ok(r#"patch sts db -p {"spec":{"updateStrategy":{"type":"OnDelete"}}}"#);
    cluster.ok("scale sts/db --replicas=1");
    cluster.until("get pvc -o name", |out| out == "persistentvolumeclaim/data-db-0\n");
    shows(cluster, "describe sts db", "1 desired | 1 total");
    cluster.ok("delete sts/db pdb/db");
    cluster.until("get pods -l app=db -o name", str::is_empty);
    cluster.ok("delete pvc data-db-0");
}

fn daemon_set(cluster: &Cluster) {
    assert!(cluster.refused("drain n1").contains("--ignore-daemonsets"));
    cluster.ok("drain n1 --ignore-daemonsets");
    cluster.ok("set env ds/agent V=two");
    cluster.ok("rollout status ds/agent --timeout=60s");
    shows(cluster, "logs ds/agent", "agent two");
    shows(cluster, "get ds", "agent 1 1 1 1 1 <none>");
    shows(cluster, "get controllerrevisions", "daemonset.apps/agent 2");
}
