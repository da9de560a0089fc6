//! The process that forks a keeper's spares, as children of the keeper. It has the engine and its linker, and never learns of
//! a pod: a spare inherits nothing of others, and a fork takes equally long with any number of them.
//!
//! A request on its stdin is the name of a cgroup in JSON, with the socket on which the spare reports.
//!
//! Keeps the invariant N22 of `docs/internals/node.md`.
use crate::runner::{self, Inherited};
use rustix::{
    fd::{AsFd, OwnedFd},
    process::getppid,
    stdio::stdin,
};
use sampan_shim::{
    Limits, SeccompFilter,
    parts::{self, Cgroup, ErrorContext, Forked, Hierarchy, SetupError, ThreadIdAddress},
    template::{TITLE_ROOM, sockets},
};
use sampan_wasm::WorkloadEngine;
use std::{
    io,
    path::{Path, PathBuf},
    process::Command,
};

/// The second argument of the process.
pub const ROLE: &str = "template";

/// Starts a template of this process's build, even if the file was replaced. It ends when the returned socket is closed.
pub fn start(cache: &Path) -> io::Result<OwnedFd> {
    let (own, other) = sockets()?;
    let mut command = Command::new("/proc/self/exe");
    command.args([crate::COMMAND, ROLE]).arg(cache);
    // The keeper reaps all of its children.
    command.arg(" ".repeat(TITLE_ROOM)).stdin(other).spawn().map(|_| own)
}

pub fn serve(cache: PathBuf) -> io::Result<()> {
    parts::reset_signals();
    parts::ignore_broken_pipes();
    parts::set_title(&["sampan", crate::COMMAND, ROLE]);
    let hierarchy = Hierarchy::detect();
    let inherited = Inherited {
        engine: WorkloadEngine::for_spares(cache).map_err(io::Error::other)?,
        filter: SeccompFilter::new(0),
        keeper: getppid(),
    };
    while let Some((name, mut passed)) = runner::receive::<Option<String>>(stdin())? {
        let socket = passed.pop().ok_or(io::ErrorKind::InvalidInput)?;
        match fork(&hierarchy, name.as_deref()) {
            Ok(Forked::Parent(_)) => {}
            Ok(Forked::Child) => {
                let cgroup = name.map(|name| Cgroup::named(&hierarchy, &name));
                runner::run(&inherited, &cgroup.unwrap_or_default(), socket)
            }
            Err(error) => runner::report_failure(&socket, error),
        }
    }
    Ok(())
}

fn fork(hierarchy: &Hierarchy, name: Option<&str>) -> Result<Forked, SetupError> {
    let unknown = "dormant pods need the GNU C library, and a kernel with CONFIG_CHECKPOINT_RESTORE";
    let thread_id = ThreadIdAddress::find().ok_or_else(|| SetupError(unknown.to_owned()))?;
    let created = name.map(|name| Cgroup::create(hierarchy, name, &Limits::default(), false));
    let (cgroup, _) = created.transpose()?.unwrap_or_default();
    let target = cgroup.clone_target().doing(|| "cannot open the cgroup".to_owned())?;
    let forked = parts::clone_with(libc::CLONE_PARENT, target.as_ref().map(AsFd::as_fd), Some(thread_id));
    forked.doing(|| "cannot fork".to_owned())
}
