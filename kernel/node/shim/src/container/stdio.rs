//! The standard streams of a new process: pipes, or a terminal.
//!
//! A terminal must belong to the container's `/dev/pts` to have a name there. So the child creates it, and sends its master
//! to the shim over a socket that stands in for the streams until then.
use crate::{
    container::plan::strings,
    descriptors,
    error::{ErrorContext, SetupError},
    protocol::{ContainerSpec, User, WindowSize},
};
use rustix::{
    fd::{AsFd, AsRawFd, OwnedFd},
    fs::{CWD, Mode, OFlags, ResolveFlags, Uid, fchown, fcntl_getfl, fcntl_setfl, openat2},
    pipe::{PipeFlags, pipe_with},
    process::{geteuid, ioctl_tiocsctty},
    pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt},
    stdio::{dup2_stderr, dup2_stdin, dup2_stdout},
    termios::{Winsize, tcsetwinsize},
};
use std::{ffi::CString, fs::File, io, os::unix::net::UnixStream};

/// The shim's ends of the streams, all non-blocking.
#[derive(Default)]
pub struct Stdio {
    /// The pipe to stdin, while it is open.
    pub stdin: Option<OwnedFd>,
    /// stdout and stderr. A terminal has only the first.
    pub outputs: [Option<OwnedFd>; 2],
    /// The terminal's master.
    pub terminal: Option<OwnedFd>,
    /// The socket on which the master arrives.
    console: Option<OwnedFd>,
}

impl Stdio {
    /// Creates the streams, and returns the shim's ends and the child's.
    pub fn open(user: &User, stdin: bool, tty: bool) -> Result<(Stdio, [OwnedFd; 3]), SetupError> {
        let mut own = Stdio::default();
        let child = if tty {
            own.open_console()
        } else {
            own.open_pipes(user, stdin)
        };
        Ok((own, child.doing(|| "cannot set up the streams".to_owned())?))
    }

    fn open_console(&mut self) -> io::Result<[OwnedFd; 3]> {
        let (own, child) = UnixStream::pair()?;
        self.console = Some(own.into());
        Ok([child.try_clone()?, child.try_clone()?, child].map(OwnedFd::from))
    }

    fn open_pipes(&mut self, user: &User, stdin: bool) -> io::Result<[OwnedFd; 3]> {
        let pipe = || pipe_with(PipeFlags::CLOEXEC);
        let input = if stdin {
            let (child, own) = pipe()?;
            give_to(user, &child)?;
            self.stdin = Some(own);
            child
        } else {
            File::open("/dev/null")?.into()
        };
        let stdout = pipe()?;
        let stderr = pipe()?;
        self.outputs = [Some(stdout.0), Some(stderr.0)];
        self.outputs
            .iter()
            .flatten()
            .chain(&self.stdin)
            .try_for_each(set_nonblocking)?;
        Ok([input, stdout.1, stderr.1])
    }

    /// Receives the terminal, if there is one, from a child whose program runs.
    pub(super) fn receive_terminal(&mut self) -> io::Result<()> {
        let Some(console) = self.console.take() else {
            return Ok(());
        };
        let mut received = Vec::new();
        descriptors::receive(console, &mut [0], &mut received)?;
        let master = received.pop().ok_or(io::ErrorKind::UnexpectedEof)?;
        set_nonblocking(&master)?;
        self.outputs[0] = Some(master.try_clone()?);
        self.terminal = Some(master);
        Ok(())
    }

    /// Returns the descriptor that takes the process's input.
    pub(super) fn input(&self) -> Option<&OwnedFd> {
        self.terminal.as_ref().or(self.stdin.as_ref())
    }
}

/// Lets the container's user open a stream again, as `/dev/stdin`.
fn give_to(user: &User, stream: &OwnedFd) -> io::Result<()> {
    if geteuid().is_root() {
        fchown(stream, Some(Uid::from_raw(user.uid)), None)?;
    }
    Ok(())
}

/// Creates a terminal for the calling child, which leads a session, and sends its master over `console`.
pub(super) fn enter_terminal(console: &OwnedFd, size: WindowSize, user: &User, isolated: bool) -> io::Result<()> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = if isolated {
        // The child still has all privileges, and the container can replace the link `/dev/ptmx`.
        openat2(
            CWD,
            "/dev/pts/ptmx",
            OFlags::from(flags),
            Mode::empty(),
            ResolveFlags::NO_SYMLINKS,
        )?
    } else {
        openpt(flags)?
    };
    unlockpt(&master)?;
    size.apply(&master)?;
    let terminal = ioctl_tiocgptpeer(&master, flags)?;
    give_to(user, &terminal)?;
    ioctl_tiocsctty(&terminal)?;
    dup2_stdin(&terminal)?;
    dup2_stdout(&terminal)?;
    dup2_stderr(&terminal)?;
    descriptors::send(console, &[0], &[master.as_fd()]).map(drop)
}

/// Returns the environment of a process. On a terminal, `TERM` has a default.
pub(super) fn environment(spec: &ContainerSpec, tty: bool) -> Result<Vec<CString>, SetupError> {
    let mut variables = strings(&spec.env, "variable")?;
    if tty && !spec.env.iter().any(|variable| variable.starts_with("TERM=")) {
        variables.push(c"TERM=xterm".into());
    }
    Ok(variables)
}

impl WindowSize {
    /// Sets the size of a terminal. The kernel tells its foreground processes with SIGWINCH.
    ///
    /// # Errors
    /// If the descriptor is not a terminal.
    pub fn apply(self, terminal: impl AsFd) -> io::Result<()> {
        let size = Winsize {
            ws_row: self.height,
            ws_col: self.width,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        Ok(tcsetwinsize(terminal, size)?)
    }
}

pub(super) fn output() -> Result<(OwnedFd, OwnedFd), SetupError> {
    pipe_with(PipeFlags::CLOEXEC).doing(|| "cannot make a pipe".to_owned())
}

/// Makes this end of a pipe non-blocking; the other end stays blocking.
pub(super) fn set_nonblocking(fd: &OwnedFd) -> rustix::io::Result<()> {
    debug_assert!(fd.as_raw_fd() > 2);
    fcntl_setfl(fd, fcntl_getfl(fd)? | OFlags::NONBLOCK)
}
