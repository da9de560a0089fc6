//! Reads the processor time and the memory that a cgroup uses.
use super::{Hierarchy, detect::Mounted};
use crate::process;
use std::{fs, path::Path};

/// Resources that the processes of a cgroup use. None: this host does not measure it, or the cgroup does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Processor time since the cgroup was created, in microseconds. A sum over processes can be less than before.
    pub cpu_micros: Option<u64>,
    /// Memory without inactive file caches, in bytes. Kubernetes calls it the working set.
    pub memory: Option<u64>,
    /// Number of threads, each of which takes a process id.
    pub threads: Option<u64>,
}

/// Returns the usage of each of these cgroups, such as `sampan/<uid>/<container>`.
pub fn measure(names: &[String]) -> Vec<Usage> {
    let hierarchy = Hierarchy::detect();
    names.iter().map(|name| usage_of(&hierarchy, name)).collect()
}

/// Returns the texts of a cgroup's pressure stall information for `cpu`, `memory` and `io`. They are empty unless the
/// host has its controllers in version 2.
pub fn pressure(name: &str) -> [String; 3] {
    let hierarchy = Hierarchy::detect();
    let unified = hierarchy.mounts.iter().find(|mount| mount.v2);
    ["cpu", "memory", "io"].map(|resource| {
        let file = unified.map(|mount| mount.path.join(name).join(format!("{resource}.pressure")));
        file.and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default()
    })
}

pub(super) fn usage_of(hierarchy: &Hierarchy, name: &str) -> Usage {
    let with = |controller: &str| {
        let mut mounts = hierarchy.mounts.iter();
        mounts.find(|mount| mount.controllers.contains(&controller))
    };
    // Version 2 counts processor time without the controller, too.
    let cpu = with("cpu").or_else(|| hierarchy.mounts.iter().find(|mount| mount.v2));
    Usage {
        cpu_micros: with("cpuacct")
            .into_iter()
            .chain(cpu)
            .find_map(|mount| cpu_micros(mount, name)),
        memory: with("memory").and_then(|mount| memory(mount, name)),
        threads: with("pids").and_then(|mount| number(&mount.path.join(name).join("pids.current"))),
    }
}

fn cpu_micros(mount: &Mounted, name: &str) -> Option<u64> {
    let dir = mount.path.join(name);
    if mount.v2 {
        return field(&dir.join("cpu.stat"), "usage_usec");
    }
    let nanos = number(&dir.join("cpuacct.usage"));
    nanos.map(|nanos| nanos / 1000).or_else(|| of_processes(&dir))
}

/// Returns the processor time of the processes in a cgroup. Some hosts have the controller `cpuacct` in a hierarchy of
/// its own, where the containers of an older shim have no cgroup.
fn of_processes(dir: &Path) -> Option<u64> {
    let processes = fs::read_to_string(dir.join("cgroup.procs")).ok()?;
    let pids = processes.lines().filter_map(|pid| pid.parse::<i32>().ok());
    Some(pids.filter_map(process::cpu_micros).sum())
}

fn memory(mount: &Mounted, name: &str) -> Option<u64> {
    let dir = mount.path.join(name);
    let (total, cache) = if mount.v2 {
        ("memory.current", "inactive_file")
    } else {
        ("memory.usage_in_bytes", "total_inactive_file")
    };
    let cache = field(&dir.join("memory.stat"), cache).unwrap_or(0);
    number(&dir.join(total)).map(|total| total.saturating_sub(cache))
}

fn number(path: &Path) -> Option<u64> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

/// Returns the number after a name in a file with one name and one number on each line.
fn field(path: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    let mut fields = text.lines().filter_map(|line| line.split_once(' '));
    fields.find(|(field, _)| *field == name)?.1.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mounted(path: &Path, controllers: &[&'static str], v2: bool) -> Mounted {
        Mounted {
            path: path.to_owned(),
            controllers: controllers.to_vec(),
            v2,
        }
    }

    #[test]
    fn both_versions_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| {
            let path = dir.path().join("pod").join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        write("cpu.stat", "usage_usec 2500\nuser_usec 2000\n");
        write("memory.current", "9000\n");
        write("memory.stat", "anon 1\ninactive_file 1000\ntotal_inactive_file 2000\n");
        write("cpuacct.usage", "7000999\n");
        write("memory.usage_in_bytes", "8000\n");
        let of = |mounts: Vec<Mounted>, name: &str| {
            let usage = usage_of(&Hierarchy { mounts }, name);
            (usage.cpu_micros, usage.memory)
        };
        let unified = || vec![mounted(dir.path(), &["cpu", "memory"], true)];
        assert_eq!(of(unified(), "pod"), (Some(2500), Some(8000)));
        assert_eq!(of(unified(), "none"), (None, None));
        assert_eq!(
            of(vec![mounted(dir.path(), &["memory"], true)], "pod"),
            (Some(2500), Some(8000))
        );
        let first = || {
            vec![
                mounted(dir.path(), &["cpu"], false),
                mounted(dir.path(), &["memory"], false),
            ]
        };
        assert_eq!(of(first(), "pod"), (Some(7000), Some(6000)));
        fs::remove_file(dir.path().join("pod/cpuacct.usage")).unwrap();
        assert_eq!(of(first(), "pod").0, None);
        write("cgroup.procs", &format!("{}\n0\n", std::process::id()));
        assert!(of(first(), "pod").0.is_some());
        assert_eq!(of(Vec::new(), "pod"), (None, None));
    }
}
