//! Runs the program of one hook.
use crate::{
    error::reason,
    protocol::Hook,
    sys::{self, Forked},
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{MemfdFlags, Mode, memfd_create},
    io::{Errno, retry_on_intr},
    process::{Pid, PidfdFlags, WaitOptions, pidfd_open, setsid, umask, waitpid},
    stdio::{dup2_stderr, dup2_stdin, dup2_stdout},
};
use std::{ffi::CString, fs::File, io, os::unix::fs::FileExt};

/// Seconds for a hook without a timeout. A kubelet waits as long for its runtime.
const DEFAULT_TIMEOUT: u32 = 120;

/// The environment of a hook without one.
const DEFAULT_ENV: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Bytes of the end of its output that an error has.
const MAX_OUTPUT: usize = 1 << 10;

/// Runs a hook to its end, with `state` as its input.
pub fn run(hook: &Hook, state: &str) -> io::Result<()> {
    let path = CString::new(hook.path.as_str())?;
    let args = strings_or(&hook.args, &hook.path)?;
    let env = strings_or(&hook.env, DEFAULT_ENV)?;

    let memory = || memfd_create("hook", MemfdFlags::CLOEXEC).map(File::from);
    let input = memory()?;
    let output = memory()?;
    input.write_all_at(state.as_bytes(), 0)?;

    // SAFETY: hooks run in forked children of the shim, which have one thread.
    let forked = unsafe { sys::fork() }?;
    let Forked::Parent(pid) = forked else {
        sys::reset_signals();
        umask(Mode::from_raw_mode(0o022));
        let prepared = setsid()
            .and(dup2_stdin(&input))
            .and(dup2_stdout(&output))
            .and(dup2_stderr(&output));
        let error = prepared.err().unwrap_or_else(|| sys::execve(&path, &args, &env));
        crate::log!("{}", reason(&error.into()));
        sys::exit_now(127)
    };

    let seconds = hook.timeout.filter(|seconds| *seconds > 0).unwrap_or(DEFAULT_TIMEOUT);
    let why = match wait(pid, seconds)? {
        Some(0) => return Ok(()),
        Some(code) => format!("exit code {code}"),
        None => format!("no end within {seconds} s"),
    };

    let mut end = [0; MAX_OUTPUT];
    let length = output.read_at(&mut end, output.metadata()?.len().saturating_sub(MAX_OUTPUT as u64))?;
    let message = format!("{why}: {}", String::from_utf8_lossy(&end[..length]));
    Err(io::Error::other(message.trim_end_matches([':', ' ', '\n'])))
}

fn strings_or(strings: &[String], default: &str) -> io::Result<Vec<CString>> {
    let all = strings
        .iter()
        .map(String::as_str)
        .chain(strings.is_empty().then_some(default));
    all.map(|text| Ok(CString::new(text)?)).collect()
}

/// Returns the exit code of a child. After `seconds` it kills the child with its group, and returns `None`.
fn wait(pid: i32, seconds: u32) -> io::Result<Option<i32>> {
    let child = Pid::from_raw(pid).ok_or(Errno::SRCH)?;
    let timeout = Timespec {
        tv_sec: seconds.into(),
        tv_nsec: 0,
    };
    let ended = pidfd_open(child, PidfdFlags::empty())
        .and_then(|handle| retry_on_intr(|| poll(&mut [PollFd::new(&handle, PollFlags::IN)], Some(&timeout))));
    if ended != Ok(1) {
        let _ = [pid, -pid].map(|target| sys::kill(target, libc::SIGKILL));
    }
    let (_, status) = waitpid(Some(child), WaitOptions::empty())?.ok_or(Errno::CHILD)?;
    let code = status
        .exit_status()
        .unwrap_or(128 + status.terminating_signal().unwrap_or(0));
    Ok((ended? == 1).then_some(code))
}
