//! Tests of a pod's life in one cluster: configuration that changes, hooks, sidecars, and a rollout that fails.
use harness::{
    cluster::{Cluster, SLEEP, get, is_root},
    tools::have,
};
use serde_json::{Value, json};
use std::fs;

fn apply(cluster: &Cluster, kind: &str, name: &str, mut object: Value) {
    object["apiVersion"] = if kind == "Deployment" { "apps/v1" } else { "v1" }.into();
    object["kind"] = kind.into();
    object["metadata"]["name"] = name.into();
    let done = cluster.feed("apply -f -", &object.to_string());
    assert_eq!(done.code, 0, "{done:?}");
}

fn container(name: &str, script: &str) -> Value {
    json!({"name": name, "image": "busybox:1", "imagePullPolicy": "Never", "command": ["sh", "-c", script],
        "volumeMounts": [{"name": "v", "mountPath": "/v"}]})
}

#[test]
fn pods_live_as_in_kubernetes() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    volumes_follow_their_sources(&cluster);
    hooks_and_sidecars_keep_their_order(&cluster);
    rollouts_follow_the_configuration_and_stop_at_a_failing_probe(&cluster);
    cluster.until("get leases -n kube-node-lease", |table| {
        table.contains("HOLDER") && table.contains("n1")
    });
    cluster.finish();
}

fn volumes_follow_their_sources(cluster: &Cluster) {
    let set = |kind, field: &str, value| apply(cluster, kind, "mood", json!({field: {kind: value}}));
    set("ConfigMap", "data", "calm");
    set("Secret", "stringData", "calm");
    let labels = json!({"items": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}]});
    let sources = json!([{"configMap": {"name": "mood"}}, {"secret": {"name": "mood"}}, {"downwardAPI": labels}]);
    let reads = "busybox grep ' /v ' /proc/mounts; while :; do echo $(cat /v/*); sleep 0.2; done";
    let parses = format!("[ $(cat /v/ConfigMap) = wild ] || exit 1; echo healed; {SLEEP}");
    for (name, script) in [("reads", reads), ("parses", &parses)] {
        let spec = json!({"containers": [container("c", script)], "terminationGracePeriodSeconds": 0,
            "volumes": [{"name": "v", "projected": {"sources": sources}}]});
        apply(cluster, "Pod", name, json!({"spec": spec}));
    }
    let log = cluster.until("logs reads", |log| log.contains("calmcalm"));
    assert!(log.contains("/v tmpfs ro,"), "{log}");
    cluster.until("get pod parses", |table| table.contains("CrashLoopBackOff"));
    set("Secret", "stringData", "new");
    cluster.until("logs reads", |log| log.contains("calmnew"));
    set("ConfigMap", "data", "wild");
    cluster.until("logs reads", |log| log.contains("wildnew"));
    cluster.ok("label pod reads tier=front");
    cluster.until("logs reads", |log| log.contains("tier=\"front\""));
    cluster.until("logs parses", |log| log.contains("healed"));
}

fn hooks_and_sidecars_keep_their_order(cluster: &Cluster) {
    let shared = tempfile::tempdir().unwrap();
    let hook = |script: &str| json!({"exec": {"command": ["sh", "-c", script]}});
    // Those that must end sooner take longer, so that signals at the same time would reverse the order.
    let [mut first, mut second, mut main] = [("first", 0.0), ("second", 0.1), ("main", 0.2)].map(|(name, delay)| {
        let script = format!("trap 'sleep {delay}; echo -{name} >> /v/order; exit' TERM; echo > /up; sleep 600 & wait");
        let mut container = container(name, &script);
        let started = format!("until [ -e /up ]; do sleep 0.05; done; echo +{name} >> /v/order");
        container["lifecycle"]["postStart"] = hook(&started);
        container
    });
    first["restartPolicy"] = "Always".into();
    second["restartPolicy"] = "Always".into();
    main["lifecycle"]["preStop"] = hook("echo preStop >> /v/order");
    let spec = json!({"initContainers": [container("init", "true"), first, second], "containers": [main],
        "volumes": [{"name": "v", "hostPath": {"path": shared.path()}}]});
    apply(cluster, "Pod", "ordered", json!({"spec": spec}));
    cluster.ok("wait --for=condition=Ready pod/ordered --timeout=60s");
    cluster.until("get pod ordered -o jsonpath={.metadata.uid}", |uid| {
        let layers = cluster.data().join("node/pods").join(uid).join("rootfs");
        layers.join("main").exists() && !layers.join("init").exists()
    });
    cluster.ok("delete pod ordered");
    let order = fs::read_to_string(shared.path().join("order")).unwrap();
    assert_eq!(order, "+first\n+second\n+main\npreStop\n-main\n-second\n-first\n");
}

fn rollouts_follow_the_configuration_and_stop_at_a_failing_probe(cluster: &Cluster) {
    let deploy = |script: &str, deadline: u32| {
        let mut web = container("web", &format!("{script}; {SLEEP}"));
        web["envFrom"] = json!([{"configMapRef": {"name": "sign"}}]);
        web["readinessProbe"] =
            json!({"exec": {"command": ["cat", "/v/index.html"]}, "periodSeconds": 1, "timeoutSeconds": 10});
        let spec = json!({"replicas": 2, "progressDeadlineSeconds": deadline, "selector": {"matchLabels": {"app": "till"}},
            "template": {"metadata": {"labels": {"app": "till"}}, "spec": {"containers": [web], "volumes": [{"name": "v"}]}}});
        let metadata = json!({"annotations": {"sampan.dev/restart-on-change": "true"}});
        apply(
            cluster,
            "Deployment",
            "till",
            json!({"metadata": metadata, "spec": spec}),
        );
    };
    let until_served = |page: &str| {
        cluster.until(
            "get endpointslices -l kubernetes.io/service-name=till -o json",
            |slices| {
                let slices: Value = serde_json::from_str(slices).unwrap();
                let endpoints = slices["items"][0]["endpoints"].as_array().into_iter().flatten();
                let ready = endpoints.filter(|endpoint| endpoint["conditions"]["ready"] == true);
                let serves = |endpoint: &Value| {
                    get(&format!("{}:80", endpoint["addresses"][0].as_str().unwrap())).ends_with(page)
                };
                ready.map(serves).eq([true, true])
            },
        );
    };
    apply(
        cluster,
        "ServiceAccount",
        "default",
        json!({"imagePullSecrets": [{"name": "registry"}]}),
    );
    apply(cluster, "ConfigMap", "sign", json!({"data": {"SIGN": "closed"}}));
    deploy("httpd -h /v; echo $SIGN > /v/index.html", 600);
    cluster.ok("expose deployment till --port 80");
    until_served("closed\n");
    assert_eq!(
        cluster.list("pods -l app=till")[0]["spec"]["imagePullSecrets"][0]["name"],
        "registry"
    );
    apply(cluster, "ConfigMap", "sign", json!({"data": {"SIGN": "open"}}));
    until_served("open\n");
    cluster.ok("rollout status deployment/till");
    assert_eq!(cluster.list("replicasets").len(), 2);

    deploy("true", 2);
    let refused = cluster.refused("rollout status deployment/till");
    assert!(refused.contains("progress deadline"), "{refused}");
    cluster.until("events --types=Warning", |events| {
        events.contains("Readiness probe failed")
    });
    until_served("open\n");
    assert_eq!(cluster.list("pods -l app=till").len(), 3);
}
