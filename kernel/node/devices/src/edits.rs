//! The device files, mounts, variables and hooks that devices add to a container.
use crate::{
    device_files::{DeviceNode, device},
    rpc::ContainerAllocateResponse,
};
use sampan_shim::{Device, Hook, Mount, MountSource, Propagation};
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
    /// These two come only from the files of CDI, which are read at each start.
    #[serde(skip)]
    pub(crate) nodes: Vec<DeviceNode>,
    #[serde(skip)]
    pub(crate) hooks: Vec<Hook>,
}

pub(crate) fn bind(source: String, target: String, readonly: bool) -> Mount {
    Mount {
        target,
        source: MountSource::Bind(source.into()),
        readonly,
        writable_submounts: false,
        within: None,
        propagation: Propagation::Private,
    }
}

impl From<ContainerAllocateResponse> for Edits {
    fn from(answer: ContainerAllocateResponse) -> Self {
        let lists = answer
            .annotations
            .iter()
            .filter(|(key, _)| key.starts_with(CDI_ANNOTATION));
        let annotated = lists.flat_map(|(_, list)| list.split(',')).map(str::to_owned);
        let mounts = answer.mounts.into_iter();
        let devices = answer.devices.into_iter();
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
}
