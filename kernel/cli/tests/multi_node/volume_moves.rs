//! Test of `sampan volume move` between two real nodes, while the source, the target and the leader are killed.
use crate::multi_node::{
    group::{Group, NODES, SERVERS, with_group},
    nodes::{join_nodes, until},
};
use harness::tools::have;
use serde_json::{Value, json};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// A pod that appends a line to a file in its volume when it starts.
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
        command: [sh, -c, "echo start >> /data/log; trap 'exit 0' TERM; sleep 600 & wait"]
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: image, accessModes: [ReadWriteOnce], resources: {requests: {storage: 256Mi}}}
"#;

pub fn apply(group: &Group, manifest: &str) {
    let file = group.dir.path().join("manifest.yaml");
    fs::write(&file, manifest).unwrap();
    group.ok(0, &format!("apply -f {}", file.display()));
}

pub fn claim(name: &str, class: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
        "spec": {"storageClassName": class, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}})
}

pub fn have_images() -> bool {
    let has_devices = Path::new("/dev/loop-control").exists();
    if !has_devices {
        test_support::skip!("needs loop devices");
    }
    has_devices && have(&["busybox", "mkfs.ext4"])
}

/// Returns the names in a node's directory of volumes, and in that of its deleted volumes.
pub fn stored(group: &Group, host: usize) -> Vec<String> {
    let dirs = ["node/volumes", "node/volumes/_deleted"].map(|dir| fs::read_dir(group.data(host).join(dir)));
    let entries = dirs.into_iter().flatten().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().into_string().unwrap());
    names.filter(|name| name != "_deleted").collect()
}

/// A claim's volume.
struct Volume(String);

impl Volume {
    fn of(group: &Group, claim: &str) -> Self {
        Volume(group.ok(0, &format!("get pvc {claim} -o jsonpath={{.spec.volumeName}}")))
    }

    fn get(&self, group: &Group) -> Value {
        serde_json::from_str(&group.run(0, &format!("get pv {} -o json", self.0)).out).unwrap_or_default()
    }

    /// Returns the host that has it, and the other one.
    fn hosts(&self, group: &Group) -> (usize, usize) {
        let [one, other] = NODES;
        let node = &self.get(group)["metadata"]["labels"]["storage.sampan.dev/node"];
        if *node == format!("n{one}") {
            (one, other)
        } else {
            (other, one)
        }
    }

    fn dir(&self, group: &Group, host: usize) -> PathBuf {
        group.data(host).join("node/volumes").join(&self.0)
    }

    /// Waits until the move has ended, and checks that only this host has a copy.
    async fn until_only_on(&self, group: &Group, host: usize) {
        until(group, "the move ends", || {
            let meta = &self.get(group)["metadata"];
            meta["finalizers"] == json!(["kubernetes.io/pv-protection"])
                && meta["annotations"]["storage.sampan.dev/move-to"].is_null()
        })
        .await;
        assert_eq!(self.hosts(group).0, host, "{}", self.get(group));
        for node in NODES {
            let copies = stored(group, node).iter().filter(|name| name.contains(&self.0)).count();
            assert_eq!(copies, usize::from(node == host), "on n{node}");
        }
    }
}

#[test]
fn a_volume_moves_whatever_is_killed() {
    if !have_images() {
        return;
    }
    with_group(None, async |group| {
        let _wipe = join_nodes(group).await;
        pod_follows(group).await;
        refusals(group).await;
        the_only_copy_stays(group).await;
        kills(group).await;
        group.ok(0, "delete sts,pvc --all");
        until(group, "the volumes are gone", || {
            group.ok(0, "get pv -o name").is_empty()
        })
        .await;
        group.ok(0, "volume erase --all");
        assert_eq!(NODES.map(|node| stored(group, node).len()), [0, 0]);
    });
}

async fn pod_follows(group: &Group) {
    apply(group, SET);
    let log = |server: usize| {
        group
            .run(
                0,
                &format!("volume browse -s {} data-db-0 log", group.addresses[server]),
            )
            .out
    };
    until(group, "the pod has written", || log(0) == "start\n").await;
    let volume = Volume::of(group, "data-db-0");
    let (source, target) = volume.hosts(group);
    group.ok(0, &format!("volume move data-db-0 --to n{target} --no-wait"));
    until(group, "the move waits for the pod", || {
        volume.get(group)["status"]["message"].to_string().contains("db-0")
    })
    .await;
    assert!(group.run(0, "volume browse data-db-0").err.contains("is moving"));
    group.ok(0, "volume move data-db-0 --cancel");
    volume.until_only_on(group, source).await;

    assert!(
        group
            .ok(0, &format!("volume move data-db-0 --to n{target} --evict"))
            .contains("pod/db-0 evicted")
    );
    for server in 0..SERVERS {
        until(group, "the next pod has written", || log(server) == "start\nstart\n").await;
    }
    assert_eq!(
        group.ok(0, "get pod db-0 -o jsonpath={.spec.nodeName}"),
        format!("n{target}")
    );
    volume.until_only_on(group, target).await;
    let image = volume.dir(group, target).join("disk.img").metadata().unwrap();
    assert!(image.len() == 256 << 20 && image.blocks() * 512 < 64 << 20, "{image:?}");
}

/// Creates a claim with a volume on a host, without a pod.
async fn create(group: &Group, name: &str, class: &str, host: usize) -> Volume {
    let mut claim = claim(name, class);
    claim["metadata"]["annotations"] = json!({"volume.kubernetes.io/selected-node": format!("n{host}")});
    apply(group, &claim.to_string());
    until(group, "the claim is bound", || {
        group.ok(0, &format!("get pvc {name}")).contains("Bound")
    })
    .await;
    Volume::of(group, name)
}

async fn refusals(group: &Group) {
    let volume = create(group, "memory", "memory", NODES[0]).await;
    for (node, words) in [
        ("n9".to_owned(), "there is no node"),
        (format!("n{}", NODES[1]), "not on the node's disk"),
    ] {
        let done = group.run(0, &format!("volume move memory --to {node}"));
        assert!(done.code == Some(1) && done.err.contains(words), "{done:?}");
    }
    volume.until_only_on(group, NODES[0]).await;
}

/// After a restore of a snapshot from before a move, the volume names one node, and another has the data.
async fn the_only_copy_stays(group: &mut Group) {
    let [named, other] = NODES;
    let volume = create(group, "restored", "local", named).await;
    let [lost, only] = [named, other].map(|host| volume.dir(group, host));
    fs::write(lost.join("files/rows"), "kept").unwrap();
    fs::rename(&lost, &only).unwrap();
    // As a restore does, a restart makes the node list its volumes.
    group.kill(other);
    group.start_node(other).await;

    let done = group.run(0, &format!("volume move restored --to n{other}"));
    assert!(done.code == Some(1) && done.err.contains("has no data"), "{done:?}");
    until(group, "the node reports its data", || {
        group.run(0, "status").out.contains("OrphanedVolume")
    })
    .await;
    assert_eq!(fs::read_to_string(only.join("files/rows")).unwrap(), "kept");

    fs::rename(&only, &lost).unwrap();
    volume.until_only_on(group, named).await;
}

#[derive(Clone, Copy, Debug)]
enum Victim {
    Source,
    Target,
    Leader,
}

/// Kills each party while the data arrives, and the source once it has arrived.
async fn kills(group: &mut Group) {
    let volume = create(group, "files", "local", NODES[0]).await;
    let content: Vec<u8> = (0..24_u32 << 20).map(|at| (at % 251) as u8).collect();
    fs::write(volume.dir(group, NODES[0]).join("files/big"), &content).unwrap();
    for (victim, prefix) in [
        (Victim::Source, "incoming_"),
        (Victim::Target, "incoming_"),
        (Victim::Leader, "incoming_"),
        (Victim::Source, ""),
    ] {
        let (source, target) = volume.hosts(group);
        let host = match victim {
            Victim::Source => source,
            Victim::Target => target,
            Victim::Leader => group.leader().await,
        };
        let dirs = [prefix, ""].map(|prefix| group.data(target).join(format!("node/volumes/{prefix}{}", volume.0)));
        let mut command = group
            .command(0, &format!("volume move files --to n{target} --no-wait"))
            .spawn()
            .unwrap();
        test_support::until!(dirs.iter().any(|dir| dir.join("files/big").exists()),
            within crate::multi_node::group::TIMEOUT, every 1 ms, "no data arrives: {}", volume.get(group));
        command.wait().unwrap();
        group.kill(host);
        println!("killed the {victim:?}; the target has {:?}", stored(group, target));
        if host < SERVERS {
            group.start(host).await;
        } else {
            group.start_node(host).await;
        }
        volume.until_only_on(group, target).await;
        assert!(
            fs::read(volume.dir(group, target).join("files/big")).unwrap() == content,
            "{victim:?}"
        );
    }
}
