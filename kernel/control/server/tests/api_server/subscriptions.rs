//! Counts what the watches of a node's network receive.
use crate::test_server::{TestServer, key, pod_on};
use sampan_api::{Key, Object, Operation, Write, rpc};
use sampan_client::{ControlPlane, WatchEvent};
use sampan_network::subscriptions::{Subscriptions, Update};
use sampan_tls::Credentials;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;

/// The node `here`, and the updates of one resource.
struct Node(Subscriptions, mpsc::UnboundedReceiver<Update>);

impl Node {
    fn start(server: &TestServer, only: &'static str) -> Self {
        let (authority, port) = (server.server().authority(), server.server().local_addr().port());
        let pair = authority.issue_node("here", &["127.0.0.1".to_owned()]).unwrap();
        let credentials = Credentials::new(&authority.ca_pem(), &pair).unwrap();
        let plane = ControlPlane::new(&format!("localhost:{port}"), credentials).unwrap();
        let (sender, updates) = mpsc::unbounded_channel();
        let subscriber = Arc::new(move |update: Update| {
            if matches!(&update, Update::Revision { resource, .. } | Update::Whole(resource) if resource == only) {
                let _ = sender.send(update);
            }
        });
        Node(Subscriptions::start(plane, "here", subscriber), updates)
    }

    /// Asserts the next events, in any order, and returns their objects.
    async fn receives(&mut self, expected: &[&str]) -> Value {
        let (mut words, mut objects) = (Vec::new(), Vec::new());
        while words.len() < expected.len() {
            let update = tokio::time::timeout(Duration::from_secs(50), self.1.recv()).await;
            let Some(Update::Revision { events, .. }) = update.unwrap_or_else(|_| panic!("{}", expected[words.len()]))
            else {
                words.push("whole".to_owned());
                continue;
            };
            words.extend(events.into_iter().map(|event| match event {
                WatchEvent::Applied(object) => {
                    objects.push(serde_json::from_slice(&object.to_json()).unwrap());
                    object.metadata.name
                }
                WatchEvent::Deleted(object) => format!("-{}", object.metadata.name),
                WatchEvent::Synced(uids) => format!("{} in all", uids.len()),
            }));
        }
        let mut expected = expected.to_vec();
        expected.sort_unstable();
        words.sort();
        assert_eq!(words, expected);
        Value::Array(objects)
    }
}

async fn write(server: &TestServer, resource: &str, name: &str, operation: Operation) {
    let write = Write::new(Key::from(&key(resource, name)), operation);
    server.server().replica().commit_one(write.into()).await.unwrap();
}

fn label(app: &str) -> Operation {
    Operation::Merge(json!({"metadata": {"labels": {"app": app}}}))
}

fn status(status: &Value) -> Operation {
    Operation::MergeStatus(json!({"status": status}))
}

async fn run(server: &TestServer, name: &str, app: &str, node: &str) {
    server.objects().create(pod_on(name, node)).await.unwrap();
    write(server, "pods", name, label(app)).await;
    write(server, "pods", name, status(&json!({"podIP": "10.42.1.2"}))).await;
}

#[tokio::test]
async fn a_node_hears_only_of_the_peers_of_its_own_pods() {
    let server = TestServer::start().await;
    for (subject, peer) in [("db", "web"), ("cache", "batch")] {
        let pods = |app| json!({"matchLabels": {"app": app}});
        let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": subject},
            "spec": {"podSelector": pods(subject), "ingress": [{"from": [{"podSelector": pods(peer)}]}]}});
        server.objects().create(policy).await.unwrap();
    }
    run(&server, "own", "none", "here").await;
    run(&server, "web", "web", "far").await;
    let mut node = Node::start(&server, "pods");
    node.receives(&["own", "1 in all"]).await;
    write(&server, "pods", "own", label("db")).await;
    node.receives(&["own", "web"]).await;

    run(&server, "batch", "batch", "far").await;
    write(&server, "pods", "web", status(&json!({"message": "unread"}))).await;
    run(&server, "new", "web", "far").await;
    let received = node.receives(&["new"]).await.to_string();
    assert!(received.contains("10.42.1.2") && received.len() < 400, "{received}");
    write(&server, "pods", "web", label("other")).await;
    node.receives(&["-web"]).await;
    write(&server, "pods", "own", label("none")).await;
    node.receives(&["own", "-new"]).await;

    node.0.set_whole("pods", true);
    node.receives(&["batch", "new", "own", "web", "4 in all", "whole"])
        .await;
    node.0.set_whole("pods", false);
    node.receives(&["own", "1 in all"]).await;
    drop(node);
    server.stop().await;
}

#[tokio::test]
async fn the_status_of_a_node_reaches_no_other() {
    let server = TestServer::start().await;
    let far = Object::from_value(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "far"}}));
    let far = far.unwrap().with_field("status", &json!({"addresses": []}));
    write(
        &server,
        "nodes",
        "far",
        Operation::Create(far.with_field("spec", &json!({"podCIDR": "10.42.9.0/24"}))),
    )
    .await;
    let mut node = Node::start(&server, "nodes");
    node.receives(&["far", "1 in all"]).await;
    let moved = json!({"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]});
    for change in [&json!({"conditions": [{"type": "Ready", "status": "False"}]}), &moved] {
        write(&server, "nodes", "far", status(change)).await;
    }
    assert_eq!(node.receives(&["far"]).await[0]["status"], moved);
    drop(node);
    server.stop().await;
}

#[tokio::test]
async fn only_the_changed_endpoints_of_a_slice_are_sent() {
    const SLICES: &str = "endpointslices.discovery.k8s.io";
    let server = TestServer::start().await;
    let endpoint = |number: usize| json!({"addresses": [format!("10.42.1.{number}")]});
    let mut endpoints = Vec::from_iter((0..100).map(endpoint));
    let slice = json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": "web"},
        "addressType": "IPv4", "endpoints": endpoints[1..]});
    server.objects().create(slice).await.unwrap();
    let set = |endpoints: &[Value]| Operation::Merge(json!({"endpoints": endpoints}));
    write(&server, SLICES, "web", set(&endpoints)).await;
    let mut node = Node::start(&server, SLICES);
    node.receives(&["web", "1 in all"]).await;
    let request = rpc::WatchRequest {
        selection: Some(rpc::Selection::of(SLICES)),
        revision: server.server().replica().snapshot().revision(),
        patches: true,
        ..Default::default()
    };
    let mut patched = server.objects().0.watch(request).await.unwrap().into_inner();
    for number in [100, 101] {
        endpoints.remove(40);
        endpoints.push(endpoint(number));
        write(&server, SLICES, "web", set(&endpoints)).await;
        assert_eq!(node.receives(&["web"]).await[0]["endpoints"], json!(endpoints));
    }
    let patch = patched.message().await.unwrap().unwrap().patch;
    assert!((12..150).contains(&patch.len()), "{}", patch.len());
    drop((node, patched));
    server.stop().await;
}
