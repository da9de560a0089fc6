//! Test of volumes on a file server, with sshfs and an sshd on a host of the test, and of claims that leave a full node.
use crate::{
    multi_node::{
        group::{Group, HUB, NODES, with_group},
        nodes::{join_nodes, until},
        volume_moves::stored,
    },
    single_node::deleted_volumes::restoring,
};
use harness::{
    cluster::SLEEP,
    leftovers,
    network::ip,
    tools::{find, have},
};
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Stdio},
};
use test_support::manifests::PodManifest;

/// An sshd that serves only SFTP, and ends with the test.
struct FileServer {
    process: Child,
    share: PathBuf,
}

impl Drop for FileServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Starts the server, and grants sshfs to the driver `shared`.
async fn file_server(group: &Group) -> FileServer {
    let home = group.dir.path().join("sshd");
    let (share, key) = (home.join("share"), home.join("key").display().to_string());
    fs::create_dir_all(&share).unwrap();
    // sshd does not start without it.
    fs::create_dir_all("/run/sshd").unwrap();
    let keygen = test_support::programs::command("ssh-keygen")
        .args(["-q", "-t", "ed25519", "-N", "", "-f", &key])
        .status();
    assert!(keygen.unwrap().success());
    let config = format!(
        "ListenAddress {}\nHostKey {key}\nAuthorizedKeysFile {key}.pub\nStrictModes no\nPasswordAuthentication no\n\
         PidFile none\nSubsystem sftp internal-sftp\nForceCommand internal-sftp\n",
        ip(HUB)
    );
    let [config_file, log, known] = ["config", "log", "known_hosts"].map(|name| home.join(name));
    fs::write(&config_file, config).unwrap();
    let public = fs::read_to_string(format!("{key}.pub")).unwrap();
    fs::write(&known, format!("{} {public}", ip(HUB))).unwrap();
    let mut sshd = group.network.command(HUB, &find("sshd").unwrap());
    sshd.arg("-Df").arg(config_file).arg("-E").arg(&log);
    let process = sshd.stdin(Stdio::null()).spawn().unwrap();
    let server = FileServer { process, share };
    until(group, "sshd listens", || {
        fs::read_to_string(&log).is_ok_and(|log| log.contains("Server listening"))
    })
    .await;
    let grant = format!(
        "fuse:{} -o allow_other,dir_cache=no,BatchMode=yes,IdentityFile={key},UserKnownHostsFile={}",
        find("sshfs").unwrap().display(),
        known.display()
    );
    let mut patch = group.command(0, "patch plugin volume-shared --type merge -p");
    let patched = patch.arg(json!({"spec": {"grants": [grant]}}).to_string()).output();
    assert!(patched.as_ref().unwrap().status.success(), "{patched:?}");
    server
}

pub fn apply(group: &Group, objects: &[Value]) {
    let file = group.dir.path().join("objects.json");
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    fs::write(&file, list.to_string()).unwrap();
    group.ok(0, &format!("apply -f {}", file.display()));
}

pub fn claim(name: &str, class: &str, mode: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
        "spec": {"storageClassName": class, "accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}}})
}

/// Returns the pod `CLAIM-HOST`, which the scheduler must place on that host.
fn pod_on_host(claim: &str, host: usize) -> Value {
    PodManifest::named(&format!("{claim}-{host}"))
        .spec(json!({"nodeSelector": {"kubernetes.io/hostname": format!("n{host}")}}))
        .script(SLEEP)
        .claim("v", claim)
        .mount("v", "/data")
        .json()
}

pub async fn until_prints(group: &Group, command: &str, words: &str) {
    let what = format!("`{command}` says {words}");
    until(group, &what, || group.run(0, command).out.contains(words)).await;
}

fn volume(group: &Group, claim: &str) -> Value {
    let name = group.ok(0, &format!("get pvc {claim} -o jsonpath={{.spec.volumeName}}"));
    serde_json::from_str(&group.ok(0, &format!("get pv {name} -o json"))).unwrap()
}

#[test]
fn a_shared_volume_serves_two_nodes_and_outlives_their_agents() {
    if !have(&["busybox", "sshd", "sshfs", "ssh-keygen"]) {
        return;
    }
    if !Path::new("/dev/fuse").exists() {
        return test_support::skip!("needs FUSE");
    }
    with_group(None, async |group| {
        let server = file_server(group).await;
        let _wipe = join_nodes(group).await;
        let class = |name: &str, more: &str, value: &str| {
            json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": name},
                "provisioner": "shared", "mountOptions": ["noexec"],
                "parameters": {"server": ip(HUB), "share": server.share, "program": "sshfs", more: value}})
        };
        let near = class("near", "topologyKey", "kubernetes.io/hostname");
        let claims = [
            claim("many", "files", "ReadWriteMany"),
            claim("once", "files", "ReadWriteOnce"),
            claim("near", "near", "ReadWriteMany"),
        ];
        apply(group, &[class("files", "onDelete", "delete"), near]);
        apply(group, &claims);
        one_writer(group).await;
        many_writers(group, &server).await;
        let near = volume(group, "near");
        let rule = &near["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"][0]["matchExpressions"][0];
        assert_eq!(rule["values"][0], near["metadata"]["labels"]["storage.sampan.dev/node"]);
        handed_over(group).await;
        one_writer_and_a_reader(group).await;
        full_node(group).await;
        dead_daemon(group).await;
        fenced_writer(group).await;
        retained(group, &server).await;

        let [one, other] = NODES;
        let many = volume(group, "many");
        group.ok(0, "delete pods --all");
        delete_all_but_found(group, "many once mixed near first second").await;
        apply(group, &[restoring(&many), claim("many", "files", "ReadWriteMany")]);
        until_prints(group, "volume browse many /second", "root").await;
        delete_all_but_found(group, "many").await;
        group.ok(0, "volume erase --all");
        // Another node deletes the data of a node that has left.
        group.stop(other).await;
        group.ok(0, &format!("delete node/n{other} pvc/found"));
        until(group, "the volumes and the daemons of sshfs are gone", || {
            let dirs = NODES.map(|host| group.data(host).join("node/volumes"));
            group.run(0, "volume erase found");
            let left = [fs::read_dir(&server.share).unwrap().count(), stored(group, one).len()];
            left == [0; 2] && dirs.iter().all(|dir| leftovers::processes(dir).is_empty())
        })
        .await;
    });
}

async fn delete_all_but_found(group: &Group, claims: &str) {
    group.ok(0, &format!("delete pvc {claims} --wait=false"));
    until(group, "one volume is left", || {
        group.ok(0, "get pv -o name") == "persistentvolume/found"
    })
    .await;
}

async fn many_writers(group: &mut Group, server: &FileServer) {
    let [one, other] = NODES;
    apply(group, &NODES.map(|host| pod_on_host("many", host)));
    group.ok(
        0,
        &format!("wait pod/many-{one} pod/many-{other} --for=condition=Ready --timeout=60s"),
    );
    let exec = |group: &Group, host, command: &str| group.run(0, &format!("exec many-{host} -- busybox {command}"));
    exec(group, one, "cp /etc/passwd /data/first");
    assert!(exec(group, other, "cat /data/first").out.contains("root"));
    let mounts = exec(group, one, "grep /data /proc/mounts").out;
    assert!(mounts.contains("fuse.sshfs rw,nosuid,nodev,noexec"), "{mounts}");
    assert_eq!(exec(group, one, "ls /data").out, "first\n");

    let volume = volume(group, "many");
    let name = volume["metadata"]["name"].as_str().unwrap();
    let daemons = leftovers::processes(&group.data(one).join("node/volumes").join(name));
    assert_eq!(daemons.len(), 1);
    group.kill(one);
    group.start_node(one).await;
    until(group, "the pod writes under the next agent", || {
        exec(group, one, "mv /data/first /data/second").code == Some(0)
    })
    .await;
    assert!(server.share.join(name).join("second").exists());
    assert_eq!(volume["status"]["attachments"]["epoch"], 2);
    let daemon = rustix::process::Pid::from_raw(daemons[0]).unwrap();
    rustix::process::kill_process(daemon, rustix::process::Signal::KILL).unwrap();
}

/// After the death of its daemon, a volume is reported, and the next pod gets a new mount.
async fn dead_daemon(group: &Group) {
    until_prints(group, "describe pvc many", "not connected").await;
    let mut next = pod_on_host("many", NODES[0]);
    next["metadata"]["name"] = "next".into();
    apply(group, &[next]);
    until_prints(group, "exec next -- ls /data", "second").await;
}

/// A second node gets a ReadWriteOnce volume only after the first.
async fn one_writer(group: &Group) {
    let [one, other] = NODES;
    apply(group, &[pod_on_host("once", one)]);
    until_prints(group, &format!("get pod once-{one}"), "Running").await;
    group.ok(0, "volume browse once /");
    apply(group, &[pod_on_host("once", other)]);
    until_prints(group, &format!("describe pod once-{other}"), "Multi-Attach error").await;
    group.ok(0, &format!("delete pod once-{one}"));
}

/// With ReadWriteOnce and ReadOnlyMany, a second node gets the volume only for reading.
async fn one_writer_and_a_reader(group: &Group) {
    let [one, other] = NODES;
    let mut mixed = claim("mixed", "files", "ReadWriteOnce");
    mixed["spec"]["accessModes"] = json!(["ReadWriteOnce", "ReadOnlyMany"]);
    apply(group, &[mixed, pod_on_host("mixed", one)]);
    until_prints(group, &format!("get pod mixed-{one}"), "Running").await;
    let mut reader = pod_on_host("mixed", other);
    reader["metadata"]["name"] = "reader".into();
    reader["spec"]["volumes"][0]["persistentVolumeClaim"]["readOnly"] = true.into();
    apply(group, &[reader]);
    until_prints(group, "get pod reader", "Running").await;
    apply(group, &[pod_on_host("mixed", other)]);
    until_prints(group, &format!("describe pod mixed-{other}"), "Multi-Attach error").await;
    group.ok(0, &format!("delete pod mixed-{other} reader mixed-{one}"));
}

/// A node keeps no record of a volume that another node has taken over.
async fn handed_over(group: &Group) {
    const LABEL: &str = "storage.sampan.dev/node";
    let metadata = volume(group, "near")["metadata"].take();
    let name = metadata["name"].as_str().unwrap();
    let mut hosts = NODES;
    hosts.sort_by_key(|host| metadata["labels"][LABEL] != format!("n{host}"));
    let has_record = || hosts.map(|host| group.data(host).join("node/volumes").join(name).exists());
    assert_eq!(has_record(), [true, false]);
    group.ok(0, &format!("label pv {name} {LABEL}=n{} --overwrite", hosts[1]));
    until(group, "only the new node has a record", || {
        has_record() == [false, true]
    })
    .await;
}

/// Each writer has a higher epoch, and the taint takes a volume from its node.
async fn fenced_writer(group: &Group) {
    let [one, other] = NODES;
    until_prints(group, &format!("get pod once-{other}"), "Running").await;
    // Here or in `one_writer`, the pod is not on the node in the volume's label.
    group.ok(0, "volume browse once /");
    let expected = json!({"epoch": 2, "nodes": {format!("n{other}"): 2}});
    assert_eq!(volume(group, "once")["status"]["attachments"], expected);

    group.ok(
        0,
        &format!("taint node n{other} node.kubernetes.io/out-of-service:NoSchedule"),
    );
    apply(group, &[pod_on_host("once", one)]);
    until_prints(group, &format!("get pod once-{one}"), "Running").await;
    let expected = json!({"epoch": 3, "nodes": {format!("n{one}"): 3}});
    assert_eq!(volume(group, "once")["status"]["attachments"], expected);
}

/// A PersistentVolume finds its directory in the share, and no link in its place.
async fn retained(group: &Group, server: &FileServer) {
    fs::create_dir(server.share.join("found")).unwrap();
    fs::write(server.share.join("found/file"), "still here").unwrap();
    std::os::unix::fs::symlink("found", server.share.join("link")).unwrap();
    let written = |name: &str| {
        let attributes = json!({"server": ip(HUB), "share": server.share, "program": "sshfs"});
        json!({"apiVersion": "v1", "kind": "PersistentVolume",
            "metadata": {"name": name, "labels": {"storage.sampan.dev/node": format!("n{}", NODES[1])}},
            "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteMany"], "storageClassName": name,
                "persistentVolumeReclaimPolicy": "Delete",
                "csi": {"driver": "shared", "volumeHandle": name, "volumeAttributes": attributes}}})
    };
    apply(
        group,
        &[
            written("found"),
            written("link"),
            claim("found", "found", "ReadWriteMany"),
        ],
    );
    until_prints(group, "volume browse found /file", "still here").await;
    until_prints(group, "get pv link -o json", "no directory link").await;
    fs::remove_file(server.share.join("link")).unwrap();
    group.ok(0, "delete pv link");
}

/// The pod of a Deployment is sent to a node that has not reported its lack of room yet, and is replaced on the other.
async fn full_node(group: &Group) {
    let [full, other] = NODES;
    let local = |name| claim(name, "local", "ReadWriteOnce");
    group.ok(
        0,
        r#"patch plugin volume-local --type merge -p {"spec":{"config":{"maxVolumes":1}}}"#,
    );
    apply(group, &[local("first"), pod_on_host("first", full)]);
    until_prints(group, "get pvc first", "Bound").await;
    let mut second = local("second");
    second["metadata"]["annotations"] = json!({"volume.kubernetes.io/selected-node": format!("n{full}")});
    let mut spec = pod_on_host("second", full)["spec"].take();
    spec["nodeSelector"].take();
    let labels = json!({"app": "second"});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "second"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}}});
    apply(group, &[deployment]);
    until_prints(group, "get pods -l app=second", "Pending").await;
    apply(group, &[second]);
    group.ok(0, "rollout status deployment/second --timeout=60s");
    let labels = &volume(group, "second")["metadata"]["labels"];
    assert_eq!(labels["storage.sampan.dev/node"], format!("n{other}"));
    group.ok(0, "delete deployment second");
}
