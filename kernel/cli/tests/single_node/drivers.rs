//! Tests of the calls of storage drivers on a real node: plans, room, health, the node's disk, and the modes of plugins.
use crate::single_node::{
    deleted_volumes::erase_all,
    volumes::{SIZE, apply, claim, expand, output, pod_in_volume, until, volume_of},
};
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    registry::run,
    tools::have,
};
use serde_json::{Value, json};
use std::{fs, os::unix::fs::MetadataExt, path::Path, process::Command};

fn class(cluster: &Cluster, name: &str, driver: &str, parameters: Value) {
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name},
        "provisioner": driver, "parameters": parameters, "allowVolumeExpansion": true});
    apply(cluster, class);
}

/// Loads a component of the binary as a plugin, with further arguments.
fn load(cluster: &Cluster, component: &str, name: &str, arguments: &str) {
    let file = cluster.file(&format!("{name}.wasm"), "");
    let bytes = [sampan_builtin::PLUGINS, test_plugins::HOSTILE].map(|all| sampan_builtin::component(all, component));
    fs::write(&file, bytes[0].or(bytes[1]).unwrap()).unwrap();
    cluster.ok(&format!("plugin load {file} --name {name} {arguments}"));
}

fn start(programs: &[&str]) -> Option<Cluster> {
    if !is_root() || !have(programs) {
        return None;
    }
    if !Path::new("/dev/loop-control").exists() {
        test_support::skip!("needs loop devices");
        return None;
    }
    let cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    Some(cluster)
}

fn delete_all(cluster: &Cluster) {
    cluster.ok("delete pods,pvc --all --wait=false");
    cluster.until("get pv,pvc -o name", str::is_empty);
    erase_all(cluster);
}

#[test]
fn each_answer_of_a_driver_has_its_effect() {
    let Some(cluster) = start(&["busybox", "mkfs.ext4", "mkfs.btrfs"]) else {
        return;
    };
    std::thread::scope(|scope| {
        for case in [btrfs, attributes, overlays, archive, health, room, modes, grants] {
            let cluster = &cluster;
            scope.spawn(move || case(cluster));
        }
    });
    delete_all(&cluster);
    cluster.finish();
}

/// Grows a volume under its pod, and mounts a clone beside it.
fn btrfs(cluster: &Cluster) {
    if !fs::read_to_string("/proc/filesystems").unwrap().contains("btrfs") {
        return test_support::skip!("needs btrfs in the kernel");
    }
    class(cluster, "btrfs", "image", json!({"fsType": "btrfs"}));
    apply(cluster, claim("tree", "btrfs", "256Mi"));
    apply(
        cluster,
        pod_in_volume("tree", &format!("echo one > file; {SIZE}; {SLEEP}")),
    );
    until(cluster, "logs tree", "256");
    expand(cluster, "tree", "btrfs", "600Mi");
    let mut copy = claim("twig", "btrfs", "700Mi");
    copy["spec"]["dataSource"] = json!({"kind": "PersistentVolumeClaim", "name": "tree"});
    apply(cluster, copy);
    let script = format!("cat file; echo two > file; {SIZE}");
    assert_eq!(output(cluster, &pod_in_volume("twig", &script)), "one\n700");
    let mut neighbour = pod_in_volume("tree", &script);
    neighbour["metadata"]["name"] = "beside".into();
    assert_eq!(output(cluster, &neighbour), "one\n600");
}

/// A bound volume gets the parameters that its driver agrees to, and no others.
fn attributes(cluster: &Cluster) {
    class(cluster, "thin", "image", json!({}));
    let mut wanted = claim("tuned", "thin", "64Mi");
    apply(cluster, &wanted);
    until(cluster, "get pvc tuned", "Bound");
    let (volume, dir) = volume_of(cluster, "tuned");
    for (name, parameters, words) in [
        (
            "other",
            json!({"fsType": "xfs"}),
            "fsType of an existing volume cannot change",
        ),
        ("thick", json!({"preallocate": "true"}), "VolumeModifySuccessful"),
    ] {
        assert!(dir.join("disk.img").metadata().unwrap().blocks() * 512 < 64 << 20);
        let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttributesClass", "metadata": {"name": name},
            "driverName": "image", "parameters": parameters});
        apply(cluster, class);
        wanted["spec"]["volumeAttributesClassName"] = name.into();
        apply(cluster, &wanted);
        until(cluster, "describe pvc tuned", words);
    }
    assert!(dir.join("disk.img").metadata().unwrap().blocks() * 512 >= 64 << 20);
    let parameters = &cluster.list(&format!("pv {volume}"))[0]["spec"]["csi"]["volumeAttributes"];
    assert_eq!(*parameters, json!({"preallocate": "true"}));
    assert_eq!(
        cluster.list("pvc tuned")[0]["status"]["currentVolumeAttributesClassName"],
        "thick"
    );
}

fn overlays(cluster: &Cluster) {
    class(cluster, "scratch", "image", json!({"discardWrites": "true"}));
    apply(cluster, claim("golden", "image", "16Mi"));
    output(cluster, &pod_in_volume("golden", "echo golden > file"));
    let mut copy = claim("trial", "scratch", "16Mi");
    copy["spec"]["dataSource"] = json!({"kind": "PersistentVolumeClaim", "name": "golden"});
    apply(cluster, copy);
    for _ in 0..2 {
        let printed = output(cluster, &pod_in_volume("trial", "echo more >> file; cat file"));
        assert_eq!(printed, "golden\nmore");
    }
    let overlays = volume_of(cluster, "trial").1.join("overlays");
    cluster.until("get pods", |_| fs::read_dir(&overlays).unwrap().count() == 0);
}

fn archive(cluster: &Cluster) {
    class(cluster, "archived", "local", json!({"onDelete": "archive"}));
    apply(cluster, claim("old", "archived", "1Gi"));
    output(cluster, &pod_in_volume("old", "echo kept > file"));
    let (volume, dir) = volume_of(cluster, "old");
    cluster.ok("delete pvc old");
    cluster.until("get pv", |all| !all.contains(&volume));
    let archived = dir.with_file_name(format!("archived_{volume}"));
    assert_eq!(fs::read_to_string(archived.join("files/file")).unwrap(), "kept\n");
    fs::remove_dir_all(archived).unwrap();

    // The driver cannot be asked about a volume with a damaged layout.
    apply(cluster, claim("torn", "archived", "1Gi"));
    output(cluster, &pod_in_volume("torn", "echo kept > file"));
    let (volume, dir) = volume_of(cluster, "torn");
    fs::write(dir.join("layout.json"), "{").unwrap();
    cluster.ok("delete pvc torn");
    cluster.until("get pv", |all| !all.contains(&volume));
    let archived = dir.with_file_name(format!("archived_{volume}"));
    assert_eq!(fs::read_to_string(archived.join("files/file")).unwrap(), "kept\n");
    fs::remove_dir_all(archived).unwrap();
}

fn health(cluster: &Cluster) {
    class(cluster, "small", "memory", json!({}));
    apply(cluster, claim("brim", "small", "1Mi"));
    apply(cluster, pod_in_volume("brim", &format!("cat /dev/zero > big; {SLEEP}")));
    until(cluster, "describe pvc brim", "the file system is full");
    expand(cluster, "brim", "small", "2Mi");
    until(cluster, "describe pvc brim", "VolumeConditionNormal");
}

/// Pods wait for a node with room, and start once there is one.
fn room(cluster: &Cluster) {
    load(
        cluster,
        "volume-memory",
        "few",
        r#"--plugin-config {"maxVolumes":1} --activate"#,
    );
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "few"},
        "provisioner": "few", "volumeBindingMode": "WaitForFirstConsumer"});
    apply(cluster, class);
    for (name, size) in [("huge", "1Pi"), ("first", "1Mi"), ("second", "1Mi"), ("forced", "1Mi")] {
        apply(cluster, claim(name, "few", size));
    }
    until(cluster, "get node n1 -o jsonpath={.metadata.annotations}", "few");
    apply(cluster, pod_in_volume("huge", "true"));
    until(cluster, "describe pod huge", "did not have enough free storage");
    output(cluster, &pod_in_volume("first", "true"));
    until(cluster, "get node n1 -o json", "limit of 1 volume");
    apply(cluster, pod_in_volume("second", "true"));
    until(
        cluster,
        "describe pod second",
        "the class few on n1: the node has reached",
    );
    let mut forced = pod_in_volume("forced", "true");
    forced["spec"]["nodeName"] = "n1".into();
    apply(cluster, forced);
    until(cluster, "describe pvc forced", "limit of 1 volume");
    cluster.ok("delete pod/forced pvc/forced");
    cluster.until("get pv", |all| !all.contains("forced"));
    cluster.ok("delete pvc first");
    until(cluster, "get pod second", "Completed");
}

/// Compares, shadows, swaps and rolls back under a running pod.
fn modes(cluster: &Cluster) {
    load(cluster, "volume-memory", "one", "--slot mine --activate");
    load(cluster, "volume-local", "two", "--slot mine");
    load(cluster, "hostile-storage", "liar", "--slot mine");
    class(cluster, "mine", "mine", json!({}));
    apply(cluster, claim("steady", "mine", "8Mi"));
    apply(
        cluster,
        pod_in_volume("steady", &format!("echo one > file; echo done; {SLEEP}")),
    );
    until(cluster, "logs steady", "done");
    let diff = cluster.run("plugin diff two -o wide").out;
    let has_row = |words: [&str; 2]| diff.lines().any(|row| words.iter().all(|word| row.contains(word)));
    assert!(has_row(["mine/create", "tmpfs of 1024Mi"]), "{diff}");
    assert!(
        has_row(["mine/capacity", "any size"]) && !diff.contains("/stage"),
        "{diff}"
    );
    assert!(cluster.run("plugin diff liar").out.contains("lacks that file system"));

    let is_tmpfs = |name: &str| {
        apply(cluster, claim(name, "mine", "8Mi"));
        until(cluster, &format!("get pvc {name}"), "Bound");
        !volume_of(cluster, name).1.join("files").exists()
    };
    for (shadow, words) in [
        ("liar", "lacks that file system"),
        ("two", "the shadow answers directory"),
    ] {
        cluster.ok(&format!("plugin shadow {shadow}"));
        assert!(is_tmpfs(&format!("shadowed-by-{shadow}")));
        until(cluster, &format!("events --for plugin/{shadow}"), words);
    }
    cluster.ok("plugin activate two");
    assert!(!is_tmpfs("swapped"));
    let mut neighbour = pod_in_volume("steady", &format!("cat file; {SIZE}"));
    neighbour["metadata"]["name"] = "later".into();
    assert_eq!(output(cluster, &neighbour), "one\n8");
    cluster.ok("plugin rollback two");
    assert!(is_tmpfs("rolled-back"));

    // Without a last good plugin, the volume waits, and keeps its files.
    cluster.ok("plugin activate liar");
    cluster.ok("plugin remove one");
    let (volume, dir) = volume_of(cluster, "shadowed-by-two");
    cluster.ok("delete pvc shadowed-by-two");
    until(cluster, &format!("describe pv {volume}"), "as intended");
    until(cluster, "plugin logs liar", "INFO  about to trap");
    assert!(dir.join("layout.json").exists());
    assert_eq!(cluster.ok("exec steady -- cat /data/file").trim(), "one");
    cluster.ok("plugin activate two");
}

fn grants(cluster: &Cluster) {
    load(cluster, "volume-shared", "bare", "--activate");
    let parameters = json!({"server": "localhost", "share": "/none", "program": "false"});
    class(cluster, "bare", "bare", parameters);
    apply(cluster, claim("denied", "bare", "1Gi"));
    until(cluster, "describe pvc denied", "not granted: add fuse:/PATH/false");
    let grant = |grant: &str| format!(r#"patch plugin bare --type merge -p {{"spec":{{"grants":["{grant}"]}}}}"#);
    for wrong in ["fuse:false", "read:pods"] {
        assert!(
            cluster
                .refused(&grant(wrong))
                .contains("cannot be granted to a storage driver")
        );
    }
    cluster.ok(&grant("fuse:/bin/false"));
    until(cluster, "describe pvc denied", "with false: exit status: 1");
}

#[test]
fn the_disk_of_volumes_may_be_full_or_have_quotas() {
    let Some(cluster) = start(&["busybox", "mkfs.ext4"]) else {
        return;
    };
    let disk = cluster.data().join("node/volumes");
    fs::create_dir_all(&disk).unwrap();
    let at = disk.to_str().unwrap();
    run("mount", &["-t", "tmpfs", "-o", "size=48m", "none", at]);
    full_disk(&cluster, &disk);
    delete_all(&cluster);
    run("umount", &["--lazy", at]);

    let image = cluster.file("disk.img", "");
    run("mkfs.ext4", &["-q", "-O", "quota,project", &image, "64M"]);
    let mounted = Command::new("mount").args(["-o", "loop,prjquota", &image, at]).output();
    if mounted.unwrap().status.success() {
        quotas(&cluster);
        delete_all(&cluster);
        run("umount", &["--lazy", at]);
    } else {
        test_support::skip!("needs a kernel with project quotas for ext4");
    }
    cluster.finish();
}

fn full_disk(cluster: &Cluster, disk: &Path) {
    apply(cluster, claim("plain", "local", "1Mi"));
    output(cluster, &pod_in_volume("plain", "true"));
    until(cluster, "describe pvc plain", "SizeNotEnforced");
    class(cluster, "sparse", "image", json!({}));
    apply(cluster, claim("early", "sparse", "16Mi"));
    let script = format!("echo kept > file; busybox sync file; echo done; {SLEEP}");
    apply(cluster, pod_in_volume("early", &script));
    until(cluster, "logs early", "done");

    fs::write(disk.join("filler"), vec![1; 48 << 20]).unwrap_err();
    apply(cluster, claim("late", "sparse", "16Mi"));
    until(cluster, "describe pvc late", "does not have 16Mi of free storage");
    until(cluster, "describe pvc early", "the node's disk is full");
    fs::remove_file(disk.join("filler")).unwrap();
    until(cluster, "get pvc late", "Bound");
    cluster.ok("delete pod early");
    assert_eq!(output(cluster, &pod_in_volume("early", "cat file")), "kept");
}

fn quotas(cluster: &Cluster) {
    let fill = pod_in_volume("limited", "dd if=/dev/zero of=big bs=1M count=6 conv=fsync 2>&1");
    apply(cluster, claim("limited", "local", "4Mi"));
    assert!(!output(cluster, &fill).contains("6+0 records out"));
    expand(cluster, "limited", "local", "8Mi");
    assert!(output(cluster, &fill).contains("6+0 records out"));
}
