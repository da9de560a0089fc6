//! Runs the hooks of a container, as the OCI runtime specification 1.2 orders them.
//!
//! A hook may take minutes, so the shim forks a process for the hooks of each run. The container's first process waits for it on a
//! socket once its mounts exist. That process itself runs only `startContainer`, with the container's privileges.
#![allow(unsafe_code)] // The calls of `fork`.
mod program;

use crate::{
    error::{ErrorContext, SetupError},
    files,
    process::namespace,
    protocol::{ContainerSpec, HookStage, Hooks},
    sys::{self, Forked},
};
use rustix::{
    event::{PollFd, PollFlags, poll},
    fd::{AsFd, OwnedFd},
    fs::{FlockOperation, flock},
    io::retry_on_intr,
    net::{SendFlags, send},
    process::{Pid, PidfdFlags, pidfd_open},
    thread::move_into_link_name_space,
};
use serde_json::json;
use std::{
    fs::{self, File},
    io::{self, Read},
    net::Shutdown,
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
};

const OCI_VERSION: &str = "1.2.0";

/// The message that a step has succeeded. Any other is an error.
const DONE: &str = "+";

/// One end of the socket between a container and the process of its hooks.
pub struct HookChannel<'a> {
    spec: &'a ContainerSpec,
    hooks: &'a Hooks,
    /// The directory with `config.json` and `rootfs`.
    bundle: PathBuf,
    pub socket: UnixStream,
}

impl<'a> HookChannel<'a> {
    /// Returns both ends, if the container has hooks.
    pub fn pair(spec: &'a ContainerSpec, bundle: &Path) -> Result<Option<(Self, Self)>, SetupError> {
        let Some(hooks) = &spec.hooks else { return Ok(None) };
        let (one, other) = UnixStream::pair().doing(|| "cannot make a socket for hooks".to_owned())?;
        let end = |socket| HookChannel {
            spec,
            hooks,
            bundle: bundle.to_owned(),
            socket,
        };
        Ok(Some((end(one), end(other))))
    }

    /// The container calls this before it changes its root, and waits for the hooks up to `createContainer`.
    pub fn after_mounts(&self) -> Result<(), SetupError> {
        self.send(DONE);
        match io::read_to_string(&self.socket).unwrap_or_default().as_str() {
            DONE => Ok(()),
            "" => Err(SetupError("the process that runs its hooks has ended".to_owned())),
            why => Err(SetupError(why.to_owned())),
        }
    }

    /// The container calls this last. Its seccomp profile applies, so without such hooks it makes no system call.
    pub fn before_program(&self) -> Result<(), SetupError> {
        if self.has(HookStage::StartContainer) {
            self.run(HookStage::StartContainer, std::process::id().cast_signed())?;
        }
        if self.has(HookStage::Poststart) {
            self.send(DONE);
        }
        Ok(())
    }

    /// Forks the process for the hooks of the container `pid`, and returns its own pid. After a failure the container finds the
    /// socket closed, and does not start.
    pub fn spawn(self, pid: i32) -> Option<i32> {
        let container = pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
        // SAFETY: the shim has one thread.
        if let Forked::Parent(own) = unsafe { sys::fork() }.ok()? {
            return Some(own);
        }

        // SAFETY: the child uses only these two, and exits without returning to the owners of the others.
        let closed = unsafe { sys::close_others(&[self.socket.as_fd(), container.as_fd()]) };
        if closed.is_ok() && self.receive() {
            self.follow(pid, &container);
        }
        sys::exit_now(0)
    }

    fn follow(&self, pid: i32, container: &OwnedFd) {
        // The hooks of the container's previous run hold this lock until they have ended.
        let _lock = File::open(&self.bundle).inspect(|dir| {
            let _ = flock(dir, FlockOperation::LockExclusive);
        });
        let created = self.create(pid);
        self.send(created.as_ref().map_or_else(|error| error.0.as_str(), |()| DONE));
        let _ = self.socket.shutdown(Shutdown::Write);
        // The socket closes when the program is executed.
        if self.receive() && !self.receive() {
            let _ = self.run(HookStage::Poststart, pid);
        }
        if self.has(HookStage::Poststop) {
            let _ = retry_on_intr(|| poll(&mut [PollFd::new(container, PollFlags::IN)], None));
            let _ = self.run(HookStage::Poststop, 0);
        }
    }

    /// Runs the hooks up to `createContainer`, and returns in the node's namespaces.
    fn create(&self, pid: i32) -> Result<(), SetupError> {
        let node = Namespaces::of(self.hooks.node_pid.cast_signed())?;
        let container = Namespaces::of(pid)?;
        node.enter()?;
        self.write_config()
            .doing(|| "cannot write config.json for hooks".to_owned())?;
        self.run(HookStage::Prestart, pid)?;
        self.run(HookStage::CreateRuntime, pid)?;
        let inner = inner_pid(pid).unwrap_or(pid);
        let ran = container
            .enter()
            .and_then(|()| self.run(HookStage::CreateContainer, inner));
        node.enter().and(ran)
    }

    fn write_config(&self) -> io::Result<()> {
        let spec = self.spec;
        let config = json!({
            "ociVersion": OCI_VERSION,
            "root": {"path": self.bundle.join("rootfs").to_string_lossy(), "readonly": spec.readonly_rootfs},
            "process": {
                "args": spec.args, "env": spec.env, "cwd": spec.cwd.as_deref().unwrap_or("/"), "user": spec.user,
                "capabilities": {"bounding": spec.capabilities},
            },
        });
        files::write_json(&self.bundle.join("config.json"), &config, false)
    }

    /// Runs the hooks of a stage. Once the program runs, a failure is only logged.
    fn run(&self, stage: HookStage, pid: i32) -> Result<(), SetupError> {
        let (status, is_required) = match stage {
            HookStage::StartContainer => ("created", true),
            HookStage::Poststart => ("running", false),
            HookStage::Poststop => ("stopped", false),
            _ => ("creating", true),
        };
        let id = &self.hooks.id;
        let bundle = self.bundle.to_string_lossy();
        let state = json!({"ociVersion": OCI_VERSION, "id": id, "status": status, "pid": pid, "bundle": bundle});
        for hook in self.hooks.list.iter().filter(|hook| hook.stage == stage) {
            match program::run(hook, &state.to_string()).doing(|| format!("the hook {} of a device", hook.path)) {
                Err(error) if !is_required => crate::log!("container {}: {error}", self.spec.name),
                ran => ran?,
            }
        }
        Ok(())
    }

    fn has(&self, stage: HookStage) -> bool {
        self.hooks.list.iter().any(|hook| hook.stage == stage)
    }

    fn send(&self, message: &str) {
        let _ = send(&self.socket, message.as_bytes(), SendFlags::NOSIGNAL);
    }

    /// Waits for the container's next step. Returns false if its end is closed.
    fn receive(&self) -> bool {
        (&self.socket).read_exact(&mut [0]).is_ok()
    }
}

/// Returns the pid that a process has in its own namespace.
fn inner_pid(pid: i32) -> Option<i32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let pids = status.lines().find_map(|line| line.strip_prefix("NSpid:"))?;
    pids.split_ascii_whitespace().next_back()?.parse().ok()
}

struct Namespaces(Vec<OwnedFd>);

impl Namespaces {
    fn of(pid: i32) -> Result<Self, SetupError> {
        let opened = ["mnt", "net", "ipc", "uts", "pid"].map(|kind| namespace(&pid.to_string(), kind));
        let opened: io::Result<_> = opened.into_iter().collect();
        opened
            .map(Namespaces)
            .doing(|| "cannot open the namespaces for hooks".to_owned())
    }

    fn enter(&self) -> Result<(), SetupError> {
        let entered = self
            .0
            .iter()
            .try_for_each(|one| move_into_link_name_space(one.as_fd(), None));
        entered.doing(|| "cannot enter the namespaces for hooks".to_owned())
    }
}
