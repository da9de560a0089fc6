//! The template: a process of the binary `sampan` that forks the shims of Wasm pods. Such a shim forks its runners without
//! executing them, so all of them share the pages that the loader has relocated, and the shim is their parent as always.
//!
//! The template's stdin is one of a pair of sockets, whose other end only the agent has. It ends when that is closed, and
//! no pod depends on it. A request is the shim's directory, with the shim's three streams as descriptors. The new process
//! writes its pid to stdout (four bytes, big-endian), and goes on as `sampan-shim run` does.
//!
//! All pods inherit the template's memory. So it reads no file of a pod, starts no thread, and draws no random number: a
//! `HashMap` here would give all runners the same hash keys.
#![allow(unsafe_code)] // It closes the descriptors that it has inherited, and forks.
use crate::{
    client, descriptors,
    linked_program::{LinkedProgram, Main},
    pod,
    sys::{self, Forked},
    title,
};
use rustix::{
    event::{PollFd, PollFlags, poll},
    fd::{AsFd, BorrowedFd, OwnedFd},
    io::Errno,
    net::{AddressFamily, SocketFlags, SocketType, socketpair},
    process::{getpid, setsid},
    stdio::{dup2_stderr, dup2_stdin, dup2_stdout, stdin},
};
use std::{
    ffi::{CStr, OsStr, OsString},
    io,
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
};

/// The first argument of a template.
pub const COMMAND: &str = "__template";

/// The only variable in the environment of a template. The binary chooses its allocator by it, before `main` runs.
pub const VARIABLE: &CStr = c"SAMPAN_TEMPLATE";

/// Length of an argument that makes room for the command lines of shims and runners, in bytes.
pub const TITLE_ROOM: usize = 512;

/// Longest path, in bytes.
const MAX_PATH: usize = 4096;

struct Request {
    dir: PathBuf,
    stdio: [OwnedFd; 3],
}

/// Returns the command that starts a template, and the socket for [`request`]. Drop the command after its start: it holds
/// the template's end.
///
/// # Errors
/// If the sockets cannot be created.
pub fn command(binary: &Path) -> io::Result<(Command, OwnedFd)> {
    let (own, other) = sockets()?;
    let mut command = Command::new(binary);
    command
        .args([COMMAND, &" ".repeat(TITLE_ROOM)])
        .env_clear()
        .env(OsStr::from_bytes(VARIABLE.to_bytes()), "1")
        .stdin(other)
        .stdout(Stdio::null());
    Ok((command, own))
}

/// Creates a pair of non-blocking sockets that keep the bounds of messages.
///
/// # Errors
/// Those of `socketpair`.
pub fn sockets() -> rustix::io::Result<(OwnedFd, OwnedFd)> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, flags, None)
}

/// Asks a template for the shim of the pod in `dir`, without waiting. If no shim is forked, `output` is closed unwritten.
///
/// # Errors
/// If the template has ended, or `shim.log` cannot be opened.
pub fn request(socket: impl AsFd, dir: &Path, input: BorrowedFd<'_>, output: OwnedFd) -> io::Result<()> {
    let log = client::open_log(dir)?;
    let stdio = [input, output.as_fd(), log.as_fd()];
    descriptors::send(socket, dir.as_os_str().as_bytes(), &stdio).map(drop)
}

/// Runs a template. Returns in it when the agent has ended, and in each shim when that has. `main` is called in place of
/// executing this binary.
///
/// # Safety
/// The process must have one thread, and own no descriptor above 2.
pub unsafe fn serve(main: Main) -> ExitCode {
    // SAFETY: the caller guarantees that these descriptors have no owner.
    let _ = unsafe { sys::close_from(3) };
    let _ = setsid();
    title::Title::open().set(&["sampan", COMMAND]);
    sys::ignore_children();

    loop {
        let request = match receive(stdin()) {
            Ok(Some(request)) => request,
            Ok(None) => return ExitCode::SUCCESS,
            Err(error) => {
                crate::log!("the template of Wasm pods cannot read a request: {error}");
                return ExitCode::FAILURE;
            }
        };
        // SAFETY: the caller guarantees one thread, and the template starts none.
        match unsafe { sys::fork() } {
            Ok(Forked::Parent(_)) => {}
            Ok(Forked::Child) => return become_shim(request, main),
            Err(error) => crate::log!("the template of Wasm pods cannot fork: {error}"),
        }
    }
}

/// Waits for a request. Returns `None` once the other end is closed.
fn receive(socket: BorrowedFd<'_>) -> io::Result<Option<Request>> {
    while poll(&mut [PollFd::new(&socket, PollFlags::IN)], None) == Err(Errno::INTR) {}
    let mut path = vec![0; MAX_PATH];
    let mut passed = Vec::new();
    let length = descriptors::receive(socket, &mut path, &mut passed)?;
    if length == 0 {
        return Ok(None);
    }
    path.truncate(length);
    let stdio = <[OwnedFd; 3]>::try_from(passed).map_err(|_| io::Error::other("it lacks its three streams"))?;
    let dir = OsString::from_vec(path).into();
    Ok(Some(Request { dir, stdio }))
}

fn become_shim(Request { dir, stdio }: Request, main: Main) -> ExitCode {
    sys::reset_signals();
    sys::ignore_broken_pipes();
    // This also closes the template's socket. The write fails if the agent has given up, and may start another shim.
    let announced = dup2_stdin(&stdio[0])
        .and_then(|()| dup2_stdout(&stdio[1]))
        .and_then(|()| dup2_stderr(&stdio[2]))
        .and_then(|()| rustix::io::write(&stdio[1], &getpid().as_raw_nonzero().get().to_be_bytes()));
    drop(stdio);
    if announced.is_err() {
        return ExitCode::FAILURE;
    }

    title::Title::open().set(&["sampan-shim", "run", "--pod", &*dir.to_string_lossy()]);
    // SAFETY: this is a forked child with one thread, and the request's streams were its only descriptors above 2.
    unsafe { pod::run_with(&dir, LinkedProgram::new(main)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};

    #[test]
    fn a_request_carries_the_directory_and_the_streams() {
        let dir = tempfile::tempdir().unwrap();
        let (own, other) = sockets().unwrap();
        let input = File::open("/dev/null").unwrap();
        let output = File::create(dir.path().join("output")).unwrap();
        request(&own, dir.path(), input.as_fd(), output.into()).unwrap();
        let received = receive(other.as_fd()).unwrap().unwrap();
        assert_eq!(received.dir, dir.path());
        for (stream, name) in received.stdio[1..].iter().zip(["output", "shim.log"]) {
            rustix::io::write(stream, name.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(dir.path().join(name)).unwrap(), name);
        }
        descriptors::send(&own, b"/", &[input.as_fd()]).unwrap();
        assert!(receive(other.as_fd()).is_err());
        drop(own);
        assert!(receive(other.as_fd()).unwrap().is_none());
    }
}
