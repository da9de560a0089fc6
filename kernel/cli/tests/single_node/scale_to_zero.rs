//! Test of a workload that is scaled to zero: connections to its Service wait, and wake it.
use harness::{
    cluster::{Cluster, SLEEP},
    network::{Network, ip, possible},
    test_server::{TIMEOUT, TestServer},
    tools::have,
};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    io::{self, ErrorKind, Read, Write},
    net::{TcpStream, UdpSocket},
    os::{fd::AsFd, unix::fs::PermissionsExt},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

const IMAGE: &str = "localhost/busybox:1";

/// The pod is ready some time before its server listens.
const SCRIPT: &str = "trap 'exit 0' TERM; sleep 0.2; httpd -p 0.0.0.0:8080 -h /data; sleep 600 & wait";

const CLUSTER_IP: &str = "10.96.0.80:80";

#[test]
fn connections_wait_for_the_first_pod_and_none_is_lost() {
    if !have(&["busybox"]) || !possible() {
        return;
    }
    // Starting the network moves a thread to another namespace for good, so this uses a new one.
    let played = thread::spawn(play).join();
    played.unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}

#[test]
fn an_autoscaler_without_replicas_settles_before_its_first_interval() {
    let server = TestServer::with(tempfile::tempdir().unwrap(), &["--no-agent"]);
    server.ok("create deployment web --image=web --replicas=0");
    let autoscaler = json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "web", "annotations": {"sampan.dev/sample-seconds": "300"}},
        "spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "minReplicas": 0, "maxReplicas": 1}});
    server.feed("apply -f -", &autoscaler.to_string());
    server.ok("wait hpa/web --for=condition=ScalingActive --timeout=90s");
}

fn play() {
    let network = Network::new(1);
    enter(&network.of(0));
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &["--ingress-http", "8000"]);
    cluster.load_busybox(IMAGE);
    create(&cluster);
    a_steady_client_outlasts_the_last_pod(&cluster);

    cluster.file("data/web/metrics", "busy 1\n");
    let (host, node_port) = (network.of(0), format!("{}:30080", ip(0)));
    for (from, address) in [
        (&host, CLUSTER_IP),
        (&network.outside(), &node_port),
        (&host, "127.0.0.1:8000"),
    ] {
        sleep(&cluster);
        thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    enter(from);
                    let answer = get(address, TIMEOUT);
                    assert!(
                        answer.as_ref().is_ok_and(|text| text.contains(" 200 ")),
                        "{address}: {answer:?}"
                    );
                });
            }
        });
    }
    sleep(&cluster);
    let client = cluster.ok("get pod client -o jsonpath={.status.podIP}");
    let seen = cluster.ok(&format!("exec client -- wget -qO- http://{CLUSTER_IP}/cgi-bin/peer"));
    assert_eq!(seen.trim(), client, "the server sees the client's own address");

    a_policy_applies_to_a_held_connection(&cluster);
    too_many_connections_are_refused(&cluster);

    // An autoscaler that keeps a replica is paused by a workload without one.
    cluster.ok(r#"patch hpa web -p {"spec":{"minReplicas":1}}"#);
    cluster.ok("scale deploy/web --replicas=0");
    cluster.until(
        "get endpointslices -l kubernetes.io/service-name=web -o json",
        |slices| !slices.contains("web-wake-") && !slices.contains("targetRef"),
    );
    cluster.until("get deploy web -o jsonpath={.spec.replicas}", |replicas| {
        replicas == "0" && is_refused()
    });
    cluster.finish();
}

fn enter(namespace: &File) {
    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
}

fn get(address: &str, timeout: Duration) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address.parse().unwrap(), timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: web.example\r\nConnection: close\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

fn create(cluster: &Cluster) {
    let data = cluster.data().join("web");
    fs::create_dir_all(data.join("cgi-bin")).unwrap();
    cluster.file("data/web/metrics", "busy 0\n");
    let script = cluster.file(
        "data/web/cgi-bin/peer",
        "#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n%s' $REMOTE_ADDR\n",
    );
    fs::set_permissions(script, fs::Permissions::from_mode(0o755)).unwrap();
    let container = |script: &str| {
        json!({"name": "app", "image": IMAGE, "imagePullPolicy": "Never", "command": ["sh", "-c", script],
            "ports": [{"containerPort": 8080}], "volumeMounts": [{"name": "data", "mountPath": "/data"}]})
    };
    let pod =
        |script| json!({"containers": [container(script)], "volumes": [{"name": "data", "hostPath": {"path": data}}]});
    let object = |version: &str, kind: &str, name: &str, spec: Value| {
        let metadata = json!({"name": name, "annotations": {"sampan.dev/sample-seconds": "1"}});
        json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
    };
    let labels = json!({"app": "web"});
    let workload =
        json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod(SCRIPT)}});
    let service = json!({"type": "NodePort", "clusterIP": "10.96.0.80", "selector": labels,
        "ports": [{"port": 80, "targetPort": 8080, "nodePort": 30080, "name": "http"},
            {"port": 80, "protocol": "UDP", "name": "udp"}]});
    let path =
        json!({"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}});
    let ingress = json!({"rules": [{"host": "web.example", "http": {"paths": [path]}}]});
    let busy = json!({"metric": {"name": "busy"}, "target": {"type": "AverageValue", "averageValue": 1}});
    let autoscaler = json!({"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "minReplicas": 0, "maxReplicas": 2,
        "metrics": [{"type": "Pods", "pods": busy}], "behavior": {"scaleDown": {"stabilizationWindowSeconds": 1}}});
    let items = [
        object("v1", "Pod", "client", pod(SLEEP)),
        object("apps/v1", "Deployment", "web", workload),
        object("v1", "Service", "web", service),
        object("networking.k8s.io/v1", "Ingress", "web", ingress),
        object("autoscaling/v2", "HorizontalPodAutoscaler", "web", autoscaler),
    ];
    let done = cluster.feed(
        "apply -f -",
        &json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string(),
    );
    assert_eq!(done.code, 0, "{done:?}");
}

fn a_steady_client_outlasts_the_last_pod(cluster: &Cluster) {
    cluster.ok("wait hpa/web --for=condition=ScaledToZero --timeout=60s");
    cluster.until("get pods -l app=web -o name", str::is_empty);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let client = scope.spawn(|| {
            for _ in 0..TIMEOUT.as_millis() / 10 {
                let answer = get(CLUSTER_IP, TIMEOUT);
                assert!(
                    answer.as_ref().is_ok_and(|text| text.ends_with("busy 0\n")),
                    "{answer:?}"
                );
                if is_over.load(Ordering::Relaxed) {
                    return;
                }
                thread::sleep(Duration::from_millis(10));
            }
        });
        // The metric stays 0, so the autoscaler removes the pod under the client, which wakes the next.
        let first = cluster.until("get pods -l app=web -o name", |names| !names.is_empty());
        cluster.until("get pods -l app=web -o name", |names| {
            client.is_finished() || !names.contains(&first)
        });
        is_over.store(true, Ordering::Relaxed);
    });
    cluster.until("describe hpa web", |page| {
        page.contains("New size: 1; reason: a connection waits for a pod")
    });
}

fn a_policy_applies_to_a_held_connection(cluster: &Cluster) {
    let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "closed"},
        "spec": {"podSelector": {"matchLabels": {"app": "web"}}, "policyTypes": ["Ingress"]}});
    assert_eq!(cluster.feed("apply -f -", &policy.to_string()).code, 0);
    sleep(cluster);
    let done = cluster.run(&format!(
        "exec client -- busybox timeout 2 wget -qO- http://{CLUSTER_IP}/metrics"
    ));
    assert_eq!((done.code, done.out.as_str()), (143, ""), "{done:?}");
    cluster.until("get deploy web -o jsonpath={.status.readyReplicas}", |ready| {
        ready == "1"
    });
    cluster.ok("delete networkpolicy closed");
}

fn is_refused() -> bool {
    get(CLUSTER_IP, Duration::from_secs(1)).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

fn too_many_connections_are_refused(cluster: &Cluster) {
    cluster.ok("cordon n1");
    sleep(cluster);
    for _ in 0..2048 {
        UdpSocket::bind("0.0.0.0:0").unwrap().send_to(b"?", CLUSTER_IP).unwrap();
    }
    cluster.until("get deploy web -o jsonpath={.spec.replicas}", |replicas| {
        replicas == "1"
    });
    assert!(is_refused());
    cluster.ok("uncordon n1");
    cluster.until("get pods -l app=web -o name", |_| get(CLUSTER_IP, TIMEOUT).is_ok());
}

fn sleep(cluster: &Cluster) {
    cluster.ok("scale deploy/web --replicas=0");
    cluster.until("get pods -l app=web -o name", str::is_empty);
}
