//! A command in a running container: a process with the container's namespaces, cgroup, user and privileges.
#![allow(unsafe_code)] // The call of `clone_into`.
use super::{
    Container, PodContext,
    plan::{ChildPlan, ContainerNamespaces, strings},
    processes::clone_into,
    stdio::{self, output, set_nonblocking},
};
use crate::{
    error::{ErrorContext, SetupError},
    privileges,
    process::namespace,
    protocol::{ErrorKind, ExecResult, ExecSync, MAX_EXEC_OUTPUT, Phase, Rootfs, ShimError, WindowSize},
    sys,
};
use rustix::{
    fd::OwnedFd,
    io::{Errno, read},
};
use std::{
    fmt::Display,
    fs::File,
    io::Read,
    path::PathBuf,
    time::{Duration, Instant},
};

/// A running command.
pub struct Exec {
    pub pid: i32,
    /// Client and call to answer once it has ended.
    pub caller: (u32, u64),
    /// Time at which it is killed.
    pub deadline: Instant,
    timed_out: bool,
    /// Pipe of stdout and stderr, until it ends.
    pub pipe: Option<OwnedFd>,
    output: Vec<u8>,
    /// Pipe on which the child reports why it could not execute the command.
    report: OwnedFd,
}

impl Exec {
    /// Starts a command in a container.
    pub fn start(
        context: &mut PodContext,
        container: &Container,
        request: &ExecSync,
        caller: (u32, u64),
    ) -> Result<Exec, ShimError> {
        check(container, &request.args)?;
        let failed = |error| refusal(container, ErrorKind::System, error);
        let (pipe, stdio) = merged_output().map_err(failed)?;
        let (pid, report) = fork(context, container, &request.args, stdio, None).map_err(failed)?;
        Ok(Exec {
            pid,
            caller,
            deadline: Instant::now() + Duration::from_millis(request.timeout),
            timed_out: false,
            pipe: Some(pipe),
            output: Vec::new(),
            report,
        })
    }

    /// Reads available output, and closes the pipe at its end.
    pub fn pump(&mut self) {
        let mut chunk = [0; 4096];
        while let Some(pipe) = &self.pipe {
            match read(pipe, &mut chunk) {
                Ok(length @ 1..) => {
                    let kept = length.min(MAX_EXEC_OUTPUT - self.output.len());
                    self.output.extend_from_slice(&chunk[..kept]);
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return,
                Ok(0) | Err(_) => self.pipe = None,
            }
        }
    }

    /// Kills the command if its timeout has expired.
    pub fn expire(&mut self, now: Instant) {
        if !self.timed_out && now >= self.deadline {
            self.timed_out = true;
            self.kill();
        }
    }

    /// Kills the command and all processes in its process group.
    fn kill(&self) {
        // The group exists only after the child has created its session.
        let _ = sys::kill(-self.pid, libc::SIGKILL);
        let _ = sys::kill(self.pid, libc::SIGKILL);
    }

    /// Returns when the command has to be killed, unless it already was.
    pub fn next_deadline(&self) -> Option<Instant> {
        (!self.timed_out).then_some(self.deadline)
    }

    /// Returns the result of a command that has ended, by an exit code or a signal.
    pub fn ended(mut self, code: Option<i32>, signal: Option<i32>) -> Result<ExecResult, ShimError> {
        self.pump();
        read_report(self.report)?;
        Ok(ExecResult {
            exit_code: code.unwrap_or(128 + signal.unwrap_or(0)),
            timed_out: self.timed_out,
            output: String::from_utf8_lossy(&self.output).into_owned(),
        })
    }
}

/// Checks that a command can run in a container.
pub(super) fn check(container: &Container, args: &[String]) -> Result<(), ShimError> {
    let (kind, why) = if container.spec.rootfs == Rootfs::Host {
        (
            ErrorKind::Invalid,
            "a Wasm container has no programs to run; `sampan debug` adds a container that has",
        )
    } else if container.state.phase != Phase::Running {
        (ErrorKind::Conflict, "it is not running")
    } else if args.first().is_none_or(String::is_empty) {
        (ErrorKind::Invalid, "no command specified")
    } else {
        return Ok(());
    };
    Err(refusal(container, kind, why))
}

pub(super) fn refusal(container: &Container, kind: ErrorKind, why: impl Display) -> ShimError {
    let name = &container.state.name;
    ShimError::new(kind, format!("cannot run a command in container \"{name}\": {why}"))
}

/// Returns the error that a child has written to its report pipe, if any.
pub(super) fn read_report(report: OwnedFd) -> Result<(), ShimError> {
    let mut failure = Vec::new();
    let _ = File::from(report)
        .take(MAX_EXEC_OUTPUT as u64)
        .read_to_end(&mut failure);
    if failure.is_empty() {
        return Ok(());
    }
    Err(ShimError::new(
        ErrorKind::StartFailed,
        String::from_utf8_lossy(&failure),
    ))
}

/// Returns a pipe, and streams without input whose stdout and stderr both lead to it.
fn merged_output() -> Result<(OwnedFd, [OwnedFd; 3]), SetupError> {
    let (pipe, stdout) = output()?;
    set_nonblocking(&pipe).doing(|| "cannot set up a pipe".to_owned())?;
    let stdin = File::open("/dev/null").doing(|| "cannot open /dev/null".to_owned())?;
    let stderr = stdout.try_clone().doing(|| "cannot set up a pipe".to_owned())?;
    Ok((pipe, [stdin.into(), stdout, stderr]))
}

/// Starts a process in a container, and returns its pid and its report pipe.
pub(super) fn fork(
    context: &mut PodContext,
    container: &Container,
    args: &[String],
    stdio: [OwnedFd; 3],
    terminal: Option<WindowSize>,
) -> Result<(i32, OwnedFd), SetupError> {
    let spec = &container.spec;
    let capabilities = privileges::capability_mask(&spec.capabilities)?;
    let (report_in, report) = output()?;
    set_nonblocking(&report_in).doing(|| "cannot set up a pipe".to_owned())?;

    let joined = ContainerNamespaces::open(container.state.pid).doing(|| "cannot open its namespaces".to_owned())?;
    let plan = ChildPlan {
        node_mounts: None,
        hooks: None,
        spec,
        isolated: true,
        join: Some(joined),
        root: rustix::process::geteuid().is_root(),
        target: PathBuf::new(),
        linked: None,
        args: strings(args, "argument")?,
        env: stdio::environment(spec, terminal.is_some())?,
        capabilities,
        rlimits: privileges::resource_limits(spec)?,
        filter: (!spec.unconfined).then(|| context.filter(capabilities)),
        users: context.users.as_ref(),
        cgroup: &container.cgroup,
        stdio,
        terminal,
        report,
    };

    let processes = namespace(&container.state.pid.to_string(), "pid");
    let processes = processes.doing(|| "cannot open a pid namespace".to_owned())?;
    // SAFETY: the shim has one thread, and there are no flags.
    let pid = unsafe { clone_into(&plan, 0, &processes) }?;
    Ok((pid, report_in))
}
