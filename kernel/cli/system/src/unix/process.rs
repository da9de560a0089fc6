//! Signals, and the programs that users name.
#![allow(unsafe_code)] // signal(2) and sigaction(2) have no safe wrappers.
use crate::Signal;
use std::{io, path::Path, process::Command};
use tokio::signal::unix;

/// The editor of users who have chosen none.
pub const EDITOR: &str = "vi";

/// The error of a socket for IPv6 on a machine without it.
pub const NO_ADDRESS_FAMILY: i32 = libc::EAFNOSUPPORT;

/// Returns the command that runs a program on files. It uses a shell, since `program` may have arguments.
pub fn shell(program: &str, files: &[&Path]) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{program} \"$@\""), "sh"]).args(files);
    shell
}

/// Receives a signal, which then no longer ends the process.
pub struct Listener(unix::Signal);

impl Listener {
    pub fn new(signal: Signal) -> io::Result<Self> {
        unix::signal((signal as i32).into()).map(Listener)
    }

    pub async fn recv(&mut self) -> Option<()> {
        self.0.recv().await
    }
}

/// Lets SIGPIPE end the process if the reader of its output is gone, so that `sampan get pods | head -1` ends quietly. A write
/// to a closed connection returns an error instead. Not for servers, which must survive a closed pipe.
pub fn restore_sigpipe() {
    // SAFETY: the handler calls only functions that are safe in a handler.
    unsafe {
        libc::signal(
            libc::SIGPIPE,
            end_if_output_is_closed as *const () as libc::sighandler_t,
        )
    };
}

extern "C" fn end_if_output_is_closed(signal: libc::c_int) {
    let mut outputs = [libc::STDOUT_FILENO, libc::STDERR_FILENO].map(|fd| libc::pollfd {
        fd,
        events: libc::POLLOUT,
        revents: 0,
    });
    // SAFETY: the array has two entries. The interrupted write sets `errno` only after the handler has returned.
    unsafe { libc::poll(outputs.as_mut_ptr(), 2, 0) };
    if outputs
        .iter()
        .any(|output| output.revents & (libc::POLLERR | libc::POLLHUP) != 0)
    {
        // SAFETY: SIG_DFL is a valid disposition. The signal stays blocked until the handler returns.
        unsafe {
            libc::signal(signal, libc::SIG_DFL);
            libc::raise(signal);
        }
    }
}

/// Ignores SIGPIPE again, for a command that must clean up. A write to a closed pipe then returns an error.
pub fn ignore_sigpipe() {
    // SAFETY: SIG_IGN is a valid disposition, and runs no code.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
}

/// Returns whether SIGHUP is ignored, as under `nohup`.
pub fn is_sighup_ignored() -> bool {
    // SAFETY: zeros are a valid `sigaction`. Without a new action, the call only writes the current one there.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) == 0 && action.sa_sigaction == libc::SIG_IGN
    }
}
