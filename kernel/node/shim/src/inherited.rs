//! Resets the attributes that a process inherits, so that a pod does not depend on how its node's process was started.
//!
//! Each step goes as far as the privileges allow; [`lasting_restrictions`] names the rest.
use crate::sys;
use rustix::{
    fs::{Gid, Mode},
    process::{Resource, Rlimit, geteuid, getpriority_process, getrlimit, setpriority_process, setrlimit, umask},
    thread::{self, CapabilitySet},
};

const UMASK: Mode = Mode::from_raw_mode(0o022);
const DEFAULT_TIMER_SLACK_NS: u64 = 50_000;
const UNLIMITED: u64 = u64::MAX;

/// The limits that pods do not have, with their flags of `ulimit`.
const LIFTED: [(Resource, char); 7] = [
    (Resource::Cpu, 't'),
    (Resource::Fsize, 'f'),
    (Resource::Data, 'd'),
    (Resource::As, 'v'),
    (Resource::Rss, 'm'),
    (Resource::Locks, 'x'),
    (Resource::Rttime, 'R'),
];

/// Resets the attributes by which the node's process creates the files of pods and waits for its children. Call it
/// before a thread starts: the group and the signal mask belong to the thread.
pub fn reset_for_node() {
    umask(UMASK);
    sys::accept_signals();
    if geteuid().is_root() {
        let _ = thread::set_thread_res_gid(Gid::ROOT, Gid::ROOT, Gid::ROOT);
    }
}

/// Resets the attributes of a shim, from which the pod's processes inherit theirs.
pub(crate) fn reset_for_pod() {
    umask(UMASK);
    sys::reset_scheduling_and_personality();
    let _ = setpriority_process(None, 0);
    let _ = thread::set_current_timer_slack(std::num::NonZeroU64::new(DEFAULT_TIMER_SLACK_NS));
    for (resource, _) in LIFTED {
        set_limit(resource, UNLIMITED, UNLIMITED);
    }
    set_limit(Resource::Nproc, UNLIMITED, UNLIMITED);
    set_limit(Resource::Stack, 8 << 20, UNLIMITED);
    set_limit(Resource::Core, 0, UNLIMITED);
    set_limit(Resource::Nice, 0, 0);
    set_limit(Resource::Rtprio, 0, 0);
    set_limit(Resource::Nofile, 1 << 20, 1 << 20);
    // A pod has no field for these, so an operator grants more through the node's process.
    for (resource, least) in [
        (Resource::Memlock, 8 << 20),
        (Resource::Msgqueue, 819_200),
        (Resource::Sigpending, 1 << 14),
    ] {
        let granted = getrlimit(resource).maximum.unwrap_or(UNLIMITED).max(least);
        set_limit(resource, granted, granted);
    }
}

fn set_limit(resource: Resource, soft: u64, hard: u64) {
    let set = |hard: u64| {
        let current = Some(soft.min(hard));
        let maximum = Some(hard);
        setrlimit(resource, Rlimit { current, maximum })
    };
    // Raising a hard limit needs CAP_SYS_RESOURCE.
    let _ = set(hard).or_else(|_| set(getrlimit(resource).maximum.unwrap_or(hard)));
}

/// Returns the restrictions of this process that it cannot lift for its pods.
pub fn lasting_restrictions() -> Vec<String> {
    let lacks = |capability| thread::capabilities(None).is_ok_and(|sets| !sets.effective.contains(capability));
    let is_kept = |resource| getrlimit(resource).maximum.is_some() && lacks(CapabilitySet::SYS_RESOURCE);
    let limits = LIFTED.into_iter().filter(|(resource, _)| is_kept(*resource));
    let mut found: Vec<String> = limits.map(|(_, flag)| format!("ulimit -H -{flag}")).collect();
    if getpriority_process(None).is_ok_and(|nice| nice > 0) && lacks(CapabilitySet::SYS_NICE) {
        found.push("nice".to_owned());
    }
    // Pods without root always have this flag.
    if geteuid().is_root() && thread::no_new_privs() == Ok(true) {
        found.push("no_new_privs".to_owned());
    }
    found
}
