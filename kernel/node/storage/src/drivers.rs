//! Finds the storage driver of a volume. The node's plugin host loads it when a volume first needs it.
mod answers;
mod calls;
mod facts;

pub use answers::DriverResponse;
pub use calls::{Driver, Staging};

use super::StorageError;
use crate::StorageConfig;
use facts::Machine;
use sampan_api::{
    Object,
    plugin::{PluginSpec, World},
    storage,
    views::{PersistentVolumeSpec, StorageClass},
};
use sampan_node_plugins::{
    LoadError, PluginHost,
    storage::{AccessMode, Volume},
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
};

pub struct Drivers {
    host: Arc<PluginHost>,
    machine: Machine,
}

impl Drivers {
    pub fn new(config: &StorageConfig, host: Arc<PluginHost>, deleted_bytes: Arc<AtomicU64>) -> Arc<Self> {
        Arc::new(Drivers {
            host,
            machine: Machine::new(config, deleted_bytes),
        })
    }

    /// Returns the driver that a PersistentVolume has now.
    pub async fn of(self: &Arc<Self>, volume: &Object) -> Result<Driver, StorageError> {
        let spec = volume.field_value("spec");
        let slot = PersistentVolumeSpec::new(&spec).csi().driver();
        self.in_slot(slot, argument(volume)).await
    }

    pub async fn in_slot(self: &Arc<Self>, slot: &str, volume: Volume) -> Result<Driver, StorageError> {
        let plugins = self.host.slot(World::Storage, slot).await?;
        Ok(Driver::new(self.clone(), slot, plugins, volume))
    }

    /// Returns a driver of one plugin in any mode.
    pub async fn candidate(self: &Arc<Self>, name: &str, spec: &PluginSpec) -> Result<Driver, StorageError> {
        let plugins = self.host.trial_slot(name, spec).await.map_err(|error| match error {
            LoadError::Fetch(error) => StorageError::Api(error),
            error => StorageError::Driver(format!("cannot load the driver {}: {error}", spec.slot)),
        })?;
        Ok(Driver::new(
            self.clone(),
            &spec.slot,
            plugins,
            of_class(&Object::default()),
        ))
    }
}

/// Returns a PersistentVolume as drivers receive it.
pub fn argument(volume: &Object) -> Volume {
    let spec = volume.field_value("spec");
    let spec = PersistentVolumeSpec::new(&spec);
    let mode = |mode| match mode {
        PersistentVolumeSpec::ACCESS_MODES_READ_WRITE_ONCE_POD => AccessMode::ReadWriteOncePod,
        PersistentVolumeSpec::ACCESS_MODES_READ_ONLY_MANY => AccessMode::ReadOnlyMany,
        PersistentVolumeSpec::ACCESS_MODES_READ_WRITE_MANY => AccessMode::ReadWriteMany,
        _ => AccessMode::ReadWriteOnce,
    };

    Volume {
        name: volume.metadata.name.clone(),
        bytes: storage::bytes(spec.capacity().json()).unwrap_or_default(),
        access_modes: storage::access_modes(spec.json()).into_iter().map(mode).collect(),
        parameters: sorted(spec.csi().volume_attributes().json().clone()),
        mount_options: serde_json::from_value(spec.mount_options().json().clone()).unwrap_or_default(),
    }
}

/// Returns a volume that has only the parameters of a StorageClass.
pub fn of_class(class: &Object) -> Volume {
    with_parameters(sorted(class.field_value(StorageClass::PARAMETERS.name)))
}

fn with_parameters(parameters: Vec<(String, String)>) -> Volume {
    Volume {
        name: String::new(),
        bytes: 0,
        access_modes: Vec::new(),
        parameters,
        mount_options: Vec::new(),
    }
}

fn sorted(parameters: Value) -> Vec<(String, String)> {
    let parameters: BTreeMap<String, String> = serde_json::from_value(parameters).unwrap_or_default();
    parameters.into_iter().collect()
}
