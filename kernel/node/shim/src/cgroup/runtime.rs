//! The cgroup for the processes that pods need besides their containers: shims and FUSE daemons.
//!
//! They start in the agent's cgroup, and systemd kills all processes in the cgroup of a unit that it stops. It tracks
//! processes in the hierarchy of version 2, and in the hierarchy `name=systemd` of version 1.
//!
//! Keeps the invariant N1 of `docs/internals/node.md`.
use super::detect::{is_removed, processes};
use crate::{error::reason, sys};
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

/// Name of the cgroup beside those of the pods. No uid has an underscore.
const NAME: &str = "_runtime";

/// Time in which the kernel releases a cgroup whose last process has ended.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(200);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The cgroup of a node's shims and FUSE daemons. It exists while it has processes.
#[derive(Clone, Debug, Default)]
pub struct RuntimeCgroup {
    /// Path below the mount of each hierarchy.
    name: PathBuf,
    hierarchies: Vec<Tracking>,
    /// Mount point of procfs.
    proc: PathBuf,
}

/// A hierarchy in which systemd tracks processes.
#[derive(Clone, Debug)]
struct Tracking {
    mount: PathBuf,
    /// The cgroup that is mounted. In a container it may not be the hierarchy's root.
    root: PathBuf,
    /// The second field of the hierarchy's line in `/proc/<pid>/cgroup`.
    label: &'static str,
}

impl RuntimeCgroup {
    /// Returns the cgroup below the parent of the pods' cgroups, such as `sampan`. The default value moves no process.
    pub fn below(parent: &str) -> Self {
        Self::detect(parent, Path::new("/proc"))
    }

    /// Returns another cgroup of the same parent. Its name must have an underscore.
    #[must_use]
    pub fn beside(mut self, name: &str) -> Self {
        self.name.set_file_name(name);
        self
    }

    /// Gives the cgroup the highest weight for processor time, where its hierarchy has that controller.
    pub fn prefer(&self) {
        for hierarchy in &self.hierarchies {
            let weight = hierarchy.mount.join(&self.name).join("cpu.weight");
            let file = File::options().write(true).open(weight);
            let _ = file.and_then(|mut file| file.write_all(b"10000"));
        }
    }

    fn detect(parent: &str, proc: &Path) -> Self {
        let table = fs::read_to_string(proc.join("self/mountinfo")).unwrap_or_default();
        let mut hierarchies: Vec<Tracking> = Vec::new();
        for found in table.lines().filter_map(Tracking::parse) {
            if hierarchies.iter().all(|known| known.label != found.label) {
                hierarchies.push(found);
            }
        }
        RuntimeCgroup {
            name: Path::new(parent).join(NAME),
            hierarchies,
            proc: proc.to_owned(),
        }
    }

    /// Moves a process that has no children yet into the cgroup.
    ///
    /// # Errors
    /// If the kernel refuses. The error names the cgroup.
    pub fn add(&self, pid: i32) -> io::Result<()> {
        let mut to_leave = self.to_leave(pid.to_string());
        to_leave.try_for_each(|hierarchy| self.move_into(hierarchy, pid))
    }

    /// Makes a command enter the cgroup before its program runs, and so before it can fork.
    ///
    /// # Errors
    /// As [`RuntimeCgroup::add`].
    pub fn add_at_spawn(&self, command: &mut Command) -> io::Result<()> {
        let open = |hierarchy| self.with_list(hierarchy, Ok);
        let lists: Vec<File> = self.to_leave("self".to_owned()).map(open).collect::<Result<_, _>>()?;
        if !lists.is_empty() {
            sys::write_before_exec(command, lists, b"0");
        }
        Ok(())
    }

    /// Waits until no process in the cgroup has this environment variable, or for `timeout`.
    pub fn wait_for_end(&self, variable: &str, timeout: Duration) {
        let begun = Instant::now();
        for hierarchy in &self.hierarchies {
            let members = || processes(&hierarchy.mount.join(&self.name)).into_iter();
            while members().any(|pid| self.has_variable(pid, variable)) && begun.elapsed() < timeout {
                thread::sleep(POLL_INTERVAL);
            }
        }
    }

    /// Removes the cgroup and its parents unless they are in use.
    pub fn remove(&self) {
        let begun = Instant::now();
        for hierarchy in &self.hierarchies {
            let dir = hierarchy.mount.join(&self.name);
            while remove_empty(&dir).is_err_and(|error| error.kind() == io::ErrorKind::ResourceBusy)
                && processes(&dir).is_empty()
                && begun.elapsed() < RELEASE_TIMEOUT
            {
                thread::sleep(POLL_INTERVAL);
            }
            let above = dir.ancestors().skip(1);
            let mut above = above.take_while(|above| *above != hierarchy.mount);
            // This fails if a pod is there.
            let _ = above.try_for_each(fs::remove_dir);
        }
    }

    /// Returns the hierarchies in which a process has to be moved.
    fn to_leave(&self, process: String) -> impl Iterator<Item = &Tracking> {
        let all = self.hierarchies.iter();
        all.filter(move |hierarchy| self.source(hierarchy, &process).is_some())
    }

    /// Returns the directory of a process's cgroup, if the process has to leave it. It stays in the root cgroup, which
    /// belongs to no unit, because a move takes milliseconds.
    fn source(&self, hierarchy: &Tracking, process: &str) -> Option<PathBuf> {
        let text = fs::read_to_string(self.proc.join(process).join("cgroup")).ok()?;
        let mut lines = text.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let (_, path) = lines.find(|(label, _)| *label == hierarchy.label)?;
        let path = Path::new(path).strip_prefix(&hierarchy.root).ok()?;
        (!path.as_os_str().is_empty() && path != self.name).then(|| hierarchy.mount.join(path))
    }

    fn move_into(&self, hierarchy: &Tracking, pid: i32) -> io::Result<()> {
        self.with_list(hierarchy, |mut list| {
            match list.write_all(format!("{pid}\n").as_bytes()) {
                Err(error) if error.raw_os_error() == Some(libc::ESRCH) => Ok(()),
                written => written,
            }
        })
    }

    /// Creates the cgroup, and calls `work` with its `cgroup.procs`.
    fn with_list<T>(&self, hierarchy: &Tracking, work: impl Fn(File) -> io::Result<T>) -> io::Result<T> {
        let dir = hierarchy.mount.join(&self.name);
        let attempt = || {
            fs::create_dir_all(&dir)?;
            work(File::options().append(true).open(dir.join("cgroup.procs"))?)
        };
        // The end of another pod removes the cgroup while it is empty.
        let done = (0..5)
            .map(|_| attempt())
            .find(|done| !done.as_ref().is_err_and(is_removed));
        done.unwrap_or_else(attempt).map_err(|error| {
            let message = format!("cannot use the cgroup {}: {}", dir.display(), reason(&error));
            io::Error::new(error.kind(), message)
        })
    }

    fn has_variable(&self, pid: i32, name: &str) -> bool {
        let environment = fs::read(self.proc.join(format!("{pid}/environ"))).unwrap_or_default();
        let prefix = format!("{name}=");
        let mut variables = environment.split(|byte| *byte == 0);
        variables.any(|variable| variable.starts_with(prefix.as_bytes()))
    }
}

impl Tracking {
    /// Parses a line of `mountinfo`.
    fn parse(line: &str) -> Option<Tracking> {
        let (mount, filesystem) = line.split_once(" - ")?;
        let mut filesystem = filesystem.split(' ');
        let label = match filesystem.next()? {
            "cgroup2" => "",
            "cgroup" if filesystem.nth(1)?.split(',').any(|option| option == "name=systemd") => "name=systemd",
            _ => return None,
        };
        let mut fields = mount.split(' ').skip(3).map(PathBuf::from);
        Some(Tracking {
            root: fields.next()?,
            mount: fields.next()?,
            label,
        })
    }
}

/// Removes a cgroup without processes, with the cgroups that a privileged container has created in it.
fn remove_empty(dir: &Path) -> io::Result<()> {
    if processes(dir).is_empty() {
        let nested = fs::read_dir(dir)?.flatten().map(|entry| entry.path());
        nested
            .filter(|path| path.is_dir())
            .try_for_each(|path| remove_empty(&path))?;
    }
    fs::remove_dir(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIT: &str = "/system.slice/sampan.service";

    /// Directories that stand for procfs and for a hierarchy of each version.
    struct Host(tempfile::TempDir);

    impl Host {
        fn new(root: &str) -> Host {
            let host = Host(tempfile::tempdir().unwrap());
            let at = host.0.path().display();
            let table = format!(
                "1 0 0:1 {root} {at}/memory rw - cgroup cgroup rw,memory\n\
                 2 0 0:2 {root} {at}/systemd rw shared:5 - cgroup cgroup rw,xattr,name=systemd\n\
                 3 0 0:3 {root} {at}/unified rw - cgroup2 cgroup2 rw,nsdelegate\n"
            );
            host.append("proc/self/mountinfo", &table);
            for hierarchy in ["systemd", "unified"] {
                host.append(&format!("{hierarchy}/sampan/_runtime/cgroup.procs"), "");
            }
            host
        }

        fn append(&self, file: &str, text: &str) {
            let path = self.0.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let mut file = File::options().create(true).append(true).open(path).unwrap();
            file.write_all(text.as_bytes()).unwrap();
        }

        fn process(&self, pid: &str, cgroup: &str) {
            let lines = format!("2:memory:/other\n1:name=systemd:{cgroup}\n0::{cgroup}\n");
            self.append(&format!("proc/{pid}/cgroup"), &lines);
            for hierarchy in ["systemd", "unified"] {
                self.append(&format!("{hierarchy}{cgroup}/cgroup.procs"), &format!("{pid}\n"));
            }
        }

        fn cgroup(&self) -> RuntimeCgroup {
            RuntimeCgroup::detect("sampan", &self.0.path().join("proc"))
        }

        fn moved(&self) -> [Vec<i32>; 2] {
            ["systemd", "unified"].map(|hierarchy| processes(&self.0.path().join(hierarchy).join("sampan/_runtime")))
        }
    }

    #[test]
    fn a_shim_leaves_a_unit_but_not_the_root_cgroup() {
        for (root, unit) in [("/", UNIT), ("/docker/1", "/docker/1/sampan.service")] {
            let host = Host::new(root);
            host.process("10", unit);
            host.process("11", root);
            for pid in [10, 11, 12] {
                host.cgroup().add(pid).unwrap();
            }
            assert_eq!(host.moved(), [[10], [10]], "{root}");
        }
    }

    #[test]
    fn a_program_enters_before_it_runs() {
        let host = Host::new("/");
        host.process("self", UNIT);
        let mut command = Command::new("cat");
        command.arg(host.0.path().join("unified/sampan/_runtime/cgroup.procs"));
        host.cgroup().add_at_spawn(&mut command).unwrap();
        assert_eq!(command.output().unwrap().stdout, b"0");
    }
}
