//! Sets up a pod's volumes, in the pod's directory or at paths of the node.
mod atomic;
mod files;
pub mod image;
pub mod memory;
mod mounts;

pub use mounts::{mounts, sub_path};

use super::{
    ConfigError, DownwardApiContext, Sources,
    api_access::IMPLICIT_VOLUME,
    huge_pages,
    limits::pod_limits,
    sources::{projections, volumes_of},
};
use k8s_openapi::api::core::v1::{self as core, Pod};
use sampan_storage::{ClaimedVolume, host_path, is_claim};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::{PermissionsExt, chown},
    path::{Component, Path, PathBuf},
};

/// Returns whether a volume consists of files of ConfigMaps, Secrets or the downward API.
pub fn is_from_api(volume: &core::Volume) -> bool {
    volume.config_map.is_some()
        || volume.secret.is_some()
        || volume.downward_api.is_some()
        || volume.projected.is_some()
}

/// Returns whether a volume has files of ConfigMaps or the downward API, and neither a Secret nor a token.
pub fn is_plain_config(volume: &core::Volume) -> bool {
    is_from_api(volume) && !is_confidential(volume)
}

/// Returns whether an `emptyDir` is on disk, and not in memory.
pub fn is_on_disk(source: &core::EmptyDirVolumeSource) -> bool {
    source.medium.as_deref().is_none_or(str::is_empty)
}

/// A volume on the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumePath {
    pub path: PathBuf,
    /// True if its files are those of ConfigMaps, Secrets and the downward API. The agent keeps them up to date, and
    /// containers can only read them.
    pub from_api: bool,
    /// True if it is a claim's, an export or an image, and no container may write to it.
    pub read_only: bool,
}

/// The volumes of a pod, by name.
pub type VolumePaths = BTreeMap<String, VolumePath>;

/// Sets up the volumes below `dir`: creates missing ones, and brings the files of ConfigMaps, Secrets and the downward
/// API up to date. Blocks.
///
/// # Errors
/// If a volume cannot be set up. The error names it.
pub fn set_up(
    pod: &Pod,
    facts: &DownwardApiContext,
    sources: &Sources,
    dir: &Path,
) -> Result<VolumePaths, ConfigError> {
    let _lock = lock(dir).map_err(|error| cannot_lock(dir, &error))?;
    let mut places = VolumePaths::new();
    for volume in volumes_of(pod) {
        if is_claim(volume) || volume.csi.is_some() {
            places.insert(volume.name.clone(), claimed(dir, &volume.name)?);
            continue;
        }
        let path = set_up_one(pod, facts, sources, dir, volume)?;
        let from_api = is_from_api(volume);
        places.insert(
            volume.name.clone(),
            VolumePath {
                path,
                from_api,
                read_only: volume.image.is_some() || volume.nfs.as_ref().is_some_and(|nfs| nfs.read_only == Some(true)),
            },
        );
    }
    Ok(places)
}

/// Brings the files of ConfigMaps, Secrets and the downward API up to date while containers run. Blocks.
///
/// # Errors
/// The first of those of [`set_up`]. The other volumes are updated nevertheless, since one of them may hold a token.
pub fn update(pod: &Pod, facts: &DownwardApiContext, sources: &Sources, dir: &Path) -> Result<(), ConfigError> {
    let _lock = lock(dir).map_err(|error| cannot_lock(dir, &error))?;
    let mut updated = Ok(());
    for volume in volumes_of(pod).filter(|volume| is_from_api(volume)) {
        let files = files_of(pod, facts, sources, volume);
        updated = updated.and(files.and_then(|files| write_files(pod, dir, volume, &files)));
    }
    updated
}

/// Takes an exclusive lock on the pod's volumes. Closing the returned file releases it.
fn lock(dir: &Path) -> io::Result<fs::File> {
    let opened = fs::File::open(dir)?;
    rustix::fs::flock(&opened, rustix::fs::FlockOperation::LockExclusive)?;
    Ok(opened)
}

fn cannot_lock(dir: &Path, error: &io::Error) -> ConfigError {
    ConfigError {
        reason: "FailedMount",
        message: format!("cannot lock {}: {error}", dir.display()),
    }
}

/// Sets up each `emptyDir` in memory, which must be mounted before the pod's shim has its own mount namespace.
///
/// # Errors
/// Those of [`set_up`].
pub fn set_up_memory(pod: &Pod, facts: &DownwardApiContext, dir: &Path) -> Result<(), ConfigError> {
    for volume in volumes_of(pod).filter(|volume| in_memory(volume)) {
        set_up_one(pod, facts, &Sources::default(), dir, volume)?;
    }
    Ok(())
}

/// Creates `dir`, and the pod's directory in memory at `place`, before the pod's shim has its own mount namespace. Blocks.
///
/// # Errors
/// If either cannot be created.
pub fn set_up_confidential(pod: &Pod, dir: &Path, place: &Path) -> io::Result<()> {
    sampan_atomic_file::ignoring(io::ErrorKind::AlreadyExists, fs::create_dir(dir))?;

    // A sandbox of version 0.5 has left its tokens on the disk.
    let names = volumes_of(pod).filter(|volume| is_confidential(volume));
    let names = names.map(|volume| volume.name.as_str()).chain([IMPLICIT_VOLUME]);
    for former in names.filter_map(relative).map(|name| dir.join(name)) {
        if former.is_dir() && !former.is_symlink() && !is_mounted(&former) {
            sampan_mount_table::unmount_below(&former)?;
            fs::remove_dir_all(&former)?;
        }
    }
    memory::create(dir, place)
}

/// Returns whether a volume has files of a Secret, or a token.
fn is_confidential(volume: &core::Volume) -> bool {
    let mut parts = projections(volume);
    volume.secret.is_some() || parts.any(|part| part.secret.is_some() || part.service_account_token.is_some())
}

/// Returns the group of the volumes' files, `fsGroup`.
fn group(pod: &Pod) -> Option<u32> {
    let group = pod.spec.as_ref()?.security_context.as_ref()?.fs_group?;
    u32::try_from(group).ok()
}

/// Returns where the volume of a claim or of a CSI driver was published.
fn claimed(dir: &Path, name: &str) -> Result<VolumePath, ConfigError> {
    let record = ClaimedVolume::find(dir, name).map_err(|error| ConfigError::mount(name, error))?;
    Ok(VolumePath {
        path: record.path,
        from_api: false,
        read_only: record.read_only,
    })
}

fn set_up_one(
    pod: &Pod,
    facts: &DownwardApiContext,
    sources: &Sources,
    dir: &Path,
    volume: &core::Volume,
) -> Result<PathBuf, ConfigError> {
    let name = &volume.name;
    if let Some(source) = &volume.host_path {
        return Ok(host_path(name, source)?);
    }
    let place = place_of(dir, name)?;
    if let Some(source) = &volume.empty_dir {
        if !place.exists() || (in_memory(volume) && !is_mounted(&place)) {
            empty_dir(pod, name, source, &place, facts.node_memory)?;
        }
        return Ok(place);
    }
    if volume.image.is_some() || volume.nfs.is_some() {
        // It was mounted with the sandbox.
        return Ok(place);
    }
    match files_of(pod, facts, sources, volume) {
        // A container can start again after an object was deleted, with its last files.
        Err(_) if atomic::has_files(&place) => {}
        files => write_files(pod, dir, volume, &files?)?,
    }
    Ok(place)
}

fn place_of(dir: &Path, name: &str) -> Result<PathBuf, ConfigError> {
    // Kubernetes' volume names are DNS labels and cannot contain "..", but a pod may not have been validated.
    Ok(dir.join(relative(name).ok_or_else(|| ConfigError::mount(name, "its name is not a DNS label"))?))
}

/// Returns the files of a volume whose content comes from the API.
fn files_of(
    pod: &Pod,
    facts: &DownwardApiContext,
    sources: &Sources,
    volume: &core::Volume,
) -> Result<files::Files, ConfigError> {
    let name = &volume.name;
    let files = files::files(pod, facts, sources, volume).map_err(|error| ConfigError::mount(name, error.message))?;
    files.ok_or_else(|| ConfigError::mount(name, format!("{}: use {SUPPORTED}", kind(volume))))
}

fn write_files(pod: &Pod, dir: &Path, volume: &core::Volume, files: &files::Files) -> Result<(), ConfigError> {
    let name = &volume.name;
    let place = place_of(dir, &volume.name)?;
    let failed = |error| ConfigError::mount(name, error);
    if is_confidential(volume) {
        memory::add_volume(dir, name).map_err(failed)?;
    }
    atomic::write(&place, files, group(pod)).map_err(failed)
}

const SUPPORTED: &str = "emptyDir, hostPath, configMap, secret, downwardAPI, projected, image, csi, nfs or a claim";

/// Describes the type of an unsupported volume.
fn kind(volume: &core::Volume) -> String {
    let value = serde_json::to_value(volume).unwrap_or_default();
    let kind = value
        .as_object()
        .and_then(|map| map.keys().find(|key| *key != "name"))
        .cloned();
    kind.map_or_else(
        || "no volume type is specified".to_owned(),
        |kind| format!("volumes of type {kind} are not supported"),
    )
}

/// Returns the place of a file of a volume below `dir`, unless a name would lead out of it.
pub fn file_in(dir: &Path, volume: &str, path: &str) -> Option<PathBuf> {
    Some(dir.join(relative(volume)?).join(relative(path)?))
}

/// Returns a path if it is relative and has no "..".
fn relative(path: &str) -> Option<&Path> {
    let path = Path::new(path);
    let plain = path.components().all(|part| matches!(part, Component::Normal(_)));
    (plain && path.components().next().is_some()).then_some(path)
}

fn empty_dir(
    pod: &Pod,
    name: &str,
    source: &core::EmptyDirVolumeSource,
    place: &Path,
    node_memory: u64,
) -> Result<(), ConfigError> {
    let group = group(pod);
    let failed = |error: io::Error| ConfigError::mount(name, error);
    let medium = source.medium.as_deref().unwrap_or_default();
    let in_memory = match medium {
        "" => false,
        "Memory" => true,
        _ if medium.starts_with(huge_pages::MEDIUM) => true,
        other => {
            return Err(ConfigError::mount(
                name,
                format!("unknown medium \"{other}\": expected \"\", Memory or HugePages"),
            ));
        }
    };

    let mode = if group.is_some() { 0o2777 } else { 0o777 };
    if !place.exists() {
        // The directory is prepared under a temporary name, because an existing one is never changed. Names of volumes
        // have no dots, so the temporary name is free.
        let aside = place.with_file_name(format!("{name}.new"));
        fs::create_dir_all(&aside)
            .and_then(|()| chown(&aside, None, group))
            .and_then(|()| fs::set_permissions(&aside, fs::Permissions::from_mode(mode)))
            .and_then(|()| fs::rename(&aside, place))
            .map_err(failed)?;
    }

    if in_memory {
        let limit = source.size_limit.as_ref();
        let size = limit.and_then(|limit| sampan_api::quantity::units(&limit.0).ok());
        let machine = rustix::system::sysinfo();
        let by_default = || larger_size(pod, node_memory, machine.totalram * u64::from(machine.mem_unit));
        let size = size.or_else(|| by_default().filter(|_| medium == "Memory"));
        // The kubelet leaves the sticky bit that a tmpfs has by default.
        let options = memory_options(size, mode | libc::S_ISVTX, group);
        match medium {
            "Memory" => mount_memory(place, options),
            _ => huge_pages::mount_volume(pod, medium, place, &options),
        }
        .map_err(failed)?;
    }

    Ok(())
}

/// Returns the kubelet's size for a tmpfs without `sizeLimit`, if it exceeds Linux's default of half the machine's memory. A smaller
/// size would keep a pod from using the memory that a resize gives it.
fn larger_size(pod: &Pod, node_memory: u64, machine_memory: u64) -> Option<i64> {
    let limit = pod.spec.as_ref().and_then(pod_limits).and_then(|limits| limits.memory);
    let size = limit.map_or(node_memory, |limit| limit.min(node_memory));
    i64::try_from(size).ok().filter(|_| size > machine_memory / 2)
}

fn in_memory(volume: &core::Volume) -> bool {
    volume.empty_dir.as_ref().is_some_and(|source| !is_on_disk(source))
}

/// Returns whether something is mounted there. After a reboot, or if the agent was killed before the mount, there is
/// only a directory.
fn is_mounted(place: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev()).ok();
    place.parent().is_some_and(|parent| device(parent) != device(place))
}

fn memory_options(size: Option<i64>, mode: u32, group: Option<u32>) -> String {
    let mut options = format!("mode={mode:o}");
    options.extend(size.map(|size| format!(",size={size}")));
    options.extend(group.map(|group| format!(",gid={group}")));
    options
}

fn mount_memory(place: &Path, options: String) -> io::Result<()> {
    use rustix::mount::{MountFlags, mount};
    let options = std::ffi::CString::new(options)?;
    mount(
        "tmpfs",
        place,
        "tmpfs",
        MountFlags::NOSUID | MountFlags::NODEV,
        options.as_c_str(),
    )?;
    Ok(())
}

/// Unmounts and removes the volumes of [`set_up`]. Blocks.
pub fn remove(dir: &Path) -> io::Result<()> {
    // An update that is under way would create files again.
    let _lock = match lock(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        locked => locked?,
    };
    memory::remove(dir)?;
    sampan_mount_table::unmount_below(dir)?;
    fs::remove_dir_all(dir)
}

#[cfg(test)]
mod tests;
