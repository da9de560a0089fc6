//! Tests of output that cannot be written to a container's log.
use crate::test_pod::{start_pod, wait_for};
use std::{fs, os::unix::fs::symlink, path::Path};

#[test]
fn the_log_of_a_container_that_stays_quiet_tells_of_a_loss() {
    let Some(mut pod) = start_pod() else { return };
    let script = "trap 'echo lost; : >/tmp/printed' USR1; echo ready; while :; do sleep 600 & wait; done";
    let mut spec = pod.script("web", script);
    // Each write opens a new file.
    spec.log.as_mut().unwrap().max_size = 1;
    let (state, _) = pod.start(&spec).unwrap();
    wait_for("the first line", || pod.printed("web") == "ready\n");
    let logs = pod.home.path().join("logs");
    fs::remove_dir_all(&logs).unwrap();
    pod.signal("web", libc::SIGUSR1);
    let printed = format!("/proc/{}/root/tmp/printed", state.pid);
    wait_for("the second line", || Path::new(&printed).exists());
    // The shim has read the line by its second answer.
    pod.state();
    pod.state();
    fs::create_dir(&logs).unwrap();
    wait_for("the note", || {
        pod.log("web").exists() && pod.printed("web").contains("bytes of output were lost")
    });
}

#[test]
fn a_container_ends_with_the_loss_that_its_log_cannot_tell() {
    let Some(mut pod) = start_pod() else { return };
    fs::create_dir(pod.home.path().join("logs")).unwrap();
    symlink("/dev/full", pod.log("web")).unwrap();
    let (spec, mut watcher) = (pod.script("web", "echo lost"), pod.watcher());
    pod.start(&spec).unwrap();
    let state = serde_json::json!(crate::test_pod::exit_of(&mut watcher, "web"));
    assert!(state["lostOutput"].as_u64() > Some(0), "{state}");
}
