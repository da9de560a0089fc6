//! Adds the edits of devices to a container's spec.
use crate::{DeviceError, Devices, Edits, cdi, device_files, nvidia};
use sampan_shim::{ContainerSpec, Device, Hooks, Mount, MountSource};
use std::{
    fs, io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The container that gets devices.
#[derive(Clone, Debug, Default)]
pub struct Recipient {
    pub id: String,
    /// A directory for the device files of this run. It does not exist yet, but its parent does.
    pub dir: PathBuf,
    /// The node's id of the pod's root and the number of its ids, if the pod has a user namespace.
    pub ids: Option<(u32, u32)>,
    /// True if its pod has the handler `nvidia`.
    pub is_nvidia: bool,
    /// The variables and the paths of mounts that the pod's spec gives it. They take precedence.
    pub variables: Vec<String>,
    pub mounts: Vec<PathBuf>,
}

impl Devices {
    /// Adds the edits and their CDI devices to a spec. Returns warnings of what the container does not get. Blocks.
    ///
    /// # Errors
    /// If a CDI device is unknown, or cannot be created.
    pub fn apply(
        &self,
        mut edits: Edits,
        spec: &mut ContainerSpec,
        to: &Recipient,
    ) -> Result<Vec<String>, DeviceError> {
        let mut warnings = Vec::from_iter(nvidia::add_gpus(&self.config, &mut edits, spec, to.is_nvidia));
        let mut edits = cdi::resolve(&self.config.cdi, edits)?;

        for (name, value) in edits.env.iter().filter(|(name, _)| !to.variables.contains(name)) {
            let prefix = format!("{name}=");
            spec.env.retain(|line| !line.starts_with(&prefix));
            spec.env.push(format!("{prefix}{value}"));
        }

        for mount in edits
            .mounts
            .extract_if(.., |mount| to.mounts.contains(&PathBuf::from(&mount.target)))
        {
            warnings.push(format!(
                "a volume of the pod replaces the mount of a device at {}",
                mount.target
            ));
        }

        let given = devices(&edits, spec, to)?;
        let mounted = edits.mounts.iter().flat_map(|mount| within(mount, &given));
        for device in given.iter().map(|(_, device)| device.clone()).chain(mounted) {
            if spec.devices.iter().all(|other| other.target != device.target) {
                spec.devices.push(device);
            }
        }

        add_mounts(spec, edits.mounts);
        spec.user.additional_gids.extend(edits.groups);
        spec.hooks = (!edits.hooks.is_empty()).then(|| Hooks {
            id: to.id.clone(),
            node_pid: std::process::id(),
            list: edits.hooks,
        });
        Ok(warnings)
    }
}

/// Returns each device with the node's file for which it stands. Those of CDI come first, and are created.
fn devices(edits: &Edits, spec: &ContainerSpec, to: &Recipient) -> Result<Vec<(PathBuf, Device)>, DeviceError> {
    let mut all = Vec::new();
    for (number, node) in edits.nodes.iter().rev().enumerate() {
        let device = node.of_node();
        let source = to.dir.join(number.to_string());
        let failed = |error: io::Error| DeviceError::Cdi {
            name: device.source.display().to_string(),
            why: error.to_string(),
        };
        if number == 0 {
            fs::DirBuilder::new().mode(0o700).create(&to.dir).map_err(failed)?;
        }
        node.create(&source, &spec.user, to.ids).map_err(failed)?;
        all.push((device.source, Device { source, ..device }));
    }
    let named = edits.devices.iter().cloned().flat_map(device_files::expand);
    all.extend(named.map(|device| (device.source.clone(), device)));
    Ok(all)
}

/// Returns the given devices at their paths in a mount. The mount itself is `nodev`, so its other devices stay closed.
fn within(mount: &Mount, given: &[(PathBuf, Device)]) -> Vec<Device> {
    let MountSource::Bind(source) = &mount.source else {
        return Vec::new();
    };
    let Ok(source) = source.canonicalize() else {
        return Vec::new();
    };
    let found = given.iter().filter_map(|(file, device)| {
        let mut target = PathBuf::from(&mount.target);
        target.extend(file.canonicalize().ok()?.strip_prefix(&source).ok()?);
        Some(Device {
            target: target.to_str()?.to_owned(),
            ..device.clone()
        })
    });
    found.collect()
}

/// A mount replaces an earlier one at its path, such as `/dev/shm`, and none may cover one below it.
fn add_mounts(spec: &mut ContainerSpec, mounts: Vec<Mount>) {
    if mounts.is_empty() {
        return;
    }
    for mount in mounts {
        if spec.devices.iter().all(|device| device.target != mount.target) {
            spec.mounts
                .retain(|other| Path::new(&other.target) != Path::new(&mount.target));
            spec.mounts.push(mount);
        }
    }
    spec.mounts
        .sort_by_key(|mount| Path::new(&mount.target).components().count());
}
