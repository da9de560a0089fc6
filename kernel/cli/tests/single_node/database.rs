//! Test of PostgreSQL as a StatefulSet on a claim: no committed row is lost, whatever is killed while it writes,
//! while its volume grows, and after a snapshot is restored.
use crate::single_node::volumes::{apply, claim, until};
use harness::{
    cluster::{Cluster, is_root},
    leftovers,
    registry::{Registry, TOOLS},
    tools::have,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::{collections::BTreeSet, fs, path::Path, process::Command};

pub const MANIFEST: &str = "
{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: xfs}, provisioner: image, parameters: {fsType: xfs},
  volumeBindingMode: WaitForFirstConsumer, allowVolumeExpansion: true}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - name: db
        image: REGISTRY/postgres:1
        env: [{name: POSTGRES_PASSWORD, value: example}]
        volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: xfs, accessModes: [ReadWriteOnce], resources: {requests: {storage: 300Mi}}}
";

pub fn psql(address: &str) -> Command {
    let mut psql = test_support::programs::command("psql");
    psql.args([
        "-XAtq",
        &format!("postgres://postgres:example@{address}?connect_timeout=2"),
    ]);
    psql
}

/// Waits until the database answers, and returns its address.
pub fn address(cluster: &Cluster) -> String {
    const CREATE: &str = "create table if not exists rows (id uuid default gen_random_uuid())";
    cluster.until("get pod db-0 -o jsonpath={.status.podIP}", |address| {
        !address.is_empty() && psql(address).args(["-c", CREATE]).output().unwrap().status.success()
    })
}

fn kill_shim(cluster: &mut Cluster) {
    let (shim, _) = cluster.processes(&cluster.list("pods"))[0];
    kill_process(Pid::from_raw(shim).unwrap(), Signal::KILL).unwrap();
}

fn kill_container(cluster: &mut Cluster) {
    let (_, children) = cluster.processes(&cluster.list("pods")).remove(0);
    kill_process(Pid::from_raw(children[0]).unwrap(), Signal::KILL).unwrap();
    cluster.until(
        "get pod db-0 -o jsonpath={.status.containerStatuses[0].restartCount}",
        |count| count.trim() != "0",
    );
}

fn expand(cluster: &mut Cluster) {
    cluster.ok(r#"patch sts db --type=json -p [{"op":"replace","path":"/spec/volumeClaimTemplates/0/spec/resources/requests/storage","value":"400Mi"}]"#);
    until(cluster, "get pvc data-db-0", "400Mi");
}

fn snapshot(cluster: &mut Cluster) {
    let snapshot = json!({"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot", "metadata": {"name": "noon"},
        "spec": {"source": {"persistentVolumeClaimName": "data-db-0"}}});
    apply(cluster, snapshot);
    until(cluster, "get vs noon", "true");
}

fn ruin_and_restore(cluster: &Cluster) {
    assert!(
        psql(&address(cluster))
            .args(["-c", "drop table rows"])
            .status()
            .unwrap()
            .success()
    );
    cluster.ok("scale sts db --replicas 0");
    cluster.ok("delete pvc data-db-0");
    let mut restored = claim("data-db-0", "xfs", "400Mi");
    restored["spec"]["dataSource"] =
        json!({"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "noon"});
    apply(cluster, restored);
    cluster.ok("scale sts db --replicas 1");
}

pub fn stored_rows(cluster: &Cluster) -> BTreeSet<String> {
    let stored = psql(&address(cluster))
        .args(["-c", "select id from rows"])
        .output()
        .unwrap();
    String::from_utf8(stored.stdout)
        .unwrap()
        .lines()
        .map(str::to_owned)
        .collect()
}

fn delete_pod(cluster: &mut Cluster) {
    cluster.ok("delete pod db-0");
}

fn kill_agent_and_server(cluster: &mut Cluster) {
    cluster.kill();
    cluster.again();
}

/// Ends all processes and mounts, as a reboot does.
fn restart_node(cluster: &mut Cluster) {
    cluster.kill();
    leftovers::wipe(&cluster.data(), &BTreeSet::new());
    cluster.again();
}

#[test]
fn postgres_keeps_every_committed_row() {
    if !is_root() || !have(&TOOLS) || !have(&["pg_createcluster", "mkfs.xfs"]) {
        return;
    }
    if !Path::new("/dev/loop-control").exists() {
        return test_support::skip!("needs loop devices");
    }
    let registry = Registry::start();
    registry.push_postgres();
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &["--insecure-registry", &registry.host]);
    let applied = cluster.feed("apply -f -", &MANIFEST.replace("REGISTRY", &registry.host));
    assert_eq!(applied.code, 0, "{applied:?}");
    let inserts = cluster.file(
        "inserts.sql",
        &"insert into rows default values returning id;\n".repeat(100_000),
    );
    let (mut committed, mut before_snapshot) = (BTreeSet::new(), BTreeSet::new());
    for fault in [
        kill_container,
        delete_pod,
        kill_shim,
        // A new pod is started again without a delay after its first failure.
        delete_pod,
        kill_agent_and_server,
        expand,
        restart_node,
        snapshot,
    ] {
        before_snapshot.clone_from(&committed);
        let output = cluster.file("committed", "");
        let mut writer = psql(&address(&cluster))
            .args(["-f", &inserts, "-o", &output])
            .spawn()
            .unwrap();
        cluster.until("get pods", |_| {
            fs::read_to_string(&output).unwrap().lines().count() > 50
        });
        cluster.note();
        fault(&mut cluster);
        writer.kill().unwrap();
        writer.wait().unwrap();
        committed.extend(fs::read_to_string(&output).unwrap().lines().map(str::to_owned));
    }
    assert_eq!(
        committed.difference(&stored_rows(&cluster)).count(),
        0,
        "of {} rows",
        committed.len()
    );
    ruin_and_restore(&cluster);
    assert_eq!(before_snapshot.difference(&stored_rows(&cluster)).count(), 0);
    cluster.finish();
}
