//! Cgroups, version 1, version 2, or both at once: their location, limits, usage, and OOM kills.
mod counter_files;
mod cpuset;
mod detect;
mod devices;
mod limit;
mod runtime;
mod usage;

pub use detect::{ControllerState, Hierarchy, controllers, delegate};
pub use limit::{DEFAULT_PERIOD, can_limit_swap, limit_pod, resize, set_quota, set_weight};
pub use runtime::RuntimeCgroup;
pub use usage::{DiskTraffic, Meter, Throttling, Usage};

use crate::{
    error::{ErrorContext, SetupError, reason},
    protocol::Limits,
    sys,
};
use rustix::{
    fd::OwnedFd,
    fs::{CWD, Mode, OFlags, openat},
};
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// A cgroup: one directory in each hierarchy in use.
#[derive(Debug, Default)]
pub struct Cgroup {
    dirs: Vec<Dir>,
}

#[derive(Debug)]
struct Dir {
    /// Controllers that are used in this directory.
    controllers: Vec<&'static str>,
    path: PathBuf,
    v2: bool,
}

impl Cgroup {
    /// Creates the cgroup `name` with its limits. Returns warnings for what is unavailable but not required.
    /// `all_controllers` adds those of version 1 that most containers do not need.
    pub fn create(
        hierarchy: &Hierarchy,
        name: &str,
        limits: &Limits,
        all_controllers: bool,
    ) -> Result<(Cgroup, Vec<String>), SetupError> {
        let mut cgroup = Cgroup::default();
        let mut warnings = hierarchy.missing(limits)?;

        for mount in hierarchy
            .mounts
            .iter()
            .filter(|mount| all_controllers || !mount.is_privileged())
        {
            let path = mount.path.join(name);
            let made = mount.make(name).and_then(|()| {
                cgroup.dirs.push(Dir {
                    controllers: mount.controllers.clone(),
                    path: path.clone(),
                    v2: mount.v2,
                });
                limit::apply(&path, mount.v2, &mount.controllers, limits)
            });

            if let Err(error) = made {
                let what = mount.controllers.join(", ");
                let text = format!(
                    "cannot limit {what} with the cgroup {}: {}",
                    path.display(),
                    reason(&error)
                );
                if limit::requires_any(limits, &mount.controllers) {
                    cgroup.remove();
                    return Err(SetupError(text));
                }
                warnings.push(text);
            }
        }

        Ok((cgroup, warnings))
    }

    /// Returns the cgroup `name`, which another process creates without `all_controllers`.
    pub fn named(hierarchy: &Hierarchy, name: &str) -> Cgroup {
        let mounts = hierarchy.mounts.iter().filter(|mount| !mount.is_privileged());
        let dirs = mounts.map(|mount| Dir {
            controllers: mount.controllers.clone(),
            path: mount.path.join(name),
            v2: mount.v2,
        });
        Cgroup { dirs: dirs.collect() }
    }

    /// Shortens a later call of [`Cgroup::limit`].
    pub fn warm_up(&self) {
        for dir in &self.dirs {
            limit::look_up(&dir.path, dir.v2, &dir.controllers);
        }
    }

    /// Sets the limits of a cgroup that was created without any.
    pub fn limit(&self, limits: &Limits) -> Result<(), SetupError> {
        self.dirs.iter().try_for_each(|dir| {
            let applied = limit::apply(&dir.path, dir.v2, &dir.controllers, limits);
            applied.doing(|| format!("cannot set the limits of the cgroup {}", dir.path.display()))
        })
    }

    /// Returns the cgroup's directories with their names below the container's `/sys/fs/cgroup`.
    pub fn views(&self) -> Vec<(String, PathBuf)> {
        let views = self.dirs.iter().flat_map(|dir| {
            let names: Vec<&str> = if dir.v2 { vec![""] } else { dir.controllers.clone() };
            names.into_iter().map(|name| (name.to_owned(), dir.path.clone()))
        });
        views.collect()
    }

    /// Returns the directory of version 2, into which a process can be cloned.
    pub fn clone_target(&self) -> io::Result<Option<OwnedFd>> {
        let Some(dir) = self.dirs.iter().find(|dir| dir.v2) else {
            return Ok(None);
        };
        let mut path = dir.path.clone();
        // A cgroup takes no process once a privileged container has enabled controllers for cgroups below it.
        if !fs::read(path.join("cgroup.subtree_control"))?.trim_ascii().is_empty() {
            path.push("exec");
            fs::create_dir_all(&path)?;
        }
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Some(openat(CWD, &path, flags, Mode::empty())?))
    }

    /// Lets a user create cgroups of version 2 below this one, but not change its limits.
    pub fn delegate(&self, id: u32) -> io::Result<()> {
        for dir in self.dirs.iter().filter(|dir| dir.v2) {
            for name in [".", "cgroup.procs", "cgroup.subtree_control", "cgroup.threads"] {
                std::os::unix::fs::chown(dir.path.join(name), Some(id), Some(id))?;
            }
        }
        Ok(())
    }

    /// Opens the `tasks` files of version 1 for [`CgroupEntry::enter`], while their paths are still visible.
    pub fn open_entry(&self) -> io::Result<CgroupEntry> {
        let tasks = self.dirs.iter().filter(|dir| !dir.v2);
        let opened = tasks.map(|dir| fs::OpenOptions::new().write(true).open(dir.path.join("tasks")));
        opened.collect::<Result<_, _>>().map(CgroupEntry)
    }

    /// Returns the number of processes that the kernel killed for lack of memory.
    pub fn oom_kills(&self) -> u64 {
        let Some(dir) = self.dirs.iter().find(|dir| dir.controllers.contains(&"memory")) else {
            return 0;
        };
        let file = if dir.v2 { "memory.events" } else { "memory.oom_control" };
        let text = fs::read_to_string(dir.path.join(file)).unwrap_or_default();
        text.lines()
            .find_map(|line| line.strip_prefix("oom_kill "))
            .and_then(|count| count.trim().parse().ok())
            .unwrap_or(0)
    }

    /// Kills all processes in the cgroup.
    pub fn kill(&self) {
        self.dirs.iter().for_each(|dir| kill_in(&dir.path));
    }

    /// Removes the directories. Returns `false` if some could not be removed because they are not empty.
    pub fn remove(&mut self) -> bool {
        self.dirs.retain(|dir| sweep_dir(&dir.path).is_err());
        self.dirs.is_empty()
    }
}

/// Open `tasks` files of a cgroup of version 1.
pub struct CgroupEntry(Vec<fs::File>);

impl CgroupEntry {
    /// Moves the calling process into the cgroup. It must be single-threaded: a thread that moves itself takes no
    /// system-wide lock, whereas moving a process does, and takes milliseconds.
    pub fn enter(self) -> io::Result<()> {
        self.0.into_iter().try_for_each(|mut tasks| tasks.write_all(b"0"))
    }
}

fn kill_in(path: &Path) {
    if fs::write(path.join("cgroup.kill"), "1").is_ok() {
        return;
    }
    for pid in fs::read_to_string(path.join("cgroup.procs"))
        .unwrap_or_default()
        .lines()
    {
        // Skips 0, which stands for a process that is not visible in this pid namespace, and negative numbers.
        if let Ok(pid @ 2..) = pid.parse::<i32>() {
            let _ = sys::kill(pid, libc::SIGKILL);
        }
    }
}

/// Removes the cgroup of a pod whose shim is gone, such as `sampan/<uid>`, with nested cgroups and all processes in
/// them. Parent cgroups are removed with their last pod. Waits for killed processes for at most two seconds.
///
/// # Errors
/// If a cgroup cannot be removed. The error names it.
pub fn sweep(name: &str) -> io::Result<()> {
    if name
        .split('/')
        .any(|part| part.is_empty() || part == "." || part == "..")
    {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("\"{name}\" is not a valid name of a pod's cgroup"),
        ));
    }

    let deadline = Instant::now() + Duration::from_secs(2);
    for mount in Hierarchy::detect().mounts {
        let path = mount.path.join(name);
        while let Err(error) = sweep_dir(&path) {
            if Instant::now() > deadline {
                return Err(io::Error::new(
                    error.kind(),
                    format!("cannot remove {}: {}", path.display(), reason(&error)),
                ));
            }
            thread::sleep(Duration::from_millis(5));
        }

        let mut above = Path::new(name)
            .ancestors()
            .skip(1)
            .filter(|above| !above.as_os_str().is_empty());
        // This fails if another pod is there.
        above.try_for_each(|above| fs::remove_dir(mount.path.join(above))).ok();
    }

    Ok(())
}

/// Removes a cgroup's directory, after killing its processes and removing nested cgroups if needed.
fn sweep_dir(path: &Path) -> io::Result<()> {
    // Most cgroups are empty by now, and listing their files and processes costs more than their removal.
    if sampan_atomic_file::ignoring(io::ErrorKind::NotFound, fs::remove_dir(path)).is_ok() {
        return Ok(());
    }
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries
        .flatten()
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
    {
        sweep_dir(&entry.path())?;
    }
    kill_in(path);
    match fs::remove_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::Forked;

    /// This also works on hosts with version 1, whose version 2 hierarchy has no controllers but can be cloned into.
    #[test]
    #[allow(unsafe_code)] // The call of `clone`.
    fn a_process_is_cloned_into_version_two() {
        let table = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let unified = table.lines().find(|line| line.contains(" - cgroup2 "));
        let root = rustix::process::geteuid().is_root();
        let Some(unified) = unified.filter(|_| root) else {
            test_support::skip!("needs root and a cgroup hierarchy of version 2");
            return;
        };
        let name = format!("sampan-unit-{}/pod/web", std::process::id());
        let hierarchy = Hierarchy::parse(unified, |_| "pids".to_owned());
        let (mut cgroup, _) = Cgroup::create(&hierarchy, &name, &Limits::default(), false).unwrap();
        let target = cgroup.clone_target().unwrap().unwrap();
        // SAFETY: the child only spins, so it needs no lock of the test's other threads.
        let forked = unsafe { sys::clone(0, Some(std::os::fd::AsFd::as_fd(&target))) };
        let Forked::Parent(pid) = forked.unwrap() else {
            loop {
                std::hint::spin_loop();
            }
        };
        let own = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
        cgroup.kill();
        let id = rustix::process::Pid::from_raw(pid).unwrap();
        let (_, status) = rustix::process::waitpid(Some(id), rustix::process::WaitOptions::empty())
            .unwrap()
            .unwrap();
        assert!(cgroup.remove());
        for parent in Path::new(&name).ancestors().skip(1).take(2) {
            fs::remove_dir(hierarchy.mounts[0].path.join(parent)).unwrap();
        }
        assert!(own.lines().any(|line| line.ends_with(&format!(":/{name}"))), "{own}");
        assert_eq!(status.terminating_signal(), Some(9));
    }

    #[test]
    fn only_a_pods_cgroup_is_swept() {
        for name in ["", "/", "..", "sampan/../..", "sampan//x"] {
            assert!(sweep(name).is_err(), "{name}");
        }
    }
}
