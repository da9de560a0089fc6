//! Tests of the node's limits on pods: free host ports and resources, and the number of addresses.
use crate::{
    control_plane::manifest,
    support::{SLEEP, TestNode, container},
};
use serde_json::{Value, json};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn of_two_pods_with_one_port_of_the_node_the_second_is_turned_away() {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    let with_port = |port: serde_json::Value| {
        let mut main = container("main", SLEEP);
        main["ports"] = json!([port]);
        json!({"restartPolicy": "Always", "terminationGracePeriodSeconds": 1, "containers": [main]})
    };
    let taken = json!({"containerPort": 80, "hostPort": 38080, "hostIP": "192.0.2.1"});
    bench.create_pod("first", with_port(taken));
    bench.plane.until_phase("first", "Running").await;
    bench.create_pod("second", with_port(json!({"containerPort": 81, "hostPort": 38080})));
    let failed = bench.plane.until_phase("second", "Failed").await;
    let why = "Pod was rejected: Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports: \
               38080/TCP is used by pod default/first";
    let status = &failed["status"];
    assert_eq!(
        (&status["reason"], &status["message"]),
        (&json!("NodePorts"), &json!(why))
    );
    assert_eq!(
        status["containerStatuses"],
        Value::Null,
        "no container was started: {status:#}"
    );
    let events = test_support::until_async!(let events = bench.plane.events("second"); events.concat().contains("NodePorts"),
        within Duration::from_secs(15), every 50 ms, "{events:?}");
    assert!(events.concat().contains("Predicate NodePorts failed"), "{events:?}");
    // The same port with another protocol or address does not conflict.
    bench.create_pod(
        "udp",
        with_port(json!({"containerPort": 80, "hostPort": 38080, "protocol": "UDP"})),
    );
    bench.create_pod(
        "beside",
        with_port(json!({"containerPort": 80, "hostPort": 38080, "hostIP": "192.0.2.2"})),
    );
    for name in ["udp", "beside"] {
        bench.plane.until_phase(name, "Running").await;
    }
    // A pod that has ended does not hold its port.
    let mut done = with_port(json!({"containerPort": 80, "hostPort": 38081}));
    done["restartPolicy"] = "Never".into();
    done["containers"][0]["command"] = json!(["true"]);
    bench.create_pod("done", done);
    bench.plane.until_phase("done", "Succeeded").await;
    bench.create_pod("after", with_port(json!({"containerPort": 80, "hostPort": 38081})));
    bench.plane.until_phase("after", "Running").await;
    // It stays rejected, even after a restart of the agent. A new pod gets the port once it is free.
    bench.agent.take().unwrap().shutdown(false).await;
    bench.start_agent().await;
    bench.plane.delete("pods", "first", 0);
    bench.plane.delete("pods", "beside", 0);
    for name in ["first", "beside"] {
        bench.plane.until_gone(name).await;
    }
    assert_eq!(bench.plane.get("pods", "second").unwrap()["status"]["phase"], "Failed");
    bench.create_pod("third", with_port(json!({"containerPort": 81, "hostPort": 38080})));
    bench.plane.until_phase("third", "Running").await;
    bench.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_port_that_the_node_itself_uses_is_reported_as_a_conflict() {
    if !crate::support::can_run_containers() {
        return;
    }
    let mut bench = TestNode::prepare(false).await;
    bench.load_busybox().await;
    bench.config.api = vec!["0.0.0.0:38443".parse().unwrap()];
    bench.start_agent().await;
    let ports = bench.plane.get("nodes", "n1").unwrap()["status"]["daemonEndpoints"]["ports"].clone();
    let api = json!({"name": "API", "port": 38443, "protocol": "TCP"});
    assert!(ports.as_array().unwrap().contains(&api), "{ports}");
    let mut main = container("main", SLEEP);
    main["ports"] = json!([{"containerPort": 80, "hostPort": 38443}, {"containerPort": 81, "hostPort": 38444}]);
    bench.create_pod("taken", json!({"containers": [main]}));
    bench.plane.until_phase("taken", "Running").await;
    let conflicts = || {
        let events = bench.plane.events("taken").into_iter();
        events
            .filter(|event| event.starts_with("HostPortConflict"))
            .collect::<Vec<_>>()
    };
    test_support::until_async!(!conflicts().is_empty(),
        within Duration::from_secs(15), every 50 ms, "no event reports the conflict");
    let why = "HostPortConflict: hostPort 38443/TCP does not reach the pod, because the node's API uses it: choose another port";
    assert_eq!(conflicts(), [why]);
    bench.finish().await;
}

#[tokio::test]
async fn a_node_says_no_more_pods_than_its_range_has_addresses_for() {
    for (range, rootless, pods) in [
        ("10.231.200.0/29", false, "5"),
        ("10.231.200.0/22", false, "250"),
        ("10.231.200.0/29", true, "250"),
    ] {
        if !rootless && !rustix::process::geteuid().is_root() {
            test_support::skip!("{range} needs root");
            continue;
        }
        let mut bench = TestNode::prepare(rootless).await;
        bench.config.pod_cidr = range.to_owned();
        bench.config.control_plane = pods == "5";
        bench.start_agent().await;
        let node = bench.plane.get("nodes", "n1").unwrap();
        let status = &node["status"];
        assert_eq!(
            (&status["capacity"]["pods"], &status["allocatable"]["pods"]),
            (&json!(pods), &json!(pods)),
            "{range}"
        );
        // The node's labels show whether a server runs there.
        let role = &node["metadata"]["labels"]["node-role.kubernetes.io/control-plane"];
        assert_eq!(role.is_string(), pods == "5", "{role}");
        bench.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_that_names_a_node_on_which_it_does_not_fit_fails() {
    let mut bench = TestNode::prepare(true).await;
    bench.start_agent().await;
    let status = bench.plane.get("nodes", "n1").unwrap()["status"].take();
    assert_eq!(status["declaredFeatures"][0], "InPlacePodLevelResourcesVerticalScaling");
    let cores = &status["allocatable"]["cpu"];
    let (all, main) = (
        json!({"requests": {"cpu": cores}}),
        json!({"name": "c", "image": "none:1", "imagePullPolicy": "Never"}),
    );
    let with_gpu = json!({"name": "i", "image": "none:1", "imagePullPolicy": "Never",
        "resources": {"limits": {"example.com/gpu": "1"}}});
    for (name, mut spec, reason) in [
        (
            "first",
            json!({"resources": all, "nodeSelector": {"kubernetes.io/os": "linux"}}),
            None,
        ),
        ("second", json!({"resources": all}), Some("OutOfcpu")),
        ("small", json!({}), None),
        ("gpu", json!({"initContainers": [with_gpu]}), None),
        (
            "elsewhere",
            json!({"nodeSelector": {"zone": "b"}}),
            Some("NodeAffinity"),
        ),
    ] {
        spec["containers"] = json!([main]);
        bench.create_pod(name, spec);
        let pod = bench
            .plane
            .until("pods", name, |pod| pod["status"]["startTime"].is_string())
            .await;
        assert_eq!(pod["status"]["reason"].as_str(), reason, "{name}");
    }
    test_support::until_async!(let events = bench.plane.events("gpu"); events.concat().contains("has no example.com/gpu"),
        within Duration::from_secs(60), every 50 ms, "{events:?}");
    bench.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_without_records_keep_the_sizes_that_they_were_granted() {
    let mut bench = TestNode::prepare(true).await;
    let size = |cpu: &str| json!({"requests": {"cpu": cpu}});
    // The pod that fills the node is listed last.
    for (name, own, of_container) in [
        ("a-container", [None; 2], ["10m", "20m"]),
        ("a-pod", [Some("10m"), Some("20m")], ["1m"; 2]),
        ("large", [None; 2], ["9000"; 2]),
    ] {
        let main =
            json!({"name": "c", "image": "none:1", "imagePullPolicy": "Never", "resources": size(of_container[1])});
        let spec = json!({"nodeName": "n1", "resources": own[1].map(size), "containers": [main]});
        let status = json!({"startTime": "2026-01-01T00:00:00Z", "resources": own[0].map(size),
            "conditions": [{"type": "PodScheduled", "status": "True"}],
            "containerStatuses": [{"name": "c", "resources": size(of_container[0])}]});
        bench
            .plane
            .create(&manifest("Pod", name, json!({"spec": spec, "status": status})));
    }
    bench.start_agent().await;
    let granted = [
        ("a-container", "/status/containerStatuses/0/allocatedResources/cpu"),
        ("a-pod", "/status/allocatedResources/cpu"),
    ];
    for (name, at) in granted {
        let is_deferred = |pod: &Value| pod["status"]["conditions"].to_string().contains("Deferred");
        let pod = bench.plane.until("pods", name, is_deferred).await;
        assert_eq!(pod.pointer(at).unwrap(), "10m");
    }
    bench.plane.delete("pods", "large", 0);
    for (name, at) in granted {
        bench
            .plane
            .until("pods", name, |pod| pod.pointer(at).unwrap() == "20m")
            .await;
    }
    bench.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_critical_pod_starts_once_the_pod_that_it_preempts_has_ended() {
    let (Some(bench), out) = (TestNode::start().await, tempfile::tempdir().unwrap()) else {
        return;
    };
    let cores = bench.plane.get("nodes", "n1").unwrap()["status"]["allocatable"]["cpu"].take();
    let create = |name: &str, priority: i32| {
        let script = "trap 'sleep 0.3; echo ended >/out/a; exit' TERM; echo $(cat /out/a) started; sleep 600 & wait";
        let mut main = container("main", script);
        main["resources"] = json!({"requests": {"cpu": cores}});
        main["volumeMounts"] = json!([{"name": "out", "mountPath": "/out"}]);
        let volume = json!({"name": "out", "hostPath": {"path": out.path()}});
        bench.create_pod(
            name,
            json!({"priority": priority, "containers": [main], "volumes": [volume]}),
        )
    };
    bench.until_log(&create("low", 0), "started").await;
    bench
        .until_log(&create("critical", 2_000_000_000), "ended started")
        .await;
    create("equal", 2_000_000_000);
    for (name, reason) in [("low", "Preempting"), ("equal", "UnexpectedAdmissionError")] {
        assert_eq!(
            bench.plane.until_phase(name, "Failed").await["status"]["reason"],
            reason
        );
    }
    bench.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_can_keep_loaded_images_from_pods() {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    bench.agent.take().unwrap().shutdown(false).await;
    bench.config.registries.verification = sampan_images::Verification::Always;
    bench.start_agent().await;
    let mut main = container("main", SLEEP);
    main["imagePullPolicy"] = "Never".into();
    bench.create_pod("p", json!({"containers": [main]}));
    bench
        .plane
        .until("pods", "p", |pod| pod.to_string().contains("ErrImageNeverPull"))
        .await;
    bench.finish().await;
}
