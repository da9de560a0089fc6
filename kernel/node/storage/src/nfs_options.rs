//! Turns mount options into those of the kernel's NFS client, as `mount.nfs` does: see nfs(5) and mount(8).
use rustix::mount::MountFlags;

/// Options that only programs read, and those that a volume cannot have: it is always `nodev` and `nosuid`.
const NOT_FOR_KERNEL: [&str; 19] = [
    "_netdev", "auto", "bg", "comment", "defaults", "dev", "fg", "group", "noauto", "nodev", "nofail", "nosuid",
    "nouser", "nousers", "owner", "retry", "suid", "user", "users",
];

/// Flags of the mount, with the option that sets each and the one that clears it.
const FLAGS: [(MountFlags, &str, &str); 8] = [
    (MountFlags::RDONLY, "ro", "rw"),
    (MountFlags::NOEXEC, "noexec", "exec"),
    (MountFlags::SYNCHRONOUS, "sync", "async"),
    (MountFlags::NOATIME, "noatime", "atime"),
    (MountFlags::NODIRATIME, "nodiratime", "diratime"),
    (MountFlags::RELATIME, "relatime", "norelatime"),
    (MountFlags::STRICTATIME, "strictatime", "nostrictatime"),
    (MountFlags::LAZYTIME, "lazytime", "nolazytime"),
];

pub struct KernelOptions {
    pub flags: MountFlags,
    /// Lists of options, which differ in the version. The next is for a server that lacks the version of one.
    pub attempts: Vec<String>,
    /// The option `proto` selects IPv6 (true) or IPv4 (false). Without it, any address of the server will do.
    pub is_ipv6: Option<bool>,
}

/// Of options that contradict each other, the last counts.
pub fn for_kernel(options: &[String], mut flags: MountFlags) -> KernelOptions {
    let mut rest = Vec::new();
    let mut version = None;
    let mut minor = None;
    let mut is_ipv6 = None;

    for option in options.iter().map(String::as_str) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        if let Some((flag, on, _)) = FLAGS.iter().find(|(_, on, off)| [*on, *off].contains(&option)) {
            flags.set(*flag, option == *on);
            continue;
        }
        match name {
            "vers" | "nfsvers" => version = Some(value),
            "v2" | "v3" | "v4" | "v4.0" | "v4.1" | "v4.2" => version = name.strip_prefix('v'),
            "minorversion" => minor = Some(value),
            "proto" => {
                is_ipv6 = Some(value.ends_with('6'));
                rest.push(option);
            }
            _ if NOT_FOR_KERNEL.contains(&name) || name.starts_with("x-") || name.starts_with("X-") => {}
            _ => rest.push(option),
        }
    }

    let others: String = rest.iter().flat_map(|option| [*option, ","]).collect();
    let with = |version: &str| format!("{others}vers={version}");
    let attempts = match (version, minor) {
        (None | Some("4"), Some(minor)) => vec![with(&format!("4.{minor}"))],
        (Some("4"), None) => ["4.2", "4.1", "4.0"].map(with).to_vec(),
        (Some(version), _) => vec![with(version)],
        (None, None) => ["4.1", "4.2", "4.0", "3"].map(with).to_vec(),
    };

    KernelOptions {
        flags,
        attempts,
        is_ipv6,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(options: &str) -> KernelOptions {
        let options: Vec<String> = options.split(',').map(str::to_owned).collect();
        for_kernel(&options, MountFlags::NODEV)
    }

    #[test]
    fn every_spelling_of_a_version_counts() {
        for (options, expected) in [
            ("v3,nolock", "nolock,vers=3"),
            ("nfsvers=4.2,vers=3", "vers=3"),
            ("minorversion=2", "vers=4.2"),
            ("vers=4,minorversion=0", "vers=4.0"),
            ("v4", "vers=4.2 vers=4.1 vers=4.0"),
            ("hard", "hard,vers=4.1 hard,vers=4.2 hard,vers=4.0 hard,vers=3"),
        ] {
            assert_eq!(of(options).attempts.join(" "), expected);
        }
    }

    #[test]
    fn the_kernel_gets_only_its_own_options() {
        let options = of("nofail,_netdev,x-systemd.automount,retry=2,ro,noexec,exec,dev,proto=tcp6,v4.1");
        assert_eq!(options.attempts, ["proto=tcp6,vers=4.1"]);
        assert_eq!(
            (options.flags, options.is_ipv6),
            (MountFlags::NODEV | MountFlags::RDONLY, Some(true))
        );
    }
}
