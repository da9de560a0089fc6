//! Test of a Service whose pod uses the network of a node that has only a loopback address.
use harness::{
    cluster::{Cluster, SLEEP},
    network::{Network, possible},
    tools::have,
};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::json;
use std::{os::fd::AsFd, thread};

const IMAGE: &str = "localhost/busybox:1";

const SERVERS: &str = "mkdir /tmp/www; echo hello >/tmp/www/index.html; \
                       httpd -p 127.0.0.1:8081 -h /tmp/www; httpd -p 0.0.0.0:8080 -h /tmp/www";

#[test]
fn a_service_reaches_a_pod_of_the_host_network_but_not_the_loopback() {
    if !have(&["busybox"]) || !possible() {
        return;
    }
    // Starting the network moves a thread to another namespace for good, so this uses a new one.
    let played = thread::spawn(play).join();
    played.unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}

fn play() {
    let network = Network::new(1);
    move_into_link_name_space(network.of(0).as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox(IMAGE);
    let pod = |name: &str, script: &str, on_host: bool| {
        let container = json!({"name": "app", "image": IMAGE, "command": ["sh", "-c", script]});
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}},
            "spec": {"hostNetwork": on_host, "containers": [container]}})
    };
    let ports = json!([{"name": "open", "port": 8080}, {"name": "loopback", "port": 8081}]);
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"clusterIP": "10.96.0.80", "selector": {"app": "web"}, "ports": ports}});
    let items = [
        service,
        pod("web", &format!("{SERVERS}; {SLEEP}"), true),
        pod("client", SLEEP, false),
    ];
    let list = json!({"apiVersion": "v1", "kind": "List", "items": items});
    cluster.ok(&format!("apply -f {}", cluster.file("all.json", &list.to_string())));
    cluster.ok("wait pod/web pod/client --for condition=Ready");
    assert_eq!(cluster.ok("get pod web -o jsonpath={.status.podIP}"), "127.0.0.1");

    let get = |port: u16| format!("exec client -- wget -qO- http://10.96.0.80:{port}/");
    cluster.until(&get(8080), |answer| answer.trim() == "hello");
    let refused = cluster.refused(&get(8081));
    assert!(refused.contains("Connection refused"), "{refused}");
    cluster.finish();
}
