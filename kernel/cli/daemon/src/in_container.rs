//! Gives a node in a container what a machine has already: an init process, cgroups to divide, and a file system for layers.
use anyhow::{Context, Result};
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_change, unmount};
use sampan_hosts::init::Signals;
use sampan_output::terminal;
use std::{
    env, fs, io,
    os::unix::process::CommandExt,
    path::Path,
    process::{Command, ExitCode},
};

/// The numbers of file systems in statfs(2).
const OVERLAYFS: i128 = 0x794c_7630;
const TMPFS: i128 = 0x0102_1994;

/// The directories of a data directory that have layers. overlayfs can be no writable layer, and cannot store whiteouts.
const LAYER_DIRS: [&str; 2] = ["node/pods", "node/images/layers"];

/// The variable that tells the child of [`run_as_init`] of its parent.
const BELOW_INIT: &str = "SAMPAN_BELOW_INIT";

/// Returns true for the first process of a container, which inherits all orphans.
pub fn is_init() -> bool {
    std::process::id() == 1
}

/// Runs this command line again in a child, and returns its exit code. The process must have one thread.
///
/// # Errors
/// If the child cannot start.
pub fn run_as_init() -> Result<ExitCode> {
    let signals = Signals::block();
    // As systemd does, for `mountPropagation`. An unprivileged container may not, and runs no containers.
    let _ = mount_change("/", MountPropagationFlags::SHARED | MountPropagationFlags::REC);
    let mut command = Command::new(env::current_exe()?);
    command.arg0("sampan").args(env::args_os().skip(1)).env(BELOW_INIT, "1");
    Ok(signals.run(command).context("cannot start the node's process")?.into())
}

/// Returns true if the container ends with this process, and all pods with it.
pub(crate) fn ends_container() -> bool {
    env::var_os(BELOW_INIT).is_some()
}

/// Lets the cgroups of pods have controllers, or warns.
pub fn delegate_cgroups() {
    if let Err(error) = sampan_agent::delegate_cgroups() {
        terminal::warn(&format!(
            "pods with limits will not start: cannot empty the container's top cgroup: {error}"
        ));
    }
}

fn is_on(kind: i128, path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|found| i128::from(found.f_type) == kind)
}

pub(crate) fn is_on_overlayfs(path: &Path) -> bool {
    is_on(OVERLAYFS, path)
}

/// Keeps the layers in memory if the data directory is on overlayfs. The node makes them again from its images.
pub(crate) fn mount_layers(data: &Path) {
    if !is_on_overlayfs(&data.join("node")) {
        return;
    }
    let mount_one = |name: &&str| -> io::Result<()> {
        let dir = data.join(name);
        sampan_atomic_file::private_dir(&dir)?;
        if !is_on_overlayfs(&dir) {
            return Ok(());
        }
        // A mount would hide the Wasm pods that an earlier version has started.
        if fs::read_dir(data.join(LAYER_DIRS[0]))?.next().is_some() {
            return Err(io::Error::other("the node has pods; drain it, and start it again"));
        }
        Ok(mount("tmpfs", &dir, "tmpfs", MountFlags::empty(), c"mode=700")?)
    };
    let effect = match LAYER_DIRS.iter().try_for_each(mount_one) {
        Ok(()) => "unpacked images and the files of pods are kept in memory".to_owned(),
        Err(error) => format!("containers will not start (no tmpfs for them: {error})"),
    };
    terminal::warn(&format!(
        "{} is on overlayfs, so {effect}: put it on a volume",
        data.display()
    ));
}

/// Reverts [`mount_layers`].
pub fn unmount_layers(data: &Path) {
    for dir in LAYER_DIRS.map(|name| data.join(name)) {
        if is_on_overlayfs(&data.join("node")) && is_on(TMPFS, &dir) {
            // The caller reports mounts that remain.
            let _ = unmount(&dir, UnmountFlags::NOFOLLOW);
        }
    }
}
