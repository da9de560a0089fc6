//! Test that the NetworkConfiguration limits where Ingresses answer and what they reach.
use crate::multi_node::steady_clients::page_of;
use harness::{
    cluster::{Cluster, is_root},
    test_server::TIMEOUT,
};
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
- {apiVersion: sampan.dev/v1, kind: NetworkConfiguration, metadata: {name: default}, ingressAddresses: Node, ingressBackends: Cluster}
"#;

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
fn answers(cases: [(&str, &str, &str); 2]) {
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
fn the_limits_hold_across_a_restart_and_end_with_their_object() {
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
    serve(SECOND);
    assert_eq!(cluster.feed("apply -f -", MANIFEST).code, 0);
    cluster.ok("create ingress shop --rule=outside/*=outside:80");

    let limited = [
        ("outside", "127.0.0.1", "ingressBackends: Cluster"),
        ("outside", SECOND, "refused"),
    ];
    answers(limited);
    cluster.stop();
    cluster.again();
    answers(limited);

    cluster.ok("delete networkconfiguration default");
    answers([("outside", "127.0.0.1", " 200 "), ("outside", SECOND, " 200 ")]);
    cluster.finish();
}
