//! Limits of the kernel and of this process that a node with many pods meets.
use rustix::process::{Resource, getrlimit};
use std::ops::RangeInclusive;

/// The values of `--max-pods`.
pub const MAX_PODS: RangeInclusive<i64> = 1..=10_000;

/// The node holds two files for each pod, and more for probes, logs and sessions.
const FILES_OF_POD: u64 = 4;

/// A Wasm pod has five threads while it is idle, and more under load.
const THREADS_OF_POD: u64 = 8;

/// Files and threads of the node itself and of the host.
const BASE: u64 = 1024;

/// The limits that are too low, and how to raise them.
pub struct Shortage {
    pub found: String,
    pub remedy: String,
}

#[derive(Clone, Copy)]
enum Limit {
    Sysctl(&'static str),
    /// A limit of this process, with its key in a systemd unit and its flag of `ulimit`.
    Process(Resource, &'static str, char),
}

impl Limit {
    /// Returns `None` if there is no limit, or if this namespace does not show it.
    fn read(self) -> Option<u64> {
        match self {
            Limit::Sysctl(name) => {
                let text = std::fs::read_to_string(format!("/proc/sys/{}", name.replace('.', "/")));
                text.ok()?.trim().parse().ok()
            }
            // `up` raises its limit of files to the maximum.
            Limit::Process(Resource::Nofile, ..) => getrlimit(Resource::Nofile).maximum,
            Limit::Process(resource, ..) => getrlimit(resource).current,
        }
    }
}

fn needs(pods: u64, root: bool) -> Vec<(Limit, u64)> {
    let files = BASE + FILES_OF_POD * pods;
    let threads = BASE + THREADS_OF_POD * pods;
    let mut needs = vec![
        (Limit::Process(Resource::Nofile, "LimitNOFILE", 'n'), files),
        (Limit::Sysctl("kernel.pid_max"), threads),
        (Limit::Sysctl("kernel.threads-max"), threads),
    ];
    if root {
        needs.extend([
            (Limit::Sysctl("user.max_net_namespaces"), pods),
            (Limit::Sysctl("user.max_ipc_namespaces"), pods),
            (Limit::Sysctl("user.max_uts_namespaces"), pods),
            // A pod's shim has a mount namespace, and so does each container. This assumes one container for each pod.
            (Limit::Sysctl("user.max_mnt_namespaces"), 2 * pods),
            // The neighbour entries of pods are permanent, so this limit ignores them. It counts the entries for the
            // multicast groups of the pods' interfaces.
            (Limit::Sysctl("net.ipv6.neigh.default.gc_thresh3"), 4 * pods),
        ]);
    } else {
        needs.push((Limit::Process(Resource::Nproc, "LimitNPROC", 'u'), threads));
    }
    needs
}

/// Returns the limits of this machine that are too low for this many pods.
pub fn shortage(pods: u32, root: bool) -> Option<Shortage> {
    shortage_by(pods, root, Limit::read)
}

fn shortage_by(pods: u32, root: bool, read: impl Fn(Limit) -> Option<u64>) -> Option<Shortage> {
    let mut found = Vec::new();
    let mut remedies = Vec::new();
    for (limit, needed) in needs(pods.into(), root) {
        let Some(value) = read(limit).filter(|value| *value < needed) else {
            continue;
        };
        let (name, remedy) = match limit {
            Limit::Sysctl(name) => (name.to_owned(), format!("sysctl -w {name}={needed}")),
            Limit::Process(_, key, flag) => (
                format!("ulimit -{flag}"),
                format!("ulimit -{flag} {needed} (in a systemd unit {key}={needed})"),
            ),
        };
        found.push(format!("{name} is {value}"));
        remedies.push(remedy);
    }
    (!found.is_empty()).then(|| Shortage {
        found: format!("limits are too low for {pods} pods ({})", found.join(", ")),
        remedy: remedies.join("; "),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_that_hold_the_usual_pods_can_be_too_low_for_more() {
        let read = |limit: Limit| match limit {
            Limit::Process(Resource::Nofile, ..) => Some(4096),
            Limit::Sysctl("net.ipv6.neigh.default.gc_thresh3") => Some(1024),
            Limit::Sysctl("kernel.pid_max") => Some(32_768),
            _ => None,
        };
        assert!(shortage_by(250, true, read).is_none());
        assert_eq!(
            shortage_by(2000, true, read).unwrap().remedy,
            "ulimit -n 9024 (in a systemd unit LimitNOFILE=9024); sysctl -w net.ipv6.neigh.default.gc_thresh3=8000"
        );
        assert_eq!(
            shortage_by(2000, false, read).unwrap().found,
            "limits are too low for 2000 pods (ulimit -n is 4096)"
        );
    }
}
