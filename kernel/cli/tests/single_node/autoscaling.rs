//! Tests of autoscalers on one cluster: containers under load, metrics that pods report, and bad input.
use harness::{
    cluster::{Cluster, is_root},
    tools::have,
};
use serde_json::{Value, json};
use std::{fs, thread};

const IMAGE: &str = "localhost/busybox:1";

/// Serves the files of `/data`. If `/data/load` exists at its start, it uses the processor until that is gone. Then it uses none:
/// on a busy machine, a pod that polls would look loaded.
const SCRIPT: &str = "trap 'exit 0' TERM; httpd -p 8080 -h /data; while [ -e /data/load ]; do :; done; \
    while true; do sleep 3600 & wait $!; done";

#[test]
fn autoscalers_follow_their_metrics() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox(IMAGE);
    thread::scope(|scope| {
        scope.spawn(|| processor_load_scales_up_and_back(&cluster));
        scope.spawn(|| reported_metrics_scale_until_they_vanish(&cluster));
        the_command_creates_autoscalers(&cluster);
        bad_manifests_are_refused(&cluster);
        every_scalable_kind_is_scaled(&cluster);
    });
    cluster.finish();
}

fn apply(cluster: &Cluster, manifest: &Value) {
    let done = cluster.feed("apply -f -", &manifest.to_string());
    assert_eq!((done.code, done.err.as_str()), (0, ""), "{done:?}");
}

/// Creates a workload whose `/data` is the test's directory with the same name.
fn workload(cluster: &Cluster, kind: &str, name: &str) {
    let (data, labels) = (cluster.dir.path().join(name), json!({"app": name}));
    fs::create_dir_all(&data).unwrap();
    let container = json!({"name": "app", "image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", SCRIPT],
        "ports": [{"containerPort": 8080}], "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        "resources": {"requests": {"cpu": "20m"}, "limits": {"cpu": "100m"}}});
    let pod = json!({"containers": [container], "volumes": [{"name": "data", "hostPath": {"path": data}}]});
    let (version, selector) = match kind {
        "ReplicationController" => ("v1", labels.clone()),
        _ => ("apps/v1", json!({"matchLabels": labels})),
    };
    let spec = json!({"selector": selector, "template": {"metadata": {"labels": labels}, "spec": pod}});
    apply(
        cluster,
        &json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}),
    );
}

fn autoscaler(kind: &str, name: &str, max: u32, metrics: &[Value]) -> Value {
    let policies = json!([{"type": "Pods", "value": 5, "periodSeconds": 1}]);
    let version = if kind == "ReplicationController" {
        "v1"
    } else {
        "apps/v1"
    };
    json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": name, "annotations": {"sampan.dev/sample-seconds": "1"}},
        "spec": {"scaleTargetRef": {"apiVersion": version, "kind": kind, "name": name},
            "maxReplicas": max, "metrics": metrics,
            "behavior": {"scaleUp": {"policies": policies}, "scaleDown": {"stabilizationWindowSeconds": 4}}}})
}

/// The target is 1m for each pod, which a loaded one exceeds even if other processes leave it little of its limit.
fn cpu() -> Value {
    let target = json!({"type": "Utilization", "averageUtilization": 5});
    json!({"type": "Resource", "resource": {"name": "cpu", "target": target}})
}

fn wait_for_replicas(cluster: &Cluster, object: &str, count: u32) {
    let get = format!("get {object} -o jsonpath={{.spec.replicas}}/{{.status.readyReplicas}}");
    cluster.until(&get, |replicas| replicas == format!("{count}/{count}"));
}

fn wait_for_text(cluster: &Cluster, name: &str, text: &str) -> String {
    cluster.until(&format!("describe hpa {name}"), |page| page.contains(text))
}

fn wait_for_active(cluster: &Cluster, name: &str, status: &str) {
    cluster.ok(&format!(
        "wait hpa/{name} --for=condition=ScalingActive={status} --timeout=60s"
    ));
}

fn processor_load_scales_up_and_back(cluster: &Cluster) {
    apply(cluster, &autoscaler("Deployment", "web", 10, &[cpu()]));
    wait_for_text(cluster, "web", "deployments.apps \"web\" not found");

    fs::create_dir(cluster.dir.path().join("web")).unwrap();
    let load = cluster.file("web/load", "");
    workload(cluster, "Deployment", "web");
    wait_for_replicas(cluster, "deploy/web", 10);
    wait_for_text(cluster, "web", "New size: 10; reason: cpu resource utilization");
    let page = wait_for_text(cluster, "web", "TooManyReplicas");
    assert!(!page.contains("below target"), "{page}");

    fs::remove_file(load).unwrap();
    wait_for_replicas(cluster, "deploy/web", 1);
    let page = wait_for_text(cluster, "web", "New size: 1; reason: All metrics below target");
    println!("{page}");
}

fn reported_metrics_scale_until_they_vanish(cluster: &Cluster) {
    let report = |name: &str, text: &str| {
        let written = cluster.file(&format!("{name}/next"), text);
        fs::rename(written, cluster.dir.path().join(name).join("metrics")).unwrap();
    };
    workload(cluster, "Deployment", "queue");
    workload(cluster, "Deployment", "worker");
    report("queue", "jobs{queue=\"mail\"} 30\njobs{queue=\"other\"} 900\nage 2\n");
    report("worker", "# TYPE done counter\ndone 5000\n");
    let each = json!({"type": "AverageValue", "averageValue": 10});
    let mail = json!({"name": "jobs", "selector": {"matchLabels": {"queue": "mail"}}});
    let metrics = [
        json!({"type": "External", "external": {"metric": mail, "target": each}}),
        json!({"type": "Pods", "pods": {"metric": {"name": "done"}, "target": each}}),
        json!({"type": "Object", "object": {"describedObject": {"kind": "Deployment", "name": "queue"},
            "metric": {"name": "age"}, "target": {"type": "Value", "value": 60}}}),
    ];
    apply(cluster, &autoscaler("Deployment", "worker", 5, &metrics));
    wait_for_text(
        cluster,
        "worker",
        "no running pod with the label sampan.dev/external-metrics=true",
    );
    wait_for_replicas(cluster, "deploy/queue", 1);
    cluster.ok("label pods -l app=queue sampan.dev/external-metrics=true");
    wait_for_replicas(cluster, "deploy/worker", 3);
    cluster.until("get hpa worker", |row| row.contains(" 10/10 (avg), 0/10 + 1 more... "));
    wait_for_text(cluster, "worker", " 2 / 60\n");

    fs::remove_file(cluster.dir.path().join("queue/metrics")).unwrap();
    wait_for_text(cluster, "worker", "404 Not Found from port 8080");
    wait_for_active(cluster, "worker", "False");
    assert_eq!(cluster.ok("get deploy worker -o jsonpath={.spec.replicas}"), "3");
    report("queue", "jobs{queue=\"mail\"} 0\nage 0\n");
    wait_for_replicas(cluster, "deploy/worker", 1);
}

fn every_scalable_kind_is_scaled(cluster: &Cluster) {
    let memory = [
        json!({"type": "ContainerResource", "containerResource": {"name": "memory", "container": "app",
        "target": {"type": "AverageValue", "averageValue": "1Ki"}}}),
    ];
    let kinds = [
        ("ReplicaSet", "rs"),
        ("StatefulSet", "sts"),
        ("ReplicationController", "rc"),
    ];
    for (kind, name) in kinds {
        workload(cluster, kind, name);
        apply(cluster, &autoscaler(kind, name, 2, &memory));
    }
    for (_, name) in kinds {
        cluster.until(
            &format!("get {name} {name} -o jsonpath={{.spec.replicas}}"),
            |replicas| replicas == "2",
        );
    }
    cluster.ok("autoscale rs rs --name=second --max=2");
    wait_for_text(cluster, "rs", "the autoscaler \"second\" selects the same pods");
    cluster.ok("delete hpa second");
    wait_for_active(cluster, "rs", "True");
}

fn the_command_creates_autoscalers(cluster: &Cluster) {
    cluster.ok(&format!("create deployment idle --image={IMAGE} --replicas=0"));
    for (name, flags, expected) in [
        ("a", "", "cpu: <unknown>/80% 1 5"),
        ("b", "--min=2 --cpu-percent=50", "cpu: <unknown>/50% 2 5"),
        (
            "c",
            "--cpu=500 --memory=60%",
            "cpu: <unknown>/500m, memory: <unknown>/60% 1 5",
        ),
        ("d", "--memory=200", "memory: <unknown>/200Mi 1 5"),
    ] {
        let output = cluster.ok(&format!("autoscale deploy idle --name={name} --max=5 {flags}"));
        assert_eq!(
            output,
            format!("horizontalpodautoscaler.autoscaling/{name} autoscaled\n")
        );
        let table = cluster.ok(&format!("get hpa {name}"));
        let words = table.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            words.contains(&format!("{name} Deployment/idle {expected} 0 ")),
            "{table}"
        );
    }
    wait_for_text(cluster, "b", "ScalingDisabled");
    for (args, expected) in [
        ("deploy/idle --min=3 --max=2", "--max=2 is less than --min=3"),
        ("deploy/idle --max=2 --cpu=much", "expected a percentage"),
        ("node/n1 --max=2", "cannot autoscale node/n1"),
    ] {
        let done = cluster.run(&format!("autoscale {args}"));
        assert!(done.code != 0 && done.err.contains(expected), "{done:?}");
    }
}

fn bad_manifests_are_refused(cluster: &Cluster) {
    for (pointer, value, expected) in [
        ("/spec/maxReplicas", json!(0), "0 is less than minReplicas"),
        ("/spec/scaleTargetRef/kind", json!("Job"), "not one of Deployment"),
        ("/spec/metrics/0/type", json!("Pods"), "required for type Pods"),
        ("/spec/metrics/0/resource/name", json!("gpu"), "not one of cpu, memory"),
        (
            "/spec/metrics/0/resource/target",
            json!({"type": "AverageValue"}),
            "averageValue: required",
        ),
        (
            "/spec/metrics/0/resource/target/averageUtilization",
            json!(0),
            "must be more than 0",
        ),
        (
            "/spec/behavior/scaleUp/policies/0/periodSeconds",
            json!(1801),
            "more than 1800",
        ),
        ("/spec/behavior/scaleDown", json!({"tolerance": -0.1}), "is negative"),
        (
            "/metadata/annotations/sampan.dev~1sample-seconds",
            json!("0"),
            "from 1 to 300",
        ),
    ] {
        let mut manifest = autoscaler("Deployment", "bad", 2, &[cpu()]);
        *manifest.pointer_mut(pointer).unwrap() = value;
        let done = cluster.feed("apply -f -", &manifest.to_string());
        assert!(done.code == 1 && done.err.contains(expected), "{pointer}: {done:?}");
    }
    cluster.refused("get hpa bad");
}
