//! Test of `net trace`: a packet arrives only where a program listens, in pods of each sort.
use crate::single_node::volumes::apply;
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    guests::workload,
    test_server::TIMEOUT,
    tools::have,
};
use serde_json::json;
use test_support::manifests::PodManifest;

/// Traces a packet of the pod `web`. An empty cause stands for its arrival.
#[track_caller]
fn ends_with(cluster: &Cluster, destination: &str, cause: &str) {
    let is_expected = |code: i32, out: &str| match cause {
        "" => code == 0 && out.contains("arrives") && !out.contains("not checked"),
        _ => code == 1 && out.contains("STOPS") && out.contains(cause),
    };
    test_support::until!(let done = cluster.run(&format!("net trace web {destination}")); is_expected(done.code, &done.out),
        within TIMEOUT, every 50 ms, "{destination}: {done:?}");
}

#[test]
fn a_packet_arrives_only_where_a_program_listens() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    cluster.ok(&format!("image build {} -t service:1", workload("service").display()));
    let web = PodManifest::named("web").labels(json!({"app": "web"}));
    let web = web.script(&format!("httpd -p 8080; httpd -p 127.0.0.1:9090; {SLEEP}"));
    apply(&cluster, web.container_field("image", "busybox:1").json());
    for (name, spec) in [
        ("wasm", json!({})),
        ("dormant", json!({"runtimeClassName": "wasm-dormant"})),
    ] {
        let container = json!({"name": "c", "image": "service:1"});
        apply(
            &cluster,
            PodManifest::named(name).spec(spec).container(container).json(),
        );
    }
    cluster.ok("expose pod web --port 80");
    cluster.ok("wait --for=condition=Ready pod --all --timeout=60s");

    let closed = "nothing listens on this port; open ports: 8080";
    ends_with(&cluster, "svc/web", closed);
    for pod in ["web", "wasm", "dormant"] {
        ends_with(&cluster, &format!("pod/{pod}:8080"), "");
        ends_with(&cluster, &format!("pod/{pod}:81"), closed);
    }
    ends_with(&cluster, "pod/web:9090", "listens only on 127.0.0.1:9090");
    ends_with(&cluster, "127.0.0.1:9090", "");
    ends_with(&cluster, "pod/web:8080 --protocol udp", "open ports: none");

    // These Services end at the node itself.
    ends_with(&cluster, "svc/kube-dns.kube-system:53 --protocol udp", "");
    ends_with(&cluster, "svc/kubernetes", "");

    cluster.note();
    cluster.ok("delete pods --all");
    cluster.finish();
}
