//! Tests of reboots: the agent finds files of an earlier boot, whose processes are gone.
use crate::support::{SLEEP, TestNode, container};
use serde_json::{Value, json};
use std::{
    fs,
    path::Path,
    process::{Child, Command},
};

/// Simulates a reboot: shim, cgroups and mounts are gone, and files remain, except for those that were not synced.
fn lose_power(bench: &TestNode, uid: &str) {
    let dir = bench.pod_dir(uid);
    let info: sampan_shim::ShimInfo = serde_json::from_slice(&fs::read(dir.join("shim/shim.json")).unwrap()).unwrap();
    let pid = rustix::process::Pid::from_raw(info.pid).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
    waits::until!(!info.is_alive(), within std::time::Duration::from_secs(120), every 5 ms, "the shim does not end");
    sampan_shim::sweep_cgroups(&format!("{}/{uid}", bench.config.cgroup)).unwrap();
    for volume in fs::read_dir(dir.join("volumes")).into_iter().flatten().flatten() {
        let _ = rustix::mount::unmount(volume.path(), rustix::mount::UnmountFlags::DETACH);
    }
}

/// Simulates another process that has the shim's pid after the reboot, and even the same start time in ticks.
fn give_its_pid_away(shim_dir: &Path) -> Child {
    let other = Command::new("/bin/sleep").arg("600").spawn().unwrap();
    let stat = fs::read_to_string(format!("/proc/{}/stat", other.id())).unwrap();
    let ticks: u64 = stat
        .rsplit_once(')')
        .unwrap()
        .1
        .split_ascii_whitespace()
        .nth(19)
        .unwrap()
        .parse()
        .unwrap();
    let info = json!({"pid": other.id(), "startTicks": ticks, "boot": "the boot before"});
    fs::write(shim_dir.join("shim.json"), info.to_string()).unwrap();
    other
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_reboot_pods_start_again() {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    let script = format!("echo boot >> /memory/boots; cat /memory/boots; {SLEEP}");
    let mut main = container("main", &script);
    main["volumeMounts"] = json!([{"name": "memory", "mountPath": "/memory"}]);
    let volumes = json!([{"name": "memory", "emptyDir": {"medium": "Memory"}}]);
    let always = bench.create_pod("always", json!({"containers": [main], "volumes": volumes}));
    let torn = bench.create_script("torn", "Always", SLEEP);
    let never = bench.create_script("never", "Never", SLEEP);
    bench.create_script("job", "Never", "echo done");
    for pod in ["always", "torn", "never"] {
        bench.plane.until_phase(pod, "Running").await;
    }
    bench.plane.until_phase("job", "Succeeded").await;
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let boot_id = bench.plane.get("nodes", "n1").unwrap()["status"]["nodeInfo"]["bootID"].clone();
    assert_eq!(boot_id, boot.trim());

    // The agent must have ended before its shims do, or it would record their end.
    bench.agent.take().unwrap().shutdown(false).await;
    let uid = |pod: &Value| pod["metadata"]["uid"].as_str().unwrap().to_owned();
    for pod in [&always, &torn, &never] {
        lose_power(&bench, &uid(pod));
    }
    let mut other = give_its_pid_away(&bench.pod_dir(&uid(&always)).join("shim"));
    // The last writes did not reach the disk.
    fs::write(bench.pod_dir(&uid(&torn)).join("record.json"), "").unwrap();
    fs::write(bench.pod_dir(&uid(&torn)).join("shim/shim.json"), "").unwrap();

    bench.start_agent().await;
    for pod in ["always", "torn"] {
        let again = |pod: &Value| {
            let container = &pod["status"]["containerStatuses"][0];
            container["restartCount"] == 1 && container["state"]["running"].is_object()
        };
        bench.plane.until("pods", pod, again).await;
    }
    bench.plane.until_phase("never", "Failed").await;
    let done = bench.plane.get("pods", "job").unwrap();
    assert_eq!(
        done["status"]["phase"], "Succeeded",
        "a pod that had ended does not run again"
    );
    assert_eq!(done["status"]["containerStatuses"][0]["restartCount"], 0);
    waits::until_async!(!bench.log(&always, 1).is_empty(),
        within std::time::Duration::from_secs(15), every 25 ms, "the restarted container logs nothing");
    assert_eq!(bench.log(&always, 1), "boot\n", "its volume in memory is new");
    assert!(
        other.try_wait().unwrap().is_none(),
        "the process that has the pid now is not killed"
    );
    other.kill().unwrap();
    other.wait().unwrap();
    bench.finish().await;
}
