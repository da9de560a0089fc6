//! The Container Device Interface: files of the node that say what a named device adds to a container.
use crate::{DeviceError, Edits, device_files::DeviceNode, edits::bind};
use sampan_shim::Hook;
use serde::{Deserialize, de::IgnoredAny};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
};

const MAX_FILE_BYTES: u64 = 4 << 20;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Spec {
    kind: String,
    devices: Vec<NamedDevice>,
    /// For a container with any of the devices.
    container_edits: ContainerEdits,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct NamedDevice {
    name: String,
    container_edits: ContainerEdits,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ContainerEdits {
    env: Vec<String>,
    device_nodes: Vec<DeviceNode>,
    mounts: Vec<Mount>,
    additional_gids: Vec<u32>,
    hooks: Vec<Hook>,
    intel_rdt: Option<IgnoredAny>,
    net_devices: Vec<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Mount {
    host_path: String,
    container_path: String,
    r#type: String,
    options: Vec<String>,
}

/// Replaces the names of CDI devices by what their files say. Blocks.
pub(crate) fn resolve(dirs: &[PathBuf], mut edits: Edits) -> Result<Edits, DeviceError> {
    if edits.cdi.is_empty() {
        return Ok(edits);
    }
    let files = dirs
        .iter()
        .rev()
        .flat_map(|dir| fs::read_dir(dir).into_iter().flatten().flatten());
    let specs: Vec<Spec> = files.filter_map(|entry| read(&entry.path())).collect();
    let mut used = BTreeSet::new();
    for name in std::mem::take(&mut edits.cdi) {
        let (kind, short) = name.split_once('=').unwrap_or_default();
        let mut of_kind = specs.iter().enumerate().filter(|(_, spec)| spec.kind == kind);
        let found =
            of_kind.find_map(|(number, spec)| Some((number, spec.devices.iter().find(|one| one.name == short)?)));
        let Some((number, found)) = found else {
            let dirs: Vec<_> = dirs.iter().map(|dir| dir.to_string_lossy()).collect();
            let why = format!("no valid file in {} has it", dirs.join(" or "));
            return Err(DeviceError::Cdi { name, why });
        };
        if used.insert(number) {
            add(&mut edits, &specs[number].container_edits, &name)?;
        }
        add(&mut edits, &found.container_edits, &name)?;
    }
    Ok(edits)
}

/// A file that is invalid must not keep containers from the devices of other files, so it is only logged.
fn read(path: &Path) -> Option<Spec> {
    let extension = path
        .extension()?
        .to_str()
        .filter(|extension| matches!(*extension, "json" | "yaml"))?;
    let parse = || -> Result<Spec, Box<dyn std::error::Error>> {
        let mut text = String::new();
        File::open(path)?.take(MAX_FILE_BYTES).read_to_string(&mut text)?;
        Ok(if extension == "json" {
            serde_json::from_str(&text)?
        } else {
            serde_saphyr::from_str(&text)?
        })
    };
    parse()
        .inspect_err(|error| tracing::warn!(file = %path.display(), %error, "cannot read a CDI file"))
        .ok()
}

fn add(edits: &mut Edits, from: &ContainerEdits, name: &str) -> Result<(), DeviceError> {
    let refused = |why: String| DeviceError::Cdi {
        name: name.to_owned(),
        why,
    };

    if !from.net_devices.is_empty() {
        return Err(refused("nodes do not move network devices into pods".to_owned()));
    }
    if from.intel_rdt.is_some() {
        return Err(refused("nodes do not set intelRdt".to_owned()));
    }
    if let Some(hook) = from.hooks.iter().find(|hook| !hook.path.starts_with('/')) {
        return Err(refused(format!(
            "the hook \"{}\": expected an absolute path",
            hook.path
        )));
    }

    edits.hooks.extend_from_slice(&from.hooks);
    edits.nodes.extend_from_slice(&from.device_nodes);
    let variables = from.env.iter().filter_map(|line| line.split_once('='));
    edits
        .env
        .extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));

    for mount in &from.mounts {
        if !matches!(mount.r#type.as_str(), "" | "bind" | "none") {
            return Err(refused(format!(
                "a mount of the type {}: expected a bind mount",
                mount.r#type
            )));
        }
        let readonly = mount.options.iter().any(|option| option == "ro");
        edits
            .mounts
            .push(bind(mount.host_path.clone(), mount.container_path.clone(), readonly));
    }

    edits
        .groups
        .extend(from.additional_gids.iter().filter(|group| **group != 0));
    Ok(())
}
