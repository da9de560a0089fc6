//! Reads and checks the parameters and mount options of a volume, and the configuration that drivers have in common.
use super::{AccessMode, MountFlag, Removal, Volume};
use crate::Value;

/// Returns a parameter of a volume's class.
///
/// ```
/// use sampan_sdk::{storage::parameter, testing::storage::volume};
///
/// assert_eq!(parameter(&volume(1, &[("fsType", "xfs")]), "fsType"), Some("xfs"));
/// ```
pub fn parameter<'a>(volume: &'a Volume, name: &str) -> Option<&'a str> {
    let found = volume.parameters.iter().find(|(key, _)| key == name);
    found.map(|(_, value)| value.as_str())
}

/// Returns a parameter that is `"true"` or `"false"`, the default.
///
/// ```
/// use sampan_sdk::{storage::switch, testing::storage::volume};
///
/// assert_eq!(switch(&volume(1, &[]), "preallocate"), Ok(false));
/// assert!(switch(&volume(1, &[("preallocate", "yes")]), "preallocate").is_err());
/// ```
pub fn switch(volume: &Volume, name: &str) -> Result<bool, String> {
    let value = parameter(volume, name).unwrap_or("false").parse();
    value.map_err(|_| format!("the parameter {name} is not \"true\" or \"false\""))
}

/// Returns the parameter `onDelete`: `delete`, the default, or `archive`.
///
/// ```
/// use sampan_sdk::{storage::{Removal, removal}, testing::storage::volume};
///
/// assert_eq!(removal(&volume(1, &[("onDelete", "archive")])), Ok(Removal::Archive));
/// ```
pub fn removal(volume: &Volume) -> Result<Removal, String> {
    match parameter(volume, "onDelete").unwrap_or("delete") {
        "delete" => Ok(Removal::Erase),
        "archive" => Ok(Removal::Archive),
        other => Err(format!("the parameter onDelete is \"{other}\": use delete or archive")),
    }
}

/// Checks that a volume has no other parameters than these. The error is a message for users.
///
/// ```
/// use sampan_sdk::{storage::check_parameters, testing::storage::volume};
///
/// let refused = check_parameters(&volume(1, &[("fs", "xfs")]), &["fsType"]).unwrap_err();
/// assert_eq!(refused, "unknown parameter \"fs\" of the class: the driver has fsType");
/// ```
pub fn check_parameters(volume: &Volume, known: &[&str]) -> Result<(), String> {
    let mut keys = volume.parameters.iter().map(|(key, _)| key.as_str());
    let Some(key) = keys.find(|key| !known.contains(key)) else {
        return removal(volume).map(drop);
    };
    let known = if known.is_empty() { "none" } else { &known.join(", ") };
    Err(format!(
        "unknown parameter \"{key}\" of the class: the driver has {known}"
    ))
}

/// As [`check_parameters`], and checks that the volume is for one node.
///
/// ```
/// use sampan_sdk::{storage::{AccessMode, check_request}, testing::storage::volume};
///
/// let mut volume = volume(1, &[]);
/// assert_eq!(check_request(&volume, &[]), Ok(()));
/// volume.access_modes = vec![AccessMode::ReadWriteMany];
/// assert!(check_request(&volume, &[]).is_err());
/// ```
pub fn check_request(volume: &Volume, parameters: &[&str]) -> Result<(), String> {
    check_parameters(volume, parameters)?;
    let is_shared = |mode: &AccessMode| matches!(mode, AccessMode::ReadOnlyMany | AccessMode::ReadWriteMany);
    if volume.access_modes.iter().any(is_shared) {
        return Err(
            "the volume is on one node: use ReadWriteOnce, which the pods of that node can share, or the driver shared"
                .to_owned(),
        );
    }
    Ok(())
}

/// Checks that no parameter differs from those `before`, except for the `mutable` ones.
///
/// ```
/// use sampan_sdk::{storage::check_changes, testing::storage::volume};
///
/// let changed = volume(1, &[("preallocate", "true")]);
/// assert_eq!(check_changes(&changed, &[], &["preallocate"]), Ok(()));
/// assert!(check_changes(&changed, &[], &[]).is_err());
/// ```
pub fn check_changes(volume: &Volume, before: &[(String, String)], mutable: &[&str]) -> Result<(), String> {
    let mut changed = volume.parameters.iter().filter(|one| !before.contains(one));
    match changed.find(|(key, _)| !mutable.contains(&key.as_str())) {
        Some((key, _)) => Err(format!(
            "the parameter {key} of an existing volume cannot change: copy the data to a new claim"
        )),
        None => removal(volume).map(drop),
    }
}

/// Returns the flags among a volume's mount options, and the other options. Those that always hold are left out.
///
/// ```
/// use sampan_sdk::{storage::{MountFlag, mount_flags}, testing::storage::volume};
///
/// let mut volume = volume(1, &[]);
/// volume.mount_options = vec!["noatime,nodev".into(), "hard".into()];
/// assert_eq!(mount_flags(&volume), (vec![MountFlag::Noatime], vec!["hard".to_owned()]));
/// ```
pub fn mount_flags(volume: &Volume) -> (Vec<MountFlag>, Vec<String>) {
    let mut flags = Vec::new();
    let mut others = Vec::new();
    for option in volume.mount_options.iter().flat_map(|options| options.split(',')) {
        match option {
            "noatime" => flags.push(MountFlag::Noatime),
            "nodiratime" => flags.push(MountFlag::Nodiratime),
            "noexec" => flags.push(MountFlag::Noexec),
            "sync" => flags.push(MountFlag::Sync),
            "lazytime" => flags.push(MountFlag::Lazytime),
            "nodev" | "nosuid" | "relatime" | "rw" => {}
            other => others.push(other.to_owned()),
        }
    }
    (flags, others)
}

/// Reads a configuration whose only key is `maxVolumes`: the most volumes of the driver on one node.
///
/// ```
/// use sampan_sdk::{serde_json::json, storage::max_volumes};
///
/// assert_eq!(max_volumes(&json!({"maxVolumes": 8})), Ok(Some(8)));
/// assert_eq!(max_volumes(&json!({})), Ok(None));
/// ```
pub fn max_volumes(config: &Value) -> Result<Option<u32>, String> {
    crate::check_keys(config, &["maxVolumes"])?;
    serde_json::from_value(config["maxVolumes"].clone()).map_err(|_| "maxVolumes is not a whole number".to_owned())
}
