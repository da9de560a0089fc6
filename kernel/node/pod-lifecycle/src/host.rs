//! Facts about the machine: its boot, SELinux, and the OOM scores that it allows.
use std::fs;

/// Returns the id of the current boot.
pub fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id")
        .unwrap_or_default()
        .trim()
        .to_owned()
}

/// Returns whether SELinux denies what its policy forbids.
pub fn enforces_selinux() -> bool {
    fs::read("/sys/fs/selinux/enforce").is_ok_and(|mode| mode.starts_with(b"1"))
}

/// Returns the lowest `oom_score_adj` that this process may set on its children: its own, unless it may lower it.
pub fn oom_floor() -> i32 {
    const CAP_SYS_RESOURCE: u64 = 1 << 24;
    const SCORE: &str = "/proc/self/oom_score_adj";
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let capabilities = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let capabilities = capabilities
        .and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok())
        .unwrap_or(0);
    if capabilities & CAP_SYS_RESOURCE != 0 {
        return -1000;
    }
    let own = fs::read_to_string(SCORE).unwrap_or_default();
    match own.trim().parse().unwrap_or(0) {
        // A score that was raised without privileges can be lowered without them.
        1.. if fs::write(SCORE, "0").is_ok() => 0,
        own => own,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_boot_and_the_floor_are_read() {
        assert!(!boot_id().is_empty());
        assert!((-1000..=1000).contains(&oom_floor()));
    }
}
