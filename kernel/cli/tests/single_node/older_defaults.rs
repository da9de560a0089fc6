//! Tests that a cluster behaves as 0.3 did while it keeps that version's defaults, and as 0.4 once it has adopted the newer ones.
use crate::{kubernetes_api::clients::Clients, multi_node::steady_clients::page_of};
use harness::{
    cluster::{Cluster, is_root},
    test_server::TIMEOUT,
};
use sampan_api::defaults::CHANGES;
use std::{
    io::{Read, Write},
    net::TcpListener,
    time::Duration,
};
use test_support::programs::{self, have};

/// An address of the machine that is not the node's.
const SECOND: &str = "192.0.2.77";

const MANIFEST: &str = r#"
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Service, metadata: {name: outside}, spec: {ports: [{port: 80}]}}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: outside, labels: {kubernetes.io/service-name: outside}},
   addressType: IPv4, ports: [{name: "", port: 8099}], endpoints: [{addresses: [192.0.2.77]}]}
- {apiVersion: v1, kind: Service, metadata: {name: local}, spec: {ports: [{port: 80}]}}
- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: local, labels: {kubernetes.io/service-name: local}},
   addressType: IPv4, ports: [{name: "", port: 8099}], endpoints: [{addresses: [127.0.0.1], nodeName: n1}]}
"#;

const DEVICES: &str = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "gpu"}, "spec": {"containers": [{"name": "c",
    "image": "none", "resources": {"requests": {"example.com/gpu": "1"}, "limits": {"example.com/gpu": "2"}}}]}}"#;

/// Answers each request at an address with the status 200, until the test program ends.
fn serve(address: &str) {
    let listener = TcpListener::bind((address, 8099)).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 4096]);
            let _ = stream.write_all(b"HTTP/1.0 200 OK\r\ncontent-length: 0\r\n\r\n");
        }
    });
}

/// Waits until each request, of a host at an address, has an answer or an error with a text.
#[track_caller]
fn answers(cases: [(&str, &str, &str); 4]) {
    for (host, address, expected) in cases {
        let ask = || {
            page_of(host, format!("{address}:80").parse().unwrap(), Duration::from_secs(5))
                .unwrap_or_else(|error| error.to_string())
        };
        test_support::until!(let answer = ask(); answer.contains(expected),
            within TIMEOUT, every 100 ms, "{host} at {address} does not answer {expected}: {answer}");
    }
}

#[test]
fn older_defaults_hold_until_the_newer_ones_are_adopted() {
    if !is_root() || !have(&["ip"]) {
        return;
    }
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    assert!(
        programs::command("ip")
            .args(["address", "add", SECOND, "dev", "lo"])
            .status()
            .unwrap()
            .success()
    );
    [SECOND, "127.0.0.1"].into_iter().for_each(serve);
    assert_eq!(cluster.ok("defaults"), "The cluster keeps no older default.\n");
    let names = Vec::from_iter(CHANGES.iter().map(|change| change.name)).join(" ");
    cluster.ok(&format!("defaults keep {names}"));
    assert_eq!(cluster.feed("apply -f -", MANIFEST).code, 0);
    cluster.ok("create ingress shop --rule=outside/*=outside:80 --rule=local/*=local:80");
    cluster
        .ok("create ingress plain --rule=plain/*=local:80 --annotation=nginx.ingress.kubernetes.io/ssl-redirect=true");
    let shown = cluster.ok("defaults");
    assert!(
        shown.contains("ssl-redirect: kept from 0.3") && shown.contains("Ingress default/plain\n"),
        "{shown}"
    );
    let older = [
        ("local", "127.0.0.1", " 200 "),
        ("plain", "127.0.0.1", " 200 "),
        ("outside", "127.0.0.1", "sampan defaults adopt outside-backends"),
        ("outside", SECOND, "refused"),
    ];
    answers(older);
    cluster.stop();
    cluster.again();
    answers(older);
    let clients = Clients::of(&cluster);
    let logs = || {
        clients
            .iter()
            .map(|clients| clients.get("/api/v1/nodes/n1/proxy/logs/"))
    };
    assert!(logs().all(|page| page.code == 403 && page.body.contains("sampan defaults adopt node-proxy-logs")));
    assert_eq!(cluster.feed("create --dry-run=server -f -", DEVICES).code, 0);

    assert!(
        cluster
            .refused("defaults adopt ssl-redirects")
            .contains("possible values")
    );
    assert_eq!(
        cluster.ok("defaults adopt --all").matches(" adopted: ").count(),
        CHANGES.len()
    );
    answers([
        ("local", "127.0.0.1", " 502 "),
        ("plain", "127.0.0.1", " 308 "),
        ("outside", "127.0.0.1", " 200 "),
        ("outside", SECOND, " 200 "),
    ]);
    assert!(logs().all(|page| page.code == 200));
    assert!(
        cluster
            .feed("create --dry-run=server -f -", DEVICES)
            .err
            .contains("must be equal")
    );
    cluster.finish();
}
