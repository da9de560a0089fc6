//! Reads the processor time, the memory and the disks that a cgroup uses.
use super::{Hierarchy, counter_files::CounterFiles, detect::Mounted};
use std::sync::{Arc, LazyLock, OnceLock};

/// Resources that the processes of a cgroup use. None: this host does not measure it, or the cgroup does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Processor time since the cgroup was created, in microseconds.
    pub cpu_micros: Option<u64>,
    /// Memory without inactive file caches, in bytes. Kubernetes calls it the working set.
    pub memory: Option<u64>,
    /// Memory with all file caches, and its parts: anonymous memory, and the caches. In bytes.
    pub memory_with_caches: Option<u64>,
    pub anonymous: Option<u64>,
    pub caches: Option<u64>,
    pub page_faults: Option<u64>,
    pub major_page_faults: Option<u64>,
    /// Swap in bytes, in version 1. [`Meter::swap`] has it for both versions.
    swap: Option<u64>,
}

/// How often a cgroup has reached its limit of processor time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttling {
    pub periods: u64,
    pub throttled_periods: u64,
    pub throttled_micros: u64,
}

/// What a cgroup has read from and written to a block device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskTraffic {
    /// `MAJOR:MINOR`
    pub device: String,
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub reads: u64,
    pub writes: u64,
}

/// Measures cgroups by their names, such as `sampan/<uid>/<container>`. The default one finds none.
#[derive(Debug, Default)]
pub struct Meter {
    hierarchy: Hierarchy,
    files: Arc<CounterFiles>,
}

impl Meter {
    /// Keeps the first hierarchies that it finds, since the table of mounts grows with the pods.
    pub fn detect() -> Self {
        static FOUND: OnceLock<Hierarchy> = OnceLock::new();
        let hierarchy = FOUND.get().cloned().unwrap_or_else(Hierarchy::detect);
        if !hierarchy.mounts.is_empty() {
            FOUND.get_or_init(|| hierarchy.clone());
        }
        Meter {
            hierarchy,
            files: Arc::default(),
        }
    }

    /// Returns a meter that keeps its files open for the next scrape.
    pub fn for_scrapes() -> Self {
        static FILES: LazyLock<Arc<CounterFiles>> = LazyLock::new(|| Arc::new(CounterFiles::kept_open()));
        FILES.close_idle();
        Meter {
            files: FILES.clone(),
            ..Meter::detect()
        }
    }

    pub fn usage(&self, name: &str) -> Usage {
        read(&self.files, &self.hierarchy, name)
    }

    /// Returns the number of threads, each of which takes a process id.
    pub fn threads(&self, name: &str) -> Option<u64> {
        self.files
            .number(&mount_of(&self.hierarchy, "pids")?.path.join(name).join("pids.current"))
    }

    /// Returns the processes of a pod's cgroup and of those of its containers.
    pub fn processes(&self, name: &str) -> Vec<i32> {
        let Some(mount) = mount_of(&self.hierarchy, "pids") else {
            return Vec::new();
        };
        let pod = mount.path.join(name);
        let containers = std::fs::read_dir(&pod)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        containers
            .chain([pod.clone()])
            .flat_map(|dir| super::detect::processes(&dir))
            .collect()
    }

    /// Returns the swap of a cgroup in bytes, given its usage.
    pub fn swap(&self, name: &str, usage: &Usage) -> Option<u64> {
        match mount_of(&self.hierarchy, "memory")? {
            mount if mount.v2 => self.files.number(&mount.path.join(name).join("memory.swap.current")),
            _ => usage.swap,
        }
    }

    pub fn throttling(&self, name: &str) -> Option<Throttling> {
        let mount = mount_of(&self.hierarchy, "cpu")?;
        let names = ["nr_periods", "nr_throttled", "throttled_usec", "throttled_time"];
        let [periods, throttled, micros, nanos] = self.files.fields(&mount.path.join(name).join("cpu.stat"), names);
        Some(Throttling {
            periods: periods?,
            throttled_periods: throttled?,
            throttled_micros: micros.or(nanos.map(|nanos| nanos / 1000))?,
        })
    }

    /// Returns nothing in version 1, where containers have no cgroup of the controller `blkio`.
    pub fn disks(&self, name: &str) -> Vec<DiskTraffic> {
        let file = mount_of(&self.hierarchy, "io").map(|mount| mount.path.join(name).join("io.stat"));
        let disks = file.and_then(|file| {
            self.files
                .parsed(&file, |text| Some(text.lines().filter_map(disk).collect()))
        });
        disks.unwrap_or_default()
    }

    /// Returns the texts of a cgroup's pressure stall information for `cpu`, `memory` and `io`. They are empty unless the
    /// host has its controllers in version 2.
    pub fn pressure(&self, name: &str) -> [String; 3] {
        let unified = self.hierarchy.mounts.iter().find(|mount| mount.v2);
        ["cpu.pressure", "memory.pressure", "io.pressure"].map(|file| {
            let file = unified.map(|mount| mount.path.join(name).join(file));
            file.and_then(|file| self.files.parsed(&file, |text| Some(text.to_owned())))
                .unwrap_or_default()
        })
    }
}

fn mount_of<'a>(hierarchy: &'a Hierarchy, controller: &str) -> Option<&'a Mounted> {
    let mut mounts = hierarchy.mounts.iter();
    mounts.find(|mount| mount.controllers.contains(&controller))
}

pub(super) fn usage_of(hierarchy: &Hierarchy, name: &str) -> Usage {
    read(&CounterFiles::default(), hierarchy, name)
}

fn read(files: &CounterFiles, hierarchy: &Hierarchy, name: &str) -> Usage {
    let with = |controller: &str| mount_of(hierarchy, controller);
    // Version 2 counts processor time without the controller, too.
    let cpu = with("cpu").or_else(|| hierarchy.mounts.iter().find(|mount| mount.v2));
    Usage {
        cpu_micros: with("cpuacct")
            .into_iter()
            .chain(cpu)
            .find_map(|mount| cpu_micros(files, mount, name)),
        ..with("memory")
            .map(|mount| memory(files, mount, name))
            .unwrap_or_default()
    }
}

fn cpu_micros(files: &CounterFiles, mount: &Mounted, name: &str) -> Option<u64> {
    let dir = mount.path.join(name);
    if mount.v2 {
        return files.fields(&dir.join("cpu.stat"), ["usage_usec"])[0];
    }
    let nanos = files.number(&dir.join("cpuacct.usage"));
    nanos.map(|nanos| nanos / 1000)
}

/// Returns the fields about memory.
fn memory(files: &CounterFiles, mount: &Mounted, name: &str) -> Usage {
    const V2: [&str; 6] = ["inactive_file", "anon", "file", "pgfault", "pgmajfault", "swap"];
    const V1: [&str; 6] = [
        "total_inactive_file",
        "total_rss",
        "total_cache",
        "total_pgfault",
        "total_pgmajfault",
        "total_swap",
    ];

    let dir = mount.path.join(name);
    let (total, names) = if mount.v2 {
        ("memory.current", V2)
    } else {
        ("memory.usage_in_bytes", V1)
    };
    let [inactive, anonymous, caches, page_faults, major_page_faults, swap] =
        files.fields(&dir.join("memory.stat"), names);
    let total = files.number(&dir.join(total));

    Usage {
        memory: total.map(|total| total.saturating_sub(inactive.unwrap_or(0))),
        memory_with_caches: total,
        anonymous,
        caches,
        page_faults,
        major_page_faults,
        swap,
        ..Usage::default()
    }
}

/// Parses a line of `io.stat`.
fn disk(line: &str) -> Option<DiskTraffic> {
    let (device, rest) = line.split_once(' ')?;
    let count = |key: &str| -> Option<u64> { rest.split(' ').find_map(|pair| pair.strip_prefix(key))?.parse().ok() };
    Some(DiskTraffic {
        device: device.to_owned(),
        read_bytes: count("rbytes=")?,
        written_bytes: count("wbytes=")?,
        reads: count("rios=")?,
        writes: count("wios=")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, path::Path};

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
        assert_eq!(of(Vec::new(), "pod"), (None, None));
    }

    #[test]
    fn throttling_swap_and_disks_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let write = |file: &str, text: &str| fs::write(dir.path().join(file), text).unwrap();
        let meter = |controllers: &[&'static str], v2| {
            let mounts = vec![mounted(dir.path(), controllers, v2)];
            Meter {
                hierarchy: Hierarchy { mounts },
                files: Arc::default(),
            }
        };
        let throttled = Some(Throttling {
            periods: 9,
            throttled_periods: 4,
            throttled_micros: 70,
        });
        let first = meter(&["cpu", "memory"], false);
        write("cpu.stat", "nr_periods 9\nnr_throttled 4\nthrottled_time 70000\n");
        write("memory.stat", "rss 1\ntotal_rss 2\ntotal_cache 3\ntotal_swap 4\n");
        let usage = first.usage("");
        assert_eq!((usage.anonymous, usage.caches), (Some(2), Some(3)));
        assert_eq!((first.swap("", &usage), first.throttling("")), (Some(4), throttled));

        let second = meter(&["cpu", "memory", "io"], true);
        write("cpu.stat", "nr_periods 9\nnr_throttled 4\nthrottled_usec 70\n");
        write("memory.stat", "anon 5\nfile 6\nanon_thp 1\n");
        write("memory.swap.current", "7\n");
        write("io.stat", "7:0 \n8:0 rbytes=1 wbytes=2 rios=3 wios=4 dbytes=0 dios=0\n");
        let usage = second.usage("");
        assert_eq!((usage.anonymous, usage.caches), (Some(5), Some(6)));
        assert_eq!((second.swap("", &usage), second.throttling("")), (Some(7), throttled));
        let disk = DiskTraffic {
            device: "8:0".to_owned(),
            read_bytes: 1,
            written_bytes: 2,
            reads: 3,
            writes: 4,
        };
        assert_eq!((second.disks(""), first.disks("")), (vec![disk], Vec::new()));
    }
}
