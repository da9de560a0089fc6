//! The user namespace of a pod, in which root is an unprivileged user of the node.
//!
//! The shim stays outside. A container's process builds its mounts as the node's root, since only that may idmap them,
//! and enters the namespace afterwards. The kernel then locks these mounts: no capability within undoes a mask.
#![allow(unsafe_code)] // The call of `clone`.
use crate::{
    error::{ErrorContext, SetupError, reason},
    process::namespace,
    protocol::{User, UserNamespaceSpec},
    sys::{self, Forked},
};
use rustix::{
    fd::{AsFd, BorrowedFd, OwnedFd},
    io::Errno,
    process::{DumpableBehavior, Gid, Pid, Uid, WaitOptions, set_dumpable_behavior, waitpid},
    thread::{self, LinkNameSpaceType, move_into_link_name_space},
};
use std::{
    fs,
    io::{self, Read, Write},
    net::Shutdown,
    os::unix::net::UnixStream,
    path::Path,
};

/// Returns whether the kernel lets root create user namespaces.
pub fn has_user_namespaces() -> bool {
    fs::read_to_string("/proc/sys/user/max_user_namespaces").is_ok_and(|limit| limit.trim() != "0")
}

/// A user namespace with its maps.
pub struct UserNamespace {
    handle: OwnedFd,
    spec: UserNamespaceSpec,
}

impl UserNamespace {
    /// Creates the namespace, and moves the caller into new network, IPC and UTS namespaces that it owns. `configure` runs
    /// in a child as root of them all: sysctls take their permissions and ids from the writer.
    pub fn create(
        spec: &UserNamespaceSpec,
        configure: impl FnOnce() -> Result<(), SetupError>,
    ) -> Result<UserNamespace, SetupError> {
        let what = || "cannot make the pod's user namespace".to_owned();
        let (to_child, mut to_parent) = UnixStream::pair().doing(what)?;

        // SAFETY: the shim has one thread, and the flag only creates a namespace.
        let forked = unsafe { sys::clone(libc::CLONE_NEWUSER, None) };
        let advice = "hostUsers: false needs a kernel that has them, and room in the sysctl user.max_user_namespaces";
        let Forked::Parent(pid) = forked.doing(|| format!("{} ({advice})", what()))? else {
            drop(to_child);
            // The first byte says that the maps are written.
            if to_parent.read_exact(&mut [0]).is_ok()
                && let Err(SetupError(why)) = make_owned_namespaces().and_then(|()| configure())
            {
                let _ = to_parent.write_all(why.as_bytes());
            }
            let _ = to_parent.shutdown(Shutdown::Write);
            // The namespaces must last until the parent has entered them.
            let _ = to_parent.read_exact(&mut [0]);
            sys::exit_now(0);
        };

        drop(to_parent);
        let handle = take_over(&pid.to_string(), spec, to_child);
        let _ = waitpid(Pid::from_raw(pid), WaitOptions::empty());
        let spec = spec.clone();
        handle.map(|handle| UserNamespace { handle, spec })
    }

    pub fn as_fd(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }

    /// Returns the node's id of the pod's root.
    pub fn first_id(&self) -> u32 {
        self.spec.first_id
    }

    /// Idmaps a detached mount of `source`, so that its files have the same owners in the pod as on the disk. As with runc,
    /// the mounts below it are not mapped.
    pub fn idmap(&self, tree: &OwnedFd, source: &Path) -> Result<(), SetupError> {
        if self.spec.images.keys().any(|volume| source.starts_with(volume)) {
            // Its layers are mapped.
            return Ok(());
        }
        sys::map_ids(tree.as_fd(), self.as_fd()).map_err(|error| {
            let why = match error {
                Errno::INVAL => {
                    "its file system has no idmapped mounts; ext4, XFS and Btrfs have them, and tmpfs since Linux 6.3"
                        .to_owned()
                }
                error => reason(&error.into()),
            };
            SetupError(format!(
                "cannot mount {} with hostUsers: false: {why}",
                source.display()
            ))
        })
    }

    /// Makes the pod's root the owner of the files that the caller creates. An idmapped mount takes none of the node's root.
    pub fn own_new_files(&self) -> Result<(), SetupError> {
        let changed = thread::capabilities(None).and_then(|held| {
            sys::set_file_system_ids(self.first_id());
            // The change has taken the capabilities for files.
            thread::set_capabilities(None, held)
        });
        changed.doing(|| "cannot create files as the pod's root".to_owned())
    }

    /// Makes the caller root of the namespace, with all capabilities in it and none on the node.
    pub fn enter(&self) -> Result<(), SetupError> {
        move_into_link_name_space(self.as_fd(), Some(LinkNameSpaceType::User))
            .and_then(|()| become_root())
            // The kernel resets the setting when the user changes.
            .and_then(|()| set_dumpable_behavior(DumpableBehavior::NotDumpable))
            .doing(|| "cannot enter the pod's user namespace".to_owned())
    }
}

/// Checks that a user namespace has a user and its groups.
pub fn check_user(user: &User, count: u32) -> Result<(), SetupError> {
    let mut ids = [&user.uid, &user.gid].into_iter().chain(&user.additional_gids);
    match ids.find(|id| **id >= count) {
        Some(id) => Err(SetupError(format!(
            "the user or group {id} does not exist with hostUsers: false: choose one below {count}, or raise --ids-per-pod"
        ))),
        None => Ok(()),
    }
}

fn become_root() -> Result<(), Errno> {
    thread::set_thread_groups(&[])?;
    thread::set_thread_res_gid(Gid::ROOT, Gid::ROOT, Gid::ROOT)?;
    thread::set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)
}

/// The maps must exist by now: the files of these namespaces in `/proc` and `/sys` get their owner only once.
fn make_owned_namespaces() -> Result<(), SetupError> {
    become_root()
        .and_then(|()| sys::unshare(libc::CLONE_NEWNET | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS))
        .doing(|| "cannot make the pod's namespaces".to_owned())
}

/// Writes the maps of a child, and enters the namespaces that it creates. Returns its user namespace, and lets it exit.
fn take_over(child: &str, spec: &UserNamespaceSpec, mut stream: UnixStream) -> Result<OwnedFd, SetupError> {
    let UserNamespaceSpec { first_id, count, .. } = spec;
    for map in ["uid_map", "gid_map"] {
        let written = fs::write(format!("/proc/{child}/{map}"), format!("0 {first_id} {count}"));
        written.doing(|| format!("cannot give the pod the node's users and groups from {first_id}"))?;
    }
    let what = || "cannot enter the pod's namespaces".to_owned();
    stream.write_all(&[0]).doing(what)?;
    let failure = io::read_to_string(&stream).doing(what)?;
    if !failure.is_empty() {
        return Err(SetupError(failure));
    }
    for kind in ["net", "ipc", "uts"] {
        move_into_link_name_space(namespace(child, kind).doing(what)?.as_fd(), None).doing(what)?;
    }
    namespace(child, "user").doing(what)
}
