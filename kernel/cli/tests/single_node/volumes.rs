//! Test of claims on a real node: each driver, expansion, snapshots, reclaiming, a failing driver, and kills.
use crate::single_node::deleted_volumes::erase_all;
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    registry::run,
    tools::have,
};
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
};
use test_support::manifests::PodManifest;

const CLASSES: &str = "
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: xfs}, provisioner: image,
  parameters: {fsType: xfs}, mountOptions: [noatime, noexec], allowVolumeExpansion: true}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: kept}, provisioner: local, reclaimPolicy: Retain}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: foreign}, provisioner: disks.example}
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: odd}, provisioner: image, parameters: {iops: '9'}}
";

/// Prints the size of the volume in MiB.
pub const SIZE: &str = "echo $(($(busybox stat -f -c '%b*%S' .) >> 20))";

/// Appends numbers to a file, and prints each after it is on disk.
const COUNT: &str =
    "trap 'exit 0' TERM; for n in $(seq 6000); do echo $n >> rows; busybox sync rows; echo $n; sleep 0.1; done";

pub fn apply(cluster: &Cluster, manifest: impl ToString) {
    let done = cluster.feed("apply -f -", &manifest.to_string());
    assert_eq!(done.code, 0, "{done:?}");
}

pub fn claim(name: &str, class: impl Into<Value>, size: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
        "spec": {"storageClassName": class.into(), "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": size}}}})
}

/// Returns a pod with the name of its claim, which runs a script in the volume.
pub fn pod_in_volume(name: &str, script: &str) -> Value {
    PodManifest::named(name)
        .spec(json!({"restartPolicy": "Never"}))
        .script(script)
        .container_field("workingDir", "/data")
        .claim("v", name)
        .mount("v", "/data")
        .json()
}

/// Runs a pod to its end, deletes it, and returns its output.
#[track_caller]
pub fn output(cluster: &Cluster, pod: &Value) -> String {
    let name = pod["metadata"]["name"].as_str().unwrap();
    apply(cluster, pod);
    cluster.until(&format!("get pod {name} -o jsonpath={{.status.phase}}"), |phase| {
        ["Succeeded", "Failed"].contains(&phase.trim())
    });
    let output = cluster.ok(&format!("logs {name}"));
    cluster.ok(&format!("delete pod {name}"));
    output.trim().to_owned()
}

#[track_caller]
pub fn until(cluster: &Cluster, command: &str, words: &str) {
    cluster.until(command, |output| output.contains(words));
}

/// Returns the name of a claim's volume, and its directory on the node.
pub fn volume_of(cluster: &Cluster, claim: &str) -> (String, PathBuf) {
    let name = cluster.ok(&format!("get pvc {claim} -o jsonpath={{.spec.volumeName}}"));
    (
        name.trim().to_owned(),
        cluster.data().join("node/volumes").join(name.trim()),
    )
}

pub fn expand(cluster: &Cluster, name: &str, class: &str, size: &str) {
    apply(cluster, claim(name, class, size));
    until(cluster, &format!("get pvc {name}"), size);
}

/// Returns the number of loop devices with a file in this directory.
pub fn loop_devices(dir: &Path) -> usize {
    let devices = fs::read_dir("/sys/block").unwrap().flatten();
    let files = devices.filter_map(|device| fs::read_to_string(device.path().join("loop/backing_file")).ok());
    files.filter(|file| Path::new(file).starts_with(dir)).count()
}

#[test]
fn claims_keep_their_data_and_leave_nothing_behind() {
    if !is_root() || !have(&["busybox", "mkfs.ext4", "mkfs.xfs", "fsfreeze", "clang", "wasm-ld"]) {
        return;
    }
    if !Path::new("/dev/loop-control").exists() {
        return test_support::skip!("needs loop devices");
    }
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    apply(&cluster, CLASSES);
    std::thread::scope(|scope| {
        for case in [
            directories,
            retained,
            host_path_for_wasm,
            sizes,
            snapshots,
            bad_requests,
        ] {
            let cluster = &cluster;
            scope.spawn(move || case(cluster));
        }
    });
    failing_driver(&cluster);
    kills(&mut cluster);
    cluster.until("get pv,pvc,vs -o name", str::is_empty);
    erase_all(&cluster);
    cluster.until("get pods", |_| loop_devices(&cluster.data()) == 0);
    cluster.finish();
}

fn directories(cluster: &Cluster) {
    apply(cluster, claim("plain", Value::Null, "1Gi"));
    until(cluster, "describe pvc plain", "waiting for first consumer");
    assert_eq!(
        output(cluster, &pod_in_volume("plain", "umask 077; echo one > file")),
        ""
    );
    let mut member = pod_in_volume("plain", "echo two >> file; cat file; echo > /part/new");
    member["spec"]["securityContext"] = json!({"runAsUser": 1000, "fsGroup": 2000});
    let mounts = member["spec"]["containers"][0]["volumeMounts"].as_array_mut().unwrap();
    mounts.push(json!({"name": "v", "mountPath": "/part", "subPath": "a/b"}));
    assert_eq!(output(cluster, &member), "one\ntwo");
    let mut reader = pod_in_volume("plain", "rm -f file");
    reader["spec"]["volumes"][0]["persistentVolumeClaim"]["readOnly"] = true.into();
    assert!(output(cluster, &reader).contains("Read-only file system"));

    let (volume, dir) = volume_of(cluster, "plain");
    apply(cluster, pod_in_volume("plain", SLEEP));
    until(cluster, "get pod plain", "Running");
    cluster.ok("delete pvc plain --wait=false");
    until(cluster, "describe pvc plain", "stays until the pod plain is deleted");
    assert!(dir.join("files/a/b/new").exists());
    cluster.ok("delete pod plain");
    cluster.until("get pv", |all| !all.contains(&volume));
    assert!(!dir.exists());
}

/// The data outlives its claim and its PersistentVolume, and a new one finds it.
fn retained(cluster: &Cluster) {
    apply(cluster, claim("kept", "kept", "1Gi"));
    output(cluster, &pod_in_volume("kept", "echo still here > file"));
    let (volume, _) = volume_of(cluster, "kept");
    cluster.ok("delete pvc kept");
    until(cluster, &format!("get pv {volume}"), "Released");
    cluster.ok(&format!("delete pv {volume}"));
    let again = json!({"apiVersion": "v1", "kind": "PersistentVolume",
        "metadata": {"name": volume, "labels": {"storage.sampan.dev/node": "n1"}},
        "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
            "persistentVolumeReclaimPolicy": "Delete", "csi": {"driver": "local", "volumeHandle": volume}}});
    apply(cluster, again);
    apply(cluster, claim("kept", "", "1Gi"));
    assert_eq!(output(cluster, &pod_in_volume("kept", "cat file")), "still here");
}

fn host_path_for_wasm(cluster: &Cluster) {
    let program = r#"#include <stdio.h>
        int main() { FILE *file = fopen("/data/file", "w"); puts(file && !fclose(file) ? "written" : "refused"); }"#;
    let (source, module) = (cluster.file("write.c", program), cluster.file("write.wasm", ""));
    run("clang", &["--target=wasm32-wasi", "-o", &module, &source]);
    cluster.ok(&format!("image build {module} -t write:1"));
    let path = cluster.dir.path().join("host");
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "host"},
        "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "manual",
            "hostPath": {"path": path}}});
    apply(cluster, volume);
    for class in ["manual", "image"] {
        apply(cluster, claim(class, class, "16Mi"));
        let mut wasm = pod_in_volume(class, "");
        wasm["spec"]["containers"][0]["image"] = "write:1".into();
        wasm["spec"]["containers"][0]["workingDir"].take();
        assert_eq!(output(cluster, &wasm), "written");
    }
    cluster.ok("delete pvc/manual pv/host");
    assert!(path.join("file").exists());
}

fn sizes(cluster: &Cluster) {
    const FILL: &str = "dd if=/dev/zero of=big bs=1M count=20 2>&1";
    for class in ["memory", "image"] {
        let name = format!("full-{class}");
        apply(cluster, claim(&name, class, "16Mi"));
        assert!(output(cluster, &pod_in_volume(&name, &format!("echo kept > file; {FILL}"))).contains("No space left"));
        expand(cluster, &name, class, "48Mi");
        let printed = output(cluster, &pod_in_volume(&name, &format!("cat file; {FILL}")));
        assert!(
            printed.contains("kept") && printed.contains("20+0 records out"),
            "{printed}"
        );
        let shrunk = cluster.feed("apply -f -", &claim(&name, class, "20Mi").to_string());
        assert!(shrunk.err.contains("volumes cannot shrink"), "{shrunk:?}");
    }
    apply(cluster, claim("full-memory", "memory", "1Pi"));
    until(cluster, "describe pvc full-memory", "NodeResizeError");
    expand(cluster, "full-memory", "memory", "64Mi");
    let allocated = "get pvc full-memory -o jsonpath={.status.allocatedResources.storage}";
    until(cluster, allocated, "64Mi");
}

/// Expands and copies a volume while a pod writes to it.
fn snapshots(cluster: &Cluster) {
    apply(cluster, claim("live", "xfs", "300Mi"));
    apply(
        cluster,
        pod_in_volume("live", &format!("busybox grep /data /proc/mounts > options; {COUNT}")),
    );
    until(cluster, "logs live", "2");
    expand(cluster, "live", "xfs", "500Mi");
    let acknowledged = cluster.ok("logs live");
    let snapshot = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot",
        "metadata": {"name": "noon"}, "spec": {"source": {"persistentVolumeClaimName": "live"}}});
    apply(cluster, snapshot);
    until(cluster, "get vs noon", "true");
    let mut neighbour = pod_in_volume("live", &format!("echo ruined > options; {SIZE}"));
    neighbour["metadata"]["name"] = "neighbour".into();
    assert!(output(cluster, &neighbour).parse::<u32>().unwrap() > 400);
    let noon = json!({"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "noon"});
    let live = json!({"kind": "PersistentVolumeClaim", "name": "live"});
    for (name, source, options) in [
        ("restored", noon, "nosuid,nodev,noexec,noatime"),
        ("clone", live, "ruined"),
    ] {
        let mut copy = claim(name, "xfs", "700Mi");
        copy["spec"]["dataSource"] = source;
        apply(cluster, copy);
        let printed = output(cluster, &pod_in_volume(name, &format!("cat rows options; {SIZE}")));
        assert!(
            printed.starts_with(&acknowledged) && printed.contains(options),
            "{printed}"
        );
        assert!(
            printed.lines().last().unwrap().parse::<u32>().unwrap() > 600,
            "{printed}"
        );
    }
}

fn bad_requests(cluster: &Cluster) {
    for (class, size, mode, words) in [
        ("missing", "1Gi", "ReadWriteOnce", "there is no StorageClass"),
        ("foreign", "1Gi", "ReadWriteOnce", "there is no storage driver"),
        ("odd", "1Gi", "ReadWriteOnce", "unknown parameter \"iops\""),
        ("xfs", "1Ei", "ReadWriteOnce", "of free storage"),
        ("kept", "1Gi", "ReadWriteMany", "use ReadWriteOnce"),
    ] {
        let mut bad = claim(&format!("bad-{class}"), class, size);
        bad["spec"]["accessModes"][0] = mode.into();
        apply(cluster, bad);
        until(cluster, &format!("describe pvc bad-{class}"), words);
    }
}

/// The last good plugin answers in place of one that lies, traps and hangs.
fn failing_driver(cluster: &Cluster) {
    let file = cluster.file("hostile.wasm", "");
    fs::write(
        &file,
        sampan_builtin::component(test_plugins::HOSTILE, "hostile-storage").unwrap(),
    )
    .unwrap();
    cluster.ok(&format!("plugin load {file} --name hostile --slot image --activate"));
    // The node gives a driver up at its third failure, and tries it again after another activation.
    let activate_again = || {
        cluster.ok("plugin rollback hostile");
        cluster.ok("plugin activate hostile");
    };
    let pod = pod_in_volume("despite", "ls -A; echo empty");
    apply(cluster, claim("despite", "image", "16Mi"));
    assert_eq!(output(cluster, &pod), "empty");
    until(cluster, "events", "given up on this node");
    activate_again();
    assert_eq!(output(cluster, &pod), "empty");
    activate_again();
    expand(cluster, "despite", "image", "32Mi");
    for words in ["lacks that file system", "as intended", "did not end within"] {
        until(cluster, "events", words);
    }
    cluster.ok("plugin rollback hostile");
}

/// Kills the node during a snapshot, and while volumes are created and deleted.
fn kills(cluster: &mut Cluster) {
    let mount = volume_of(cluster, "live").1.join("mount");
    let ephemeral = |(number, class): (usize, &str)| {
        let mut pod = pod_in_volume(&format!("brief-{number}"), &format!("echo > file || exit; {SLEEP}"));
        let template = json!({"spec": claim("", class, "16Mi")["spec"]});
        pod["spec"]["volumes"] = json!([{"name": "v", "ephemeral": {"volumeClaimTemplate": template}}]);
        pod["spec"]["restartPolicy"] = "Always".into();
        pod["spec"]["terminationGracePeriodSeconds"] = 1.into();
        pod
    };
    let pods: Vec<Value> = ["image", "local", "memory"]
        .repeat(4)
        .into_iter()
        .enumerate()
        .map(ephemeral)
        .collect();
    apply(cluster, json!({"apiVersion": "v1", "kind": "List", "items": pods}));
    until(cluster, "get pv", "brief");
    cluster.kill();
    run("fsfreeze", &["--freeze", mount.to_str().unwrap()]);
    cluster.again();
    cluster.until("get pods", |all| all.matches("Running").count() == pods.len() + 1);
    let before = cluster.until("logs live", |_| true);
    let acknowledged = cluster.until("logs live", |rows| rows.len() > before.len());
    // The shims of the later pods have copies of its mount.
    cluster.ok("delete pod live");
    cluster.until("get pods", |_| loop_devices(mount.parent().unwrap()) == 0);
    assert!(output(cluster, &pod_in_volume("live", "cat rows")).starts_with(acknowledged.trim()));
    cluster.note();
    cluster.ok("delete pvc,vs,pods --all --wait=false");
    cluster.kill();
    cluster.again();
}
