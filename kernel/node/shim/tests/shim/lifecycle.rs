//! Containers outlive the agent, and end with the shim.
use crate::test_pod::{Pod, SHIM, exit_of, is_running, pod_with, start_pod, wait_for};
use sampan_shim::{
    Client, ClientError, ErrorKind, Mount, MountSource, Phase, PodSpec, Request, Rootfs, ShimInfo, client, launch,
    read_exit, sweep_cgroups,
};
use std::{
    fs,
    io::{Read, Write},
    path::{Path, PathBuf},
};

#[test]
fn the_agent_may_go_and_come_back() {
    let Some(mut pod) = start_pod() else { return };
    let spec = pod.script("web", "while :; do echo tick; sleep 0.02; done");
    let (state, _) = pod.start(&spec).unwrap();
    let info: ShimInfo = serde_json::from_str(&fs::read_to_string(pod.dir.join("shim.json")).unwrap()).unwrap();
    assert!(info == pod.launched.info && info.is_alive());
    let before_a_reboot = ShimInfo {
        boot: "another boot".into(),
        ..info.clone()
    };
    assert!(
        !before_a_reboot.is_alive(),
        "after a reboot the pid may belong to another process"
    );
    // A client that disconnects within a request.
    let mut rude = client::connect(&pod.dir).unwrap();
    rude.write_all(b"{\"id\": 1, \"requ").unwrap();
    drop(rude);
    pod.client = Client::connect(&pod.dir).unwrap();
    let before = pod.printed("web").len();
    wait_for("more output", || pod.printed("web").len() > before);
    let again = pod.state().remove(0);
    assert_eq!(
        (again.phase, again.pid, again.started_at),
        (Phase::Running, state.pid, state.started_at)
    );
}

#[test]
fn with_the_shim_goes_everything() {
    let Some(mut pod) = start_pod() else { return };
    let mut pids = Vec::new();
    for (name, uid) in [("root", 0), ("user", 1000)] {
        let mut spec = pod.script(name, "sleep 1000 & sleep 1001");
        spec.user.uid = uid;
        pids.push(pod.start(&spec).unwrap().0.pid);
    }
    let namespace = fs::read_link(format!("/proc/{}/ns/net", pod.launched.info.pid)).unwrap();
    let holders = || {
        let processes = fs::read_dir("/proc").unwrap().flatten();
        processes
            .filter(|p| fs::read_link(p.path().join("ns/net")).is_ok_and(|of| of == namespace))
            .count()
    };
    assert!(holders() >= 3);
    assert!(!pod.cgroups().is_empty());
    pod.launched.child.kill().unwrap();
    pod.launched.child.wait().unwrap();
    wait_for("the end of all processes", || {
        holders() == 0 && !pids.iter().any(|pid| is_running(*pid))
    });
    assert!(!pod.launched.info.is_alive());
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!mounts.contains(pod.home.path().to_str().unwrap()));
    sweep_cgroups(&pod.cgroup).unwrap();
    assert!(pod.cgroups().is_empty());
    // A new shim can be started for the pod.
    let spec = PodSpec {
        namespaces: true,
        cgroup: Some(pod.cgroup.clone()),
        ..PodSpec::default()
    };
    pod.launched = launch(Path::new(SHIM), &pod.dir, &spec).unwrap();
    pod.client = Client::connect(&pod.dir).unwrap();
    let spec = pod.script("root", "exit 4");
    assert_eq!(pod.run(&spec).0.exit_code, Some(4));
}

/// With one of them it could not notice the end of the shim, and others lead out of the container.
#[test]
fn a_container_is_set_up_without_the_shims_descriptors() {
    let Some(pod) = start_pod() else { return };
    let shim = pod.launched.info.pid;
    let program = |pid: &str| fs::read_link(format!("/proc/{pid}/exe")).ok();
    let own = program(&shim.to_string());
    let is_setup_without_queue = |pid: &str| {
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        let open: Vec<PathBuf> = descriptors
            .filter_map(|entry| fs::read_link(entry.path()).ok())
            .collect();
        let is_queue = |open: &PathBuf| open.to_string_lossy().contains("eventpoll");
        !open.is_empty() && !open.iter().any(is_queue) && program(pid) == own
    };
    let observe_setup = |attempt: u32| {
        let mut spec = pod.script(&format!("web{attempt}"), "sleep 1000");
        // They mostly take long enough to look at the process meanwhile.
        let mounts = (0..2000).map(|number| Mount {
            target: format!("/tmp/{number}"),
            source: MountSource::Tmpfs { size: 0 },
            readonly: false,
            writable_submounts: false,
            within: None,
            propagation: sampan_shim::Propagation::default(),
        });
        spec.mounts = mounts.collect();
        let mut other = Client::connect(&pod.dir).unwrap();
        let starting = std::thread::spawn(move || other.request(Request::Start(Box::new(spec))));
        let mut seen = false;
        while !seen && !starting.is_finished() {
            let children = fs::read_to_string(format!("/proc/{shim}/task/{shim}/children")).unwrap();
            seen = children.split_whitespace().any(is_setup_without_queue);
        }
        starting.join().unwrap().unwrap();
        seen
    };
    assert!((0..10).any(observe_setup), "no setup without the shim's event queue");
}

#[test]
fn a_pod_has_one_shim() {
    let Some(pod) = start_pod() else { return };
    let error = launch(Path::new(SHIM), &pod.dir, &PodSpec::default())
        .unwrap_err()
        .to_string();
    assert!(error.contains("already has a shim"), "{error}");
    let error = launch(Path::new(SHIM), &pod.home.path().join("nowhere"), &PodSpec::default()).unwrap_err();
    assert!(matches!(error, ClientError::Io(_)), "{error}");
}

#[test]
fn a_shim_is_shut_down_by_sigterm_too() {
    let Some(mut pod) = start_pod() else { return };
    let spec = pod.script("web", "sleep 1000");
    let pid = pod.start(&spec).unwrap().0.pid;
    let killed = test_support::programs::command("busybox")
        .arg("kill")
        .arg(pod.launched.info.pid.to_string())
        .status()
        .unwrap();
    assert!(killed.success() && pod.launched.child.wait().unwrap().success());
    assert!(!is_running(pid) && pod.cgroups().is_empty());
}

fn terminate(pod: &mut Pod) {
    let shim = rustix::process::Pid::from_child(&pod.launched.child);
    rustix::process::kill_process(shim, rustix::process::Signal::TERM).unwrap();
    assert!(pod.launched.child.wait().unwrap().success());
}

/// Starts a container that runs `on_signal` at a signal, and waits until it has set the handler.
fn start_handling(pod: &mut Pod, name: &str, (signal, order): (i32, u32), on_signal: &str) {
    let script = format!("trap '{on_signal}' {signal}; echo ready; while :; do sleep 1000 & wait; done");
    let mut spec = pod.script(name, &script);
    (spec.stop_signal, spec.stop_order) = (Some(signal), order);
    pod.start(&spec).unwrap();
    wait_for("the handler", || pod.printed(name) == "ready\n");
}

#[test]
fn at_sigterm_containers_get_their_signals_and_their_time_and_sidecars_go_last() {
    let Some(mut pod) = pod_with(|spec| spec.grace_period = u64::MAX) else {
        return;
    };
    start_handling(&mut pod, "proxy", (libc::SIGTERM, 1), "exit 4");
    start_handling(&mut pod, "db", (libc::SIGUSR1, 0), "sleep 0.3; exit 0");
    terminate(&mut pod);
    let [db, proxy] = ["db", "proxy"].map(|name| read_exit(&pod.dir, name).unwrap().unwrap());
    assert_eq!((db.exit_code, proxy.exit_code), (Some(0), Some(4)));
    assert!(db.interrupted && db.finished_at < proxy.finished_at, "{db:?} {proxy:?}");
    assert!(pod.cgroups().is_empty());
}

#[test]
fn after_the_grace_period_a_container_is_killed_and_a_sidecar_gets_its_signal() {
    let Some(mut pod) = pod_with(|spec| spec.grace_period = 200) else {
        return;
    };
    start_handling(&mut pod, "proxy", (libc::SIGTERM, 1), "exit 4");
    start_handling(&mut pod, "deaf", (libc::SIGTERM, 0), "true");
    terminate(&mut pod);
    let code = |name| read_exit(&pod.dir, name).unwrap().unwrap().exit_code;
    assert_eq!(["deaf", "proxy"].map(code), [Some(137), Some(4)]);
}

#[test]
fn a_container_does_not_run_without_its_apparmor_profile() {
    let Some(mut pod) = start_pod() else { return };
    let mut spec = pod.script("web", "true");
    spec.apparmor_profile = Some("sampan-test-missing".to_owned());
    let error = pod.start(&spec).unwrap_err().to_string();
    assert!(
        error.contains("cannot apply the AppArmor profile \"sampan-test-missing\""),
        "{error}"
    );
}

#[test]
fn nonsense_is_answered() {
    let Some(mut pod) = start_pod() else { return };
    let ask = |line: &str| {
        let mut stream = client::connect(&pod.dir).unwrap();
        stream.write_all(line.as_bytes()).unwrap();
        let mut answer = [0; 1000];
        let length = stream.read(&mut answer).unwrap();
        String::from_utf8_lossy(&answer[..length]).into_owned()
    };
    assert!(ask("what?\n").contains("\"kind\":\"invalid\""));
    let unknown = ask("{\"id\":7,\"request\":{\"dance\":{}}}\n");
    assert!(
        unknown.contains("\"id\":7") && unknown.contains("\"kind\":\"unsupported\""),
        "{unknown}"
    );
    assert!(
        ask("{\"id\":8,\"request\":\"state\"}\n")
            .contains("{\"reply\":{\"id\":8,\"result\":{\"ok\":{\"state\":{\"containers\":[]}}}}}")
    );
    let missing = pod.client.request(Request::Signal {
        container: "x".to_owned(),
        signal: 9,
    });
    assert!(matches!(missing, Err(ClientError::Refused(error)) if error.kind == ErrorKind::NotFound));
}

#[test]
fn a_program_of_the_node_runs_in_the_pods_network() {
    let Some(mut pod) = start_pod() else { return };
    let mut spec = pod.script("runner", "readlink /proc/self/ns/net; hostname; sleep 1000 & exit 5");
    spec.rootfs = Rootfs::Host;
    spec.args[0] = "/bin/sh".to_owned();
    let (state, printed) = pod.run(&spec);
    let of_pod = fs::read_link(format!("/proc/{}/ns/net", pod.launched.info.pid)).unwrap();
    assert_eq!(
        (state.exit_code, printed),
        (Some(5), format!("{}\nboat\n", of_pod.display()))
    );
    // Its background process ended with it.
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", pod.launched.info.pid)).unwrap();
    wait_for("the orphan's end", || {
        children.split_whitespace().all(|pid| !is_running(pid.parse().unwrap()))
    });
}

#[test]
fn without_namespaces_only_programs_of_the_node_run() {
    let Some(mut pod) = pod_with(|spec| (spec.namespaces, spec.cgroup) = (false, None)) else {
        return;
    };
    let spec = pod.script("web", "true");
    assert!(
        pod.start(&spec)
            .unwrap_err()
            .to_string()
            .contains("containers need root")
    );
    let mut spec = pod.script("runner", "readlink /proc/self/ns/net; sleep 1000");
    spec.rootfs = Rootfs::Host;
    let mut watcher = pod.watcher();
    pod.start(&spec).unwrap();
    let own = fs::read_link("/proc/self/ns/net").unwrap();
    wait_for("output", || pod.printed("runner") == format!("{}\n", own.display()));
    pod.signal("runner", 9);
    assert_eq!(exit_of(&mut watcher, "runner").signal, Some(9));
}
