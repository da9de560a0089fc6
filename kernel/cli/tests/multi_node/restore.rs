//! Test of a node that joins a restored cluster with its data directory, while its old pods still run.
use crate::multi_node::{
    group::{Group, NODES, SERVERS, with_group},
    nodes::{ended_on, join_all, pods, until},
    volume_moves::{apply, stored},
};
use harness::{leftovers, tools::have};
use std::fs;

/// A pod that notes its start, its hook and its stop signal in its volume.
const SET: &str = r#"
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - name: main
        image: busybox:1
        command: [sh, -c, "trap 'echo signal >> /data/log; exit 0' TERM; echo start >> /data/log; sleep 600 & wait"]
        lifecycle: {preStop: {exec: {command: [sh, -c, "echo hook >> /data/log"]}}}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 32Mi}}}
"#;

async fn until_log(group: &Group, wanted: &str) {
    until(group, wanted, || {
        group.run(0, "exec db-0 -- cat /data/log").out == wanted
    })
    .await;
}

/// Replaces all servers by one that is restored from a snapshot, at another address.
async fn restore(group: &mut Group) {
    let (file, data) = (group.dir.path().join("b.snap"), group.data(0));
    group.ok(0, &format!("snapshot save {}", file.display()));
    (0..SERVERS).for_each(|host| group.kill(host));
    let old = group.home(0).join("old-data");
    fs::rename(&data, &old).unwrap();
    let line = format!("snapshot restore {} --data-dir {}", file.display(), data.display());
    group.ok(0, &line);
    fs::rename(old.join("cache"), data.join("cache")).unwrap();
    group.move_to(0, "10.231.0.101");
    group.start(0).await;
}

#[test]
fn a_node_joins_a_restored_cluster_with_its_volumes_and_images() {
    if !have(&["busybox"]) {
        return;
    }
    with_group(None, async |group| {
        let [node, _] = NODES;
        let _wipe = join_all(group, &[node]).await;
        apply(group, SET);
        until_log(group, "start\n").await;
        let data = group.data(node);
        let (uids, volumes) = (leftovers::pods(&data), stored(group, node));
        let range = |group: &Group| group.ok(0, &format!("get node n{node} -o jsonpath={{.spec.podCIDR}}"));
        let old_range = range(group);
        restore(group).await;
        group.kill(node);

        group.ok(0, &format!("delete node n{node}"));
        let (server, token) = (group.addresses[0].clone(), group.ok(0, "token create"));
        let before = group.output(node).len();
        let line = format!("join {server} --token {token} --rejoin --stop-pods --data-dir");
        group.spawn(node, &format!("{line} {}", data.display()));
        group.wait_for_output(node, before, "is ready on").await;
        assert_ne!(range(group), old_range, "the route of the old range must go, too");
        until_log(group, "start\nhook\nsignal\nstart\n").await;
        assert!(leftovers::pods(&data).is_disjoint(&uids));
        assert_eq!(stored(group, node), volumes);
        until(group, "the pod runs", || pods(group, 0, Some(node)).len() == 1).await;

        group.ok(0, "delete sts db");
        ended_on(group, &[node]).await;
    });
}
