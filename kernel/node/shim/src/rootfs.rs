//! Builds a container's root filesystem in its own mount namespace after the fork, so that it disappears with the
//! container.
mod idmapped;
mod image_volume;
mod shared;

pub use idmapped::cover_image;

use crate::{
    detached_mount::mounted,
    device,
    error::{ErrorContext, SetupError},
    hooks::HookChannel,
    paths::{FileKind, Root, attach, clone_tree, create, seal},
    protocol::{ContainerSpec, Mount, MountSource, Propagation},
    sys,
    user_namespace::UserNamespace,
};
use rustix::{
    fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
    fs::{CWD, Mode, OFlags, fstat, openat},
    io::Errno,
    mount::{MountAttrFlags, MountFlags, OpenTreeFlags, UnmountFlags, open_tree, unmount},
    process::{chdir, fchdir, pivot_root},
};
use std::{
    ffi::CString,
    fs,
    os::unix::fs::{DirBuilderExt, chown},
    path::{Path, PathBuf},
};

/// Paths that Docker masks, since they expose or change the node.
const MASKED_PATHS: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];

/// Paths that Docker makes read-only, since writing there would change the node.
const READ_ONLY_PATHS: [&str; 5] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// The layers of an overlay.
pub struct Layers<'a> {
    pub lower: &'a [PathBuf],
    pub upper: &'a Path,
    pub work: &'a Path,
    /// Mount point in the container's mount namespace.
    pub target: &'a Path,
}

/// Sets up the mounts of a container in the caller's mount namespace, and changes the root to the container's.
/// `cgroups` are the container's cgroup directories by controller; version 2 has the name "". `node_mounts` is the
/// node's mount namespace, which is needed for mounts with [`Propagation::Both`].
pub fn enter(
    spec: &ContainerSpec,
    layers: &Layers<'_>,
    cgroups: &[(String, PathBuf)],
    node_mounts: Option<BorrowedFd<'_>>,
    users: Option<&UserNamespace>,
    hooks: Option<&HookChannel<'_>>,
) -> Result<(), SetupError> {
    let shared = shared::clone_sources(&spec.mounts, node_mounts)?;
    mount_overlay(layers, spec.privileged, users)?;
    users.map(UserNamespace::own_new_files).transpose()?;

    let root = Root::open(layers.target)?;
    for (target, dir) in &spec.image_volumes {
        image_volume::mount(&root, target, dir, spec.privileged)?;
    }

    let safe = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV | MountAttrFlags::MOUNT_ATTR_NOEXEC;
    let sealed = if spec.privileged {
        MountAttrFlags::empty()
    } else {
        MountAttrFlags::MOUNT_ATTR_RDONLY
    };
    for (kind, place, flags) in [("proc", "/proc", safe), ("sysfs", "/sys", safe | sealed)] {
        let target = root.open_mount_point(place)?;
        let mount = mounted(kind, &[], flags)?;
        attach(&mount, target.as_fd()).doing(|| format!("cannot mount {place}"))?;
    }
    mount_cgroups(&root, cgroups, spec.privileged)?;

    let first_id = users.map_or(0, UserNamespace::first_id);
    device::mount(root.open_mount_point("/dev")?.as_fd(), spec, first_id)?;
    for (mount, shared) in spec.mounts.iter().zip(shared) {
        mount_one(&root, mount, shared, spec.privileged, users)?;
    }
    spec.devices.iter().try_for_each(|one| device::add(&root, one))?;
    hooks.map(HookChannel::after_mounts).transpose()?;

    if !spec.privileged && !spec.unmasked {
        mask(&root)?;
    }
    if spec.readonly_rootfs {
        if let Some(cwd) = &spec.cwd {
            root.make(cwd, FileKind::Directory)?;
        }
        let done = sys::set_mount_attributes(root.as_fd(), libc::MOUNT_ATTR_RDONLY, false);
        done.doing(|| "cannot make the root filesystem read-only".to_owned())?;
    }

    change_root(&root).doing(|| "cannot change the root".to_owned())
}

/// Changes the root to an empty directory, which covers `place` in the caller's mount namespace.
pub fn enter_empty(place: &Path) -> Result<(), SetupError> {
    let what = || "cannot change to an empty root".to_owned();
    let flags = MountAttrFlags::MOUNT_ATTR_RDONLY | MountAttrFlags::MOUNT_ATTR_NODEV;
    let empty = mounted("tmpfs", &[("mode", "555")], flags)?;
    attach(&empty, Root::open(place)?.as_fd()).doing(what)?;
    change_root(&Root::open(place)?).doing(what)
}

/// Bind-mounts over files of the node, for this container only. Files that the node does not have are skipped.
pub fn cover(mounts: &[Mount]) -> Result<(), SetupError> {
    for mount in mounts {
        let MountSource::Bind(source) = &mount.source else {
            return Err(SetupError(format!(
                "{} can only be covered by a bind mount",
                mount.target
            )));
        };
        let what = || format!("cannot cover {} with {}", mount.target, source.display());
        let place = match openat(CWD, &*mount.target, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) {
            Err(Errno::NOENT) => continue,
            place => place.doing(what)?,
        };
        let tree = clone_tree(CWD, source, false).doing(what)?;
        let readonly = if mount.readonly { libc::MOUNT_ATTR_RDONLY } else { 0 };
        sys::set_mount_attributes(tree.as_fd(), readonly | libc::MOUNT_ATTR_NODEV, false).doing(what)?;
        attach(&tree, place.as_fd()).doing(what)?;
    }
    Ok(())
}

fn open_layer(path: &Path) -> Result<OwnedFd, SetupError> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    openat(CWD, path, flags, Mode::empty()).doing(|| format!("cannot open the layer {}", path.display()))
}

fn descriptor_path(file: &OwnedFd) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

/// Mounts the overlay. Layers are named by descriptor, because mount options are limited to a page, and paths may
/// contain overlayfs' separators.
fn mount_overlay(layers: &Layers<'_>, privileged: bool, users: Option<&UserNamespace>) -> Result<(), SetupError> {
    let make = |path: &Path| {
        let made = fs::DirBuilder::new().recursive(true).mode(0o755).create(path);
        made.doing(|| format!("cannot make {}", path.display()))?;
        open_layer(path)
    };

    let lower = layers
        .lower
        .iter()
        .map(|path| users.map_or_else(|| open_layer(path), |users| idmapped::cover_layer(path, users)))
        .collect::<Result<Vec<_>, _>>()?;
    let upper = make(layers.upper)?;
    let work = make(layers.work)?;
    if let Some(id) = users.map(UserNamespace::first_id) {
        // The writable layer ends with the container, so it has the node's ids and needs no map.
        chown(layers.upper, Some(id), Some(id)).doing(|| "cannot give the writable layer to the pod".to_owned())?;
    }

    // A volatile mount leaves this marker, which would prevent another mount of the same layer after a failed start.
    let _ = fs::remove_dir_all(layers.work.join("work/incompat"));
    let lower = lower.iter().map(descriptor_path).collect::<Vec<_>>().join(":");
    let plain = format!(
        "lowerdir={lower},upperdir={},workdir={}",
        descriptor_path(&upper),
        descriptor_path(&work)
    );
    let flags = if privileged {
        MountFlags::empty()
    } else {
        MountFlags::NODEV
    };

    // A container's writable layer does not outlive it, so it need not be synced. Syncing it would sync the whole
    // filesystem of the node.
    let mount = |options: String| -> Result<(), Errno> {
        let options = CString::new(options).map_err(|_| Errno::INVAL)?;
        rustix::mount::mount("overlay", layers.target, "overlay", flags, options.as_c_str())
    };
    let done = match mount(format!("{plain},volatile")) {
        Err(Errno::INVAL) => mount(plain),
        done => done,
    };

    let kind = users.map_or("layers", |_| "idmapped layers (hostUsers: false needs Linux 6.3)");
    done.doing(|| format!("cannot mount the overlay of {} {kind}", layers.lower.len()))
}

/// Mounts the container's own cgroup, since language runtimes read their limits from it. Only a privileged container
/// can write to it.
fn mount_cgroups(root: &Root, cgroups: &[(String, PathBuf)], privileged: bool) -> Result<(), SetupError> {
    let readonly = if privileged { 0 } else { libc::MOUNT_ATTR_RDONLY };
    let what = || "cannot mount /sys/fs/cgroup".to_owned();
    let bind = |path: &Path| -> Result<OwnedFd, Errno> {
        let tree = clone_tree(CWD, path, false)?;
        let flags = readonly | libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV | libc::MOUNT_ATTR_NOEXEC;
        sys::set_mount_attributes(tree.as_fd(), flags, false)?;
        Ok(tree)
    };
    if cgroups.is_empty() {
        return Ok(());
    }
    let place = root.find_plain("/sys/fs/cgroup").doing(what)?;
    if let [(name, path)] = cgroups
        && name.is_empty()
    {
        return attach(&bind(path).doing(what)?, place.as_fd()).doing(what);
    }
    let flags =
        MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV | MountAttrFlags::MOUNT_ATTR_NOEXEC;
    let above = mounted("tmpfs", &[("mode", "755"), ("size", "64k")], flags)?;
    attach(&above, place.as_fd()).doing(what)?;
    for (name, path) in cgroups {
        let name = if name.is_empty() { "unified" } else { name };
        let place = create(above.as_fd(), name, true).doing(what)?;
        attach(&bind(path).doing(what)?, place.as_fd()).doing(what)?;
    }
    sys::set_mount_attributes(above.as_fd(), readonly, false).doing(what)
}

/// Opens the source of a bind mount.
fn open_source(mount: &Mount, source: &Path) -> Result<OwnedFd, SetupError> {
    let what = || format!("cannot mount {} at {}", source.display(), mount.target);
    let Some(dir) = &mount.within else {
        // Unlike `open` with `O_PATH`, this triggers an automount.
        return open_tree(CWD, source, OpenTreeFlags::OPEN_TREE_CLOEXEC).doing(what);
    };
    let below = source.strip_prefix(dir).ok().and_then(Path::to_str);
    let below = below.ok_or(Errno::INVAL).doing(what)?;
    Root::open(dir)?.find(below).doing(what)
}

/// `shared` is the source, if it was cloned in the node's mount namespace.
fn mount_one(
    root: &Root,
    mount: &Mount,
    shared: Option<OwnedFd>,
    privileged: bool,
    users: Option<&UserNamespace>,
) -> Result<(), SetupError> {
    let nodev = if privileged { 0 } else { libc::MOUNT_ATTR_NODEV };
    let readonly = if mount.readonly { libc::MOUNT_ATTR_RDONLY } else { 0 };
    let (tree, leaf) = match &mount.source {
        MountSource::Bind(source) => {
            let what = || format!("cannot mount {} at {}", source.display(), mount.target);
            let tree = match shared {
                Some(tree) => tree,
                None => clone_tree(open_source(mount, source)?.as_fd(), Path::new(""), true).doing(what)?,
            };
            users.map(|users| users.idmap(&tree, source)).transpose()?;
            let status = fstat(&tree).doing(what)?;
            let directory = rustix::fs::FileType::from_raw_mode(status.st_mode).is_dir();
            (tree, if directory { FileKind::Directory } else { FileKind::File })
        }
        MountSource::Tmpfs { size } => {
            let size = size.to_string();
            let options: &[_] = if size == "0" {
                &[("mode", "1777")]
            } else {
                &[("mode", "1777"), ("size", &size)]
            };
            (
                mounted("tmpfs", options, MountAttrFlags::MOUNT_ATTR_NOSUID)?,
                FileKind::Directory,
            )
        }
    };

    let what = || format!("cannot mount at {}", mount.target);
    sys::set_mount_attributes(tree.as_fd(), nodev, true).doing(what)?;
    sys::set_mount_attributes(tree.as_fd(), readonly, !mount.writable_submounts).doing(what)?;
    if mount.propagation == Propagation::Private {
        sys::make_private(tree.as_fd()).doing(what)?;
    }

    let place = root.make(&mount.target, leaf)?;
    attach(&tree, place.as_fd()).doing(what)
}

fn mask(root: &Root) -> Result<(), SetupError> {
    let mut nothing = None;
    for path in MASKED_PATHS {
        let Ok(place) = root.find_plain(path) else { continue };
        let what = || format!("cannot mask {path}");
        let directory = rustix::fs::FileType::from_raw_mode(fstat(&place).doing(what)?.st_mode).is_dir();
        let cover = match (directory, &nothing) {
            (false, _) => clone_tree(CWD, Path::new("/dev/null"), false).doing(what)?,
            (true, Some(nothing)) => clone_tree(AsFd::as_fd(nothing), Path::new(""), false).doing(what)?,
            (true, None) => {
                let flags = MountAttrFlags::MOUNT_ATTR_RDONLY | MountAttrFlags::MOUNT_ATTR_NODEV;
                mounted("tmpfs", &[("mode", "755"), ("size", "0")], flags)?
            }
        };
        attach(&cover, place.as_fd()).doing(what)?;
        if directory && nothing.is_none() {
            nothing = Some(cover);
        }
    }
    for path in READ_ONLY_PATHS {
        if let Ok(place) = root.find_plain(path) {
            seal(&place).doing(|| format!("cannot make {path} read-only"))?;
        }
    }
    Ok(())
}

/// Mounts the old root over the new one, and unmounts it, so that no directory for it is needed.
fn change_root(root: &Root) -> Result<(), Errno> {
    fchdir(root.as_fd())?;
    pivot_root(".", ".")?;
    unmount(".", UnmountFlags::DETACH)?;
    chdir("/")
}
