//! A container of the pod, from start to end.
mod child;
mod dormant;
mod exec;
mod plan;
mod processes;
mod session;
mod start;
mod stdio;

pub use exec::Exec;
pub use session::{Command, OpenedStreams, session_error};
pub use start::{PodContext, start};
pub use stdio::Stdio;

use crate::{
    cgroup::Cgroup,
    container_log::{Lines, LogFile, now},
    files,
    protocol::{ContainerSpec, ContainerState, ErrorKind, Phase, Reason, Rootfs, START_ERROR_CODE, ShimError},
    sys,
    termination::{self, OutputEnd},
};
use rustix::{
    fd::OwnedFd,
    io::{Errno, read},
};
use session::Attachment;
use std::{collections::BTreeMap, fs, path::Path, time::Duration};

/// Bytes read from a pipe at once.
const CHUNK_SIZE: usize = 64 << 10;

/// Most bytes read from a pipe after its container has ended, since an escaped process may write forever.
const MAX_FINAL_OUTPUT: usize = 1 << 20;

/// State of an output pipe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamState {
    /// This many bytes were read, and more may come.
    Open(usize),
    /// All writers have closed it.
    Ended,
}

/// One of a container's output streams.
pub struct Stream {
    pub pipe: OwnedFd,
    lines: Lines,
}

/// A container and its resources.
#[derive(Default)]
pub struct Container {
    pub state: ContainerState,
    /// The container's spec; commands that run in it get the same privileges.
    pub spec: ContainerSpec,
    /// stdout and stderr, from the start of its program until they end.
    pub streams: [Option<Stream>; 2],
    stdio: Stdio,
    /// Attached clients, by their connections.
    pub attached: BTreeMap<u32, Attachment>,
    /// Pipe on which the child reports why its program cannot run. Open from the fork until the program runs.
    pub launch: Option<OwnedFd>,
    failure: Vec<u8>,
    /// Client and call to answer once it runs.
    pub waiting: Option<(u32, u64)>,
    pub warnings: Vec<String>,
    log: Option<LogFile>,
    /// The end of its output, if that may be its termination message.
    output: OutputEnd,
    pub cgroup: Cgroup,
    /// True if its processes have a namespace of their own, and end with the first of them.
    owns_processes: bool,
    /// Time from the shim's SIGTERM to the container's stop signal, once that is sent.
    pub signalled_after: Option<Duration>,
}

impl Container {
    /// Returns a container that failed to start.
    pub fn failed(spec: &ContainerSpec, message: String) -> Container {
        let mut container = Container::new(spec);
        let state = &mut container.state;
        state.phase = Phase::Exited;
        state.finished_at = Some(now());
        state.exit_code = Some(START_ERROR_CODE);
        state.reason = Some(Reason::StartError);
        state.message = message;
        container
    }

    fn new(spec: &ContainerSpec) -> Container {
        Container {
            state: ContainerState {
                name: spec.name.clone(),
                attempt: spec.attempt,
                phase: Phase::Created,
                ..ContainerState::default()
            },
            spec: spec.clone(),
            ..Container::default()
        }
    }

    /// Copies available output of a stream to the log, and queues it for attached clients.
    pub fn pump(&mut self, stream: usize) -> StreamState {
        let Some(open) = &mut self.streams[stream] else {
            return StreamState::Ended;
        };

        let mut chunk = [0; CHUNK_SIZE];
        let mut out = Vec::new();
        let flow = match read(&open.pipe, &mut chunk) {
            Ok(0) => StreamState::Ended,
            Ok(length) => {
                open.lines.push(&chunk[..length], now(), &mut out);
                let source = self.spec.termination_message.as_ref();
                if source.is_some_and(|source| source.fallback_to_logs) {
                    self.output.push(&chunk[..length]);
                }
                StreamState::Open(length)
            }
            Err(Errno::AGAIN | Errno::INTR) => StreamState::Open(0),
            Err(_) => StreamState::Ended,
        };

        if let StreamState::Open(length) = flow {
            self.copy_output(stream, &chunk[..length]);
        } else {
            open.lines.end(now(), &mut out);
            self.streams[stream] = None;
        }

        if let Some(log) = &mut self.log {
            log.append(&out);
        }
        flow
    }

    /// Tries to note lost output in the log, and returns the bytes that are not noted.
    pub fn note_loss(&mut self) -> u64 {
        self.log.as_mut().map_or(0, LogFile::note_loss)
    }

    /// Reads the remaining output of a container that has ended.
    fn drain(&mut self) {
        for stream in 0..self.streams.len() {
            let mut taken = 0;
            while taken < MAX_FINAL_OUTPUT
                && self.streams[stream]
                    .as_ref()
                    .is_some_and(|stream| readable(&stream.pipe))
                && let StreamState::Open(length @ 1..) = self.pump(stream)
            {
                taken += length;
            }
        }
    }

    /// Reads the launch pipe. Returns `Some` once it is closed: whether the program runs.
    pub fn launched(&mut self) -> Option<bool> {
        let pipe = self.launch.as_ref()?;
        let mut chunk = [0; 4096];
        loop {
            match read(pipe, &mut chunk) {
                Ok(0) => break,
                Ok(length) if self.failure.len() < CHUNK_SIZE => self.failure.extend_from_slice(&chunk[..length]),
                Ok(_) | Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return None,
                Err(_) => break,
            }
        }

        self.launch = None;
        if self.failure.is_empty()
            && let Err(error) = self.stdio.receive_terminal()
        {
            self.failure = format!("cannot receive its terminal: {error}").into();
            // Without its master the terminal hangs up, which the first process of a namespace ignores.
            let _ = self.signal(libc::SIGKILL);
        }

        if self.failure.is_empty() {
            self.open_streams();
            self.state.phase = Phase::Running;
            self.state.started_at = Some(now());
            return Some(true);
        }

        let what = String::from_utf8_lossy(&self.failure);
        self.state.message = format!("cannot start container \"{}\": {what}", self.state.name);
        Some(false)
    }

    fn open_streams(&mut self) {
        for (at, name) in ["stdout", "stderr"].into_iter().enumerate() {
            let lines = Lines::new(name);
            self.streams[at] = self.stdio.outputs[at].take().map(|pipe| Stream { pipe, lines });
        }
    }

    /// Kills processes that would outlive the container. This is called before its first process is reaped, so that its
    /// pid cannot have been reused.
    pub fn kill_rest(&self) {
        if !self.owns_processes && self.state.pid > 1 {
            let _ = sys::kill(-self.state.pid, libc::SIGKILL);
            self.cgroup.kill();
        }
    }

    /// Records the end of its first process, by an exit code or a signal.
    pub fn ended(&mut self, code: Option<i32>, signal: Option<i32>, dir: &Path) {
        self.drain();
        self.state.lost_output = self.note_loss();
        self.stdio = Stdio::default();
        let oom_kills = self.cgroup.oom_kills();
        let state = &mut self.state;
        let started = state.started_at.is_some();
        state.phase = Phase::Exited;
        state.finished_at = Some(now());
        state.signal = signal.filter(|_| started);
        state.exit_code = Some(if started {
            code.unwrap_or(128 + signal.unwrap_or(0))
        } else {
            START_ERROR_CODE
        });
        state.reason = Some(match state.exit_code {
            _ if !started => Reason::StartError,
            Some(0) => Reason::Completed,
            _ if oom_kills > 0 => Reason::OomKilled,
            _ => Reason::Error,
        });
        if let Some(source) = self.spec.termination_message.as_ref().filter(|_| started) {
            state.message = termination::message(source, state.exit_code, &self.output);
        }
        self.save(dir);
    }

    /// Writes the state to `exit.json`, where the agent finds it even if this shim is gone.
    pub fn save(&mut self, dir: &Path) {
        let own = dir.join(&self.state.name);
        let saved =
            fs::create_dir_all(&own).and_then(|()| files::write_json(&own.join("exit.json"), &self.state, false));
        if let Err(error) = saved {
            crate::log!("cannot write {}/exit.json: {error}", own.display());
        }
    }

    /// Returns the pid whose process namespace the ephemeral container `of` joins, with this container as its target.
    pub fn as_target(&self, of: &ContainerSpec) -> Result<i32, ShimError> {
        let (kind, why) = if self.spec.rootfs == Rootfs::Host || of.rootfs == Rootfs::Host {
            (
                ErrorKind::StartFailed,
                "a Wasm container has no process namespace: leave out the target",
            )
        } else if self.state.phase != Phase::Running {
            (ErrorKind::Conflict, "it is not running")
        } else {
            return Ok(self.state.pid);
        };
        Err(ShimError::new(
            kind,
            format!("cannot target container \"{}\": {why}", self.state.name),
        ))
    }

    pub fn stop_order(&self) -> u32 {
        self.spec.stop_order
    }

    /// Sends the stop signal if the program runs. Before that the signal would be lost.
    pub fn stop(&mut self, after: Duration) {
        if self.state.phase == Phase::Running {
            self.signalled_after = Some(after);
            let _ = self.signal(self.spec.stop_signal.unwrap_or(libc::SIGTERM));
        }
    }

    /// Sends a signal to the first process, or SIGKILL to all of them.
    pub fn signal(&self, signal: i32) -> rustix::io::Result<()> {
        if self.state.phase == Phase::Exited || self.state.pid <= 1 {
            return Ok(());
        }
        if signal == libc::SIGKILL {
            self.kill_rest();
        }
        sys::kill(self.state.pid, signal)
    }
}

/// Checks that a container's name is a DNS label, since it becomes the name of a directory.
pub fn check_name(name: &str) -> Result<(), ShimError> {
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if (1..=63).contains(&name.len()) && name.bytes().all(plain) && !name.starts_with('-') {
        return Ok(());
    }
    let message = format!("container name \"{name}\": expected a DNS label, as in \"web-1\"");
    Err(ShimError::new(ErrorKind::Invalid, message))
}

fn readable(pipe: &OwnedFd) -> bool {
    let mut poll = [rustix::event::PollFd::new(pipe, rustix::event::PollFlags::IN)];
    let now = rustix::event::Timespec { tv_sec: 0, tv_nsec: 0 };
    rustix::event::poll(&mut poll, Some(&now)).is_ok_and(|ready| ready > 0)
}
