//! The process that forks a keeper's spares, as children of the keeper. It has the engine and its linker, and never learns of
//! a pod: a spare inherits nothing of others, and a fork takes equally long with any number of them.
//!
//! A request on its stdin is an [`Order`] in JSON, with the socket on which the spare reports.
//!
//! Keeps the invariant N22 of `docs/internals/node.md`.
#![allow(unsafe_code)] // It forks.
use crate::runner::{self, Inherited};
use rustix::{
    fd::{AsFd, OwnedFd},
    process::getppid,
    stdio::stdin,
};
use sampan_shim::{
    Limits, SeccompFilter,
    parts::{self, Cgroup, ErrorContext, Forked, Hierarchy, SetupError, ThreadIdAddress, Title},
    template::{TITLE_ROOM, sockets},
};
use sampan_wasm::{Pool, WorkloadEngine};
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::Path,
    process::{Command, Stdio},
};

/// The second argument of the process.
pub const ROLE: &str = "template";

/// The second argument of the child that compiles the sample component. A process that forks must not start the compiler's threads.
pub const COMPILER_ROLE: &str = "compile";

/// A request for a spare.
#[derive(Serialize, Deserialize)]
pub struct Order {
    pub cgroup: Option<String>,
    /// A pod waits for it, so it does not warm up.
    pub is_awaited: bool,
}

/// Starts a template of this process's build, even if the file was replaced. It ends when the returned socket is closed.
pub fn start(cache: &Path) -> io::Result<OwnedFd> {
    let (own, other) = sockets()?;
    let mut command = Command::new("/proc/self/exe");
    command.args([crate::COMMAND, ROLE]).arg(cache);
    // The keeper reaps all of its children.
    command.arg(" ".repeat(TITLE_ROOM)).stdin(other).spawn().map(|_| own)
}

pub fn compile(cache: &Path, sample: &[u8]) -> io::Result<()> {
    let engine = WorkloadEngine::new(Some(cache.to_owned()), Pool::of(1));
    engine
        .and_then(|engine| engine.load_bytes(sample))
        .map(drop)
        .map_err(io::Error::other)
}

/// Forks a spare for each order, until the keeper closes the socket.
///
/// # Safety
/// The process must have one thread.
pub unsafe fn serve(cache: &Path, sample: &[u8]) -> io::Result<()> {
    parts::reset_signals();
    parts::ignore_broken_pipes();
    Title::open().set(&["sampan", crate::COMMAND, ROLE]);

    let hierarchy = Hierarchy::detect();
    let inherited = Inherited {
        engine: WorkloadEngine::for_spares(cache.to_owned()).map_err(io::Error::other)?,
        filter: SeccompFilter::new(0),
        keeper: getppid(),
    };

    let sample = sampan_wasm::digest_of(sample);
    if !inherited.engine.has(&sample) {
        let mut command = Command::new("/proc/self/exe");
        // Without the sample, as on a full disk, wakes only take longer.
        let _ = command
            .args([crate::COMMAND, COMPILER_ROLE])
            .arg(cache)
            .stdin(Stdio::null())
            .status();
    }

    while let Some((order, mut passed)) = runner::receive::<Order>(stdin())? {
        let socket = passed.pop().ok_or(io::ErrorKind::InvalidInput)?;
        // SAFETY: the template starts no thread: it runs no component, and compiles in a child.
        match unsafe { fork(&hierarchy, order.cgroup.as_deref()) } {
            Ok(Forked::Parent(_)) => {}
            Ok(Forked::Child) => {
                let cgroup = order.cgroup.map(|name| Cgroup::named(&hierarchy, &name));
                let sample = (!order.is_awaited).then_some(sample.as_str());
                // SAFETY: a forked child has one thread.
                unsafe { runner::run(&inherited, &cgroup.unwrap_or_default(), sample, &socket) }
            }
            Err(error) => runner::report_failure(&socket, error),
        }
    }
    Ok(())
}

/// # Safety
/// The process must have one thread.
unsafe fn fork(hierarchy: &Hierarchy, name: Option<&str>) -> Result<Forked, SetupError> {
    let unknown = "dormant pods need the GNU C library, and a kernel with CONFIG_CHECKPOINT_RESTORE";
    let thread_id = ThreadIdAddress::find().ok_or_else(|| SetupError(unknown.to_owned()))?;

    let created = name.map(|name| Cgroup::create(hierarchy, name, &Limits::default(), false));
    let (cgroup, _) = created.transpose()?.unwrap_or_default();
    let target = cgroup.clone_target().doing(|| "cannot open the cgroup".to_owned())?;

    // SAFETY: the caller guarantees that the process has one thread, which has found `thread_id`. The flag shares only the parent.
    let forked = unsafe { parts::clone_with(libc::CLONE_PARENT, target.as_ref().map(AsFd::as_fd), Some(thread_id)) };
    forked.doing(|| "cannot fork".to_owned())
}
