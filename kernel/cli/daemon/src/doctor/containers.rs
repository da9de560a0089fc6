//! Checks of what containers need from the kernel: cgroups, overlayfs, seccomp and AppArmor.
use super::{Finding, disk::existing, kernel_text};
use sampan_agent::{
    ControllerState,
    apparmor::{AppArmor, DEFAULT_PROFILE, Support},
    cgroup_controllers,
};
use std::{fs, path::Path};

/// File systems that overlayfs refuses for a writable layer, by their numbers in statfs(2).
const NO_UPPER_LAYER: [(i128, &str); 1] = [(0x6969, "NFS")];

pub fn cgroups(root: bool) -> Finding {
    if !root {
        let found = "not used without root: limits of CPU have no effect";
        return Finding::warn("cgroups", found, "sudo sampan up");
    }
    let mounts = kernel_text("/proc/self/mountinfo").unwrap_or_default();
    cgroups_of(version(&mounts), &cgroup_controllers())
}

/// Names the version of the mounted hierarchies.
fn version(mounts: &str) -> Option<&'static str> {
    // "… - TYPE SOURCE OPTIONS"
    let has = |kind: &str| mounts.contains(&format!(" - {kind} "));
    match (has("cgroup"), has("cgroup2")) {
        (false, true) => Some("v2"),
        (true, true) => Some("hybrid (v1 controllers)"),
        (true, false) => Some("v1"),
        (false, false) => None,
    }
}

fn cgroups_of(version: Option<&str>, controllers: &[(&str, ControllerState)]) -> Finding {
    let check = "cgroups";
    // A node empties an occupied cgroup at its start.
    let lacking = controllers
        .iter()
        .filter(|(_, state)| !matches!(state, ControllerState::Usable | ControllerState::Occupied));
    let (names, states): (Vec<&str>, Vec<ControllerState>) = lacking.copied().unzip();
    let (why, remedy) = match (version, states.first()) {
        (version, None) => return Finding::ok(check, format!("{}, with cpu memory pids", version.unwrap_or_default())),
        (None, _) => ("not mounted".to_owned(), "mount -t cgroup2 none /sys/fs/cgroup"),
        (Some(version), Some(ControllerState::ReadOnly)) => (
            format!("{version}, read-only"),
            "in a container: run the container privileged, with its own cgroup namespace",
        ),
        (Some(version), Some(_)) => (
            format!("{version}, without {}", names.join(", ")),
            "boot without cgroup_disable; some kernels, as that of the Raspberry Pi, need cgroup_enable=memory",
        ),
    };
    let effect = |name: &&str| match *name {
        "cpu" => "containers with a CPU limit do not start, and CPU requests have no weight",
        "memory" => "containers with a memory limit do not start, and the memory of pods is not measured",
        _ => "the processes of pods are not counted",
    };
    let effects: Vec<&str> = names.iter().map(effect).collect();
    Finding::warn(check, format!("{why}: {}", effects.join("; ")), remedy)
}

pub fn overlay(root: bool, data: &Path) -> Finding {
    let check = "overlayfs";
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let kind = rustix::fs::statfs(existing(&data.join("node/pods"))).map(|disk| i128::from(disk.f_type));
    let refused = NO_UPPER_LAYER.iter().find(|(number, _)| kind == Ok(*number));

    let (why, remedy) = match (overlay_in(Path::new("/"), &release), refused) {
        (Some(_), None) if root && crate::in_container::is_on_overlayfs(existing(&data.join("node"))) => {
            let found = format!(
                "{} is on it: the layers of containers are kept in memory",
                data.display()
            );
            return Finding::warn(check, found, "put the data directory on a volume");
        }
        (Some(found), None) => return Finding::ok(check, found),
        (Some(_), Some((_, name))) => (
            format!("cannot write to {name}, which {} is on", data.display()),
            "choose a directory on a local disk with --data-dir; in a container, a volume",
        ),
        (None, _) => (
            "not in this kernel".to_owned(),
            "install the modules of the running kernel, or use one with CONFIG_OVERLAY_FS",
        ),
    };

    let found = format!("{why}: containers do not start");
    if root {
        Finding::fail(check, found, remedy)
    } else {
        Finding::warn(check, found, "only needed with root")
    }
}

/// Says how the kernel of the system at `root` has overlayfs, if it does.
fn overlay_in(root: &Path, release: &str) -> Option<&'static str> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    if read("proc/filesystems")
        .split_whitespace()
        .any(|name| name == "overlay")
    {
        return Some("available");
    }
    // At a mount the kernel asks modprobe for the module with this alias.
    let aliases = read(&format!("lib/modules/{release}/modules.alias"));
    let has_module = aliases.lines().any(|line| line.starts_with("alias fs-overlay "));
    let may_load = read("proc/sys/kernel/modules_disabled").trim() != "1";
    (has_module && may_load).then_some("a module, which the first container loads")
}

pub fn seccomp() -> Finding {
    if Path::new("/proc/sys/kernel/seccomp/actions_avail").exists() {
        Finding::ok("seccomp", "available")
    } else {
        Finding::fail(
            "seccomp",
            "not in this kernel: only unconfined containers start",
            "use a kernel with CONFIG_SECCOMP_FILTER",
        )
    }
}

pub fn apparmor(root: bool) -> Finding {
    let check = "AppArmor";
    let apparmor = AppArmor::default();
    let unconfined = |why: &str, remedy: &str| {
        let effect = "containers get no profile, and those of the host attach to their programs by path";
        Finding::warn(check, format!("{why}: {effect}"), remedy)
    };
    match apparmor.support() {
        Support::Disabled => Finding::ok(check, "not enabled: containers get no profile"),
        _ if !root => Finding::ok(check, "enabled; not used without root"),
        Support::Hidden => unconfined(
            "enabled, without securityfs",
            "mount -t securityfs none /sys/kernel/security",
        ),
        Support::NoParser => unconfined("enabled, without apparmor_parser", "install the package apparmor"),
        Support::Parser(parser) => match apparmor.check_default(&parser) {
            Ok(()) => Finding::ok(check, format!("enabled: containers get the profile {DEFAULT_PROFILE}")),
            Err(error) => Finding::warn(
                check,
                error.to_string(),
                "repair the package apparmor; until then, only containers of the type Unconfined start",
            ),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Severity, *};
    use ControllerState::{Missing, ReadOnly, Usable};

    #[test]
    fn hosts_have_different_cgroups() {
        let v1 = "30 20 0:25 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory";
        let v2 = "31 20 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw";
        assert_eq!(version(v2), Some("v2"));
        assert_eq!(version(v1), Some("v1"));
        assert_eq!(version(&format!("{v1}\n{v2}")), Some("hybrid (v1 controllers)"));
        assert_eq!(version("1 1 0:1 / / rw - ext4 /dev/vda1 rw"), None);
    }

    #[test]
    fn a_missing_controller_names_the_containers_that_do_not_start() {
        let of = |version, cpu, memory| cgroups_of(version, &[("cpu", cpu), ("memory", memory), ("pids", Usable)]);
        assert_eq!(of(Some("v2"), Usable, Usable).severity, Severity::Ok);
        let found = of(Some("v2"), Usable, Missing).found;
        assert!(
            found.starts_with("v2, without memory: containers with a memory limit do not start"),
            "{found}"
        );
        for finding in [of(None, Missing, Missing), of(Some("v1"), ReadOnly, ReadOnly)] {
            assert_eq!(finding.severity, Severity::Warn, "pods without limits run");
            assert!(finding.found.contains("a CPU limit do not start"), "{finding:?}");
        }
    }

    #[test]
    fn overlayfs_may_be_a_module_that_is_not_loaded_yet() {
        let root = tempfile::tempdir().unwrap();
        let with = |file: &str, text: &str| {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
            overlay_in(root.path(), "6.12.1").is_some()
        };
        assert!(!with("proc/filesystems", "nodev\tproc\n\text4\n"));
        assert!(!with("lib/modules/6.1.0/modules.alias", "alias fs-overlay overlay\n"));
        assert!(with("lib/modules/6.12.1/modules.alias", "alias fs-overlay overlay\n"));
        assert!(!with("proc/sys/kernel/modules_disabled", "1\n"));
        assert!(with("proc/filesystems", "nodev\tproc\nnodev\toverlay\n"));
    }
}
