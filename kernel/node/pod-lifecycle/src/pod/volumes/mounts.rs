//! Determines which paths of the node a container's volume mounts are.
use super::{VolumePath, VolumePaths, atomic, lock, relative};
use crate::pod::{ConfigError, command::expand};
use k8s_openapi::api::core::v1 as core;
use sampan_shim::Propagation;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

/// A mount of a volume in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// Path on the node.
    pub source: PathBuf,
    /// The volume's path if the source is only a part of it. Containers may replace directories there by links at any
    /// time, so the source must be resolved within the volume again when it is mounted.
    pub volume: Option<PathBuf>,
    /// Path in the container.
    pub target: String,
    pub read_only: bool,
    pub writable_submounts: bool,
    pub propagation: Propagation,
}

/// Returns the mounts of a container. A missing `subPath` is created. It is resolved within its volume, even if a
/// container left symbolic links there.
///
/// # Errors
/// If a mount refers to an unknown volume, or its path is invalid.
pub fn mounts(
    container: &core::Container,
    places: &VolumePaths,
    variables: &BTreeMap<String, String>,
) -> Result<Vec<Mount>, ConfigError> {
    let mut mounts: Vec<Mount> = Vec::new();
    let mut from_api = Vec::new();
    for mount in container.volume_mounts.iter().flatten() {
        let unknown = || ConfigError::config(format!("volumeMount \"{}\" not found in the pod's volumes", mount.name));
        let place = places.get(&mount.name).ok_or_else(unknown)?;

        let expr = mount.sub_path_expr.as_ref().map(|text| expand(text, variables));
        let sub = expr.or_else(|| mount.sub_path.clone());
        let sub = sub.map(|sub| sub.trim_start_matches("./").to_owned());
        let sub = sub.filter(|sub| !sub.is_empty() && sub != ".");
        let source = match &sub {
            None => place.path.clone(),
            Some(sub) => {
                let path = base(place, &container.name).and_then(|base| sub_path(&base, sub));
                let failed = format!("failed to prepare subPath \"{sub}\" of volume \"{}\"", mount.name);
                path.map_err(|error| ConfigError::config(format!("{failed}: {error}")))?
            }
        };

        if !mount.mount_path.starts_with('/') {
            let message = format!(
                "volumeMount \"{}\": mountPath \"{}\" must be absolute",
                mount.name, mount.mount_path
            );
            return Err(ConfigError::config(message));
        }

        if place.from_api {
            from_api.push(mounts.len());
        }
        mounts.push(Mount {
            source,
            volume: sub.is_some().then(|| place.path.clone()),
            target: mount.mount_path.clone(),
            read_only: place.from_api || place.read_only || mount.read_only == Some(true),
            writable_submounts: mount.recursive_read_only.as_deref() == Some("Disabled"),
            propagation: match mount.mount_propagation.as_deref() {
                Some("Bidirectional") => Propagation::Both,
                Some("HostToContainer") => Propagation::FromNode,
                _ => Propagation::Private,
            },
        });
    }

    for outer in from_api {
        let outer = &mounts[outer];
        let all = &mounts;
        make_mount_points(outer, all).map_err(|error| {
            let message = format!("cannot mount a volume below {}: {error}", outer.target);
            ConfigError::config(message)
        })?;
    }

    Ok(mounts)
}

/// Returns the directory in which a volume's subpaths are for a container.
fn base(place: &VolumePath, container: &str) -> io::Result<PathBuf> {
    if !place.from_api {
        return Ok(place.path.clone());
    }
    let _lock = lock(place.path.parent().unwrap_or(&place.path))?;
    atomic::pin(&place.path, container)
}

/// Creates the mount points of volumes that are mounted below a read-only one, since the runtime cannot create them.
fn make_mount_points(outer: &Mount, all: &[Mount]) -> io::Result<()> {
    for inner in all {
        let Ok(below) = Path::new(&inner.target).strip_prefix(&outer.target) else {
            continue;
        };
        let Some(name) = below.file_name().filter(|_| !outer.source.join(below).exists()) else {
            continue;
        };
        let parent = match below.parent().and_then(Path::to_str) {
            None | Some("") => outer.source.clone(),
            Some(parent) => sub_path(&outer.source, parent)?,
        };
        if inner.source.is_dir() {
            fs::create_dir(parent.join(name))?;
        } else {
            fs::File::create_new(parent.join(name))?;
        }
    }
    Ok(())
}

/// Returns a path below `place`, and creates its missing directories with the mode of `place`.
///
/// # Errors
/// If the path has a symbolic link or `..`.
pub fn sub_path(place: &Path, sub: &str) -> io::Result<PathBuf> {
    use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, mkdirat, openat2};
    let sub = relative(sub).ok_or_else(|| io::Error::other("it must be a relative path without \"..\""))?;
    let flags = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS;

    let mut at = rustix::fs::openat(CWD, place, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    for part in sub.components() {
        let open = || {
            openat2(
                &at,
                part.as_os_str(),
                OFlags::PATH | OFlags::CLOEXEC | OFlags::NOFOLLOW,
                Mode::empty(),
                flags,
            )
        };
        at = match open() {
            Err(rustix::io::Errno::NOENT) => {
                mkdirat(&at, part.as_os_str(), Mode::from_raw_mode(0o755))?;
                // As in Kubernetes, a user who may write to the volume may write to a new subPath.
                let created = openat2(
                    &at,
                    part.as_os_str(),
                    OFlags::DIRECTORY | OFlags::CLOEXEC,
                    Mode::empty(),
                    flags,
                )?;
                rustix::fs::fchmod(created, Mode::from_raw_mode(rustix::fs::stat(place)?.st_mode))?;
                open()?
            }
            found => found?,
        };

        if rustix::fs::FileType::from_raw_mode(rustix::fs::fstat(&at)?.st_mode).is_symlink() {
            return Err(io::Error::other("it contains a symbolic link"));
        }
    }

    Ok(place.join(sub))
}
