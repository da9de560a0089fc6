//! Test that a pod does not depend on how its node's process was started.
#![allow(unsafe_code)] // The attributes of a child are set between fork and exec.
use crate::single_node::volumes::{apply, claim, output, pod_in_volume};
use harness::{
    cluster::{Cluster, is_root},
    tools::have,
};
use rustix::process::{Resource, getrlimit, setrlimit};
use serde_json::json;
use std::{
    fs, io,
    os::unix::{fs::PermissionsExt, process::CommandExt},
};

const REPORT: &str = "busybox stat -Lc '%a %u:%g %n' /etc/resolv.conf /etc/hosts /etc/hostname / /bin /dev/shm \
    /dev/termination-log /data /empty /part /facts /facts/a /facts/a/name /var/run/secrets/*/*/token; \
    busybox grep -E '^(Umask|Groups|SigBlk|SigIgn|THP)' /proc/self/status; busybox cut -d' ' -f19,41 /proc/self/stat; \
    cat /proc/self/limits /proc/self/oom_score_adj /proc/self/personality /proc/self/timerslack_ns; \
    ls /proc/self/fd; echo $OF_THE_NODE";

/// Runs a pod from a new image, and returns its report.
fn report(cluster: &Cluster, name: &str) -> String {
    cluster.load_busybox("busybox:1");
    // The next image has another layer, which is unpacked anew.
    cluster.file("busybox/previous", name);
    apply(cluster, claim(name, "local", "1Mi"));
    let mut pod = pod_in_volume(name, REPORT);
    let spec = &mut pod["spec"];
    spec["securityContext"] = json!({"runAsUser": 1000, "runAsGroup": 1000});
    spec["volumes"] = json!([spec["volumes"][0], {"name": "e", "emptyDir": {}},
        {"name": "f", "downwardAPI": {"items": [{"path": "a/name", "fieldRef": {"fieldPath": "metadata.name"}}]}}]);
    let container = &mut spec["containers"][0];
    container["resources"] = json!({"limits": {"cpu": "500m", "memory": "64Mi"}});
    container["volumeMounts"] = json!([{"name": "v", "mountPath": "/data"}, {"name": "e", "mountPath": "/empty"},
        {"name": "e", "mountPath": "/part", "subPath": "a/b"}, {"name": "f", "mountPath": "/facts"}]);
    output(cluster, &pod)
}

fn change_attributes() -> io::Result<()> {
    for (resource, soft) in [
        (Resource::Fsize, 1 << 40),
        (Resource::Stack, 16 << 20),
        (Resource::Memlock, 0),
    ] {
        let mut limit = getrlimit(resource);
        limit.current = Some(soft);
        setrlimit(resource, limit)?;
    }
    // SAFETY: zeros are a valid set and a valid priority, which live across their calls. The rest takes numbers only.
    unsafe {
        let mut all = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::sigprocmask(libc::SIG_BLOCK, &raw const all, std::ptr::null_mut());
        libc::signal(libc::SIGCHLD, libc::SIG_IGN);
        libc::signal(libc::SIGQUIT, libc::SIG_IGN);
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &std::mem::zeroed());
        libc::personality(libc::ADDR_NO_RANDOMIZE as _);
        libc::prctl(libc::PR_SET_TIMERSLACK, 7_000_u64);
        libc::umask(0o077);
        libc::nice(1);
        libc::dup(2);
    }
    fs::write("/proc/self/oom_score_adj", "300")
}

#[test]
fn a_pod_inherits_nothing_from_the_process_of_its_node() {
    if !is_root() || !have(&["busybox"]) {
        return;
    }
    let mut cluster = Cluster::start(tempfile::tempdir().unwrap(), &[]);
    let usual = report(&cluster, "usual");
    assert!(usual.contains("644 0:0 /etc/resolv.conf"), "{usual}");
    let has_huge_pages = fs::exists("/sys/kernel/mm/transparent_hugepage").unwrap();
    assert_eq!(usual.contains("THP_enabled:\t1"), has_huge_pages, "{usual}");
    assert_eq!(cluster.stop(), 0);
    // SAFETY: the function makes system calls. It allocates nothing and takes no lock.
    cluster.again_with(|up| unsafe { up.gid(77).env("OF_THE_NODE", "1").pre_exec(change_attributes) });
    assert_eq!(report(&cluster, "unusual"), usual);
    assert_eq!(
        fs::metadata(cluster.data()).unwrap().permissions().mode() & 0o777,
        0o700
    );
    cluster.finish();
}
