//! Test of a cluster whose servers all lose their state, and which is restored from an encrypted backup in SeaweedFS.
use crate::multi_node::{
    group::{Group, NODES, SERVERS, with_group},
    nodes::{Wipe, join_all, pods, until},
    volume_moves::apply,
};
use harness::{
    leftovers,
    network::{OURS, ip},
    s3::S3,
};
use serde_json::Value;
use std::fs;
use test_support::programs::{command, have};

/// The value of the Secret, in base64.
const MARKER: &str = "bWFya2VyLTdmM2E5YzFl";

/// The hosts with a pod, and their nodes.
const MACHINES: [(usize, &str); 3] = [(0, "s0"), (1, "s1"), (NODES[0], "n3")];

/// Pods that serve a ConfigMap.
const OBJECTS: &str = r#"
{apiVersion: v1, kind: Secret, metadata: {name: kept}, data: {value: MARKER}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: page}, data: {index.html: saved}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: main
        image: busybox:1
        command: [sh, -c, "trap 'exit 0' TERM; busybox httpd -f -p 8080 -h /page & wait"]
        volumeMounts: [{name: page, mountPath: /page}]
      volumes: [{name: page, configMap: {name: page}}]
"#;

/// Starts a server, with a node if its host has a pod.
async fn start(group: &mut Group, host: usize, line: &str) {
    let (before, mut args) = (group.output(host).len(), group.server_args(host));
    if MACHINES.iter().any(|machine| machine.0 == host) {
        args = args.replace("--no-agent", "--no-agent=false --stop-pods");
    }
    group.spawn(host, &format!("{line} {args}"));
    group.wait_for_output(host, before, "is ready on").await;
}

/// Lets a server take a snapshot, at first with wrong credentials. Returns the arguments that read it.
async fn back_up(group: &mut Group, s3_server: &S3) -> String {
    let dir = group.dir.path().to_owned();
    let run = |program, args: &str| {
        command(program)
            .args(args.split(' '))
            .current_dir(&dir)
            .output()
            .unwrap()
            .stdout
    };
    run("age-keygen", "-o key");
    let recipient = String::from_utf8(run("age-keygen", "-y key")).unwrap();
    let set_secret = |secret: &str| {
        let text = format!("[default]\naws_access_key_id = tester\naws_secret_access_key = {secret}\n");
        fs::write(dir.join("credentials"), text).unwrap();
    };
    set_secret("wrong");
    s3_server.create_bucket("backups");
    let s3 = format!(
        "--s3-endpoint {} --s3-credentials {}/credentials",
        s3_server.endpoint,
        dir.display()
    );
    group.stop(2).await;
    let line =
        format!("up --snapshot-every 9000h --snapshot-s3 s3://backups/lab --snapshot-recipient {recipient} {s3}");
    start(group, 2, &line).await;
    let shows = |words: &str| group.run(0, "status").out.contains(words);
    until(group, "the failure is shown", || {
        shows("BackupFailed: cannot take a snapshot: s3://")
    })
    .await;
    set_secret("right");
    until(group, "the age is shown", || shows("ago by s2")).await;

    let url = group.ok(
        0,
        &format!("snapshot list s3://backups/lab {s3} -o jsonpath={{.items[0].file}}"),
    );
    let has_marker = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(MARKER);
    let stored = s3_server.request("GET", &url).unwrap();
    assert!(!has_marker(&stored));
    fs::write(dir.join("stored"), stored).unwrap();
    assert!(has_marker(
        &zstd::decode_all(&run("age", "-d -i key stored")[..]).unwrap()
    ));
    format!("{url} {s3} --identity {}/key", dir.display())
}

/// Waits until all pods answer the first one with a text.
async fn until_served(group: &Group, all: &[Value], text: &str) {
    let client = all[0]["metadata"]["name"].as_str().unwrap();
    for address in all.iter().map(|pod| pod["status"]["podIP"].as_str().unwrap()) {
        let line = format!("exec {client} -- busybox timeout 5 busybox wget -qO- http://{address}:8080/");
        until(group, &format!("{address} serves {text}"), || {
            group.run(0, &line).out == text
        })
        .await;
    }
}

/// Returns the process ids of all shims and containers.
fn processes(group: &Group) -> [Vec<(i32, Vec<i32>)>; 3] {
    MACHINES.map(|(host, node)| {
        let mut own = pods(group, 0, None);
        own.retain(|pod| pod["spec"]["nodeName"] == node);
        assert_eq!(own.len(), 1, "{node}");
        leftovers::of_pods(&group.data(host), &own)
    })
}

#[test]
fn pods_run_on_while_all_servers_are_wiped_and_restored() {
    if !have(&["busybox", "weed", "age", "age-keygen", "curl", "unshare"]) {
        return;
    }
    with_group(None, async |group| {
        let (s3_server, node) = (S3::start(&ip(OURS).to_string()), NODES[0]);
        for host in [0, 1] {
            group.stop(host).await;
            start(group, host, "up").await;
        }
        let _wipes = (Wipe(vec![group.data(0), group.data(1)]), join_all(group, &[node]).await);
        apply(group, &OBJECTS.replace("MARKER", MARKER));
        until(group, "the pods run", || pods(group, 0, None).len() == MACHINES.len()).await;
        let source = back_up(group, &s3_server).await;

        // The node sees revisions that the snapshot lacks.
        let (all, pod) = (pods(group, 0, None), pods(group, 0, Some(node)).remove(0));
        let name = pod["metadata"]["name"].as_str().unwrap();
        group.run(0, &format!("exec {name} -- busybox kill 1"));
        let restarts = format!("get pod {name} -o jsonpath={{..restartCount}}");
        until(group, "the container restarts", || group.run(0, &restarts).out == "1").await;
        group.ok(0, r#"patch configmap page -p {"data":{"index.html":"later"}}"#);
        until_served(group, &all, "later").await;
        let before = processes(group);
        fs::copy(group.home(0).join("config"), group.home(node).join("config")).unwrap();

        let restore = format!("snapshot restore {source} --data-dir {}", group.data(0).display());
        for host in 0..SERVERS {
            if host == SERVERS - 1 {
                let refused = group.run(0, &restore);
                assert!(refused.err.contains("still runs at"), "{refused:?}");
            }
            group.kill(host);
            fs::remove_dir_all(group.data(host).join("server")).unwrap();
        }
        group.move_data_away(2);
        group.ok(0, &restore);
        start(group, 0, "up").await;
        let token = group.ok(0, "token create --role server");
        let join = format!("join {} --token {token} --role server", group.addresses[0]);
        start(group, 1, &format!("{join} --rejoin")).await;
        start(group, 2, &join).await;
        group.settled().await;

        assert_eq!(
            group.ok(node, "get secret kept -o jsonpath={.data.value}"),
            MARKER,
            "with the old context"
        );
        until_served(group, &all, "saved").await;
        until(group, "the status is sent again", || group.run(0, &restarts).out == "1").await;
        assert_eq!(processes(group), before);
        for (host, _) in MACHINES.into_iter().rev() {
            group.stop(host).await;
        }
    });
}
