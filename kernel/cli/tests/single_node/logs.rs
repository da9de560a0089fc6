//! Test of the logs on a node: their place and rotation, the search of `sampan logs`, and rsyslog as their shipper.
use harness::{
    cluster::{Cluster, SLEEP, is_root},
    test_server::{TIMEOUT, sampan},
    tools::{find, have},
};
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Child, Command},
};
use test_support::manifests::PodManifest;

/// A second namespace, and the rights of rsyslog's Kubernetes module.
const OBJECTS: &str = "\
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: rsyslog}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: rsyslog}
rules: [{apiGroups: [''], resources: [pods, namespaces], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: rsyslog}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: rsyslog}
subjects: [{kind: ServiceAccount, name: rsyslog, namespace: default}]
";

/// A process that ends with the test.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn logs_have_the_kubelets_names_and_are_searched_and_shipped() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let logs = dir.path().join("var-log");
    let foreign = logs.join("pods/default_web_of-another-node/c");
    fs::create_dir_all(&foreign).unwrap();
    harness::network::isolate();
    let api = test_support::ports::reserve().unwrap().to_string();
    let mut cluster = Cluster::start(dir, &["--log-dir", logs.to_str().unwrap(), "--kube-api", &api]);
    cluster.load_busybox("busybox:1");
    apply(&cluster, OBJECTS);
    let script = format!("echo an error; seq 20; {SLEEP}");
    for namespace in ["default", "shop"] {
        apply(&cluster, &logging_pod(namespace, "web", &script).to_string());
        cluster.until(&format!("logs web -n {namespace}"), |log| log.ends_with("20\n"));
    }
    cluster.ok("wait --for=condition=Ready pod/web");
    cluster.ok("wait --for=condition=Ready pod/web -n shop");
    assert_eq!(cluster.ok("logs web --tail=1 --all-contexts"), "[sampan] 20\n");
    a_pod_reads_its_own_log(&cluster, &logs);
    pods_are_searched(&cluster);
    if have(&["rsyslogd"]) {
        rsyslog_ships_lines_with_metadata(&cluster, &logs, &api);
    }
    a_large_log_is_rotated(&cluster, &logs);

    cluster.note();
    cluster.kill();
    cluster.again();
    cluster.until("logs web --grep error", |log| log == "an error\n");
    assert_eq!(cluster.run("delete pods --all --now").code, 0);
    assert_eq!(cluster.run("delete pods --all --now -n shop").code, 0);
    test_support::until!(let left = [names(&logs.join("pods")), names(&logs.join("containers"))].concat();
        left == ["default_web_of-another-node"], within TIMEOUT, every 50 ms, "in the log directory: {left:?}");
    cluster.finish();
}

#[test]
fn followed_logs_outlast_a_restart_and_a_rollout_and_end_with_their_pods() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    harness::network::isolate();
    let listen = test_support::ports::reserve().unwrap().to_string();
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &["--listen", &listen]);
    cluster.load_busybox("busybox:1");
    let follow = |cluster: &Cluster, name: &str, flags: &[&str]| {
        let (path, mut command) = (cluster.file(name, ""), sampan(cluster.dir.path()));
        command.args(["logs", "-f", "-l", "app=web"]).args(flags);
        (
            Running(command.stdout(File::create(&path).unwrap()).spawn().unwrap()),
            path,
        )
    };
    let prints = |path: &str, expected: &str| {
        test_support::until!(let text = fs::read_to_string(path).unwrap(); text == expected, within TIMEOUT, every 20 ms, "{text}");
    };
    let ends = |(mut running, path): (Running, String), expected: &str| {
        let end = test_support::until!(let end = running.0.try_wait().unwrap(); end.is_some(), within TIMEOUT, every 20 ms, "no end");
        assert!(end.unwrap().success());
        prints(&path, expected);
    };
    ends(follow(&cluster, "none", &[]), "");
    let waiting = follow(&cluster, "waiting", &["--wait"]);
    apply(&cluster, &logging_pod("default", "once", "echo once").to_string());
    ends(follow(&cluster, "once", &[]), "once\n");
    prints(&waiting.1, "once\n");
    cluster.ok("delete pod once");

    let mut spec = logging_pod("default", "", &format!("echo start; {SLEEP}"))["spec"].take();
    spec["restartPolicy"] = "Always".into();
    let labels = json!({"app": "web"});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"strategy": {"type": "Recreate"}, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": spec}}});
    apply(&cluster, &deployment.to_string());
    prints(&waiting.1, "once\nstart\n");
    let rollout = follow(&cluster, "rollout", &[]);
    prints(&rollout.1, "start\n");
    cluster.note();
    cluster.kill();
    cluster.again();
    let write = ["exec", "deploy/web", "--", "sh", "-c", "echo more >/proc/1/fd/1"];
    test_support::until!(let done = cluster.run_with(&write, "", &[]); done.code == 0, within TIMEOUT, every 100 ms, "{done:?}");
    prints(&rollout.1, "start\nmore\n");
    cluster.ok("rollout restart deploy/web");
    prints(&rollout.1, "start\nmore\nstart\n");
    cluster.ok("scale deploy/web --replicas=0");
    ends(rollout, "start\nmore\nstart\n");
    drop(waiting);
    cluster.finish();
}

#[test]
fn a_resumed_log_finishes_its_run_or_tells_that_it_is_gone() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    harness::network::isolate();
    let listen = test_support::ports::reserve().unwrap().to_string();
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &["--listen", &listen]);
    cluster.load_busybox("busybox:1");

    let flags = tempfile::tempdir().unwrap();
    let first = "echo first; until [ -e /flags/crash ]; do sleep 0.1; done; echo fatal; exit 1";
    let script = format!("if [ ! -e /flags/crash ]; then {first}; fi; echo second; {SLEEP}");
    let mut pod = logging_pod("default", "web", &script);
    pod["spec"]["volumes"] = json!([{"name": "flags", "hostPath": {"path": flags.path()}}]);
    pod["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "flags", "mountPath": "/flags"}]);
    apply(&cluster, &pod.to_string());
    cluster.ok("wait --for=condition=Ready pod/web");

    // A stopped follower resumes only when the test lets it.
    let signal = |follower: &Running, name: &str| {
        let mut kill = Command::new(find("busybox").unwrap());
        kill.args(["kill", name, &follower.0.id().to_string()]);
        assert!(kill.status().unwrap().success());
    };
    let [early, late] = ["early", "late"].map(|name| {
        let (path, mut command) = (cluster.file(name, ""), sampan(cluster.dir.path()));
        let file = File::create(&path).unwrap();
        command.args(["logs", "-f", "web"]).stderr(file.try_clone().unwrap());
        let follower = Running(command.stdout(file).spawn().unwrap());
        test_support::until!(let text = fs::read_to_string(&path).unwrap(); text == "first\n", within TIMEOUT, every 20 ms, "{text}");
        signal(&follower, "-STOP");
        (follower, path)
    });
    let resume = |(mut follower, path): (Running, String)| {
        signal(&follower, "-CONT");
        let end = test_support::until!(let end = follower.0.try_wait().unwrap(); end.is_some(), within TIMEOUT, every 20 ms, "no end");
        (end.unwrap().code(), fs::read_to_string(path).unwrap())
    };

    cluster.note();
    cluster.kill();
    cluster.again();
    fs::write(flags.path().join("crash"), "").unwrap();
    cluster.until("logs web", |log| log == "second\n");
    assert_eq!(resume(early), (Some(0), "first\nfatal\n".to_owned()));

    cluster.ok("delete pod web --now");
    apply(&cluster, &pod.to_string());
    cluster.until("logs web", |log| log == "second\n");
    let (code, text) = resume(late);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("the rest of the log is gone"), "{text}");
    cluster.finish();
}

fn logging_pod(namespace: &str, name: &str, script: &str) -> Value {
    PodManifest::named(name)
        .namespace(namespace)
        .labels(json!({"app": "web"}))
        .spec(json!({"restartPolicy": "OnFailure", "automountServiceAccountToken": false}))
        .script(script)
        .json()
}

#[track_caller]
fn apply(cluster: &Cluster, manifests: &str) {
    let applied = cluster.feed("apply -f -", manifests);
    assert_eq!(applied.code, 0, "{applied:?}");
}

/// Returns the sorted names in a directory.
fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap().flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Returns the directory of the logs of a pod in the namespace `default`.
fn dir_of(cluster: &Cluster, logs: &Path, pod: &str) -> PathBuf {
    let uid = cluster.ok(&format!("get pod {pod} -o jsonpath={{.metadata.uid}}"));
    logs.join(format!("pods/default_{pod}_{}", uid.trim()))
}

fn a_pod_reads_its_own_log(cluster: &Cluster, logs: &Path) {
    let files = "/host/pods/default_reader_*/c/0.log /host/containers/reader_default_c-*.log";
    let script = format!("for file in {files}; do cat $file >/dev/null && echo readable; done");
    let mut reader = logging_pod("default", "reader", &script);
    reader["spec"]["volumes"] = json!([{"name": "logs", "hostPath": {"path": logs}}]);
    reader["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "logs", "mountPath": "/host", "readOnly": true}]);
    apply(cluster, &reader.to_string());
    cluster.until("logs reader", |log| log == "readable\nreadable\n");
    let dir = dir_of(cluster, logs, "reader");
    assert_eq!([names(&dir), names(&dir.join("c"))], [["c"], ["0.log"]]);
    let mode = fs::metadata(dir.join("c/0.log")).unwrap().permissions().mode();
    assert_eq!(mode & 0o137, 0, "{mode:o}");
}

fn pods_are_searched(cluster: &Cluster) {
    let mut pending = logging_pod("default", "pending", "true");
    pending["spec"]["nodeSelector"] = json!({"no": "node"});
    apply(cluster, &pending.to_string());
    let search = "logs -l app=web -A --grep error --since 1h";
    let found = "[default/pod/web/c] an error\n[shop/pod/web/c] an error\n";
    assert_eq!(cluster.ok(search), found);
    assert_eq!(cluster.ok("logs web --grep 2 --tail 9"), "12\n20\n");
    assert!(cluster.refused("logs web -A").contains("--all-namespaces"));

    let path = cluster.file("followed", "");
    let mut follow = sampan(cluster.dir.path());
    follow.args(search.split(' ')).arg("-f");
    let _follow = Running(follow.stdout(File::create(&path).unwrap()).spawn().unwrap());
    let until_lines = |count: usize| {
        test_support::until!(let text = fs::read_to_string(&path).unwrap(); text.lines().count() >= count,
            within TIMEOUT, every 20 ms, "too few lines: {text}")
    };
    until_lines(2);
    let script = "echo fine; [ -e /runs/first ] && exec echo second error; echo first error; : >/runs/first; exit 1";
    let mut later = logging_pod("shop", "later", script);
    later["spec"]["volumes"] = json!([{"name": "runs", "emptyDir": {}}]);
    later["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "runs", "mountPath": "/runs"}]);
    apply(cluster, &later.to_string());
    let text = until_lines(4);
    let mut lines: Vec<_> = text.lines().skip(2).collect();
    lines.sort_unstable();
    assert_eq!(
        lines,
        ["[shop/pod/later/c] first error", "[shop/pod/later/c] second error"]
    );
}

fn rsyslog_ships_lines_with_metadata(cluster: &Cluster, logs: &Path, api: &str) {
    let work = tempfile::tempdir().unwrap();
    let token = cluster.file("token", cluster.ok("create token rsyslog").trim());
    let config = include_str!("../fixtures/rsyslog.conf")
        .replace("@WORK@", work.path().to_str().unwrap())
        .replace("@LOGS@", logs.to_str().unwrap())
        .replace("@CA@", cluster.data().join("server/ca.crt").to_str().unwrap())
        .replace("@TOKEN@", &token)
        .replace("@API@", api);
    let mut rsyslog = Command::new(find("rsyslogd").unwrap());
    rsyslog.args(["-n", "-iNONE", "-f", &cluster.file("rsyslog.conf", &config)]);
    let _rsyslog = Running(rsyslog.env("no_proxy", "*").spawn().unwrap());
    let shipped = || fs::read_to_string(work.path().join("shipped")).unwrap_or_default();
    let wanted = || {
        let text = shipped();
        let mut records = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        records.find(|record| {
            let line = record["line"].as_str().unwrap_or_default();
            line.ends_with("Z stdout F an error") && record["kubernetes"]["namespace_name"] == "shop"
        })
    };
    let record = test_support::until!(let record = wanted(); record.is_some(),
        within TIMEOUT, every 50 ms, "the line is not among {}", shipped());
    let (record, pod) = (record.unwrap(), cluster.list("pod web -n shop").remove(0));
    let metadata = &record["kubernetes"];
    assert_eq!(metadata["pod_name"], "web", "{record}");
    assert_eq!(metadata["container_name"], "c", "{record}");
    assert_eq!(metadata["labels"], json!({"app": "web"}), "{record}");
    assert_eq!(metadata["pod_id"], pod["metadata"]["uid"], "{record}");
    let id = record["docker"]["container_id"].as_str().unwrap();
    assert_eq!(id.len(), 64);
    assert_eq!(
        pod["status"]["containerStatuses"][0]["containerID"],
        format!("sampan://{id}")
    );
}

fn a_large_log_is_rotated(cluster: &Cluster, logs: &Path) {
    let script = "echo first mark; dd if=/dev/zero bs=1M count=11 2>/dev/null; echo; echo last mark";
    apply(cluster, &logging_pod("default", "large", script).to_string());
    cluster.until("get pod large -o jsonpath={.status.phase}", |phase| {
        phase.trim() == "Succeeded"
    });
    assert_eq!(cluster.ok("logs large --grep mark"), "first mark\nlast mark\n");
    let files = names(&dir_of(cluster, logs, "large").join("c"));
    let shapes = files.iter().map(|name| name.replace(|c: char| c.is_ascii_digit(), "0"));
    assert_eq!(Vec::from_iter(shapes), ["0.log", "0.log.00000000-000000"]);
}

#[test]
fn a_filter_selects_the_lines_of_server_and_agent_about_one_pod() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    assert_eq!(cluster.stop(), 0);
    let log = cluster.dir.path().join("log");
    cluster.again_with(|up| {
        up.env("RUST_LOG", "[{object=pods/default/web}]=debug")
            .stderr(File::create(&log).unwrap())
    });
    for name in ["web2", "web"] {
        cluster.ok(&format!("run {name} --image=busybox:1 --restart=Never -- sh -c true"));
        cluster.until(&format!("get pod {name}"), |out| out.contains("Completed"));
    }
    let text = || fs::read_to_string(&log).unwrap();
    for (span, words) in [
        (
            "reconcile{slot=\"default-scheduler\" object=pods/default/web}",
            "bound the pod",
        ),
        ("pod{object=pods/default/web}", "action=Start"),
        ("pod{object=pods/default/web}", "report=Exited"),
    ] {
        test_support::until!(text().lines().any(|line| line.contains(span) && line.contains(words)),
            within TIMEOUT, every 50 ms, "{span} lacks {words:?}: {}", text());
    }
    assert!(!text().contains("web2"), "another pod has lines: {}", text());
    cluster.finish();
}
