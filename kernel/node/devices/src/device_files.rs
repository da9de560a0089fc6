//! The device files that containers get: those in a directory of the node, and new ones as CDI describes them.
use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use sampan_shim::{Device, User};
use serde::Deserialize;
use std::{
    fs, io,
    os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, chown},
    path::Path,
};

/// Entries of `/dev` that a container has of its own.
const NOT_INHERITED: [&str; 5] = ["console", "mqueue", "ptmx", "pts", "shm"];

/// Returns the device, or if it is a directory all devices below it.
pub(crate) fn expand(device: Device) -> Vec<Device> {
    let Ok(entries) = fs::read_dir(&device.source) else {
        return vec![device];
    };
    let below = entries.flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let kind = entry.file_type().ok()?;
        let is_wanted = kind.is_dir() || kind.is_char_device() || kind.is_block_device();
        (is_wanted && !NOT_INHERITED.contains(&name.as_str())).then(|| Device {
            source: entry.path(),
            target: format!("{}/{name}", device.target.trim_end_matches('/')),
            readonly: device.readonly,
        })
    });
    below.flat_map(expand).collect()
}

/// A device in a file of CDI.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct DeviceNode {
    path: String,
    host_path: String,
    r#type: String,
    major: u32,
    minor: u32,
    file_mode: Option<u32>,
    permissions: String,
    uid: Option<u32>,
    gid: Option<u32>,
}

impl DeviceNode {
    /// Returns it with the node's file, which need not exist.
    pub fn of_node(&self) -> Device {
        let source = if self.host_path.is_empty() {
            &self.path
        } else {
            &self.host_path
        };
        device(source.clone(), self.path.clone(), &self.permissions)
    }

    /// Creates it as `file`. As in CDI's library, the defaults are the node's file and the container's user.
    pub fn create(&self, file: &Path, user: &User, ids: Option<(u32, u32)>) -> io::Result<()> {
        let found = || fs::metadata(self.of_node().source);
        let kind = match self.r#type.as_str() {
            "" => FileType::from_raw_mode(found()?.mode()),
            "c" | "u" => FileType::CharacterDevice,
            "b" => FileType::BlockDevice,
            _ => FileType::Unknown,
        };
        if !matches!(kind, FileType::CharacterDevice | FileType::BlockDevice) {
            return Err(io::Error::other("expected a character or block device"));
        }

        let number = match self.major {
            0 if FileType::from_raw_mode(found()?.mode()) != kind => {
                return Err(io::Error::other("the node's file has another type"));
            }
            0 => found()?.rdev(),
            major => makedev(major, self.minor),
        };

        let on_node = |id: u32| match ids {
            Some((_, count)) if id >= count => {
                Err(io::Error::other(format!("the pod's user namespace has no id {id}")))
            }
            _ => Ok(Some(ids.map_or(0, |(first, _)| first) + id)),
        };

        let mode = self
            .file_mode
            .unwrap_or_else(|| found().map_or(0o666, |found| found.mode()));
        mknodat(CWD, file, kind, Mode::empty(), number)?;
        chown(
            file,
            on_node(self.uid.unwrap_or(user.uid))?,
            on_node(self.gid.unwrap_or(user.gid))?,
        )?;
        fs::set_permissions(file, fs::Permissions::from_mode(mode & 0o777))
    }
}

/// `permissions` are letters of `rwm`; none stand for all.
pub(crate) fn device(source: String, target: String, permissions: &str) -> Device {
    Device {
        source: source.into(),
        target,
        readonly: !permissions.is_empty() && !permissions.contains('w'),
    }
}
