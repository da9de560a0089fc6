//! Changes the CPUs and memory nodes of running containers.
use super::{
    detect::{Mounted, is_removed},
    limit::HIERARCHY,
};
use crate::protocol::Cpuset;
use std::{fs, io, path::Path};

fn mount() -> Option<&'static Mounted> {
    HIERARCHY.with("cpuset")
}

impl Cpuset {
    /// Returns all that pods can get; `None` if the host has no such controller.
    pub fn of_host() -> Option<Cpuset> {
        let mount = mount()?;
        let read = |name: &str| {
            let file = if mount.v2 {
                format!("cpuset.{name}.effective")
            } else {
                format!("cpuset.effective_{name}")
            };
            fs::read_to_string(mount.path.join(file)).ok()
        };
        Some(Cpuset {
            cpus: read("cpus")?,
            mems: read("mems")?,
        })
    }

    /// Returns the names of the cgroups directly below one, such as those of the containers in `sampan/<uid>`.
    pub fn names_below(name: &str) -> Vec<String> {
        mount()
            .map(|mount| children(&mount.path.join(name)))
            .unwrap_or_default()
    }

    /// Confines a cgroup and those below it, unless it is gone.
    ///
    /// # Errors
    /// If the kernel refuses.
    pub fn apply(&self, name: &str) -> io::Result<()> {
        let Some(mount) = mount() else { return Ok(()) };
        set(&mount.path.join(name), mount.v2, "cpuset.cpus", &self.cpus)?;
        set(&mount.path.join(name), mount.v2, "cpuset.mems", &self.mems)
    }
}

fn children(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let dirs = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    dirs.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

fn set(dir: &Path, v2: bool, file: &str, list: &str) -> io::Result<()> {
    let path = dir.join(file);
    let written = fs::read_to_string(&path).and_then(|before| {
        if before.trim() == list {
            return Ok(());
        }
        // With version 1 a cpuset must contain those below it at all times.
        let below = if v2 { Vec::new() } else { children(dir) };
        if !below.is_empty() {
            fs::write(&path, format!("{list},{before}"))?;
            below.iter().try_for_each(|name| set(&dir.join(name), v2, file, list))?;
        }
        fs::write(&path, list)
    });
    written.or_else(|error| if is_removed(&error) { Ok(()) } else { Err(error) })
}
