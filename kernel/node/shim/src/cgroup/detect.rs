//! Detects in which cgroup hierarchy each controller is.
use rustix::fs::{StatVfsMountFlags, statvfs};
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

/// Controllers that containers use.
pub(super) const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];

/// The controller of huge pages. A host needs it only for containers that ask for some.
pub(super) const HUGETLB: &str = "hugetlb";

/// Controllers of version 1 that limit nothing by default. A JVM ignores all limits unless it finds both.
const EXPECTED: [&str; 2] = ["cpuacct", "cpuset"];

/// Controllers of version 2 that limit nothing by default. Programs in containers read their files.
const EXPECTED_V2: [&str; 2] = ["cpuset", "io"];

/// Controllers of version 1 that only privileged containers get, for a container runtime in them, and those with a
/// read-only device.
const PRIVILEGED: [&str; 3] = ["blkio", "devices", "freezer"];

/// Most attempts to empty a cgroup whose processes fork meanwhile.
const MAX_MOVES: usize = 100;

/// The hierarchies that have at least one of these controllers.
#[derive(Clone, Debug, Default)]
pub struct Hierarchy {
    pub(super) mounts: Vec<Mounted>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mounted {
    pub path: PathBuf,
    pub controllers: Vec<&'static str>,
    pub v2: bool,
}

/// Whether a controller can enforce the limits of containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControllerState {
    /// It can.
    Usable,
    /// No mounted hierarchy has it.
    Missing,
    /// Its hierarchy is mounted read-only.
    ReadOnly,
    /// The mounted cgroup of version 2 is a container's and has processes, so it cannot enable controllers below it.
    Occupied,
}

/// Returns the states of the controllers `cpu`, `memory` and `pids` on this host.
pub fn controllers() -> [(&'static str, ControllerState); 3] {
    Hierarchy::detect().states()
}

/// Moves the processes of an [occupied](ControllerState::Occupied) cgroup to its child `init`, and enables its controllers. From
/// then on the kernel refuses processes there, and runtimes start further ones beside the container's first.
///
/// # Errors
/// If the kernel refuses, or processes keep arriving.
pub fn delegate() -> io::Result<()> {
    let mounts = Hierarchy::detect().mounts;
    let Some(top) = mounts.iter().find(|mount| mount.state() == ControllerState::Occupied) else {
        return Ok(());
    };
    let leaf = top.path.join("init");
    fs::create_dir_all(&leaf)?;
    for _ in 0..MAX_MOVES {
        for pid in processes(&top.path) {
            match fs::write(leaf.join("cgroup.procs"), pid.to_string()) {
                Err(error) if error.raw_os_error() == Some(libc::ESRCH) => {}
                moved => moved?,
            }
        }
        top.enable_below(&top.path);
        if !fs::read(top.path.join("cgroup.subtree_control"))?
            .trim_ascii()
            .is_empty()
        {
            return Ok(());
        }
    }
    Err(io::ErrorKind::ResourceBusy.into())
}

impl Hierarchy {
    pub(super) fn with(&self, controller: &str) -> Option<&Mounted> {
        self.mounts.iter().find(|mount| mount.controllers.contains(&controller))
    }

    fn states(&self) -> [(&'static str, ControllerState); 3] {
        CONTROLLERS.map(|name| {
            let mount = self.mounts.iter().find(|mount| mount.controllers.contains(&name));
            (name, mount.map_or(ControllerState::Missing, Mounted::state))
        })
    }

    /// Reads the hierarchies from this process's mounts. Returns none if they cannot be read.
    pub fn detect() -> Hierarchy {
        let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        Hierarchy::parse(&table, |path| {
            fs::read_to_string(path.join("cgroup.controllers")).unwrap_or_default()
        })
    }

    /// Parses mount information. A controller is in one hierarchy only: of version 1 if there is one with it, otherwise
    /// of version 2.
    pub(super) fn parse(table: &str, of_v2: impl Fn(&Path) -> String) -> Hierarchy {
        let mut mounts: Vec<Mounted> = Vec::new();
        let mut unified = None;
        for line in table.lines() {
            let Some((mount, filesystem)) = line.split_once(" - ") else {
                continue;
            };
            let Some(path) = mount.split(' ').nth(4).map(PathBuf::from) else {
                continue;
            };

            let mut fields = filesystem.split(' ');
            match fields.next() {
                Some("cgroup2") => unified = unified.or(Some(path)),
                Some("cgroup") => {
                    let options: Vec<&str> = fields.nth(1).unwrap_or_default().split(',').collect();
                    let new =
                        |name: &&str| options.contains(name) && !mounts.iter().any(|m| m.controllers.contains(name));
                    let all = CONTROLLERS
                        .into_iter()
                        .chain(EXPECTED)
                        .chain([HUGETLB])
                        .chain(PRIVILEGED);
                    let controllers: Vec<&str> = all.filter(|name| new(name)).collect();
                    if !controllers.is_empty() {
                        mounts.push(Mounted {
                            path,
                            controllers,
                            v2: false,
                        });
                    }
                }
                _ => {}
            }
        }

        if let Some(path) = unified {
            let there = of_v2(&path);
            let new = |name: &&str| !mounts.iter().any(|mount| mount.controllers.contains(name));
            let there = |name: &&str| there.split_ascii_whitespace().any(|there| there == *name);
            let all = CONTROLLERS.into_iter().chain(EXPECTED_V2).chain([HUGETLB]);
            let controllers: Vec<&str> = all.filter(|name| new(name) && there(name)).collect();
            if controllers.iter().any(|name| CONTROLLERS.contains(name)) {
                mounts.push(Mounted {
                    path,
                    controllers,
                    v2: true,
                });
            }
        }

        Hierarchy { mounts }
    }

    /// Creates a pod's cgroup ahead of its containers. It ignores errors: each container's start tries again, and reports them.
    pub fn prepare(&self, pod: &str) {
        for mount in self.mounts.iter().filter(|mount| !mount.is_privileged()) {
            let _ = mount.make(pod);
        }
        self.clone_cpusets(pod);
    }
}

impl Mounted {
    fn state(&self) -> ControllerState {
        if statvfs(&self.path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY)) {
            return ControllerState::ReadOnly;
        }
        // The root of the hierarchy has no type, and is the one cgroup that may have both processes and controllers.
        if self.v2 && self.path.join("cgroup.type").exists() && !processes(&self.path).is_empty() {
            return ControllerState::Occupied;
        }
        ControllerState::Usable
    }

    /// Enables the controllers for the children of a cgroup of version 2.
    ///
    /// This may fail, for example in a container with processes in its root cgroup. The file of the limit is then
    /// missing below, which is reported later. Single controllers are not tried: there `cpu` alone would succeed, and
    /// make all children invalid for processes.
    fn enable_below(&self, dir: &Path) {
        let enable = |names: &[&str]| {
            let there = self.controllers.iter().filter(|name| names.contains(name));
            let words: Vec<String> = there.map(|name| format!("+{name}")).collect();
            fs::write(dir.join("cgroup.subtree_control"), words.join(" "))
        };
        let _ = enable(&self.controllers).or_else(|_| enable(&CONTROLLERS));
    }

    /// Returns whether only privileged containers have a cgroup here.
    pub fn is_privileged(&self) -> bool {
        self.controllers.iter().all(|name| PRIVILEGED.contains(name))
    }

    /// Creates a cgroup below the mount, and with version 2 enables the controllers for it.
    pub fn make(&self, name: &str) -> io::Result<()> {
        // A parent that is empty for a moment may be removed with another pod.
        let mut attempts = 0;
        loop {
            let mut path = self.path.clone();
            let made = name.split('/').try_for_each(|part| {
                if self.v2 {
                    self.enable_below(&path);
                }
                path.push(part);
                match fs::create_dir(&path) {
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                    made => made?,
                }
                if !self.v2 && self.controllers.contains(&"cpuset") {
                    inherit_cpuset(&path)?;
                }
                Ok(())
            });
            attempts += 1;
            match made {
                Err(error) if is_removed(&error) && attempts < 5 => {}
                made => return made,
            }
        }
    }
}

/// The open files of a removed cgroup answer `ENODEV`.
pub(super) fn is_removed(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV))
}

/// Gives a new cpuset the processors and memory nodes of its parent: it starts with none, and takes no process then.
fn inherit_cpuset(dir: &Path) -> io::Result<()> {
    for file in ["cpuset.cpus", "cpuset.mems"] {
        if fs::read(dir.join(file))?.trim_ascii().is_empty() {
            let inherited = fs::read(dir.with_file_name(file))?;
            if inherited.trim_ascii().is_empty() {
                // Other pods have removed the parent and created it again.
                return Err(io::Error::from_raw_os_error(libc::ENOENT));
            }
            fs::OpenOptions::new()
                .write(true)
                .open(dir.join(file))?
                .write_all(&inherited)?;
        }
    }
    Ok(())
}

/// Returns the processes of a cgroup that are visible in this pid namespace.
pub(super) fn processes(dir: &Path) -> Vec<i32> {
    let text = fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    let pids = text.lines().filter_map(|pid| pid.parse::<i32>().ok());
    pids.filter(|pid| *pid > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Limits;

    const HYBRID: &str = "\
31 23 0:28 / /sys/fs/cgroup rw - tmpfs tmpfs rw,mode=755
32 31 0:29 / /sys/fs/cgroup/cpu,cpuacct rw,relatime - cgroup cgroup rw,cpu,cpuacct
34 31 0:31 / /sys/fs/cgroup/cpuset rw,relatime - cgroup cgroup rw,cpuset
35 31 0:32 / /sys/fs/cgroup/memory rw,relatime shared:4 - cgroup cgroup rw,memory
40 31 0:37 / /sys/fs/cgroup/systemd rw,relatime - cgroup cgroup rw,name=systemd
41 31 0:38 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw
";

    fn found(table: &str, v2: &str) -> Vec<(String, Vec<&'static str>, bool)> {
        let mounts = Hierarchy::parse(table, |_| v2.to_owned()).mounts;
        mounts
            .into_iter()
            .map(|m| (m.path.display().to_string(), m.controllers, m.v2))
            .collect()
    }

    #[test]
    fn version_one_two_and_both() {
        let hybrid = found(HYBRID, "pids io");
        assert_eq!(
            hybrid[0],
            ("/sys/fs/cgroup/cpu,cpuacct".to_owned(), vec!["cpu", "cpuacct"], false)
        );
        assert_eq!(hybrid[1].1, ["cpuset"]);
        assert_eq!(hybrid[2], ("/sys/fs/cgroup/memory".to_owned(), vec!["memory"], false));
        assert_eq!(
            hybrid[3],
            ("/sys/fs/cgroup/unified".to_owned(), vec!["pids", "io"], true)
        );
        assert_eq!(found(HYBRID, "io").len(), 3);
        let v2 = found(
            "30 23 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate",
            "cpuset cpu io memory pids",
        );
        let all = vec!["cpu", "memory", "pids", "cpuset", "io"];
        assert_eq!(v2, [("/sys/fs/cgroup".to_owned(), all, true)]);
        assert!(found("", "").is_empty());
    }

    fn version_two(dir: &Path, controllers: &str) -> Hierarchy {
        let table = format!("1 1 0:1 / {} rw - cgroup2 cgroup2 rw", dir.display());
        Hierarchy::parse(&table, |_| controllers.to_owned())
    }

    #[test]
    fn version_two_enables_the_controllers_down_to_a_container() {
        let dir = tempfile::tempdir().unwrap();
        let hierarchy = version_two(dir.path(), "cpuset cpu io memory hugetlb pids");
        hierarchy.mounts[0].make("sampan/pod/web").unwrap();
        let enabled = |name| fs::read_to_string(dir.path().join(name).join("cgroup.subtree_control")).ok();
        for name in ["", "sampan", "sampan/pod"] {
            assert_eq!(enabled(name).unwrap(), "+cpu +memory +pids +cpuset +io +hugetlb");
        }
        assert_eq!(enabled("sampan/pod/web"), None);
    }

    #[test]
    fn a_controller_is_usable_missing_or_occupied() {
        use ControllerState::{Missing, Occupied, Usable};
        let dir = tempfile::tempdir().unwrap();
        let states = || version_two(dir.path(), "cpu pids").states().map(|(_, state)| state);
        fs::write(dir.path().join("cgroup.procs"), "1\n").unwrap();
        assert_eq!(states(), [Usable, Missing, Usable]);
        fs::write(dir.path().join("cgroup.type"), "domain\n").unwrap();
        assert_eq!(states(), [Occupied, Missing, Occupied]);
    }

    #[test]
    fn a_limit_without_its_controller_is_an_error() {
        let hierarchy = Hierarchy::parse(HYBRID, |_| String::new());
        assert_eq!(hierarchy.missing(&Limits::default()).unwrap().len(), 1);
        let error = hierarchy
            .missing(&Limits {
                pids: Some(5),
                ..Limits::default()
            })
            .unwrap_err()
            .to_string();
        assert_eq!(
            error,
            "the pids limit cannot be enforced: this host has no pids cgroup controller"
        );
    }
}
