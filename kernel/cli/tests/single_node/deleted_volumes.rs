//! Test of the data that a node keeps of deleted volumes: it comes back, and it gives way on a small disk.
use crate::single_node::{
    full_disk::Disk,
    volumes::{apply, claim, output, pod_in_volume, until, volume_of},
};
use harness::{
    cluster::{Cluster, is_root},
    tools::have,
};
use serde_json::{Value, json};
use std::{fs, path::Path};

const CLASSES: &str = "
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: now}, provisioner: local}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: image, parameters: {preallocate: 'true'},
  metadata: {name: scratch, annotations: {storage.sampan.dev/keep-deleted-seconds: '0'}}}
";

/// Returns the PersistentVolume that takes the data of a deleted one back, for a new claim of the old name.
pub fn restoring(deleted: &Value) -> Value {
    let meta = &deleted["metadata"];
    let mut volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "spec": deleted["spec"],
        "metadata": {"name": meta["name"], "labels": meta["labels"], "annotations": meta["annotations"]}});
    volume["metadata"]["annotations"]["storage.sampan.dev/restores"] = meta["uid"].clone();
    let claim = &deleted["spec"]["claimRef"];
    volume["spec"]["claimRef"] = json!({"namespace": claim["namespace"], "name": claim["name"]});
    volume
}

/// Erases all deleted volumes, and checks that the node has no other data of volumes.
#[track_caller]
pub fn erase_all(cluster: &Cluster) {
    cluster.ok("volume erase --all -A");
    let root = cluster.data().join("node/volumes");
    let entries = [root.join("_deleted"), root]
        .map(fs::read_dir)
        .into_iter()
        .flatten()
        .flatten();
    let left = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name()));
    assert!(left.iter().all(|name| name == "_deleted"), "{left:?}");
}

/// Returns the claims of the deleted volumes, the oldest first, once the node has measured all of them.
fn kept(cluster: &Cluster) -> Vec<String> {
    cluster.until("volume ls", |listed| !listed.contains("<unknown>"));
    let deleted = serde_json::from_str::<Value>(&cluster.ok("volume ls -o json")).unwrap()["deleted"].take();
    let claims = deleted.as_array().unwrap().iter();
    claims.map(|one| one["claim"].as_str().unwrap().to_owned()).collect()
}

fn bind(cluster: &Cluster, name: &str, class: &str, size: &str) {
    apply(cluster, claim(name, class, size));
    until(cluster, &format!("get pvc {name}"), "Bound");
}

/// Deletes a claim, and returns its volume once that is gone.
fn delete(cluster: &Cluster, claim: &str) -> Value {
    let (name, _) = volume_of(cluster, claim);
    let volume = cluster.list(&format!("pv {name}")).remove(0);
    cluster.ok(&format!("delete pvc {claim}"));
    cluster.until("get pv -o name", |all| !all.contains(&name));
    volume
}

#[test]
fn deleted_volumes_come_back_until_the_node_needs_their_space() {
    if !is_root() || !have(&["busybox", "mkfs.ext4"]) {
        return;
    }
    if !Path::new("/dev/loop-control").exists() {
        return test_support::skip!("needs loop devices");
    }
    let dir = tempfile::tempdir().unwrap();
    let _disk = Disk::mount(dir.path().join("data/node"), "200m");
    let mut cluster = Cluster::start(dir, &[]);
    cluster.load_busybox("busybox:1");
    apply(&cluster, CLASSES);
    let unreadable = cluster.refused("annotate sc now storage.sampan.dev/keep-deleted-seconds=1d");
    assert!(unreadable.contains("must be a number of seconds"), "{unreadable}");

    comes_back(&mut cluster);
    gives_way(&cluster);
    cluster.finish();
}

fn comes_back(cluster: &mut Cluster) {
    bind(cluster, "rows", "now", "1Mi");
    output(cluster, &pod_in_volume("rows", "echo precious > file"));
    let first = delete(cluster, "rows");
    cluster.kill();
    cluster.again();
    until(cluster, "volume ls", "DELETED CLAIM");
    assert_eq!(kept(cluster), ["rows"]);
    assert!(!cluster.ok("volume ls -n kube-system").contains("rows"));

    bind(cluster, "rows", "now", "1Mi");
    assert_eq!(
        fs::read_dir(volume_of(cluster, "rows").1.join("files"))
            .unwrap()
            .count(),
        0
    );
    let newer = delete(cluster, "rows");
    cluster.ok(&format!("volume erase {}", newer["metadata"]["name"].as_str().unwrap()));

    apply(cluster, restoring(&first));
    bind(cluster, "rows", "now", "1Mi");
    assert_eq!(output(cluster, &pod_in_volume("rows", "cat file")), "precious");
    assert!(kept(cluster).is_empty());

    // Erased data does not come back as an empty volume.
    let second = delete(cluster, "rows");
    assert!(cluster.ok("volume erase rows").contains("default/rows erased"));
    assert!(cluster.refused("volume erase rows").contains("no node keeps"));
    apply(cluster, restoring(&second));
    apply(cluster, claim("rows", "now", "1Mi"));
    until(cluster, "describe pvc rows", "the node has no data of");
    cluster.ok("delete pvc,pv --all");
}

/// The node evicts pods below 20 MiB of free space, and deleted volumes and images leave 40 MiB.
fn gives_way(cluster: &Cluster) {
    for name in ["a", "b", "c", "d"] {
        bind(cluster, name, "now", "1Mi");
        fs::write(volume_of(cluster, name).1.join("files/file"), vec![1; 30 << 20]).unwrap();
        delete(cluster, name);
    }
    assert_eq!(kept(cluster), ["a", "b", "c", "d"]);

    bind(cluster, "large", "scratch", "82Mi");
    delete(cluster, "large");
    assert_eq!(kept(cluster), ["c", "d"]);

    bind(cluster, "writer", "now", "1Mi");
    let written = output(
        cluster,
        &pod_in_volume("writer", "dd if=/dev/zero of=file bs=1M count=110 2>&1"),
    );
    assert!(written.contains("110+0 records out"), "{written}");
    cluster.until("volume ls -o json", |listed| !listed.contains("\"claim\": \"c\""));
    assert_eq!(kept(cluster), ["d"]);

    let build = |mebibytes: usize| {
        let root = cluster.dir.path().join(format!("zeros-{mebibytes}"));
        fs::create_dir(&root).unwrap();
        fs::write(root.join("zeros"), vec![0; mebibytes << 20]).unwrap();
        format!("image build {} -t zeros:{mebibytes} --cmd zeros", root.display())
    };
    cluster.ok(&build(30));
    assert!(kept(cluster).is_empty());
    // This one would fit, but only into the reserve.
    let refused = cluster.refused(&build(28));
    assert!(refused.contains("while keeping a reserve free"), "{refused}");
    assert!(!cluster.ok("describe node n1").contains("KubeletHasDiskPressure"));
}
