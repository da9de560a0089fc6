//! Wrappers of system calls that no safe library provides: clone, exec, signals, mount attributes, seccomp.
#![allow(unsafe_code)] // raw system calls, each with its reason

use rustix::{
    fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd},
    io::{self, Errno},
};
use std::{ffi::CString, fs::File, mem, os::unix::process::CommandExt, process::Command, ptr};

/// This flag does not fit in the type of the libc crate.
const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;

/// The two results of [`clone`].
pub enum Forked {
    /// The parent, with the child's pid.
    Parent(i32),
    /// The child.
    Child,
}

/// The place where the C library keeps the id of the calling thread. It signals threads by these ids, as in `setuid`, so
/// a cloned process that will have threads needs its own id there.
#[derive(Clone, Copy)]
pub struct ThreadIdAddress(usize);

impl ThreadIdAddress {
    /// Returns `None` if the kernel does not tell the address, or the C library keeps something else there.
    pub fn find() -> Option<ThreadIdAddress> {
        let address = rustix::thread::get_clear_child_tid_address().ok()??;
        // SAFETY: the C library has registered this word of its own, for the kernel to clear when the thread ends.
        let stored = unsafe { address.cast::<i32>().read() };
        (stored == rustix::thread::gettid().as_raw_nonzero().get()).then_some(ThreadIdAddress(address.addr().get()))
    }
}

/// Forks by the C library.
///
/// # Safety
/// The process must have one thread, or the child must make only async-signal-safe calls: in its copy of the memory, the locks
/// of other threads stay held.
pub unsafe fn fork() -> io::Result<Forked> {
    // SAFETY: the caller guarantees that the child needs no lock of another thread.
    match unsafe { libc::fork() } {
        0 => Ok(Forked::Child),
        pid @ 1.. => Ok(Forked::Parent(pid)),
        _ => Err(last_error()),
    }
}

/// Forks into new namespaces (`CLONE_NEW…`), and into a cgroup of version 2 if given.
///
/// # Safety
/// As for [`fork`]. The flags must not share memory or descriptors, as `CLONE_VM` and `CLONE_FILES` do.
pub unsafe fn clone(namespaces: i32, cgroup: Option<BorrowedFd<'_>>) -> io::Result<Forked> {
    // SAFETY: the caller guarantees the same.
    unsafe { clone_with(namespaces, cgroup, None) }
}

/// As [`clone`]. With `thread_id` the child may start threads, as after the C library's fork, which cannot enter a cgroup.
///
/// # Safety
/// As for [`clone`]. `thread_id` must be that of the calling thread.
pub unsafe fn clone_with(
    namespaces: i32,
    cgroup: Option<BorrowedFd<'_>>,
    thread_id: Option<ThreadIdAddress>,
) -> io::Result<Forked> {
    // SAFETY: all zeroes is a valid `clone_args`, which requests the same as fork.
    let mut args: libc::clone_args = unsafe { mem::zeroed() };
    args.flags = u64::from(namespaces.cast_unsigned());
    // A sibling has the signal of this process.
    if namespaces & libc::CLONE_PARENT == 0 {
        args.exit_signal = u64::from(libc::SIGCHLD.cast_unsigned());
    }
    if let Some(cgroup) = cgroup {
        args.flags |= CLONE_INTO_CGROUP;
        args.cgroup = u64::from(cgroup.as_raw_fd().cast_unsigned());
    }
    if let Some(ThreadIdAddress(address)) = thread_id {
        args.flags |= u64::from((libc::CLONE_CHILD_SETTID | libc::CLONE_CHILD_CLEARTID).cast_unsigned());
        args.child_tid = address as u64;
    }

    // SAFETY: no stack is given, and the caller's flags share nothing, so the child has a copy of everything, as after fork.
    // The caller guarantees that it needs no lock of another thread.
    let pid = unsafe { libc::syscall(libc::SYS_clone3, &raw const args, mem::size_of_val(&args)) };
    match pid {
        0 => Ok(Forked::Child),
        pid => Ok(Forked::Parent(i32::try_from(check(pid)?).map_err(|_| Errno::OVERFLOW)?)),
    }
}

/// Moves the calling process into new namespaces (`CLONE_NEW…`).
pub fn unshare(namespaces: i32) -> io::Result<()> {
    if namespaces & libc::CLONE_FILES != 0 {
        return Err(Errno::INVAL);
    }
    // SAFETY: takes numbers only, and all threads keep one table of descriptors.
    check(unsafe { libc::unshare(namespaces) }.into()).map(drop)
}

/// Executes another program. Returns only on failure.
pub fn execve(path: &CString, args: &[CString], env: &[CString]) -> Errno {
    let list = |strings: &[CString]| {
        strings
            .iter()
            .map(|s| s.as_ptr())
            .chain([ptr::null()])
            .collect::<Vec<_>>()
    };
    let args = list(args);
    let env = list(env);

    // SAFETY: both lists end with null and their strings outlive the call.
    unsafe { libc::execve(path.as_ptr(), args.as_ptr(), env.as_ptr()) };
    last_error()
}

/// Replaces all variables of this process.
///
/// # Safety
/// The process must have one thread.
pub unsafe fn replace_environment(variables: &[CString]) -> io::Result<()> {
    // SAFETY: the caller guarantees that no other thread reads the environment.
    check(unsafe { libc::clearenv() }.into())?;
    for variable in variables {
        // SAFETY: as above, and the copy is never freed.
        check(unsafe { libc::putenv(variable.clone().into_raw()) }.into())?;
    }
    Ok(())
}

/// Makes the child of a command write a text to these files before it executes its program.
pub fn write_before_exec(command: &mut Command, files: Vec<File>, text: &'static [u8]) {
    let write = move || {
        files
            .iter()
            .try_for_each(|file| io::write(file, text).map(drop).map_err(Into::into))
    };
    // SAFETY: the closure makes system calls on open descriptors. It allocates nothing and takes no lock.
    unsafe { command.pre_exec(write) };
}

/// Exits immediately, without running exit handlers.
pub fn exit_now(code: i32) -> ! {
    // SAFETY: never returns, touches no memory.
    unsafe { libc::_exit(code) }
}

/// Marks every descriptor from `first` on to be closed by `execve`.
pub fn close_on_exec_from(first: u32) -> io::Result<()> {
    // SAFETY: takes numbers only, and closes nothing yet.
    check(unsafe { libc::syscall(libc::SYS_close_range, first, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) }).map(drop)
}

/// Closes every descriptor from `first` on.
///
/// # Safety
/// No owner of these descriptors may use or drop them afterwards.
pub unsafe fn close_from(first: u32) -> io::Result<()> {
    // SAFETY: takes numbers only; the caller guarantees that none of these descriptors is used again.
    check(unsafe { libc::syscall(libc::SYS_close_range, first, u32::MAX, 0) }).map(drop)
}

/// Closes every descriptor from 3 on, except `kept`.
///
/// # Safety
/// No owner of the others may use or drop them afterwards, as in a forked child that never returns.
pub unsafe fn close_others(kept: &[BorrowedFd<'_>]) -> io::Result<()> {
    let numbers = kept.iter().map(|fd| fd.as_raw_fd().cast_unsigned());
    let mut bounds: Vec<u32> = numbers.filter(|fd| *fd > 2).chain([2, u32::MAX]).collect();
    bounds.sort_unstable();
    for pair in bounds.windows(2).filter(|pair| pair[1] - pair[0] > 1) {
        // SAFETY: takes numbers only; the caller uses none of these descriptors again.
        check(unsafe { libc::syscall(libc::SYS_close_range, pair[0] + 1, pair[1] - 1, 0) })?;
    }
    Ok(())
}

/// Blocks signals, and returns a descriptor to read them from.
pub fn signal_fd(signals: &[i32]) -> io::Result<OwnedFd> {
    // SAFETY: the set is made valid by sigemptyset before it is used; signalfd returns a descriptor that is ours.
    unsafe {
        let mut set: libc::sigset_t = mem::zeroed();
        libc::sigemptyset(&raw mut set);
        for signal in signals {
            libc::sigaddset(&raw mut set, *signal);
        }
        if libc::sigprocmask(libc::SIG_BLOCK, &raw const set, ptr::null_mut()) != 0 {
            return Err(last_error());
        }
        let fd = check(libc::signalfd(-1, &raw const set, libc::SFD_CLOEXEC | libc::SFD_NONBLOCK).into())?;
        Ok(OwnedFd::from_raw_fd(i32::try_from(fd).map_err(|_| Errno::OVERFLOW)?))
    }
}

/// Returns the next pending signal of a descriptor from [`signal_fd`].
pub fn next_signal(fd: &OwnedFd) -> Option<u32> {
    let mut bytes = [0u8; mem::size_of::<libc::signalfd_siginfo>()];
    let read = rustix::io::read(fd, &mut bytes).ok()?;
    // The first field of the structure is the signal's number.
    (read == bytes.len()).then(|| u32::from_ne_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]))
}

/// Unblocks all signals, and sets their default handlers, as a new program expects.
pub fn reset_signals() {
    for signal in 1..65 {
        // SAFETY: takes numbers only. Invalid signal numbers are rejected, which is harmless.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    accept_signals();
}

/// Unblocks all signals, and stops ignoring SIGCHLD, with which the kernel would discard the exit codes of children.
pub fn accept_signals() {
    // SAFETY: sets a default handler, and a mask that sigemptyset has made valid.
    unsafe {
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
        let mut set: libc::sigset_t = mem::zeroed();
        libc::sigemptyset(&raw mut set);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const set, ptr::null_mut());
    }
}

/// Undoes `chrt`, `ionice`, `numactl --membind` and `setarch`, as far as the calling thread may.
pub fn reset_scheduling_and_personality() {
    const IOPRIO_WHO_PROCESS: libc::c_int = 1;
    let priority: libc::c_int = 0;
    // SAFETY: the kernel's `sched_param` is this one number, which lives across the call. The others take numbers only.
    unsafe {
        libc::syscall(libc::SYS_sched_setscheduler, 0, libc::SCHED_OTHER, &raw const priority);
        libc::syscall(libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, 0);
        libc::syscall(libc::SYS_set_mempolicy, libc::MPOL_DEFAULT, 0_usize, 0_usize);
        libc::personality(0);
    }
}

/// Gives this process an empty session keyring, if the kernel has keys.
pub fn new_session_keyring() {
    // SAFETY: takes numbers only. A keyring without a name is always a new one.
    unsafe { libc::syscall(libc::SYS_keyctl, libc::KEYCTL_JOIN_SESSION_KEYRING, 0_usize) };
}

/// Makes a write without a reader fail and not end the process, as Rust's runtime does before `main`.
pub fn ignore_broken_pipes() {
    // SAFETY: takes numbers only.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
}

/// Lets the kernel reap the children of this process.
pub fn ignore_children() {
    // SAFETY: takes numbers only.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
}

/// Returns the pid of a child that has ended, without reaping it, so that its pid cannot be reused yet.
pub fn ended_child() -> Option<i32> {
    // SAFETY: all zeroes is a valid `siginfo_t`, which the call fills in: with the pid of an ended child, or 0 if there
    // is none.
    unsafe {
        let mut info: libc::siginfo_t = mem::zeroed();
        let options = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
        let found = libc::waitid(libc::P_ALL, 0, &raw mut info, options) == 0;
        Some(info.si_pid()).filter(|pid| found && *pid > 0)
    }
}

/// Sends a signal to a process, or to a process group if `pid` is negative. Succeeds if the process is gone.
pub fn kill(pid: i32, signal: i32) -> io::Result<()> {
    // SAFETY: takes numbers only.
    match check(unsafe { libc::kill(pid, signal) }.into()) {
        Err(Errno::SRCH) | Ok(_) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Drops a capability from the bounding set. Returns `false` if there is no capability with this number.
pub fn drop_bounding(capability: u32) -> io::Result<bool> {
    // SAFETY: takes numbers only.
    match check(unsafe { libc::prctl(libc::PR_CAPBSET_DROP, libc::c_ulong::from(capability), 0, 0, 0) }.into()) {
        Ok(_) => Ok(true),
        Err(Errno::INVAL) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Installs a seccomp filter for the calling process and its descendants.
pub fn install_filter(steps: &[libc::sock_filter], flags: u32) -> io::Result<()> {
    let length = u16::try_from(steps.len()).map_err(|_| Errno::INVAL)?;
    let program = libc::sock_fprog {
        len: length,
        filter: steps.as_ptr().cast_mut(),
    };
    // SAFETY: the structure and what it points to live across the call, which only reads them.
    let done = unsafe {
        libc::syscall(
            libc::SYS_seccomp,
            libc::SECCOMP_SET_MODE_FILTER,
            flags,
            &raw const program,
        )
    };
    check(done).map(drop)
}

/// Sets a resource limit of this process by the kernel's number.
pub fn set_rlimit(resource: u32, soft: u64, hard: u64) -> io::Result<()> {
    let limit = libc::rlimit {
        rlim_cur: soft,
        rlim_max: hard,
    };
    // SAFETY: the structure lives across the call.
    check(unsafe { libc::setrlimit(resource as _, &raw const limit) }.into()).map(drop)
}

/// The kernel's `struct mount_attr`.
#[derive(Default)]
#[repr(C)]
struct MountAttr {
    set: u64,
    clear: u64,
    propagation: u64,
    userns: u64,
}

/// Sets `MOUNT_ATTR_…` on a mount, and if `recursive` also on the mounts below it.
pub fn set_mount_attributes(mount: BorrowedFd<'_>, set: u64, recursive: bool) -> io::Result<()> {
    let attr = MountAttr {
        set,
        ..MountAttr::default()
    };
    change_mount(mount, attr, recursive)
}

/// Lets the devices of a mount be opened.
pub fn allow_devices(mount: BorrowedFd<'_>) -> io::Result<()> {
    let attr = MountAttr {
        clear: libc::MOUNT_ATTR_NODEV,
        ..MountAttr::default()
    };
    change_mount(mount, attr, false)
}

/// Gives a detached mount the maps of a user namespace.
pub fn map_ids(mount: BorrowedFd<'_>, users: BorrowedFd<'_>) -> io::Result<()> {
    let attr = MountAttr {
        set: libc::MOUNT_ATTR_IDMAP,
        userns: users.as_raw_fd().cast_unsigned().into(),
        ..MountAttr::default()
    };
    change_mount(mount, attr, false)
}

/// Sets the user and the group with which the calling thread uses files. These calls report no error.
pub fn set_file_system_ids(id: u32) {
    // SAFETY: both take numbers only.
    unsafe {
        libc::setfsgid(id);
        libc::setfsuid(id);
    }
}

/// Loads a BPF program that decides on accesses to devices, and attaches it to a cgroup of version 2, with which it ends.
pub fn attach_device_filter(cgroup: BorrowedFd<'_>, steps: &[u64]) -> io::Result<()> {
    const PROG_LOAD: libc::c_long = 5;
    const PROG_ATTACH: libc::c_long = 8;
    const PROG_TYPE_CGROUP_DEVICE: u32 = 15;
    const ATTACH_CGROUP_DEVICE: i32 = 6;
    const ALLOW_MULTI: i32 = 2;
    // The start of `bpf_attr` on a little-endian machine: type and length, the program, and its license.
    let head = u64::from(PROG_TYPE_CGROUP_DEVICE) | ((steps.len() as u64) << 32);
    let load = [head, steps.as_ptr() as u64, c"Apache-2.0".as_ptr() as u64];
    // SAFETY: the attributes and what they point to live across the call, and their sizes are given.
    let loaded = check(unsafe { libc::syscall(libc::SYS_bpf, PROG_LOAD, load.as_ptr(), mem::size_of_val(&load)) })?;
    // SAFETY: the call has returned a new descriptor.
    let program = unsafe { OwnedFd::from_raw_fd(loaded as i32) };
    let attach = [
        cgroup.as_raw_fd(),
        program.as_raw_fd(),
        ATTACH_CGROUP_DEVICE,
        ALLOW_MULTI,
    ];
    // SAFETY: the attributes live across the call, and their size is given.
    check(unsafe { libc::syscall(libc::SYS_bpf, PROG_ATTACH, attach.as_ptr(), mem::size_of_val(&attach)) }).map(drop)
}

/// Takes a mount and those below it out of all propagation.
pub fn make_private(mount: BorrowedFd<'_>) -> io::Result<()> {
    const MS_PRIVATE: u64 = 1 << 18;
    let attr = MountAttr {
        propagation: MS_PRIVATE,
        ..MountAttr::default()
    };
    change_mount(mount, attr, true)
}

fn change_mount(mount: BorrowedFd<'_>, attr: MountAttr, recursive: bool) -> io::Result<()> {
    let flags = libc::AT_EMPTY_PATH | if recursive { libc::AT_RECURSIVE } else { 0 };
    // SAFETY: the path is an empty C string and the structure lives across the call, its size is given.
    let done = unsafe {
        let path = c"".as_ptr();
        let size = mem::size_of::<MountAttr>();
        libc::syscall(
            libc::SYS_mount_setattr,
            mount.as_raw_fd(),
            path,
            flags,
            &raw const attr,
            size,
        )
    };
    check(done).map(drop)
}

fn check(result: libc::c_long) -> io::Result<libc::c_long> {
    if result < 0 { Err(last_error()) } else { Ok(result) }
}

fn last_error() -> Errno {
    Errno::from_io_error(&std::io::Error::last_os_error()).unwrap_or(Errno::INVAL)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::{Pid, WaitOptions, waitpid};

    #[test]
    fn the_c_library_of_a_cloned_process_knows_its_thread() {
        let Some(address) = ThreadIdAddress::find() else {
            test_support::skip!("the C library does not register the id of a thread");
            return;
        };
        for (thread_id, code) in [(Some(address), 0), (None, 1)] {
            // SAFETY: the address is this thread's, and the child only makes system calls and reads that word.
            let forked = unsafe { clone_with(0, None, thread_id) };
            let Forked::Parent(pid) = forked.unwrap() else {
                exit_now(ThreadIdAddress::find().is_none().into());
            };
            let (_, status) = waitpid(Pid::from_raw(pid), WaitOptions::empty()).unwrap().unwrap();
            assert_eq!(status.exit_status(), Some(code));
        }
    }
}
