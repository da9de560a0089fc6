//! Writes limits to the files of a cgroup.
use super::{
    Hierarchy,
    detect::{CONTROLLERS, HUGETLB, is_removed},
    usage::usage_of,
};
use crate::{error::SetupError, protocol::Limits};
use std::{fs, io, path::Path, sync::LazyLock};

/// Default CPU period, in microseconds.
pub const DEFAULT_PERIOD: u64 = 100_000;

/// The table of mounts grows with the pods, so it is read once for the calls that a pod's start waits for.
pub(super) static HIERARCHY: LazyLock<Hierarchy> = LazyLock::new(Hierarchy::detect);

/// Returns whether a limit depends on one of these controllers. A weight does not count, since it has no effect without
/// contention.
pub fn requires_any(limits: &Limits, controllers: &[&str]) -> bool {
    controllers.iter().any(|controller| match *controller {
        "cpu" => limits.cpu_quota.is_some(),
        "memory" => limits.memory.is_some(),
        "pids" => limits.pids.is_some(),
        "cpuset" => limits.cpuset.is_some(),
        HUGETLB => limits.huge_pages.values().any(|bytes| *bytes > 0),
        _ => false,
    })
}

/// Writes the limits that these controllers enforce.
pub fn apply(dir: &Path, v2: bool, controllers: &[&str], limits: &Limits) -> io::Result<()> {
    for controller in controllers {
        write(dir, files(controller, v2, limits))?;
    }
    Ok(())
}

fn write(dir: &Path, files: Vec<(String, String, bool)>) -> io::Result<()> {
    for (file, value, needed) in files {
        match fs::write(dir.join(file), value) {
            Err(error) if needed => return Err(error),
            // Optional features, such as swap accounting, which the kernel may lack.
            _ => {}
        }
    }
    Ok(())
}

/// Makes Linux create the inodes of all files of limits, which takes longer than a write to them.
pub fn look_up(dir: &Path, v2: bool, controllers: &[&str]) {
    let all = Limits {
        cpu_shares: Some(0),
        cpu_quota: Some(0),
        memory: Some(0),
        pids: Some(0),
        ..Limits::default()
    };
    for (file, ..) in controllers.iter().flat_map(|controller| files(controller, v2, &all)) {
        let _ = fs::metadata(dir.join(file));
    }
}

/// Changes the limits of a running container's cgroup, such as `sampan/<uid>/<container>`.
///
/// # Errors
/// If the container uses more memory than its new limit, since the kernel would kill it; if the kernel refuses a limit.
pub fn resize(name: &str, limits: &Limits) -> io::Result<()> {
    resize_in(&Hierarchy::detect(), name, limits)
}

/// Limits a pod's cgroup, such as `sampan/<uid>`. With `before_container` it is created, and keeps a higher limit that it
/// cannot lose yet: version 1 allows no CPU quota below that of a container.
///
/// # Errors
/// As [`resize`].
pub fn limit_pod(name: &str, limits: &Limits, before_container: bool) -> io::Result<()> {
    limit_pod_in(&HIERARCHY, name, limits, before_container)
}

fn limit_pod_in(hierarchy: &Hierarchy, name: &str, limits: &Limits, before_container: bool) -> io::Result<()> {
    hierarchy.missing(limits).map_err(|error| io::Error::other(error.0))?;
    let may_pass =
        |error: &io::Error| matches!(error.kind(), io::ErrorKind::ResourceBusy | io::ErrorKind::InvalidInput);
    for mount in &hierarchy.mounts {
        for &controller in mount.controllers.iter().filter(|one| requires_any(limits, &[**one])) {
            if before_container {
                mount.make(name)?;
            }
            let dir = mount.path.join(name);
            let mut files = files(controller, mount.v2, limits);
            // A lack of memory ends one container, and not the pod. Each container has its own limit of swap.
            files.retain(|(file, ..)| file != "memory.oom.group" && file != "memory.swap.max");
            let prepared = match controller {
                "memory" => prepare_memory(hierarchy, name, limits),
                "cpu" => prepare_period(hierarchy, name, limits),
                _ => Ok(()),
            };
            match prepared.and_then(|()| write(&dir, files)) {
                Err(error) if before_container && may_pass(&error) => {}
                written => written?,
            }
        }
    }
    Ok(())
}

impl Hierarchy {
    /// Limits the processes and threads below a pod's cgroup. The file is the same in both versions.
    pub(crate) fn limit_pids(&self, pod: &str, most: u32) -> io::Result<()> {
        let mount = self
            .with("pids")
            .ok_or_else(|| io::Error::other("this host has no pids cgroup controller"))?;
        mount.make(pod)?;
        fs::write(mount.path.join(pod).join("pids.max"), most.to_string())
    }

    /// Lets Linux fill the cpusets of version 1 that are created below and beside a pod's. Otherwise each needs a write of
    /// `cpuset.cpus`, which visits all cpusets under a global lock.
    pub(crate) fn clone_cpusets(&self, pod: &str) {
        let mut of_v1 = self.mounts.iter().filter(|mount| !mount.v2);
        let Some(mount) = of_v1.find(|mount| mount.controllers.contains(&"cpuset")) else {
            return;
        };
        let names = Path::new(pod).ancestors().take(2);
        for name in names.filter(|name| !name.as_os_str().is_empty()) {
            let _ = fs::write(mount.path.join(name).join("cgroup.clone_children"), "1");
        }
    }
}

/// Sets the weight of a pod's cgroup, such as `sampan/<uid>`, in [`Limits::cpu_shares`]. The weights of its containers
/// count only among themselves. Does nothing where the pod has no cgroup with the controller `cpu`.
///
/// # Errors
/// If Linux refuses the weight.
pub fn set_weight(name: &str, shares: u64) -> io::Result<()> {
    set_weight_in(&HIERARCHY, name, shares)
}

fn set_weight_in(hierarchy: &Hierarchy, name: &str, shares: u64) -> io::Result<()> {
    let limits = Limits {
        cpu_shares: Some(shares),
        ..Limits::default()
    };
    for mount in hierarchy
        .mounts
        .iter()
        .filter(|mount| mount.controllers.contains(&"cpu"))
    {
        for (file, value, _) in files("cpu", mount.v2, &limits) {
            let path = mount.path.join(name).join(file);
            // Linux refuses to create a missing file of a cgroup with EACCES, so the error does not tell.
            fs::write(&path, value).or_else(|error| if path.exists() { Err(error) } else { Ok(()) })?;
        }
    }
    Ok(())
}

fn resize_in(hierarchy: &Hierarchy, name: &str, limits: &Limits) -> io::Result<()> {
    hierarchy.missing(limits).map_err(|error| io::Error::other(error.0))?;
    prepare_memory(hierarchy, name, limits)?;
    prepare_period(hierarchy, name, limits)?;
    for mount in &hierarchy.mounts {
        apply(&mount.path.join(name), mount.v2, &mount.controllers, limits)?;
    }
    Ok(())
}

/// Sets or lifts the CPU quota of a cgroup, unless it is gone.
///
/// # Errors
/// If the kernel refuses.
pub fn set_quota(name: &str, limits: &Limits) -> io::Result<()> {
    let Some(mount) = HIERARCHY.with("cpu") else {
        return Ok(());
    };
    let dir = mount.path.join(name);
    let (file, none) = if mount.v2 {
        ("cpu.max", "max")
    } else {
        ("cpu.cfs_quota_us", "-1")
    };
    let written = match limits.cpu_quota {
        Some(_) => apply(&dir, mount.v2, &["cpu"], limits),
        None => fs::write(dir.join(file), none).and_then(|()| apply(&dir, mount.v2, &["cpu"], limits)),
    };
    match written {
        Err(error) if is_removed(&error) => Ok(()),
        written => written,
    }
}

/// Returns whether [`Limits::swap`] has an effect on this host.
pub fn can_limit_swap() -> bool {
    HIERARCHY.with("memory").is_some_and(|mount| mount.v2)
}

/// Lifts a quota of version 1 before its period changes: the old quota in the new period may not fit the pod's other cgroups.
fn prepare_period(hierarchy: &Hierarchy, name: &str, limits: &Limits) -> io::Result<()> {
    if let Some((mount, period)) = hierarchy.with("cpu").filter(|mount| !mount.v2).zip(limits.cpu_period) {
        let dir = mount.path.join(name);
        if fs::read_to_string(dir.join("cpu.cfs_period_us"))?.trim() != period.to_string() {
            fs::write(dir.join("cpu.cfs_quota_us"), "-1")?;
        }
    }
    Ok(())
}

/// Precedes a change of the memory limit.
fn prepare_memory(hierarchy: &Hierarchy, name: &str, limits: &Limits) -> io::Result<()> {
    let Some(limit) = limits.memory else { return Ok(()) };
    if usage_of(hierarchy, name).memory > Some(limit) {
        let message = format!("attempting to set memory limit ({limit}) below current usage");
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, message));
    }
    if let Some(mount) = hierarchy
        .mounts
        .iter()
        .find(|mount| !mount.v2 && mount.controllers.contains(&"memory"))
    {
        // Version 1 requires memory plus swap to be at least the memory limit, so an increase sets it first. A
        // decrease fails here, and is written again after the memory limit.
        let _ = fs::write(
            mount.path.join(name).join("memory.memsw.limit_in_bytes"),
            limit.to_string(),
        );
    }
    Ok(())
}

/// Returns the files to write, with their contents, and whether a failure is an error. The kernel requires this order.
fn files(controller: &str, v2: bool, limits: &Limits) -> Vec<(String, String, bool)> {
    let mut files = Vec::new();
    let period = limits.cpu_period.unwrap_or(DEFAULT_PERIOD);
    match (controller, v2) {
        ("cpu", true) => {
            files.extend(
                limits
                    .cpu_shares
                    .map(|shares| ("cpu.weight", weight(shares).to_string(), false)),
            );
            files.extend(
                limits
                    .cpu_quota
                    .map(|quota| ("cpu.max", format!("{quota} {period}"), true)),
            );
        }
        ("cpu", false) => {
            files.extend(
                limits
                    .cpu_shares
                    .map(|shares| ("cpu.shares", shares.clamp(2, 262_144).to_string(), false)),
            );
            if let Some(quota) = limits.cpu_quota {
                files.push(("cpu.cfs_period_us", period.to_string(), true));
                files.push(("cpu.cfs_quota_us", quota.to_string(), true));
            }
        }
        ("memory", true) => {
            if let Some(memory) = limits.memory {
                files.push(("memory.max", memory.to_string(), true));
            }
            let swap = limits.swap.or(limits.memory.and(Some(0)));
            files.extend(swap.map(|swap| ("memory.swap.max", swap.to_string(), false)));
            // As with the kubelet, a container ends as a whole, also one without a limit.
            files.push(("memory.oom.group", "1".to_owned(), false));
        }
        ("memory", false) => {
            if let Some(memory) = limits.memory {
                files.push(("memory.limit_in_bytes", memory.to_string(), true));
                files.push(("memory.memsw.limit_in_bytes", memory.to_string(), false));
            }
        }
        ("cpuset", _) => {
            if let Some(cpuset) = limits.cpuset.clone() {
                files.extend([("cpuset.cpus", cpuset.cpus, true), ("cpuset.mems", cpuset.mems, true)]);
            }
        }
        ("pids", _) => files.extend(limits.pids.map(|pids| ("pids.max", pids.to_string(), true))),
        (HUGETLB, _) => return huge_page_files(v2, limits),
        _ => {}
    }

    files
        .into_iter()
        .map(|(file, value, needed)| (file.to_owned(), value, needed))
        .collect()
}

fn huge_page_files(v2: bool, limits: &Limits) -> Vec<(String, String, bool)> {
    let mut files = Vec::new();
    let end = if v2 { "max" } else { "limit_in_bytes" };
    for (size, bytes) in &limits.huge_pages {
        let size = match (size >> 30, size >> 20) {
            (0, 0) => format!("{}KB", size >> 10),
            (0, mebibytes) => format!("{mebibytes}MB"),
            (gibibytes, _) => format!("{gibibytes}GB"),
        };
        files.push((format!("hugetlb.{size}.{end}"), bytes.to_string(), *bytes > 0));
        // This limit fails `mmap`, so a program can fall back. The other kills it at its first access.
        files.push((format!("hugetlb.{size}.rsvd.{end}"), bytes.to_string(), false));
    }
    files
}

/// Converts version 1's shares (2 to 262144) to version 2's weight (1 to 10000), as runc and crun do: the logarithm
/// of the weight is the parabola through both minima, both maxima and both defaults (1024 and 100).
fn weight(shares: u64) -> u64 {
    let log = (shares.clamp(2, 262_144) as f64).log2();
    10_f64.powf((log - 1.0) * (log + 126.0) / 612.0).ceil() as u64
}

impl Hierarchy {
    /// Checks for missing controllers: an error if a limit needs one, otherwise warnings.
    pub fn missing(&self, limits: &Limits) -> Result<Vec<String>, SetupError> {
        let mut warnings = Vec::new();
        let of_pages = requires_any(limits, &[HUGETLB]).then_some(HUGETLB);
        for name in CONTROLLERS.into_iter().chain(of_pages) {
            if self.mounts.iter().any(|mount| mount.controllers.contains(&name)) {
                continue;
            }
            let text = format!("the {name} limit cannot be enforced: this host has no {name} cgroup controller");
            if requires_any(limits, &[name]) {
                return Err(SetupError(text));
            }
            warnings.push(text.replace("limit cannot be enforced", "cgroup is not used"));
        }
        Ok(warnings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memory_limit_falls_no_lower_than_the_usage() {
        let dir = tempfile::tempdir().unwrap();
        let table = format!("1 1 0:1 / {} rw - cgroup2 cgroup2 rw", dir.path().display());
        let hierarchy = Hierarchy::parse(&table, |_| "cpu memory pids".to_owned());
        fs::write(dir.path().join("memory.current"), "5000\n").unwrap();
        let resize = |memory| {
            let limits = Limits {
                memory: Some(memory),
                ..Limits::default()
            };
            let result = resize_in(&hierarchy, "", &limits);
            (
                result.is_ok(),
                fs::read_to_string(dir.path().join("memory.max")).unwrap(),
            )
        };
        assert_eq!(resize(6000), (true, "6000".to_owned()));
        assert_eq!(resize(4000), (false, "6000".to_owned()));
    }

    #[test]
    fn a_pod_is_limited_without_being_killed_as_a_whole() {
        let dir = tempfile::tempdir().unwrap();
        let table = format!("1 1 0:1 / {} rw - cgroup2 cgroup2 rw", dir.path().display());
        let hierarchy = Hierarchy::parse(&table, |_| "cpu memory pids".to_owned());
        let (pod, limits) = (dir.path().join("pod"), |memory| Limits {
            memory: Some(memory),
            ..Limits::default()
        });
        limit_pod_in(&hierarchy, "pod", &limits(6000), true).unwrap();
        fs::write(pod.join("memory.current"), "5000\n").unwrap();
        limit_pod_in(&hierarchy, "pod", &limits(4000), true).unwrap();
        limit_pod_in(&hierarchy, "pod", &limits(4000), false).unwrap_err();
        assert_eq!(fs::read_to_string(pod.join("memory.max")).unwrap(), "6000");
        assert!(!pod.join("memory.oom.group").exists() && !pod.join("memory.swap.max").exists());
    }

    #[test]
    fn huge_pages_are_limited_or_refused() {
        let dir = tempfile::tempdir().unwrap();
        let table = format!("1 1 0:1 / {} rw - cgroup2 cgroup2 rw", dir.path().display());
        let limits = Limits {
            huge_pages: [(2 << 20, 4 << 20), (1 << 30, 0)].into(),
            ..Limits::default()
        };
        let limit = |there: &str| limit_pod_in(&Hierarchy::parse(&table, |_| there.to_owned()), "pod", &limits, true);
        assert!(limit("cpu").unwrap_err().to_string().contains("no hugetlb cgroup"));
        limit("cpu hugetlb").unwrap();
        let read = |file| fs::read_to_string(dir.path().join("pod").join(file)).unwrap();
        assert_eq!(["hugetlb.2MB.max", "hugetlb.1GB.rsvd.max"].map(read), ["4194304", "0"]);
    }

    #[test]
    fn a_pod_gets_its_weight_in_both_versions() {
        for (kind, file, weight) in [("cgroup2", "cpu.weight", "100"), ("cgroup", "cpu.shares", "1024")] {
            let dir = tempfile::tempdir().unwrap();
            let table = format!("1 1 0:1 / {} rw - {kind} cgroup rw,cpu", dir.path().display());
            let hierarchy = Hierarchy::parse(&table, |_| "cpu memory pids".to_owned());
            fs::create_dir(dir.path().join("pod")).unwrap();
            set_weight_in(&hierarchy, "pod", 1024).unwrap();
            set_weight_in(&hierarchy, "gone", 1024).unwrap();
            fs::create_dir_all(dir.path().join("refusing").join(file)).unwrap();
            set_weight_in(&hierarchy, "refusing", 1024).unwrap_err();
            assert_eq!(fs::read_to_string(dir.path().join("pod").join(file)).unwrap(), weight);
            assert_eq!(fs::read_dir(dir.path().join("pod")).unwrap().count(), 1);
            assert!(!dir.path().join("gone").exists());
        }
    }

    #[test]
    fn a_container_without_a_limit_is_killed_as_a_whole() {
        let written = files("memory", true, &Limits::default());
        assert_eq!(written, [("memory.oom.group".to_owned(), "1".to_owned(), false)]);
    }

    #[test]
    fn both_versions_say_the_same() {
        let limits = Limits {
            cpu_quota: Some(50_000),
            cpu_shares: Some(1024),
            memory: Some(4096),
            swap: Some(512),
            ..Limits::default()
        };
        let names = |controller, v2| {
            files(controller, v2, &limits)
                .into_iter()
                .map(|(f, v, _)| format!("{f}={v}"))
                .collect()
        };
        let (one, two): (Vec<String>, Vec<String>) = (names("cpu", false), names("cpu", true));
        assert_eq!(
            one,
            ["cpu.shares=1024", "cpu.cfs_period_us=100000", "cpu.cfs_quota_us=50000"]
        );
        assert_eq!(two, ["cpu.weight=100", "cpu.max=50000 100000"]);
        assert_eq!([0, 2, 102, 2048, 262_144].map(weight), [1, 1, 17, 174, 10_000]);
        assert_eq!(names("memory", true)[..2], ["memory.max=4096", "memory.swap.max=512"]);
        assert!(files("pids", true, &limits).is_empty());
        assert!(
            requires_any(&limits, &["cpu"])
                && !requires_any(
                    &Limits {
                        cpu_shares: Some(2),
                        ..Limits::default()
                    },
                    &["cpu"]
                )
        );
    }
}
