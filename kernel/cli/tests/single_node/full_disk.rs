//! Tests of full disks under a cluster: the node's and the server's.
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    registry::{Registry, TOOLS, run},
    test_server::{TIMEOUT, TestServer},
    tools::have,
};
use sampan_api::rpc::MetricsRequest;
use sampan_session::{Session, contexts::Contexts};
use serde_json::{Value, json};
use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
};
use test_support::manifests::PodManifest;

/// A small tmpfs, which is unmounted when dropped.
pub struct Disk {
    path: PathBuf,
}

impl Disk {
    pub fn mount(path: PathBuf, size: &str) -> Self {
        fs::create_dir_all(&path).unwrap();
        let options = format!("size={size},mode=0700");
        run(
            "mount",
            &["-t", "tmpfs", "-o", &options, "tmpfs", &path.display().to_string()],
        );
        Disk { path }
    }

    /// Fills the disk.
    fn fill(&self) {
        let mut file = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.filler())
            .unwrap();
        for size in [1 << 16, 1 << 12, 1] {
            while file.write_all(&vec![1; size]).is_ok() {}
        }
    }

    fn free(&self) {
        fs::remove_file(self.filler()).unwrap();
    }

    fn filler(&self) -> PathBuf {
        self.path.join("filler")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(&self.path, rustix::mount::UnmountFlags::DETACH);
    }
}

fn count(dir: &Path) -> usize {
    fs::read_dir(dir).unwrap().count()
}

/// Applies a pod, which mounts the volume under its name.
fn apply_pod(cluster: &Cluster, name: &str, image: &str, script: &str, volume: Option<Value>) {
    let mut pod = PodManifest::named(name)
        .spec(json!({"terminationGracePeriodSeconds": 2}))
        .script(script)
        .container_field("image", image);
    if let Some(volume) = volume {
        let name = volume["name"].as_str().unwrap();
        pod = pod.mount(name, &format!("/{name}")).volume(volume);
    }
    cluster.feed("apply -f -", &pod.json().to_string());
}

#[test]
fn a_node_recovers_from_a_full_disk() {
    if !have(&TOOLS) || !is_root() {
        return;
    }
    let registry = Registry::start();
    registry.push_busybox("2");
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::mount(dir.path().join("data/node"), "24m");
    let mut cluster = Cluster::start(dir, &["--insecure-registry", &registry.host, "--eviction-hard="]);
    cluster.load_busybox("busybox:1");
    let speaks = "trap 'exit 0' TERM; i=0; while :; do i=$((i+1)); echo line $i; sleep 0.1 & wait; done";
    cluster.ok("create configmap settings --from-literal=a=1");
    let settings = json!({"name": "v", "configMap": {"name": "settings"}});
    apply_pod(&cluster, "speaks", "busybox:1", speaks, Some(settings.clone()));
    // A change of the ConfigMap makes the node write the token's file again.
    let sources = json!([{"serviceAccountToken": {"path": "token"}}, {"configMap": {"name": "settings"}}]);
    let volume = json!({"name": "v", "projected": {"sources": sources}});
    apply_pod(&cluster, "token", "busybox:1", SLEEP, Some(volume));
    cluster.ok("wait --for=condition=Ready pod/speaks pod/token --timeout=60s");
    let tmp = disk.path.join("images/tmp");
    let images = cluster.ok("image ls -q");
    let token = cluster.ok("exec token -- cat /v/token");
    disk.fill();
    // The value needs more than the few blocks that the agent frees by itself.
    let value = "2".repeat(100_000);
    let patch = json!({"data": {"a": value}});
    cluster.ok(&format!("patch configmap settings -p {patch}"));

    // Pulling and building images is refused, and no partial files remain.
    let image = format!("{}/busybox:2", registry.host);
    let refused = cluster.refused(&format!("image pull {image}"));
    assert!(refused.to_lowercase().contains("space"), "{refused}");
    let root = cluster.dir.path().join("busybox");
    fs::write(root.join("more"), vec![7; 3 << 20]).unwrap();
    let refused = cluster.refused(&format!("image build {} -t other:1 --cmd sh", root.display()));
    assert!(refused.to_lowercase().contains("space"), "{refused}");
    assert_eq!((cluster.ok("image ls -q"), count(&tmp)), (images, 0));

    // New pods that need the disk wait with an event, and the running pod continues.
    apply_pod(&cluster, "pulls", &image, SLEEP, None);
    apply_pod(&cluster, "mounts", "busybox:1", SLEEP, Some(settings));
    for name in ["pulls", "mounts"] {
        let wanted = format!("pod/{name}");
        cluster.until("events --types=Warning", |events| {
            events
                .lines()
                .any(|line| line.contains(&wanted) && line.to_lowercase().contains("space"))
        });
    }
    assert_eq!(count(&tmp), 0);
    let status = "get pod speaks -o jsonpath={.status.phase}{.status.containerStatuses[0].restartCount}";
    assert_eq!(cluster.ok(status), "Running0");

    // A volume with a token is in memory, and follows the change. One on the disk keeps its old content until there is room.
    cluster.until("exec token -- cat /v/token /v/a", |text| {
        text == format!("{token}{value}")
    });
    assert_eq!(cluster.ok("exec speaks -- cat /v/a"), "1");
    disk.free();
    cluster.until("exec speaks -- cat /v/a", |text| text == value);
    for name in ["pulls", "mounts"] {
        cluster.ok(&format!("wait --for=condition=Ready pod/{name} --timeout=60s"));
    }
    let last = |log: &str| {
        log.lines()
            .last()
            .and_then(|line| line.strip_prefix("line ")?.parse::<u32>().ok())
    };
    let before = last(&cluster.ok("logs speaks")).unwrap();
    cluster.until("logs speaks --tail=1", |log| {
        last(log).is_some_and(|line| line > before)
    });
    cluster.ok(&format!("image pull {image}"));
    cluster.note();
    cluster.ok("delete pods --all");
    cluster.until("get pods -o name", str::is_empty);
    assert_eq!(count(&tmp), 0);
    cluster.finish();
}

#[test]
fn disk_pressure_takes_pulled_images_first_and_then_the_pod_that_fills_the_disk() {
    if !have(&TOOLS) || !is_root() {
        return;
    }
    let registry = Registry::start();
    registry.push_busybox("2");
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::mount(dir.path().join("data/node"), "64m");
    let flags = [
        "--insecure-registry",
        &registry.host,
        "--eviction-hard=nodefs.available<50%",
        "--eviction-pressure-transition-period=1s",
    ];
    let cluster = Cluster::start(dir, &flags);
    cluster.load_busybox("busybox:1");
    fs::write(cluster.dir.path().join("busybox/more"), "differs").unwrap();
    cluster.load_busybox("unused:1");
    let built = cluster.ok("image ls -q");
    cluster.ok(&format!("image pull {}/busybox:2", registry.host));
    // The file of the large pod is deleted, and still open.
    let writes = format!("exec 3>/large; busybox rm /large; dd if=/dev/zero bs=1M count=14 >&3; echo written; {SLEEP}");
    let bystander = format!("dd if=/dev/zero of=/small bs=1M count=2; {SLEEP}");
    apply_pod(&cluster, "small", "busybox:1", &bystander, None);
    apply_pod(&cluster, "large", "busybox:1", &writes, None);
    cluster.ok("wait --for=condition=Ready pod/small --timeout=60s");
    cluster.until("logs large", |log| log.contains("written"));

    fs::write(disk.filler(), vec![1; 16 << 20]).unwrap();
    let evicted = cluster.until("get pod large -o yaml", |pod| pod.contains("reason: Evicted"));
    assert!(evicted.contains("low on resource: ephemeral-storage"), "{evicted}");
    assert!(evicted.contains("TerminationByKubelet"), "{evicted}");
    assert_eq!(cluster.ok("image ls -q"), built);
    // No eviction could end this shortage.
    fs::write(disk.filler(), vec![1; 34 << 20]).unwrap();
    cluster.until("status", |found| {
        found.contains("the largest user of the disk is the pod default/small")
    });
    cluster.until("get node n1 -o jsonpath={.spec.taints}", |taints| {
        taints.contains("disk-pressure")
    });
    apply_pod(&cluster, "later", "busybox:1", SLEEP, None);
    cluster.until("get pod later -o yaml", |pod| pod.contains("Unschedulable"));
    disk.free();
    cluster.ok("wait --for=condition=Ready pod/later pod/small --timeout=60s");
    cluster.finish();
}

fn has_lost_audit_events(cluster: &Cluster) -> bool {
    let contexts = Contexts::load(&cluster.dir.path().join("config")).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let session = Session::open(&contexts.access(None).unwrap(), TIMEOUT).unwrap();
        let metrics = session.cluster().metrics(MetricsRequest::default()).await.unwrap();
        metrics.get_ref().text.contains("sampan_audit_events_lost_total")
    })
}

#[test]
fn a_server_recovers_from_a_full_disk() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::mount(dir.path().join("data/server"), "32m");
    let audit_log = disk.path.join("audit.log");
    let mut cluster = Cluster::start(dir, &["--audit-log", &audit_log.display().to_string()]);
    cluster.load_busybox("busybox:1");
    apply_pod(&cluster, "stays", "busybox:1", SLEEP, None);
    cluster.ok("wait --for=condition=Ready pod/stays --timeout=60s");
    let stays = cluster.list("pods");
    let processes = cluster.processes(&stays);
    disk.fill();
    let large = cluster.file("large", &"x".repeat(300_000));
    let create = |cluster: &Cluster, name: &str| cluster.run(&format!("create configmap {name} --from-file={large}"));
    let mut made = Vec::new();
    let refused = loop {
        let name = format!("m{}", made.len());
        let done = create(&cluster, &name);
        if done.code != 0 {
            break done.err;
        }
        made.push(format!("configmap/{name}\n"));
        assert!(made.len() < 200, "the disk does not become full");
    };
    assert!(refused.contains("space"), "{refused}");
    made.sort();
    assert_eq!(
        cluster.ok("get configmaps --field-selector metadata.name!=kube-root-ca.crt -o name"),
        made.concat(),
        "reads still succeed"
    );
    assert_eq!(cluster.ok("get pod stays -o jsonpath={.status.phase}"), "Running");
    // Each call adds a line to the audit log, until its last block is full.
    cluster.until("get pods", |_| has_lost_audit_events(&cluster));

    disk.free();
    cluster.until("create configmap after --from-literal=a=1", |out| {
        out.contains("created")
    });
    let read = || fs::read_to_string(&audit_log).unwrap();
    cluster.until("get configmap after", |_| read().contains("\"after\""));
    for line in read().split_inclusive('\n').filter(|line| line.ends_with('\n')) {
        serde_json::from_str::<serde_json::Value>(line).expect(line);
    }
    made.insert(0, "configmap/after\n".to_owned());
    cluster.kill();
    cluster.again();
    assert_eq!(
        cluster.ok("get configmaps --field-selector metadata.name!=kube-root-ca.crt -o name"),
        made.concat()
    );
    assert_eq!(cluster.processes(&stays), processes);
    cluster.note();
    cluster.ok("delete pods --all");
    cluster.finish();
}

#[test]
fn a_servers_disk_is_a_problem_before_a_write_fails() {
    if !have(&["mount"]) || !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::mount(dir.path().join("data"), "1g");
    let server = TestServer::with(dir, &["--no-agent"]);
    let resize = |size: &str| {
        run(
            "mount",
            &["-o", &format!("remount,size={size}"), &disk.path.display().to_string()],
        )
    };
    let is_healthy = |text: &str| text.contains("Problems:  none");
    server.until("status", is_healthy);

    resize("240m");
    let status = server.ok("status");
    assert!(
        status.contains("DiskNearlyFull") && !status.contains("no history"),
        "{status}"
    );
    resize("100m");
    server.ok("create configmap unrecorded");
    server.until("status", |text| text.contains("it records no history"));

    resize("1g");
    server.ok("create configmap recorded");
    server.until("status", is_healthy);
    // The server's directory cannot be removed with a mount in it.
    drop(disk);
}

#[test]
fn deleting_a_pod_and_its_claim_frees_the_disk_that_they_filled() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::mount(dir.path().join("data"), "96m");
    let mut cluster = Cluster::start(dir, &["--eviction-hard="]);
    cluster.load_busybox("busybox:1");
    let claim = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: hog}\n\
        spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}\n";
    let writes = "trap 'exit 0' TERM; while :; do cat /dev/zero >> /d/x; sleep 0.1; done";
    let volume = json!({"name": "d", "persistentVolumeClaim": {"claimName": "hog"}});
    cluster.feed("apply -f -", claim);
    apply_pod(&cluster, "hog", "busybox:1", writes, Some(volume));
    cluster.ok("wait --for=condition=Ready pod/hog --timeout=60s");
    cluster.note();
    let free_blocks = || rustix::fs::statvfs(&disk.path).unwrap().f_bfree;
    cluster.until("get pod hog", |_| free_blocks() == 0);
    let mut names = 0..200;
    let mut first_refusal = |cluster: &Cluster, bytes: usize| {
        let file = cluster.file("value", &"x".repeat(bytes));
        let create = |name| cluster.run(&format!("create configmap m{name} --from-file={file}"));
        let refused = names.by_ref().map(create).find(|done| done.code != 0);
        refused.expect("the disk does not become full").err
    };
    for bytes in [200_000, 30_000, 4_000, 1] {
        first_refusal(&cluster, bytes);
    }
    cluster.kill();
    cluster.again();
    // The start may free a block, which the log can get before the pod does.
    let refused = first_refusal(&cluster, 1);
    assert!(refused.contains("Deletions are still accepted"), "{refused}");

    cluster.ok("delete pod hog");
    cluster.ok("delete pvc hog");
    cluster.until("get pods,pvc,pv -o name", str::is_empty);
    cluster.until("create configmap after --from-literal=a=1", |out| {
        out.contains("created")
    });
    cluster.finish();
}

#[test]
fn a_rotation_of_the_key_reports_a_full_disk_and_goes_on_later() {
    if !have(&["mount"]) || !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::mount(dir.path().join("data/server/snap"), "128m");
    let mut server = TestServer::with(dir, &["--no-agent"]);
    server.ok("create secret generic kept");
    disk.fill();
    let done = server.run("secrets-encrypt rotate-keys --timeout 1m");
    assert!(
        done.code == 1 && done.out.contains("cannot write a checkpoint"),
        "{done:?}"
    );
    server.kill();
    disk.free();
    server.again();
    server.until("secrets-encrypt status", |table| table.contains("Encrypted"));
    server.ok("get secret kept");
    // The server's directory cannot be removed with a mount in it.
    drop(disk);
}
