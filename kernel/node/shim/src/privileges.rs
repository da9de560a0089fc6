//! Privileges of a container's processes: capabilities, resource limits, and users.
use crate::{
    error::{ErrorContext, SetupError},
    protocol::{ContainerSpec, User},
    sys,
};
use rustix::{
    process::{Gid, Uid},
    thread::{self, CapabilitySet, CapabilitySets},
};

/// All capabilities of Linux, each at the kernel's number.
pub const CAPABILITIES: [&str; 41] = [
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_DAC_READ_SEARCH",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_SETPCAP",
    "CAP_LINUX_IMMUTABLE",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_BROADCAST",
    "CAP_NET_ADMIN",
    "CAP_NET_RAW",
    "CAP_IPC_LOCK",
    "CAP_IPC_OWNER",
    "CAP_SYS_MODULE",
    "CAP_SYS_RAWIO",
    "CAP_SYS_CHROOT",
    "CAP_SYS_PTRACE",
    "CAP_SYS_PACCT",
    "CAP_SYS_ADMIN",
    "CAP_SYS_BOOT",
    "CAP_SYS_NICE",
    "CAP_SYS_RESOURCE",
    "CAP_SYS_TIME",
    "CAP_SYS_TTY_CONFIG",
    "CAP_MKNOD",
    "CAP_LEASE",
    "CAP_AUDIT_WRITE",
    "CAP_AUDIT_CONTROL",
    "CAP_SETFCAP",
    "CAP_MAC_OVERRIDE",
    "CAP_MAC_ADMIN",
    "CAP_SYSLOG",
    "CAP_WAKE_ALARM",
    "CAP_BLOCK_SUSPEND",
    "CAP_AUDIT_READ",
    "CAP_PERFMON",
    "CAP_BPF",
    "CAP_CHECKPOINT_RESTORE",
];

/// Names by the kernel's number.
const RLIMITS: [&str; 16] = [
    "cpu",
    "fsize",
    "data",
    "stack",
    "core",
    "rss",
    "nproc",
    "nofile",
    "memlock",
    "as",
    "locks",
    "sigpending",
    "msgqueue",
    "nice",
    "rtprio",
    "rttime",
];

/// Docker's default capabilities.
pub const DEFAULT_CAPABILITIES: [&str; 14] = [
    "CAP_AUDIT_WRITE",
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_MKNOD",
    "CAP_NET_BIND_SERVICE",
    "CAP_NET_RAW",
    "CAP_SETFCAP",
    "CAP_SETGID",
    "CAP_SETPCAP",
    "CAP_SETUID",
    "CAP_SYS_CHROOT",
];

/// Converts capability names to a bit mask.
pub fn capability_mask(names: &[String]) -> Result<u64, SetupError> {
    names.iter().try_fold(0, |mask, name| {
        let bare = name.strip_prefix("CAP_").unwrap_or(name);
        let known = CAPABILITIES
            .iter()
            .position(|known| known.strip_prefix("CAP_") == Some(bare));
        let number =
            known.ok_or_else(|| SetupError(format!("unknown capability \"{name}\": expected one as CAP_CHOWN")))?;
        Ok(mask | 1u64 << number)
    })
}

/// Converts resource limits to (number, soft, hard).
pub fn resource_limits(spec: &ContainerSpec) -> Result<Vec<(u32, u64, u64)>, SetupError> {
    let limits = spec.rlimits.iter().map(|(name, (soft, hard))| {
        let bare = name.to_ascii_lowercase().trim_start_matches("rlimit_").to_owned();
        let known = RLIMITS
            .iter()
            .position(|known| *known == bare)
            .and_then(|number| u32::try_from(number).ok());
        let number =
            known.ok_or_else(|| SetupError(format!("unknown resource limit \"{name}\": expected one as nofile")))?;
        Ok((number, *soft, *hard))
    });
    limits.collect()
}

/// Switches to a user with at most the capabilities of `mask`, none of them inheritable. A user other than root has no
/// effective capabilities, but gets them from programs with file capabilities.
///
/// `until_exec` stays effective outside the bounding set, so `execve` drops it.
pub fn become_user(user: &User, mask: u64, until_exec: CapabilitySet) -> Result<(), SetupError> {
    if !until_exec.is_empty() {
        thread::set_keep_capabilities(true).doing(|| "cannot keep capabilities".to_owned())?;
    }
    limit_bounding_set(mask)?;
    switch_user(user, mask, until_exec)
}

/// Limits the capabilities that `execve` can give. Those that the process has stay.
pub fn limit_bounding_set(mask: u64) -> Result<(), SetupError> {
    for number in (0..64).filter(|number| mask & 1 << number == 0) {
        if !sys::drop_bounding(number).doing(|| "cannot drop capabilities".to_owned())? {
            break;
        }
    }
    Ok(())
}

/// As `become_user`, for a process that has limited its bounding set.
pub fn switch_user(user: &User, mask: u64, until_exec: CapabilitySet) -> Result<(), SetupError> {
    let groups: Vec<Gid> = user.additional_gids.iter().map(|gid| Gid::from_raw(*gid)).collect();
    let uid = Uid::from_raw(user.uid);
    let gid = Gid::from_raw(user.gid);
    thread::set_thread_groups(&groups).doing(|| "cannot set the supplementary groups".to_owned())?;
    thread::set_thread_res_gid(gid, gid, gid).doing(|| format!("cannot become group {}", user.gid))?;
    thread::set_thread_res_uid(uid, uid, uid).doing(|| format!("cannot become user {}", user.uid))?;
    let held = if user.uid == 0 {
        CapabilitySet::from_bits_retain(mask)
    } else {
        CapabilitySet::empty()
    };
    let sets = CapabilitySets {
        effective: held | until_exec,
        permitted: held | until_exec,
        inheritable: CapabilitySet::empty(),
    };
    thread::set_capabilities(None, sets).doing(|| "cannot set the capabilities".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_dockers() {
        let names = DEFAULT_CAPABILITIES.map(str::to_owned);
        assert_eq!(capability_mask(&names).unwrap(), 0xa804_25fb);
        assert!(
            capability_mask(&["CAP_FLY".to_owned()])
                .unwrap_err()
                .to_string()
                .contains("\"CAP_FLY\"")
        );
    }

    #[test]
    fn resource_limits_by_name() {
        let mut spec = ContainerSpec::default();
        spec.rlimits.insert("RLIMIT_NOFILE".to_owned(), (10, 20));
        assert_eq!(resource_limits(&spec).unwrap(), [(7, 10, 20)]);
        spec.rlimits.insert("wings".to_owned(), (0, 0));
        assert!(resource_limits(&spec).unwrap_err().to_string().contains("\"wings\""));
    }
}
