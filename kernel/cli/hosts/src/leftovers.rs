//! Finds the processes, mounts, interfaces and cgroups of a node on this machine, and removes processes and cgroups.
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    process::{Pid, PidfdFlags, Signal, getpid, pidfd_open, pidfd_send_signal, test_kill_process},
};
use sampan_atomic_file::ignoring;
use sampan_mount_table::MountTable;
use sampan_netlink::Netlink;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Time in which a killed process ends.
const KILL_TIMEOUT: Timespec = Timespec { tv_sec: 30, tv_nsec: 0 };

/// Describes the processes that name a data directory, the mounts of its node, and those of the cgroups that exist.
pub fn traces(data: &Path, cgroup_names: impl IntoIterator<Item = String>) -> Vec<String> {
    let running = processes(|line| line.contains(&*data.to_string_lossy())).into_iter();
    let running = running.map(|pid| format!("process {pid}: {:.120}", command_line(pid).replace('\0', " ")));
    let mounted = mounts(&data.join("node")).into_iter();
    let groups = cgroup_names.into_iter().flat_map(|name| cgroups(&name));
    running
        .chain(mounted.map(|point| format!("mount {}", point.display())))
        .chain(groups.map(|group| format!("cgroup {}", group.display())))
        .collect()
}

/// Describes the interfaces of a data directory's pods in the caller's network namespace.
pub fn interfaces(data: &Path) -> Vec<String> {
    let aliases = Netlink::open().and_then(|mut netlink| netlink.aliases());
    let own = aliases
        .into_iter()
        .flatten()
        .filter(|(_, alias)| alias.contains(&*data.to_string_lossy()));
    own.map(|(index, alias)| format!("interface {index}: {alias}"))
        .collect()
}

fn command_line(pid: i32) -> String {
    String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default()).into_owned()
}

/// Returns the other processes whose command line matches. A zero byte ends each of its arguments.
pub fn processes(matches: impl Fn(&str) -> bool) -> Vec<i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    all.filter(|pid| Pid::from_raw(*pid) != Some(getpid()) && matches(&command_line(*pid)))
        .collect()
}

/// Kills those of these [`processes`] that this user may signal, waits for their end, and returns their number.
pub fn kill(matches: impl Fn(&str) -> bool) -> usize {
    let mut found = processes(&matches);
    found.retain(|pid| Pid::from_raw(*pid).map(test_kill_process) != Some(Err(Errno::PERM)));
    let open = |pid: &i32| {
        let process = pidfd_open(Pid::from_raw(*pid)?, PidfdFlags::empty()).ok()?;
        // The number may have gone to another process since the search.
        matches(&command_line(*pid)).then_some(process)
    };
    // All are opened before any is killed: a child that ends with its parent loses its command line before its sockets.
    let mut opened = Vec::from_iter(found.iter().filter_map(open));
    opened.retain(|process| pidfd_send_signal(process, Signal::KILL).is_ok());
    for process in opened {
        let _ = rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(&process, PollFlags::IN)], Some(&KILL_TIMEOUT)));
    }
    found.len()
}

/// Returns the mount points below a directory.
pub fn mounts(dir: &Path) -> Vec<PathBuf> {
    let below = |table: MountTable| table.below(dir).collect();
    MountTable::read().map(below).unwrap_or_default()
}

/// Returns the directories of a cgroup in the hierarchies of both versions.
fn cgroups(name: &str) -> Vec<PathBuf> {
    let root = Path::new("/sys/fs/cgroup");
    let hierarchies = mounts(root).into_iter().chain([root.to_owned()]);
    hierarchies
        .map(|path| path.join(name))
        .filter(|group| group.is_dir())
        .collect()
}

/// Removes a cgroup with those below it.
///
/// # Errors
/// If one of them has processes.
pub fn remove_cgroup(name: &str) -> io::Result<()> {
    fn remove(dir: &Path) -> io::Result<()> {
        let below = fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        below.filter(|path| path.is_dir()).try_for_each(|path| remove(&path))?;
        ignoring(io::ErrorKind::NotFound, fs::remove_dir(dir))
    }
    cgroups(name).iter().try_for_each(|dir| remove(dir))
}
