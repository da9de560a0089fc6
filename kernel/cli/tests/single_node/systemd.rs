//! Test of `sampan up` as a service. The test plays systemd: it has a cgroup for the unit, a socket and a `systemctl`.
use harness::{
    cluster::{Cluster, is_root},
    leftovers,
    test_server::TIMEOUT,
    tools::have,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::{
    fs,
    os::unix::net::{UnixDatagram, UnixStream},
    path::{Path, PathBuf},
    process::Command,
};

/// The cgroups of a unit, in each hierarchy in which systemd tracks processes.
pub struct Unit(Vec<PathBuf>);

impl Unit {
    pub fn create(test: &str) -> Unit {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let tracks = |line: &&str| line.contains(" - cgroup2 ") || line.contains("name=systemd");
        let mounts = mounts.lines().filter(tracks).filter_map(|line| line.split(' ').nth(4));
        let dirs = mounts.map(|mount| Path::new(mount).join(format!("sampan-unit-{}-{test}", std::process::id())));
        Unit(dirs.filter(|dir| fs::create_dir(dir).is_ok()).collect())
    }

    pub fn add(&self, pid: &str) {
        for dir in &self.0 {
            fs::write(dir.join("cgroup.procs"), pid).unwrap();
        }
    }

    /// Returns whether systemd would kill a shim or one of its children with the unit.
    pub fn has_any(&self, (shim, children): &(i32, Vec<i32>)) -> bool {
        let lists = self.0.iter().map(|dir| fs::read_to_string(dir.join("cgroup.procs")));
        let members: String = lists.map(Result::unwrap).collect();
        let mut members = members.lines().map(|pid| pid.parse::<i32>().unwrap());
        members.any(|pid| pid == *shim || children.contains(&pid))
    }
}

impl Drop for Unit {
    fn drop(&mut self) {
        for dir in &self.0 {
            let _ = fs::remove_dir(dir);
        }
    }
}

/// Starts `up` again as a service of a system in this state.
fn start(cluster: &mut Cluster, unit: &Unit, state: &str) {
    let dir = cluster.dir.path().to_owned();
    // The first call dies of the SIGTERM that all processes of the unit get.
    let script = format!("#!/bin/sh\nmkdir \"$0.{state}\" 2>/dev/null && kill $$\necho {state}\n");
    fs::write(dir.join("script"), script).unwrap();
    let mut install = Command::new("install");
    let installed = install.args(["-D", "script", "path/systemctl"]).current_dir(&dir);
    assert!(installed.status().unwrap().success());
    let path = format!("{}/path:{}", dir.display(), std::env::var("PATH").unwrap());
    let socket = dir.join("notify").display().to_string();
    let variables = [("PATH", &*path), ("INVOCATION_ID", "1"), ("NOTIFY_SOCKET", &*socket)];
    cluster.env = variables.map(|(name, value)| (name, value.to_owned())).into();
    cluster.again();
    unit.add(&cluster.pid().to_string());
}

/// Makes an agent that is in the unit start a data plane, and returns that.
fn data_plane_leaves_the_unit(cluster: &Cluster, unit: &Unit) -> Vec<i32> {
    leftovers::kill_data_plane(&cluster.data());
    let processes = test_support::until!(let found = leftovers::data_plane(&cluster.data()); found.len() == 2,
        within TIMEOUT, every 20 ms, "the data plane has the processes {found:?}");
    assert!(!unit.has_any(&(processes[0], processes.clone())));
    // Before it listens, it would end with its agent.
    let socket = cluster.data().join("node/data-plane.sock");
    test_support::until!(UnixStream::connect(&socket).is_ok(), within TIMEOUT, every 20 ms, "the data plane does not listen");
    processes
}

#[test]
fn pods_outlive_a_restart_of_the_unit_and_are_stopped_at_a_shutdown() {
    if !have(&["busybox"]) || !is_root() {
        return;
    }
    let unit = Unit::create("restart");
    if unit.0.is_empty() {
        return test_support::skip!("needs a cgroup hierarchy of version 2, or the one named systemd");
    }
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    cluster.load_busybox("busybox:1");
    unit.add(&cluster.pid().to_string());
    let script = "trap 'echo TERM; sleep 0.2; echo clean; exit 0' TERM; echo start; sleep 600 & wait";
    let db = json!({"name": "db", "image": "busybox:1", "command": ["sh", "-c", script]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"},
        "spec": {"terminationGracePeriodSeconds": 600, "containers": [db]}});
    assert_eq!(cluster.feed("apply -f -", &pod.to_string()).code, 0);
    cluster.until("logs db", |log| log == "start\n");
    cluster.ok("wait pod/db --for=condition=Ready --timeout=60s");
    let running = cluster.processes(&cluster.list("pods"));
    let data_plane = data_plane_leaves_the_unit(&cluster, &unit);
    cluster.note();
    cluster.kill();
    assert!(!unit.has_any(&running[0]));

    let shim = running[0].0;
    let with_stop_pods = cluster.args.clone();
    let is_about_stopping = |arg: &String| arg == "--stop-pods" || arg.starts_with("--shutdown-grace-period");
    cluster.args.retain(|arg| !is_about_stopping(arg));
    cluster.args.push("--unset=shutdown-grace-period".to_owned());
    let systemd = UnixDatagram::bind(cluster.dir.path().join("notify")).unwrap();
    systemd.set_nonblocking(true).unwrap();
    let notifications = || {
        let mut buffer = [0; 1024];
        let next = || {
            let length = systemd.recv(&mut buffer).ok()?;
            Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
        };
        std::iter::from_fn(next).collect::<Vec<_>>().join("\n")
    };
    start(&mut cluster, &unit, "running");
    assert_eq!(cluster.stop(), 0);
    assert!(!unit.has_any(&running[0]));
    assert!(notifications().contains("STOPPING=1"));
    assert_eq!(leftovers::data_plane(&cluster.data()), data_plane);

    start(&mut cluster, &unit, "stopping");
    assert_eq!(cluster.processes(&cluster.list("pods")), running);
    assert_eq!(cluster.stop(), 0);
    assert_eq!(leftovers::data_plane(&cluster.data()), [0; 0]);
    let notified = notifications();
    assert!(notified.contains("EXTEND_TIMEOUT_USEC=690000000\n"), "{notified}");
    kill_process(Pid::from_raw(shim).unwrap(), Signal::TERM).unwrap();

    cluster.args = with_stop_pods;
    cluster.again();
    let last = "{.status.containerStatuses[0].lastState.terminated.exitCode}";
    cluster.until(&format!("get pod db -o jsonpath={last}"), |code| code == "0");
    cluster.until("logs db --previous", |log| log == "start\nTERM\nclean\n");
    cluster.until("logs db", |log| log == "start\n");
    cluster.finish();
}
