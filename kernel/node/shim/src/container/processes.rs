//! The process namespaces of containers: one for each, one for the pod, or the node's.
//!
//! A namespace for the pod has a first process that belongs to no container. It does nothing: the kernel reaps orphans
//! for it, and kills all processes of the namespace when it ends, at the latest with the shim.
#![allow(unsafe_code)] // The calls of `clone`.
use super::{child, plan::ChildPlan};
use crate::{
    error::{ErrorContext, SetupError, reason},
    privileges,
    process::namespace,
    protocol::User,
    rootfs,
    sys::{self, Forked},
};
use rustix::{
    event::pause,
    fd::{AsFd, OwnedFd},
    pipe::{PipeFlags, pipe_with},
    thread::{LinkNameSpaceType, move_into_link_name_space},
};
use std::{fs::File, io::Read, path::Path};

/// User and group without any rights.
const NOBODY: u32 = 65_534;

/// The process namespace of a new container.
pub(super) enum ProcessNamespace {
    Own,
    Node,
    /// That of the pod, or of the target of an ephemeral container.
    Shared(OwnedFd),
}

/// Creates a process namespace for the pod in `dir`, and returns the pid of its first process.
pub(super) fn create(dir: &Path) -> Result<i32, SetupError> {
    let what = || "cannot make the pod's process namespace".to_owned();
    let (report_in, report) = pipe_with(PipeFlags::CLOEXEC).doing(what)?;

    // SAFETY: the shim has one thread, and the flags only create namespaces.
    let forked = unsafe { sys::clone(libc::CLONE_NEWPID | libc::CLONE_NEWNS, None) }.doing(what)?;
    let Forked::Parent(pid) = forked else {
        // The child cannot notice the end of the shim while it holds the read end itself.
        drop(report_in);
        if let Err(SetupError(why)) = become_first(dir, &report) {
            let _ = rustix::io::write(&report, why.as_bytes());
            sys::exit_now(1);
        }
        // This also tells the parent that containers can start.
        // SAFETY: from here on the child only pauses, and drops nothing.
        let _ = unsafe { sys::close_from(0) };
        loop {
            pause();
        }
    };

    drop(report);
    let mut failure = String::new();
    File::from(report_in).read_to_string(&mut failure).doing(what)?;
    if failure.is_empty() {
        Ok(pid)
    } else {
        Err(SetupError(format!("{}: {failure}", what())))
    }
}

/// Gives up everything that containers could reach through this process in `/proc`.
fn become_first(dir: &Path, report: &OwnedFd) -> Result<(), SetupError> {
    child::die_with_parent(report)?;
    sys::reset_signals();
    sys::ignore_children();
    rootfs::enter_empty(dir)?;
    let nobody = User {
        uid: NOBODY,
        gid: NOBODY,
        additional_gids: Vec::new(),
    };
    privileges::become_user(&nobody, 0, rustix::thread::CapabilitySet::empty())?;
    // The kernel clears the setting when the user changes.
    child::die_with_parent(report)
}

/// Forks into an existing process namespace, new other `namespaces` (`CLONE_NEW…`), and the cgroup of the container. A
/// process cannot change its own process namespace, only that of its children, so the shim changes it for one fork.
///
/// # Safety
/// As for [`sys::clone`]: the process must have one thread, and `namespaces` must have no flag that shares anything.
pub(super) unsafe fn clone_into(plan: &ChildPlan<'_>, namespaces: i32, target: &OwnedFd) -> Result<i32, SetupError> {
    let own = namespace("self", "pid").doing(|| "cannot open a pid namespace".to_owned())?;
    let cgroup = plan
        .cgroup
        .clone_target()
        .doing(|| "cannot open the container's cgroup".to_owned())?;

    let kind = Some(LinkNameSpaceType::ProcessID);
    move_into_link_name_space(target.as_fd(), kind).doing(|| "cannot join the container's pid namespace".to_owned())?;
    // SAFETY: the caller guarantees the same.
    let forked = unsafe { sys::clone(namespaces, cgroup.as_ref().map(AsFd::as_fd)) };
    if let Ok(Forked::Child) = forked {
        child::run(plan)
    }

    if let Err(error) = move_into_link_name_space(own.as_fd(), kind) {
        // Otherwise later containers would be created inside this namespace. The shim exits, and the pod is restarted.
        crate::log!("cannot return to the shim's pid namespace: {}", reason(&error.into()));
        sys::exit_now(1);
    }
    match forked.doing(|| "cannot fork".to_owned())? {
        Forked::Parent(pid) => Ok(pid),
        Forked::Child => child::run(plan),
    }
}
