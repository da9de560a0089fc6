//! Tests that nodes fetch images from each other: one that was built before they joined, the layers of a pulled one,
//! and all of it while its registry is down.
use crate::multi_node::{
    group::{Group, HUB, NODES, with_group},
    nodes::{Wipe, ended_on, join_all, pods, until},
    pod_connectivity::apply,
};
use harness::{
    registry::{Registry, TOOLS},
    tools::have,
};
use serde_json::json;
use std::{
    collections::BTreeSet,
    io::{self, BufRead, BufReader, Write},
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicU16, AtomicUsize, Ordering::SeqCst},
    },
    thread,
};

/// Starts a pod of an image on each node, and waits until all run.
async fn run_everywhere(group: &Group, name: &str, image: &str, nodes: usize) {
    let labels = json!({"app": name});
    let container = json!({"name": "main", "image": image, "command": ["sleep", "600"]});
    let template = json!({"metadata": {"labels": labels}, "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]}});
    let set = json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": name},
        "spec": {"selector": {"matchLabels": labels}, "template": template}});
    apply(group, &set.to_string());
    let running = || {
        pods(group, 0, None)
            .iter()
            .filter(|pod| pod["metadata"]["labels"]["app"] == name)
            .count()
    };
    until(group, "each node runs the image", || running() == nodes).await;
}

/// What stands between the nodes and a registry.
#[derive(Default)]
struct Relay {
    blob_requests: AtomicUsize,
    /// Unless it is 0, the status with which the relay answers all requests.
    failure: AtomicU16,
}

/// Offers a registry on the loopback of a host.
fn forward(group: &Group, host: usize, registry: &str, relay: &Arc<Relay>) {
    let listen = || std::net::TcpListener::bind("127.0.0.1:5000").unwrap();
    let listener = crate::multi_node::steady_clients::on(&group.network.of(host), listen)
        .join()
        .unwrap();
    let (registry, relay) = (registry.to_owned(), relay.clone());
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (mut server, relay) = (TcpStream::connect(&registry).unwrap(), relay.clone());
            let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut from, &mut to).and_then(|_| to.shutdown(std::net::Shutdown::Both)));
            thread::spawn(move || -> io::Result<()> {
                let (mut client, mut line) = (BufReader::new(client), Vec::new());
                // The node first tries TLS, whose greeting need not end a line.
                if client.fill_buf()?.first() == Some(&0x16) {
                    return client.get_mut().write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
                }
                while client.read_until(b'\n', &mut line)? > 0 {
                    if let status @ 1.. = relay.failure.load(SeqCst) {
                        let head = format!("HTTP/1.1 {status} No\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
                        return client.get_mut().write_all(head.as_bytes());
                    }
                    let is_for_blob = line.starts_with(b"GET /v2/busybox/blobs/");
                    relay.blob_requests.fetch_add(is_for_blob.into(), SeqCst);
                    server.write_all(&std::mem::take(&mut line))?;
                }
                Ok(())
            });
        }
    });
}

/// Takes the image of the DaemonSet `pulled` from one node, and starts pods of it there while the registry fails.
async fn other_nodes_stand_in_for_the_registry(group: &Group, name: &str, relay: &Relay) {
    let node = group.ok(0, "get pods -l app=pulled -o jsonpath={.items[0].spec.nodeName}");
    group.ok(0, "delete daemonset pulled");
    let remove = format!("image rm {name} --node {node}");
    until(group, "the image is removed", || group.run(0, &remove).err.is_empty()).await;

    let spec = json!({"spec": {"nodeName": node}});
    for (pod, status, policy, result) in [
        ("refused", 403, "IfNotPresent", "ImagePullBackOff"),
        ("always", 503, "Always", "ImagePullBackOff"),
        ("copied", 503, "IfNotPresent", "Completed"),
    ] {
        relay.failure.store(status, SeqCst);
        let flags = format!("--image {name} --image-pull-policy {policy} --restart Never --overrides {spec}");
        group.ok(0, &format!("run {pod} {flags} -- true"));
        let shown = || {
            group
                .ok(0, &format!("get pod {pod}"))
                .replace("ErrImagePull", "ImagePullBackOff")
        };
        until(group, result, || shown().contains(result)).await;
        group.ok(0, &format!("delete pod {pod}"));
    }
    relay.failure.store(0, SeqCst);
    run_everywhere(group, "pulled", name, 3).await;
}

/// Builds an image under the name of another in the registry, and removes it again.
async fn a_built_name_means_one_image(group: &Group, name: &str, hosts: &[usize]) {
    let image_ids = |app: &str| {
        let ids = format!("get pods -l app={app} -o jsonpath={{..imageID}}");
        BTreeSet::from_iter(group.ok(0, &ids).split_whitespace().map(str::to_owned))
    };
    let root = group.dir.path().join("busybox");
    group.ok(0, &format!("image build {} -t {name} --cmd sh", root.display()));
    let nodes = group.ok(0, "get pods -l app=pulled -o jsonpath={..nodeName}");
    let nodes = Vec::from_iter(nodes.split_whitespace());
    // This leaves the node with another image than the record's, as a missed build does.
    group.ok(0, &format!("image pull {name} --always --node {}", nodes[0]));
    run_everywhere(group, "rebuilt", name, hosts.len()).await;
    assert_eq!(image_ids("rebuilt").len(), 1, "{:?}", image_ids("rebuilt"));
    assert_ne!(image_ids("rebuilt"), image_ids("pulled"));

    group.ok(0, "delete daemonset built pulled rebuilt");
    ended_on(group, hosts).await;
    for node in &nodes {
        let remove = format!("image rm {name} --node {node}");
        until(group, "the image is removed", || group.run(0, &remove).err.is_empty()).await;
    }
    group.ok(0, &format!("run lost --image {name} --restart Never -- true"));
    let cause = || group.ok(0, "get pod lost -o jsonpath={..waiting.message}");
    until(group, "the pod waits", || cause().contains("was built or loaded as")).await;

    group.ok(0, "delete pod lost");
    group.run(0, &format!("image rm {name}"));
}

#[test]
fn nodes_get_built_and_pulled_images_from_each_other() {
    if !have(&TOOLS) {
        return;
    }
    with_group(None, async |group| {
        let (_first, _late) = (join_all(group, &NODES).await, Wipe(vec![group.data(HUB)]));
        let token = group.ok(0, "token create --role node");
        group.join_as_node(HUB, &token, 0).await;
        let hosts = [NODES[0], NODES[1], HUB];
        run_everywhere(group, "built", "busybox:1", hosts.len()).await;

        let (registry, relay) = (Registry::start(), Arc::new(Relay::default()));
        registry.push("busybox:2", &["--config.cmd=sh"], |root| {
            harness::tools::busybox(root);
            std::fs::write(root.join("only-in-the-registry"), "2").unwrap();
        });
        hosts
            .iter()
            .for_each(|host| forward(group, *host, &registry.host, &relay));
        run_everywhere(group, "pulled", "127.0.0.1:5000/busybox:2", hosts.len()).await;
        let requests = relay.blob_requests.load(SeqCst);
        assert_eq!(requests, 2, "one node asks for the config and the layer");

        other_nodes_stand_in_for_the_registry(group, "127.0.0.1:5000/busybox:2", &relay).await;
        a_built_name_means_one_image(group, "127.0.0.1:5000/busybox:2", &hosts).await;
        let records = || group.ok(0, "get configmaps -n kube-system -l sampan.dev/loaded-image -o name");
        assert_eq!(records().lines().count(), 1);
        until(group, "the image is removed", || {
            group.run(0, "image rm busybox:1").err.is_empty()
        })
        .await;
        assert_eq!(records(), "");
    });
}
