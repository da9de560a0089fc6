//! Finds processes, mounts and cgroups of a node's pods on the machine, and the processes of its data plane.
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal},
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// Time in which a killed process ends.
const KILL_TIMEOUT: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };

/// Returns each pod's shim with its child processes.
pub fn of_pods(data: &Path, pods: &[Value]) -> Vec<(i32, Vec<i32>)> {
    let of = |pod: &Value| {
        let uid = pod["metadata"]["uid"].as_str().unwrap();
        let path = data.join("node/pods").join(uid).join("shim/shim.json");
        let info: Value = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
        let shim = i32::try_from(info["pid"].as_i64().unwrap()).unwrap();
        (shim, children(shim))
    };
    pods.iter().map(of).collect()
}

/// Returns the UIDs of the pods in a node's data directory, and the ids of its keepers. Both name cgroups.
pub fn pods(data: &Path) -> BTreeSet<String> {
    let dirs = ["node/pods", "node/keepers"].map(|dir| fs::read_dir(data.join(dir)));
    let names = dirs
        .into_iter()
        .flatten()
        .flatten()
        .flatten()
        .map(|entry| entry.file_name());
    names.map(|name| name.to_string_lossy().into_owned()).collect()
}

/// Kills the processes of a failed test, and removes its mounts and cgroups.
pub fn wipe(data: &Path, pods: &BTreeSet<String>) {
    kill_data_plane(data);
    for pid in processes(data).into_iter().filter_map(Pid::from_raw) {
        let _ = kill_process(pid, Signal::KILL);
    }
    for mount in mounts(&data.join("node")) {
        let _ = rustix::mount::unmount(mount, rustix::mount::UnmountFlags::DETACH);
    }
    for uid in pods {
        for group in cgroups(uid) {
            for below in fs::read_dir(&group).into_iter().flatten().flatten() {
                let _ = fs::remove_dir(below.path());
            }
            let _ = fs::remove_dir(group);
        }
    }
}

/// Returns everything that a cluster has left on the machine, except for interfaces.
pub fn traces(data: &Path, pods: &BTreeSet<String>) -> Vec<String> {
    let mut found: Vec<String> = processes(data).iter().map(|pid| format!("process {pid}")).collect();
    found.extend(
        mounts(&data.join("node"))
            .iter()
            .map(|path| format!("mount {}", path.display())),
    );
    found.extend(
        pods.iter()
            .flat_map(|uid| cgroups(uid))
            .map(|group| format!("cgroup {}", group.display())),
    );
    found
}

/// Returns the processes whose command line contains the directory: agent, data plane, shims and Wasm runners.
pub fn processes(data: &Path) -> Vec<i32> {
    let of = |entry: fs::DirEntry| {
        let pid: i32 = entry.file_name().to_str()?.parse().ok()?;
        let line = fs::read(entry.path().join("cmdline")).ok()?;
        String::from_utf8_lossy(&line)
            .contains(&*data.to_string_lossy())
            .then_some(pid)
    };
    fs::read_dir("/proc").unwrap().flatten().filter_map(of).collect()
}

/// Returns the supervisors and workers of a node's data plane.
pub fn data_plane(data: &Path) -> Vec<i32> {
    let command = |pid: &i32| fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let mut found = processes(data);
    found.retain(|pid| command(pid).starts_with(b"sampan\0__data-plane\0"));
    found
}

/// Kills a node's data plane, and waits until its sockets and its interface are gone. A running agent starts another.
pub fn kill_data_plane(data: &Path) {
    let open = |pid: i32| pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok();
    let processes = Vec::from_iter(data_plane(data).into_iter().filter_map(open));
    for process in &processes {
        let _ = pidfd_send_signal(process, Signal::KILL);
    }
    for process in &processes {
        let _ = rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(process, PollFlags::IN)], Some(&KILL_TIMEOUT)));
    }
}

fn mounts(below: &Path) -> Vec<PathBuf> {
    let table = fs::read_to_string("/proc/self/mountinfo").unwrap();
    let points = table
        .lines()
        .filter_map(|line| line.split(' ').nth(4))
        .map(PathBuf::from);
    points
        .filter(|point| point.starts_with(below) && point != below)
        .collect()
}

fn cgroups(uid: &str) -> Vec<PathBuf> {
    let root = Path::new("/sys/fs/cgroup");
    let hierarchies = fs::read_dir(root)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let groups = hierarchies
        .chain([root.to_owned()])
        .map(|path| path.join("sampan").join(uid));
    groups.filter(|group| group.is_dir()).collect()
}

pub fn children(of: i32) -> Vec<i32> {
    let parent = |entry: &fs::DirEntry| {
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        let parent: i32 = stat.rsplit_once(')')?.1.split_ascii_whitespace().nth(1)?.parse().ok()?;
        (parent == of).then_some(entry.file_name().to_str()?.parse().ok()?)
    };
    let mut found: Vec<i32> = fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .filter_map(|entry| parent(&entry))
        .collect();
    found.sort_unstable();
    found
}
