//! Dormant pods share a network namespace. Each must still have its own source address and its own NetworkPolicies.
use super::{dual, host_of, object};
use crate::multi_node::{
    group::Group,
    nodes::{join_nodes, until},
    pod_connectivity::{apply, fetch, text},
};
use serde_json::Value;

/// `/fetch?URL` of this component answers with the body of `URL/from-outside`.
const DORMANT: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: NAME, labels: {app: NAME}, annotations: {wasm.sampan.dev/idle-seconds: "1"}}
spec:
  nodeName: n3
  runtimeClassName: wasm-dormant
  containers: [{name: main, image: "http:1", ports: [{containerPort: 8080}]}]
---
"#;

/// The component's own answer to `/from-outside`.
const REACHED: &str = "no such path";

/// A container on the other node that logs the address of each client, and the Service of a dormant pod.
const OTHERS: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: far}
spec:
  nodeName: n4
  terminationGracePeriodSeconds: 0
  containers:
  - {name: main, image: "busybox:1", command: [sh, -c, "echo far > /tmp/from-outside; exec httpd -f -v -p 8080 -h /tmp"]}
---
apiVersion: v1
kind: Service
metadata: {name: server}
spec: {selector: {app: server}, ports: [{port: 8080}]}
"#;

/// The server admits `friend` and `confined`, which may connect to nothing.
const POLICIES: &str = r#"
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: server}
spec:
  podSelector: {matchLabels: {app: server}}
  ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [friend, confined]}]}}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: confined}
spec: {podSelector: {matchLabels: {app: confined}}, policyTypes: [Egress]}
"#;

fn addresses(pod: &Value) -> [&str; 2] {
    ["/status/podIPs/0/ip", "/status/podIPs/1/ip"].map(|at| text(pod, at))
}

/// Lets `far` ask a dormant pod to send a request, and returns whether that gets the expected answer.
fn reaches(group: &Group, far: &Value, (from, to): (&Value, &str), expected: &str) -> bool {
    let url = format!("http://{}:8080/fetch?http://{}:8080", addresses(from)[0], host_of(to));
    fetch(group, far, &url).is_some_and(|answer| answer.trim() == expected)
}

#[test]
fn neighbours_have_their_own_source_addresses_and_policies() {
    // The build may download crates, and the network of the test reaches no registry.
    let component = harness::guests::workload("http");
    dual(async |group| {
        let _wipe = join_nodes(group).await;
        let group = &*group;
        group.ok(0, &format!("image build {} -t http:1", component.display()));
        let names = ["server", "friend", "stranger", "confined"];
        apply(
            group,
            &(names.map(|name| DORMANT.replace("NAME", name)).concat() + OTHERS),
        );
        group.ok(0, "wait pods --all --for condition=Ready --timeout 120s");
        let [server, friend, stranger, confined] = names.map(|name| object(group, &format!("pod {name}")));
        let far = object(group, "pod far");
        let asleep = || {
            group
                .ok(0, "get pods -o wide")
                .lines()
                .filter(|line| line.trim_end().ends_with("true"))
                .count()
        };
        until(group, "the pods sleep", || asleep() == names.len()).await;

        let reaches_server = |from: &Value, to: &str| reaches(group, &far, (from, to), REACHED);
        for pod in [&server, &friend, &stranger, &confined] {
            for (own, to) in addresses(pod).into_iter().zip(addresses(&far)) {
                until(group, "it reaches the other node", || {
                    reaches(group, &far, (pod, to), "far")
                })
                .await;
                until(group, "its address is logged", || {
                    group.ok(0, "logs far").contains(&format!("{own}]:"))
                })
                .await;
            }
            for to in addresses(&server).into_iter().chain(["server"]) {
                until(group, &format!("it reaches {to}"), || reaches_server(pod, to)).await;
            }
        }

        apply(group, POLICIES);
        for (to, pod) in addresses(&server).into_iter().zip([&stranger, &confined]) {
            until(group, "the policy denies a neighbour", || !reaches_server(pod, to)).await;
            let url = format!("http://{}:8080/hello", addresses(pod)[0]);
            until(group, "that pod still answers", || fetch(group, &far, &url).is_some()).await;
            until(group, "the policy admits a neighbour", || reaches_server(&friend, to)).await;
        }
    });
}
