//! Runs a command as the first process of a container must: passes signals on to it, and reaps orphans.
// Only `sigtimedwait` tells the sender of a signal, and rustix has no stable interface for it.
#![allow(unsafe_code)]
use rustix::process::{Pid, Signal, WaitOptions, kill_process, set_parent_process_death_signal, wait};
use std::{io, os::unix::process::CommandExt, process::Command, ptr, time::Duration};

const BLOCKED: [Signal; 7] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
    Signal::CHILD,
];

/// Returns the exit code that a shell gives to a process that a signal has ended.
pub fn exit_code_of(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}

/// The signals that would end this process, and that of a child's end.
pub struct Signals(libc::sigset_t);

impl Signals {
    /// Blocks the signals for good. Call it before a thread starts.
    pub fn block() -> Self {
        // SAFETY: zeros are an empty set, the pointers are valid during each call, and SIG_DFL runs no code.
        unsafe {
            let mut set = std::mem::zeroed();
            for signal in BLOCKED {
                libc::sigaddset(&raw mut set, signal.as_raw());
            }
            // While it is ignored, the kernel discards the exit codes of children.
            libc::signal(libc::SIGCHLD, libc::SIG_DFL);
            libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, ptr::null_mut());
            Signals(set)
        }
    }

    /// Keeps a command from inheriting the blocked signals.
    pub fn unblock_for(&self, command: &mut Command) {
        let set = self.0;
        // SAFETY: the closure makes one system call, with a set that it owns.
        unsafe {
            command.pre_exec(move || {
                libc::sigprocmask(libc::SIG_UNBLOCK, &raw const set, ptr::null_mut());
                Ok(())
            });
        }
    }

    /// Waits for a signal, and returns it with `true` if a key of the terminal has caused it. Returns `None` after the timeout,
    /// or at the end of a child.
    pub fn next(&self, timeout: Duration) -> Option<(Signal, bool)> {
        let timeout = libc::timespec {
            tv_sec: timeout.as_secs().cast_signed(),
            tv_nsec: timeout.subsec_nanos().into(),
        };
        // SAFETY: zeros are a valid `siginfo_t`, and the pointers are valid during the call.
        let (number, info) = unsafe {
            let mut info: libc::siginfo_t = std::mem::zeroed();
            (
                libc::sigtimedwait(&raw const self.0, &raw mut info, &raw const timeout),
                info,
            )
        };
        let signal = Signal::from_named_raw(number).filter(|signal| *signal != Signal::CHILD)?;
        Some((signal, info.si_code == libc::SI_KERNEL && signal != Signal::HUP))
    }

    /// Runs a command to its end, and returns its exit code. It gets SIGTERM if this process is killed.
    ///
    /// # Errors
    /// If it cannot start.
    pub fn run(&self, mut command: Command) -> io::Result<u8> {
        self.unblock_for(&mut command);
        // SAFETY: the closure makes one system call.
        unsafe { command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?)) };
        let child = Pid::from_child(&command.spawn()?);
        loop {
            while let Some((pid, status)) = wait(WaitOptions::NOHANG)? {
                if pid == child {
                    let code = status.exit_status().and_then(|code| u8::try_from(code).ok());
                    return Ok(code
                        .or(status.terminating_signal().map(exit_code_of))
                        .unwrap_or(u8::MAX));
                }
            }
            // The terminal signals the child itself, and many programs take a second Ctrl-C for "skip the cleanup".
            if let Some((signal, false)) = self.next(Duration::from_secs(3600)) {
                let _ = kill_process(child, signal);
            }
        }
    }
}
