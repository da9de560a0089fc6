//! Checks of the kernel, and of this user's permissions.
use super::{Finding, kernel_text};
use crate::pod_limits;

/// Oldest kernel on which a container starts: the shim calls mount_setattr.
const OLDEST: (u32, u32) = (5, 12);

pub fn version() -> Finding {
    let name = rustix::system::uname();
    version_of(&name.release().to_string_lossy(), &name.machine().to_string_lossy())
}

fn version_of(release: &str, machine: &str) -> Finding {
    let parts = release.split(|letter: char| !letter.is_ascii_digit());
    let mut numbers = parts.map_while(|part| part.parse::<u32>().ok());
    let found = format!("Linux {release} on {machine}");
    if (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) >= OLDEST {
        return Finding::ok("kernel", found);
    }
    let found = format!("{found}: containers do not start");
    Finding::fail("kernel", found, "use a kernel of 5.12 or newer")
}

pub fn rights(root: bool) -> Finding {
    if root {
        Finding::ok("root", "running as root")
    } else {
        Finding::warn(
            "root",
            "not root: Wasm workloads only, on loopback addresses",
            "sudo sampan up",
        )
    }
}

pub fn inotify() -> Finding {
    let check = "inotify";
    let read =
        |name: &str| kernel_text(&format!("/proc/sys/fs/inotify/{name}")).and_then(|text| text.parse::<u64>().ok());
    let instances = read("max_user_instances").unwrap_or(0);
    let watches = read("max_user_watches").unwrap_or(0);
    let found = format!("{instances} instances, {watches} watches");
    if instances >= 128 && watches >= 8192 {
        return Finding::ok(check, found);
    }
    Finding::warn(
        check,
        found,
        "sysctl -w fs.inotify.max_user_instances=512 fs.inotify.max_user_watches=65536",
    )
}

pub fn limits(pods: u32, root: bool) -> Finding {
    match pod_limits::shortage(pods, root) {
        None => Finding::ok(
            "limits",
            format!("enough files, threads and namespaces for {pods} pods"),
        ),
        Some(shortage) => Finding::warn("limits", shortage.found, shortage.remedy),
    }
}

pub fn memory() -> Finding {
    let check = "memory";
    let info = kernel_text("/proc/meminfo").unwrap_or_default();
    let available = info.lines().find_map(|line| {
        line.strip_prefix("MemAvailable:")?
            .trim()
            .strip_suffix(" kB")?
            .parse::<u64>()
            .ok()
    });
    match available {
        Some(kib) if kib >= 256 << 10 => {
            Finding::ok(check, format!("{} available", sampan_output::progress::size(kib << 10)))
        }
        Some(kib) => Finding::warn(
            check,
            format!("{} available", sampan_output::progress::size(kib << 10)),
            "a node needs 256 MiB in addition to its pods",
        ),
        None => Finding::warn(check, "unknown", "check that /proc is mounted"),
    }
}

/// With a wrong clock, certificates are invalid.
pub fn clock(data: &std::path::Path) -> Finding {
    let now = jiff::Timestamp::now();
    if let Some((found, remedy)) = crate::up::clock_behind(data, now) {
        return Finding::fail("clock", format!("{found}, so `sampan up` waits"), remedy);
    }
    let found = format!("{now:.0}");
    match now.as_second() {
        // 2025 to 2100.
        1_735_689_600..4_102_444_800 => Finding::ok("clock", found),
        _ => Finding::fail("clock", found, "set the time: timedatectl set-ntp true"),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Severity, *};

    #[test]
    fn containers_need_the_system_calls_of_linux_5_12() {
        let severity = |release| version_of(release, "x86_64").severity;
        assert_eq!(
            ["5.10.0-30-amd64", "4.19.0", "rubbish"].map(severity),
            [Severity::Fail; 3]
        );
        assert_eq!(["5.12.0", "6.1.0-rpi7", "6.12+deb13"].map(severity), [Severity::Ok; 3]);
    }
}
