//! The child's side of a start, from the fork to the execution of its program. The child is single-threaded and has a
//! copy of the shim's memory. It reports any error on the report pipe, which closes when the program begins.
#![allow(unsafe_code)] // The child closes the shim's descriptors.
use super::{
    plan::{ChildPlan, ContainerNamespaces},
    stdio,
};
use crate::{
    error::{ErrorContext, SetupError, reason},
    hooks::HookChannel,
    paths::{FileKind, Root},
    privileges,
    protocol::Rootfs,
    rootfs, sys, title,
    user_namespace::UserNamespace,
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fd::{AsFd, OwnedFd},
    fs::{Gid, Mode, Uid, fchown},
    io::Errno,
    process::{
        DumpableBehavior, Signal, chdir, fchdir, set_dumpable_behavior, set_parent_process_death_signal, setsid, umask,
    },
    stdio::{dup2_stderr, dup2_stdin, dup2_stdout},
    thread::{CapabilitySet, set_no_new_privs},
};
use std::{convert::Infallible, ffi::CString, fs, io, path::Path};

/// Default `PATH` for containers that do not set one.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) fn run(plan: &ChildPlan<'_>) -> ! {
    if plan.root {
        // Containers that see this process must not trace it while it has the shim's memory. This does not stop those
        // with CAP_SYS_PTRACE. The kernel resets the setting when a program is executed; a linked one keeps it.
        let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
    }
    let failure = match become_program(plan) {
        Err(failure) => failure.to_string(),
        Ok(never) => match never {},
    };
    let mut text = failure.as_bytes();
    while let Ok(written @ 1..) = rustix::io::write(&plan.report, text) {
        text = &text[written..];
    }
    sys::exit_now(crate::protocol::START_ERROR_CODE)
}

fn become_program(plan: &ChildPlan<'_>) -> Result<Infallible, SetupError> {
    let spec = plan.spec;
    leave_shim(plan)?;
    write_proc_settings(plan)?;
    connect_streams(plan).doing(|| "cannot set up the streams".to_owned())?;

    enter_container(plan)?;
    umask(Mode::from_raw_mode(0o022));
    enter_directory(plan)?;
    if let Some(size) = plan.terminal {
        let entered = stdio::enter_terminal(&plan.stdio[0], size, &spec.user, plan.isolated);
        entered.doing(|| "cannot create a terminal".to_owned())?;
    }

    for (resource, soft, hard) in &plan.rlimits {
        sys::set_rlimit(*resource, *soft, *hard).doing(|| "cannot set a resource limit".to_owned())?;
    }
    if plan.isolated {
        // The node's keyring may hold the keys of the login that has started it.
        sys::new_session_keyring();
    }
    confine(plan)?;
    // The kernel clears the setting when the user changes.
    die_with_parent(&plan.report)?;

    if let Some(linked) = plan.linked {
        // SAFETY: this is a forked child, which has started no thread.
        return unsafe { linked.run(&spec.args, &plan.env) };
    }

    let _ = sys::close_on_exec_from(3);
    if let Some(profile) = &spec.seccomp_profile {
        // Last, since a profile need not allow the calls of the setup. Freeing memory could be one.
        let steps = profile.instructions().leak();
        sys::install_filter(steps, profile.flags).doing(|| "cannot install the seccomp profile".to_owned())?;
    }
    plan.hooks.iter().try_for_each(HookChannel::before_program)?;
    Err(exec(plan))
}

/// Gives up the shim's descriptors, signals, title and session.
fn leave_shim(plan: &ChildPlan<'_>) -> Result<(), SetupError> {
    close_descriptors(plan)?;
    die_with_parent(&plan.report)?;
    sys::reset_signals();

    if plan.linked.is_some() {
        title::Title::open().set(&plan.spec.args);
    } else {
        // The node's allocator has turned them off, and `execve` keeps that.
        let _ = rustix::thread::disable_transparent_huge_pages(false);
    }
    setsid().map(drop).doing(|| "cannot create a session".to_owned())
}

/// Writes the settings in `/proc/self`, while `/proc` is still the node's: a container could put other files in their place.
fn write_proc_settings(plan: &ChildPlan<'_>) -> Result<(), SetupError> {
    if plan.root {
        // Lowering `oom_score_adj` needs a capability that is dropped later.
        let adjusted = fs::write("/proc/self/oom_score_adj", plan.spec.oom_score_adj.to_string());
        adjusted.doing(|| "cannot set oom_score_adj".to_owned())?;
    }

    if let Some(profile) = &plan.spec.apparmor_profile {
        // The kernel changes the profile when the program is executed.
        let requested = fs::write("/proc/self/attr/apparmor/exec", format!("exec {profile}"));
        requested.doing(|| format!("cannot apply the AppArmor profile \"{profile}\""))?;
    }
    Ok(())
}

fn connect_streams(plan: &ChildPlan<'_>) -> Result<(), Errno> {
    dup2_stdin(&plan.stdio[0])?;
    dup2_stdout(&plan.stdio[1])?;
    dup2_stderr(&plan.stdio[2])?;

    if plan.root {
        // The container's user must be able to open /dev/stdout.
        let first = plan.users.map_or(0, UserNamespace::first_id);
        let uid = Uid::from_raw(first + plan.spec.user.uid);
        let gid = Gid::from_raw(first + plan.spec.user.gid);
        for pipe in &plan.stdio[1..] {
            fchown(pipe, Some(uid), Some(gid))?;
        }
    }
    Ok(())
}

/// Enters the container's mounts, cgroup and user namespace.
fn enter_container(plan: &ChildPlan<'_>) -> Result<(), SetupError> {
    let spec = plan.spec;
    let cgroup_entry = plan.cgroup.open_entry();
    let cgroup_entry = cgroup_entry.doing(|| "cannot open the cgroup".to_owned())?;

    if let Some(namespaces) = &plan.join {
        namespaces.enter()?;
    } else if let Rootfs::Overlay { lower, upper, work } = &spec.rootfs {
        let layers = rootfs::Layers {
            lower,
            upper,
            work,
            target: &plan.target,
        };
        rootfs::enter(
            spec,
            &layers,
            &plan.cgroup.views(),
            plan.node_mounts,
            plan.users,
            plan.hooks.as_ref(),
        )?;
    } else {
        rootfs::cover(&spec.mounts)?;
    }

    // The process enters its cgroup only now, so that a low CPU limit does not slow down its setup.
    cgroup_entry.enter().doing(|| "cannot enter the cgroup".to_owned())?;

    if let Some(users) = plan.users {
        users.enter()?;
        if plan.join.is_none() {
            // The container's capabilities count only for a copy that its user namespace owns.
            sys::unshare(libc::CLONE_NEWNS).doing(|| "cannot copy the container's mounts".to_owned())?;
        }
    }
    if plan.isolated && plan.join.is_none() {
        // Optional: the kernel may not support it.
        let _ = sys::unshare(libc::CLONE_NEWCGROUP);
    }

    Ok(())
}

/// Closes the descriptors of the shim that the child does not need. One of them is the other end of the report pipe:
/// with it the child could not notice the end of the shim.
fn close_descriptors(plan: &ChildPlan<'_>) -> Result<(), SetupError> {
    let own = plan.stdio.iter().chain([&plan.report]).map(AsFd::as_fd);
    let own = own.chain(plan.hooks.iter().map(|hooks| hooks.socket.as_fd()));
    let joined = plan.join.iter().flat_map(ContainerNamespaces::descriptors);
    let users = plan.users.map(UserNamespace::as_fd);
    let needed: Vec<_> = own.chain(joined).chain(users).chain(plan.node_mounts).collect();

    // SAFETY: the child uses only the descriptors of its plan, and `run` never returns to the owners of the others.
    unsafe { sys::close_others(&needed) }.doing(|| "cannot close the shim's descriptors".to_owned())
}

/// Makes the kernel kill this process when the shim ends. If the shim has already ended, the report pipe has no reader,
/// and the process exits.
pub(super) fn die_with_parent(report: &OwnedFd) -> Result<(), SetupError> {
    set_parent_process_death_signal(Some(Signal::KILL)).doing(|| "cannot set the parent death signal".to_owned())?;
    let mut pipe = [PollFd::new(report, PollFlags::empty())];
    let asked = poll(&mut pipe, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }));
    if asked.is_ok() && pipe[0].revents().contains(PollFlags::ERR) {
        sys::exit_now(crate::protocol::START_ERROR_CODE);
    }
    Ok(())
}

/// Changes to the working directory, and creates it in a container if it does not exist.
fn enter_directory(plan: &ChildPlan<'_>) -> Result<(), SetupError> {
    let cwd = plan.spec.cwd.as_deref().filter(|cwd| !cwd.is_empty()).unwrap_or("/");
    let what = || format!("cannot change to the working directory {cwd}");
    if !plan.isolated {
        return chdir(cwd).doing(what);
    }
    // This process still has all privileges, so links such as `/proc/1/root` would lead out of the container.
    let root = Root::open(Path::new("/"))?;
    let place = match root.find(cwd) {
        Err(Errno::NOENT) => root.make(cwd, FileKind::Directory)?,
        found => found.doing(what)?,
    };
    fchdir(&place).doing(what)
}

/// Installs the filter and drops privileges, in this order, since installing it needs privileges. The filter allows the
/// system calls that follow.
fn confine(plan: &ChildPlan<'_>) -> Result<(), SetupError> {
    let spec = plan.spec;
    if spec.no_new_privileges || !plan.root {
        set_no_new_privs(true).doing(|| "cannot set no_new_privs".to_owned())?;
    }
    if let Some(filter) = plan.filter.as_ref().filter(|_| spec.seccomp_profile.is_none()) {
        filter
            .install()
            .doing(|| "cannot install the system call filter".to_owned())?;
    }
    if plan.root {
        let mut until_exec = CapabilitySet::empty();
        // The installation of a profile needs one of the two.
        until_exec.set(
            CapabilitySet::SYS_ADMIN,
            spec.seccomp_profile.is_some() && !spec.no_new_privileges,
        );
        privileges::become_user(&spec.user, plan.capabilities, until_exec)
    } else {
        Ok(())
    }
}

/// Looks the program up in `PATH` as a shell does, and executes it. Returns only on failure, with the reason.
fn exec(plan: &ChildPlan<'_>) -> SetupError {
    let name = plan.args[0].to_string_lossy();
    let refused = |error: Errno| SetupError(format!("exec \"{name}\": {}", reason(&io::Error::from(error))));
    if name.contains('/') {
        return refused(sys::execve(&plan.args[0], &plan.args, &plan.env));
    }

    let path = plan
        .spec
        .env
        .iter()
        .rev()
        .find_map(|variable| variable.strip_prefix("PATH="))
        .unwrap_or(PATH);

    let mut denied = None;
    for dir in path.split(':') {
        let dir = if dir.is_empty() { "." } else { dir };
        let Ok(candidate) = CString::new(format!("{dir}/{name}")) else {
            continue;
        };
        match sys::execve(&candidate, &plan.args, &plan.env) {
            Errno::NOENT | Errno::NOTDIR => {}
            error @ Errno::ACCESS => denied = Some(error),
            error => return refused(error),
        }
    }

    match denied {
        Some(error) => refused(error),
        None => SetupError(format!("exec \"{name}\": no such program in PATH ({path})")),
    }
}
