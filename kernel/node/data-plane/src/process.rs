//! The system calls that start, confine and end the processes of the data plane.
#![allow(unsafe_code)] // fork(2), close_range(2), and SO_PEERCRED with a pid that may be 0, have no safe wrappers.
use rustix::{
    event::{PollFd, PollFlags, poll},
    process::{DumpableBehavior, Gid, Pid, PidfdFlags, Resource, Signal, Uid},
    thread::{self, CapabilitySet, CapabilitySets},
};
use std::{
    io,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::net::UnixStream,
    },
    time::Duration,
};

/// The user and group of the worker. systemd leaves 65520 to 65533 unused, and images use the last of them.
pub const WORKER_ID: u32 = 65521;

/// The nice value of the worker's first thread. The overlay's thread inherits it, and could not set it itself.
const NICE: i32 = -15;

/// Time in which a killed process ends.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Leaves the session of the agent, and closes the descriptors that the agent has inherited.
///
/// # Safety
/// Nothing in the process may own a descriptor above 2.
pub unsafe fn detach() {
    let _ = rustix::process::setsid();
    // SAFETY: it takes numbers only, and the caller guarantees that these descriptors have no owner.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, 0) };
    let _ = thread::set_name(c"sampan-network");
}

/// Forks, and returns the child's pid in the parent.
///
/// # Safety
/// The process must have one thread.
pub unsafe fn fork() -> io::Result<Option<Pid>> {
    // SAFETY: no other thread can hold a lock.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        pid => Ok(Pid::from_raw(pid)),
    }
}

/// Becomes a user without capabilities and with a container's seccomp filter, for good. Files of the node, such as the
/// authority's key, are then unreadable. The process also dies with its parent from now on. The calls apply to one thread, so
/// no other may exist yet.
pub fn confine(parent: Pid) -> io::Result<()> {
    // Without the capability the overlay runs at the usual priority.
    let _ = rustix::process::setpriority_process(None, NICE);
    // A shell's soft limit of 1,024 descriptors would allow the ingress 200 connections.
    let mut descriptors = rustix::process::getrlimit(Resource::Nofile);
    descriptors.current = descriptors.maximum;
    let _ = rustix::process::setrlimit(Resource::Nofile, descriptors);
    thread::set_no_new_privs(true)?;
    let user = Uid::from_raw(WORKER_ID);
    let group = Gid::from_raw(WORKER_ID);
    thread::set_thread_groups(&[])?;
    thread::set_thread_res_gid(group, group, group)?;
    thread::set_thread_res_uid(user, user, user)?;
    // Inherited securebits can keep capabilities over the change of the user.
    let none = CapabilitySets {
        effective: CapabilitySet::empty(),
        permitted: CapabilitySet::empty(),
        inheritable: CapabilitySet::empty(),
    };
    thread::set_capabilities(None, none)?;
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    // A change of the user clears this signal.
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    if rustix::process::getppid() != Some(parent) {
        return Err(io::Error::other("the supervisor has ended"));
    }
    // Above all it denies user namespaces, in which the worker would have capabilities again.
    Ok(sampan_shim::SeccompFilter::new(0).install()?)
}

/// Gives the calling thread the usual priority, if it has inherited a higher one.
pub fn reset_priority() {
    let own = Some(thread::gettid());
    if rustix::process::getpriority_process(own).is_ok_and(|nice| nice < 0) {
        let _ = rustix::process::setpriority_process(own, 0);
    }
}

/// A process, whose pid may be reused meanwhile.
pub struct Process(OwnedFd);

impl Process {
    pub fn open(pid: Pid) -> io::Result<Self> {
        Ok(Process(rustix::process::pidfd_open(pid, PidfdFlags::empty())?))
    }

    /// Returns the process that listens at the other end. None: it is in another pid namespace, or has ended.
    pub fn of_peer(socket: &UnixStream) -> Option<Self> {
        let mut peer = libc::ucred { pid: 0, uid: 0, gid: 0 };
        let mut length = size_of::<libc::ucred>() as libc::socklen_t;
        let fd = socket.as_raw_fd();
        let value = (&raw mut peer).cast();
        // SAFETY: the kernel writes at most `length` bytes to `peer`. After an error the pid stays 0.
        unsafe { libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_PEERCRED, value, &raw mut length) };
        Process::open(Pid::from_raw(peer.pid)?).ok()
    }

    /// Waits for its end, and kills it after `patience`.
    pub fn end(&self, patience: Duration) {
        if !self.ends_within(patience) {
            let _ = rustix::process::pidfd_send_signal(&self.0, Signal::KILL);
            self.ends_within(KILL_TIMEOUT);
        }
    }

    fn ends_within(&self, time: Duration) -> bool {
        let wait = || {
            poll(
                &mut [PollFd::new(&self.0, PollFlags::IN)],
                time.try_into().ok().as_ref(),
            )
        };
        rustix::io::retry_on_intr(wait) == Ok(1)
    }
}
