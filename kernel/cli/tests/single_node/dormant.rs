//! Test of the life of dormant pods: they sleep and wake without the cluster, and are pods like others while they are awake.
use crate::single_node::{
    http_applications::{ready, request},
    volumes::{apply, until},
};
use harness::{
    cluster::Cluster,
    guests::workload,
    leftovers,
    network::{Network, possible},
    test_server::{TIMEOUT, sampan},
    tools::have,
};
use rustix::{
    process::{Pid, Signal, kill_process},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use serde_json::{Value, json};
use std::{fs, io::Write, net::TcpStream, os::fd::AsFd, path::PathBuf, process::Child};

const RESTARTS_AND_READY: &str = "get pod one -o jsonpath={..restartCount},{..ready}";

fn template(name: &str, user: u32) -> Value {
    let probe = json!({"httpGet": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 30});
    let container = json!({"name": "app", "image": "service:1", "readinessProbe": probe, "livenessProbe": probe,
        "resources": {"limits": {"memory": "64Mi"}}, "volumeMounts": [{"name": "secret", "mountPath": "/secret"}]});
    let annotations = json!({"wasm.sampan.dev/idle-seconds": "1", "wasm.sampan.dev/key-value-volume": "store"});
    let volumes = json!([{"name": "secret", "secret": {"secretName": "word"}}, {"name": "store", "emptyDir": {}}]);
    json!({"metadata": {"name": name, "labels": {"app": name}, "annotations": annotations},
        "spec": {"runtimeClassName": "wasm-dormant", "securityContext": {"runAsUser": user}, "containers": [container],
            "terminationGracePeriodSeconds": 4, "volumes": volumes}})
}

fn pod(name: &str, user: u32) -> Value {
    let mut pod = template(name, user);
    (pod["apiVersion"], pod["kind"]) = ("v1".into(), "Pod".into());
    pod
}

fn ask(address: &str, path: &str) -> String {
    request(&format!("http://{address}:8080/{path}"), &[])
}

/// The command line of a runner names a file of its pod.
fn runners(cluster: &Cluster) -> Vec<i32> {
    leftovers::processes(&cluster.data().join("node/pods"))
}

fn until_all_sleep(cluster: &Cluster) {
    test_support::until!(runners(cluster).is_empty(),
        within TIMEOUT, every 50 ms, "a runner stays");
}

/// A command that runs until it is dropped, and the file of its output.
struct Background(Child, PathBuf);

impl Background {
    fn start(cluster: &Cluster, args: &[&str]) -> Self {
        let path = cluster.dir.path().join(args[0]);
        let output = fs::File::create(&path).unwrap();
        Background(
            sampan(cluster.dir.path()).args(args).stdout(output).spawn().unwrap(),
            path,
        )
    }

    fn output(&self) -> String {
        fs::read_to_string(&self.1).unwrap()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn a_wake_commits_nothing(cluster: &Cluster, address: &str) {
    until_all_sleep(cluster);
    for table in ["get pod one -o wide", "top pod one"] {
        cluster.until(table, |text| text.contains("ASLEEP\n") && text.ends_with(" true\n"));
    }
    let (before, logs) = (
        cluster.list("pod one"),
        Background::start(cluster, &["logs", "-f", "one"]),
    );
    let revision = || {
        serde_json::from_str::<Value>(&cluster.ok("status -o json")).unwrap()["revision"]
            .as_u64()
            .unwrap()
    };
    let commits_of_a_wake = || {
        let (first, logged) = (revision(), logs.output().len());
        assert!(ask(address, "trap").contains("trapped"));
        until_all_sleep(cluster);
        test_support::until!(logs.output().len() > logged,
        within TIMEOUT, every 50 ms, "{}", logs.output());
        revision() - first
    };
    commits_of_a_wake();
    // The node's heartbeats are commits, too.
    test_support::until!(commits_of_a_wake() == 0,
        within TIMEOUT, every 50 ms, "each wake commits");
    assert_eq!(cluster.list("pod one"), before);
}

/// The pods stay awake afterwards.
fn awake_pods_are_apart(cluster: &Cluster, addresses: [&str; 2]) {
    let _responses_without_end = addresses.map(|address| {
        let mut stream = TcpStream::connect((address, 8080)).unwrap();
        stream.write_all(b"GET /stall HTTP/1.1\r\nhost: pod\r\n\r\n").unwrap();
        stream.peek(&mut [0]).unwrap();
        stream
    });
    cluster.until("get pod one -o wide", |text| text.ends_with(" false\n"));
    let read = |pid: &i32, file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap();
    let [one, other] = ["Uid:\t1001", "Uid:\t1002"].map(|user| {
        let pid = runners(cluster)
            .into_iter()
            .find(|pid| read(pid, "status").contains(user));
        read(&pid.expect(user), "cgroup")
    });
    assert_ne!(one, other);
    let of_version_1 = one.lines().find_map(|line| line.split_once(":memory:"));
    let limit = match of_version_1 {
        Some((_, path)) => format!("/sys/fs/cgroup/memory{path}/memory.limit_in_bytes"),
        None => format!("/sys/fs/cgroup{}/memory.max", one.trim().rsplit(':').next().unwrap()),
    };
    // The runner itself may use 64 MiB, too.
    assert_eq!(fs::read_to_string(limit).unwrap().trim(), (128 << 20).to_string());
}

fn commands_reach_a_sleeper(cluster: &Cluster, address: &str) {
    let forward = Background::start(cluster, &["port-forward", "one", ":8080", "--address", "127.0.0.1"]);
    test_support::until!(forward.output().contains("->"),
        within TIMEOUT, every 50 ms, "no port is forwarded");
    assert_eq!(request(forward.output().split(' ').nth(2).unwrap(), &[]), "hello");
    assert!(cluster.refused("exec one -- true").contains("is dormant"));
    cluster.ok(r#"patch secret word -p {"stringData":{"word":"new"}}"#);
    test_support::until!(ask(address, "read?/secret/word") == "new",
        within TIMEOUT, every 50 ms, "the volume is old");
    assert_eq!(ask(address, "fetch?web:8080/"), "hello");
}

fn sleepers_outlive_server_and_agent(cluster: &mut Cluster, address: &str) {
    assert_eq!(ask(address, "increment"), "1");
    cluster.kill();
    until_all_sleep(cluster);
    assert_eq!(ask(address, "increment"), "2");
    cluster.again();
    cluster.until("get pod one -o wide", |text| text.ends_with(" true\n"));
    until(cluster, RESTARTS_AND_READY, "0,true");
}

fn the_pods_of_a_killed_keeper_are_restarted(cluster: &mut Cluster, address: &str) {
    cluster.note();
    let keepers = leftovers::processes(&cluster.data().join("node/keepers"));
    assert_eq!(keepers.len(), 1);
    kill_process(Pid::from_raw(keepers[0]).unwrap(), Signal::KILL).unwrap();
    until(cluster, RESTARTS_AND_READY, "1,true");
    assert_eq!(ask(address, "increment"), "3");
}

fn a_new_image_restarts_a_sleeper(cluster: &Cluster, address: &str) {
    cluster.ok(&format!("image build {} -t service:2", workload("service").display()));
    until_all_sleep(cluster);
    cluster.ok("set image pod/one app=service:2");
    let query = format!("{RESTARTS_AND_READY},{{.status..image}}");
    until(cluster, &query, "2,true,service:2");
    assert_eq!(ask(address, "increment"), "4");
}

fn a_mistyped_class_is_reported(cluster: &Cluster) {
    let patched = cluster.feed(
        r#"patch deploy web -p {"spec":{"template":{"spec":{"runtimeClassName":"typo"}}}}"#,
        "",
    );
    assert!(
        patched.err.contains(r#"RuntimeClass "typo" does not exist"#),
        "{patched:?}"
    );
    cluster.until("get events", |text| {
        text.contains(r#""typo" not found"#) && !text.contains(r#"pods "":"#)
    });
}

fn play() {
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.ok(&format!("image build {} -t service:1", workload("service").display()));
    cluster.ok("create secret generic word --from-literal=word=old");
    apply(&cluster, pod("one", 1001));
    let web = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template("web", 1002)}});
    apply(&cluster, web);
    cluster.ok("expose deploy web --port 8080");
    let (one, service) = (
        ready(&cluster, "one"),
        cluster.ok("get service web -o jsonpath={.spec.clusterIP}"),
    );
    cluster.ok("rollout status deploy/web");

    a_wake_commits_nothing(&cluster, &one);
    commands_reach_a_sleeper(&cluster, &one);
    cluster.ok("set env deploy/web ROUND=2");
    // Each of these requests must be answered.
    test_support::until!(ask(service.trim(), "env?ROUND") == "2",
        within TIMEOUT, every 50 ms, "the old pod answers");
    cluster.until("get pods -l app=web -o name", |names| names.lines().count() == 1);
    sleepers_outlive_server_and_agent(&mut cluster, &one);
    awake_pods_are_apart(&cluster, [&one, service.trim()]);
    the_pods_of_a_killed_keeper_are_restarted(&mut cluster, &one);
    a_new_image_restarts_a_sleeper(&cluster, &one);
    a_mistyped_class_is_reported(&cluster);

    cluster.load_busybox("busybox:1");
    let mut container = pod("container", 0);
    container["spec"]["containers"][0]["image"] = "busybox:1".into();
    apply(&cluster, container);
    until(&cluster, "describe pod container", "a dormant pod runs nothing else");

    cluster.note();
    cluster.ok("delete deploy/web pod/one pod/container");
    test_support::until!(leftovers::pods(&cluster.data()).is_empty(),
        within TIMEOUT, every 50 ms, "a pod or a keeper stays");
    cluster.finish();
}

#[test]
fn dormant_pods_sleep_and_wake_without_the_cluster() {
    if !have(&["curl", "busybox"]) || !possible() {
        return;
    }
    // Starting the network moves a thread to another namespace for good, so this uses a new one.
    let played = std::thread::spawn(|| {
        let network = Network::new(1);
        move_into_link_name_space(network.of(0).as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        play();
    });
    played.join().unwrap_or_else(|cause| std::panic::resume_unwind(cause));
}
