//! The device files, mounts and variables that devices add to a container.
use crate::rpc::ContainerAllocateResponse;
use sampan_shim::{ContainerSpec, Device, Mount, Propagation, Source};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Prefix of the annotations in which older plugins name CDI devices.
const CDI_ANNOTATION: &str = "cdi.k8s.io/";

/// Additions to a container's spec.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Edits {
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) mounts: Vec<Mount>,
    pub(crate) devices: Vec<Device>,
    pub(crate) groups: Vec<u32>,
    /// The names of CDI devices that are not resolved yet.
    pub(crate) cdi: BTreeSet<String>,
    /// What the container does not get.
    pub warnings: BTreeSet<String>,
}

pub(crate) fn bind(source: String, target: String, readonly: bool) -> Mount {
    Mount {
        target,
        source: Source::Bind(source.into()),
        readonly,
        writable_submounts: false,
        within: None,
        propagation: Propagation::Private,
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

impl From<ContainerAllocateResponse> for Edits {
    fn from(answer: ContainerAllocateResponse) -> Self {
        let lists = answer
            .annotations
            .iter()
            .filter(|(key, _)| key.starts_with(CDI_ANNOTATION));
        let annotated = lists.flat_map(|(_, list)| list.split(',')).map(str::to_owned);
        let (mounts, devices) = (answer.mounts.into_iter(), answer.devices.into_iter());
        Edits {
            env: answer.envs.into_iter().collect(),
            mounts: mounts
                .map(|one| bind(one.host_path, one.container_path, one.read_only))
                .collect(),
            devices: devices
                .map(|one| device(one.host_path, one.container_path, &one.permissions))
                .collect(),
            cdi: answer
                .cdi_devices
                .into_iter()
                .map(|one| one.name)
                .chain(annotated)
                .collect(),
            ..Edits::default()
        }
    }
}

impl Edits {
    pub(crate) fn add(&mut self, other: Edits) {
        self.env.extend(other.env);
        self.mounts.extend(other.mounts);
        self.devices.extend(other.devices);
        self.groups.extend(other.groups);
        self.cdi.extend(other.cdi);
    }

    /// Adds all to a spec. Its mounts and devices stay, and so do the variables for which `is_own` holds.
    pub fn apply(mut self, spec: &mut ContainerSpec, is_own: impl Fn(&str) -> bool) {
        for (name, value) in self.env.into_iter().filter(|(name, _)| !is_own(name)) {
            let prefix = format!("{name}=");
            spec.env.retain(|line| !line.starts_with(&prefix));
            spec.env.push(format!("{prefix}{value}"));
        }
        // Parent directories come first.
        self.mounts.sort_by_key(|mount| mount.target.len());
        for mount in self.mounts {
            if spec.mounts.iter().all(|other| other.target != mount.target) {
                spec.mounts.push(mount);
            }
        }
        for device in self.devices {
            if spec.devices.iter().all(|other| other.target != device.target) {
                spec.devices.push(device);
            }
        }
        spec.user.additional_gids.extend(self.groups);
    }
}
