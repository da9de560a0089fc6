//! Takes from the child process all system calls but those of a computation.
//!
//! The child has its parent's user, and reads Wasm of any tenant. If a fault of the compiler gave that Wasm control, it could
//! otherwise write the cache, or anything else.
#![allow(unsafe_code)] // rustix has no seccomp.
use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W, seccomp_data, sock_filter, sock_fprog};
use std::{io, mem::offset_of};

/// `AUDIT_ARCH_*` of `linux/audit.h`.
#[cfg(target_arch = "x86_64")]
const ARCHITECTURE: u32 = 0xc000_003e;
#[cfg(target_arch = "aarch64")]
const ARCHITECTURE: u32 = 0xc000_00b7;

const ALLOWED: &[libc::c_long] = &[
    // Memory.
    libc::SYS_brk,
    libc::SYS_madvise,
    libc::SYS_mmap,
    libc::SYS_mprotect,
    libc::SYS_mremap,
    libc::SYS_munmap,
    // Threads that exist already.
    libc::SYS_clock_gettime,
    libc::SYS_exit,
    libc::SYS_exit_group,
    libc::SYS_futex,
    libc::SYS_getrandom,
    libc::SYS_gettid,
    libc::SYS_restart_syscall,
    libc::SYS_rseq,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sched_getaffinity,
    libc::SYS_sched_yield,
    libc::SYS_set_robust_list,
    libc::SYS_sigaltstack,
    // The files of the code and of errors.
    libc::SYS_close,
    libc::SYS_ftruncate,
    libc::SYS_lseek,
    libc::SYS_write,
];

/// Makes all other system calls fail with `EPERM`, in all threads. Does nothing where seccomp is missing, as under an emulator.
pub fn confine() -> io::Result<()> {
    rustix::thread::set_no_new_privs(true)?;
    let mut filter = filter();
    let program = sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    let (mode, flags) = (libc::SECCOMP_SET_MODE_FILTER, libc::SECCOMP_FILTER_FLAG_TSYNC);
    // SAFETY: Linux only reads the program, which outlives the call.
    if unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    match error.raw_os_error() {
        Some(libc::ENOSYS | libc::EINVAL) => Ok(()),
        _ => Err(error),
    }
}

fn filter() -> Vec<sock_filter> {
    let instruction = |code: u32, k, jt, jf| sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |offset: usize| instruction(BPF_LD | BPF_W | BPF_ABS, offset as u32, 0, 0);
    let skip_if = |value| instruction(BPF_JMP | BPF_JEQ | BPF_K, value, 1, 0);
    let skip_unless = |value| instruction(BPF_JMP | BPF_JEQ | BPF_K, value, 0, 1);
    let allow = instruction(BPF_RET | BPF_K, libc::SECCOMP_RET_ALLOW, 0, 0);
    let deny = instruction(BPF_RET | BPF_K, libc::SECCOMP_RET_ERRNO | libc::EPERM as u32, 0, 0);

    let mut filter = vec![load(offset_of!(seccomp_data, arch)), skip_if(ARCHITECTURE), deny];
    filter.push(load(offset_of!(seccomp_data, nr)));
    filter.extend(ALLOWED.iter().flat_map(|call| [skip_unless(*call as u32), allow]));
    filter.push(deny);
    filter
}
