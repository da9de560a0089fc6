//! Namespaces that containers share with each other or with the node.
use crate::test_pod::{exit_of, is_running, pod_with, wait_for};
use sampan_shim::{ExecSync, Reply, Request};
use std::fs;

#[test]
fn containers_of_a_pod_can_see_and_signal_each_other() {
    let Some(mut pod) = pod_with(|spec| spec.share_processes = true) else {
        return;
    };
    let mut watcher = pod.watcher();
    let mut spec = pod.script("first", "");
    spec.args = vec!["sleep".to_owned(), "4321".to_owned()];
    pod.start(&spec).unwrap();
    let script = "ps -o args | grep '^sleep'; ls -A /proc/1/root | wc -l; kill $(pidof sleep); exec sleep 1000";
    let mut spec = pod.script("second", script);
    spec.capabilities.push("CAP_SYS_PTRACE".to_owned());
    pod.start(&spec).unwrap();
    assert_eq!(exit_of(&mut watcher, "first").signal, Some(15));
    // The first process of the namespace does not lead to the node's files.
    wait_for("output", || pod.printed("second") == "sleep 4321\n0\n");

    // All processes of a container end with it, and those of others stay.
    let spec = pod.script("third", "sleep 1234 & exec sleep 4321");
    pod.start(&spec).unwrap();
    pod.signal("third", 9);
    exit_of(&mut watcher, "third");
    let list = || ExecSync {
        container: "second".to_owned(),
        args: ["sh", "-c", "ps -o args | grep '^sleep'"].map(str::to_owned).to_vec(),
        timeout: 10_000,
    };
    wait_for("the end of its background process", || {
        let listed = pod.client.request(Request::ExecSync(list())).unwrap();
        matches!(listed, Reply::ExecSync(result) if result.output == "sleep 1000\n")
    });

    let shim = pod.launched.info.pid;
    let children = fs::read_to_string(format!("/proc/{shim}/task/{shim}/children")).unwrap();
    assert_eq!(children.split_whitespace().count(), 2, "{children}");
    pod.launched.child.kill().unwrap();
    pod.launched.child.wait().unwrap();
    wait_for("the end of all processes", || {
        children.split_whitespace().all(|pid| !is_running(pid.parse().unwrap()))
    });
}

#[test]
fn a_working_directory_is_in_the_container() {
    let Some(mut pod) = pod_with(|spec| spec.host_pid = true) else {
        return;
    };
    let mut spec = pod.script("web", "ls");
    // Without privileges a container cannot follow this link to the files of the node.
    let outside = format!("/proc/{}/root", pod.launched.info.pid);
    spec.cwd = Some(outside.clone());
    let error = pod.start(&spec).unwrap_err().to_string();
    let expected = format!("cannot change to the working directory {outside}: too many levels of symbolic links");
    assert!(error.ends_with(&expected), "{error}");
}

#[test]
fn a_pod_can_use_the_nodes_processes_and_ipc() {
    let Some(mut pod) = pod_with(|spec| (spec.host_pid, spec.host_ipc) = (true, true)) else {
        return;
    };
    let shim = pod.launched.info.pid;
    let script =
        format!("readlink /proc/self/ns/pid; readlink /proc/self/ns/ipc; ls -d /proc/{shim}; sleep 1234 & exit 3");
    let spec = pod.script("web", &script);
    let (state, printed) = pod.run(&spec);
    let own = |kind: &str| {
        fs::read_link(format!("/proc/self/ns/{kind}"))
            .unwrap()
            .display()
            .to_string()
    };
    assert_eq!(printed, format!("{}\n{}\n/proc/{shim}\n", own("pid"), own("ipc")));
    assert_eq!(state.exit_code, Some(3));
    let children = fs::read_to_string(format!("/proc/{shim}/task/{shim}/children")).unwrap();
    wait_for("the end of its background process", || {
        children.split_whitespace().all(|pid| !is_running(pid.parse().unwrap()))
    });
}
