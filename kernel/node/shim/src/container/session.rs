//! The two kinds of sessions: a command whose streams a client has, and a client that is attached to a container.
use super::{Container, PodContext, exec, stdio::Stdio};
use crate::{
    error::reason,
    protocol::{AttachSession, Descriptor, ErrorKind, ExecSession, Opened, Phase, ShimError},
    sys,
};
use rustix::{
    fd::OwnedFd,
    io::{Errno, write},
    pipe::{PipeFlags, fcntl_getpipe_size, fcntl_setpipe_size, pipe_with},
};
use std::{
    io,
    time::{Duration, Instant},
};

/// Time between SIGHUP and SIGKILL for a command whose client is gone.
const HANGUP_GRACE: Duration = Duration::from_secs(2);

const OUTPUTS: [Descriptor; 2] = [Descriptor::Stdout, Descriptor::Stderr];

/// The reply that opens a session, with its descriptors.
#[derive(Default)]
pub struct OpenedStreams {
    pub opened: Opened,
    pub descriptors: Vec<OwnedFd>,
}

impl OpenedStreams {
    /// Begins with the terminal, and with the input if the client sends any.
    fn new(stdio: &Stdio, stdin: bool) -> io::Result<Self> {
        let mut streams = OpenedStreams::default();
        if let Some(terminal) = &stdio.terminal {
            streams.add(Descriptor::Terminal, terminal.try_clone()?);
        }
        if let Some(input) = stdio.input().filter(|_| stdin) {
            streams.add(Descriptor::Stdin, input.try_clone()?);
        }
        Ok(streams)
    }

    fn add(&mut self, meaning: Descriptor, descriptor: OwnedFd) {
        self.opened.descriptors.push(meaning);
        self.descriptors.push(descriptor);
    }
}

/// Converts the error of a system call that a session needs.
pub fn session_error(error: impl Into<io::Error>) -> ShimError {
    let message = format!("cannot set up the streams: {}", reason(&error.into()));
    ShimError::new(ErrorKind::System, message)
}

/// The command of a session.
pub struct Command {
    pub pid: i32,
    /// The call to answer once the program runs.
    pub call: u64,
    /// Pipe on which the child reports why it cannot execute the program. Open until the call is answered.
    pub report: Option<OwnedFd>,
    pub stdio: Stdio,
    stdin: bool,
    /// Time at which it is killed, once its client is gone.
    pub kill_at: Option<Instant>,
}

impl Command {
    /// Starts a command in a container.
    pub fn start(
        context: &mut PodContext,
        container: &Container,
        request: &ExecSession,
        call: u64,
    ) -> Result<Command, ShimError> {
        exec::check(container, &request.args)?;
        let failed = |error| exec::refusal(container, ErrorKind::System, error);
        let (stdio, child) = context
            .open_stdio(&container.spec.user, request.stdin, request.terminal.is_some())
            .map_err(failed)?;
        let (pid, report) = exec::fork(context, container, &request.args, child, request.terminal).map_err(failed)?;
        Ok(Command {
            pid,
            call,
            report: Some(report),
            stdio,
            stdin: request.stdin,
            kill_at: None,
        })
    }

    /// Returns the client's streams, or why the program does not run, once the report pipe is readable. Later calls return
    /// `None`.
    pub fn launched(&mut self) -> Option<Result<OpenedStreams, ShimError>> {
        let report = exec::read_report(self.report.take()?);
        Some(report.and_then(|()| self.streams().map_err(session_error)))
    }

    fn streams(&mut self) -> io::Result<OpenedStreams> {
        self.stdio.receive_terminal()?;
        let mut streams = OpenedStreams::new(&self.stdio, self.stdin)?;
        for (meaning, output) in OUTPUTS.into_iter().zip(&mut self.stdio.outputs) {
            if let Some(output) = output.take() {
                streams.add(meaning, output);
            }
        }
        Ok(streams)
    }

    /// Sends a signal to the command's process group.
    pub fn signal(&self, signal: i32) -> rustix::io::Result<()> {
        // The group exists only after the child has created its session.
        sys::kill(if self.report.is_some() { self.pid } else { -self.pid }, signal)
    }

    /// Begins to end the command.
    pub fn hang_up(&mut self) {
        let _ = self.signal(libc::SIGHUP);
        self.stdio.terminal = None;
        self.kill_at = Some(Instant::now() + HANGUP_GRACE);
    }
}

/// A client that gets a copy of a container's output.
pub struct Attachment {
    /// Copies of stdout and stderr.
    pub outputs: [Option<OutputCopy>; 2],
    stdin: bool,
}

/// A pipe to an attached client.
pub struct OutputCopy {
    pub pipe: OwnedFd,
    /// Output that did not fit into the pipe. The shim reads no more of the stream until it is written.
    pending: Vec<u8>,
}

impl OutputCopy {
    fn flush(&mut self) {
        while !self.pending.is_empty() {
            match write(&self.pipe, &self.pending) {
                Ok(written) => drop(self.pending.drain(..written)),
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return,
                Err(_) => self.pending.clear(),
            }
        }
    }
}

impl Attachment {
    /// Writes the last output, and returns whether all of it was written. The pipes grow to hold it, since the shim may exit
    /// before the client reads on.
    pub fn finish(self) -> bool {
        self.outputs.into_iter().flatten().all(|mut copy| {
            let size = fcntl_getpipe_size(&copy.pipe).unwrap_or_default();
            let _ = fcntl_setpipe_size(&copy.pipe, size + copy.pending.len());
            copy.flush();
            copy.pending.is_empty()
        })
    }
}

impl Container {
    /// Attaches a client, and returns its streams.
    pub fn attach(&mut self, peer: u32, request: &AttachSession) -> Result<OpenedStreams, ShimError> {
        let (kind, why) = if self.state.phase != Phase::Running {
            (ErrorKind::Conflict, "it is not running")
        } else if request.stdin && !self.spec.stdin {
            (
                ErrorKind::Invalid,
                "it takes no input: set stdin: true in its spec, or attach without stdin",
            )
        } else if request.stdin && self.stdio.input().is_none() {
            (
                ErrorKind::Conflict,
                "its input was closed after the first session (stdinOnce): attach without stdin",
            )
        } else {
            return self.open_copies(peer, request).map_err(session_error);
        };
        let message = format!("cannot attach to container \"{}\": {why}", self.state.name);
        Err(ShimError::new(kind, message))
    }

    fn open_copies(&mut self, peer: u32, request: &AttachSession) -> io::Result<OpenedStreams> {
        let mut streams = OpenedStreams::new(&self.stdio, request.stdin)?;
        streams.opened.keeps_stdin = !self.spec.stdin_once;

        if let Some(log) = self.spec.log.as_ref().filter(|_| request.replay) {
            let file = std::fs::File::open(&log.path)?;
            streams.opened.logged = file.metadata()?.len();
            streams.add(Descriptor::Log, file.into());
        }

        let mut outputs = [None, None];
        for (at, stream) in self.streams.iter().enumerate() {
            let Some(stream) = stream else { continue };
            let (client, pipe) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
            streams.add(OUTPUTS[at], client);
            // An incomplete line, such as a prompt, is not in the log yet.
            let pending = if request.replay {
                stream.lines.incomplete().to_vec()
            } else {
                Vec::new()
            };
            outputs[at] = Some(OutputCopy { pipe, pending });
        }

        self.attached.insert(
            peer,
            Attachment {
                outputs,
                stdin: request.stdin,
            },
        );
        Ok(streams)
    }

    /// Closes the pipe to stdin, if this client writes to it and it is for one session only.
    pub fn close_stdin(&mut self, peer: u32) {
        if self.spec.stdin_once && self.attached.get(&peer).is_some_and(|client| client.stdin) {
            self.stdio.stdin = None;
        }
    }

    /// Queues output for the attached clients.
    pub(super) fn copy_output(&mut self, stream: usize, data: &[u8]) {
        self.copies(stream)
            .for_each(|copy| copy.pending.extend_from_slice(data));
    }

    /// Writes queued output to the attached clients, and returns whether none is left.
    pub fn flush_output(&mut self, stream: usize) -> bool {
        self.copies(stream).for_each(OutputCopy::flush);
        self.copies(stream).all(|copy| copy.pending.is_empty())
    }

    fn copies(&mut self, stream: usize) -> impl Iterator<Item = &mut OutputCopy> {
        self.attached
            .values_mut()
            .filter_map(move |client| client.outputs[stream].as_mut())
    }
}
