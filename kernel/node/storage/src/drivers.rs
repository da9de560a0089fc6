//! Loads storage drivers when a volume first needs them.
mod answers;
mod calls;
mod facts;

pub use answers::DriverResponse;
pub use calls::{Driver, Staging};

use super::StorageError;
use crate::StorageConfig;
use bytes::Bytes;
use facts::Machine;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Object,
    plugin::{self, Mode, PluginSpec, World},
    rpc, storage,
};
use sampan_client::{BatchWriter, ControlPlane, ObjectReference};
use sampan_sandbox::{
    Compiler, Limits, Loaded, PluginEngine,
    storage::{AccessMode, Volume},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap},
    io,
    path::PathBuf,
    sync::Arc,
};
use tokio::{
    sync::{OnceCell, Semaphore},
    task::spawn_blocking,
};

/// Calls of shadows beyond this number are dropped, so that a slow shadow holds few threads.
const MAX_SHADOW_CALLS: usize = 16;

/// A version of a plugin, which the first caller loads.
type Version = Arc<(PluginSpec, OnceCell<Arc<Loaded>>)>;

pub struct Drivers {
    plane: ControlPlane,
    writer: BatchWriter,
    machine: Machine,
    compiler: Compiler,
    cache: PathBuf,
    engine: OnceCell<Arc<PluginEngine>>,
    /// By the name of the Plugin object.
    versions: Mutex<HashMap<String, Version>>,
    shadow_calls: Arc<Semaphore>,
}

/// A Plugin object.
#[derive(Clone)]
struct Plugin {
    about: ObjectReference,
    spec: PluginSpec,
}

impl Plugin {
    fn new(name: String, uid: String, spec: PluginSpec) -> Self {
        let about = ObjectReference::plugin(&name, &uid);
        Plugin { about, spec }
    }
}

impl Drivers {
    pub fn new(config: &StorageConfig, plane: ControlPlane, writer: BatchWriter) -> Arc<Self> {
        Arc::new(Drivers {
            plane,
            writer,
            machine: Machine::new(config),
            compiler: config.compiler.clone(),
            cache: config.cache.clone(),
            engine: OnceCell::new(),
            versions: Mutex::default(),
            shadow_calls: Arc::new(Semaphore::new(MAX_SHADOW_CALLS)),
        })
    }

    /// Returns the driver that a PersistentVolume has now.
    pub async fn of(self: &Arc<Self>, volume: &Object) -> Result<Driver, StorageError> {
        let slot = &volume.field_value("spec")["csi"]["driver"];
        self.in_slot(slot.as_str().unwrap_or_default(), argument(volume)).await
    }

    pub async fn in_slot(self: &Arc<Self>, slot: &str, volume: Volume) -> Result<Driver, StorageError> {
        let mut driver = Driver::new(self.clone(), slot, volume);
        // The provisioner of a class is any text, and must not become part of a selector.
        if !sampan_api::is_name(slot) {
            return Ok(driver);
        }
        let selection = rpc::Selection::of(plugin::RESOURCE)
            .with_fields(format!("spec.world=storage,spec.slot={slot},spec.mode!=Standby"));
        for object in self.plane.list(selection).await? {
            let spec = object.field::<PluginSpec>("spec")?.effective();
            if spec.mode == Mode::Standby {
                continue;
            }
            let plugin = Plugin::new(object.metadata.name, object.metadata.uid, spec);
            let position = match plugin.spec.mode {
                Mode::Active => 0,
                Mode::Shadow => {
                    driver.shadow = Some(plugin);
                    continue;
                }
                _ => driver.plugins.len(),
            };
            let loaded = match self.loaded(&plugin).await {
                Err(StorageError::Driver(why)) => Err(calls::LoadFailure(why)),
                loaded => Ok(loaded?),
            };
            driver.plugins.insert(position, (plugin, loaded));
        }
        Ok(driver)
    }

    /// Returns a driver of one plugin in any mode.
    pub async fn candidate(self: &Arc<Self>, name: &str, spec: &PluginSpec) -> Result<Driver, StorageError> {
        let plugin = Plugin::new(name.to_owned(), String::new(), spec.clone());
        let loaded = self.loaded(&plugin).await?;
        let mut driver = Driver::new(self.clone(), &spec.slot, of_class(&Object::default()));
        driver.plugins.push((plugin, Ok(loaded)));
        Ok(driver)
    }

    /// Returns the version of a plugin that was loaded last.
    pub fn loaded_plugin(&self, name: &str) -> Option<Arc<Loaded>> {
        self.versions.lock().get(name)?.1.get().cloned()
    }

    async fn loaded(&self, Plugin { about, spec }: &Plugin) -> Result<Arc<Loaded>, StorageError> {
        let version = {
            let mut versions = self.versions.lock();
            let version = versions.entry(about.name.clone()).or_default();
            if (&version.0.digest, &version.0.config) != (&spec.digest, &spec.config) {
                *version = Arc::new((spec.clone(), OnceCell::new()));
            }
            version.clone()
        };
        version.1.get_or_try_init(|| self.load(spec)).await.cloned()
    }

    async fn load(&self, spec: &PluginSpec) -> Result<Arc<Loaded>, StorageError> {
        let limits = Limits::for_world(World::Storage);
        let precompiled = self.compiler.precompiled();
        let bytes = match precompiled.wasm(&spec.digest) {
            Some(built_in) => Bytes::from_static(built_in),
            None => self.plane.fetch_plugin(&spec.digest, limits.component).await?.into(),
        };
        if precompiled.digest_of(&bytes) != spec.digest {
            return Err(
                ApiError::internal(format!("the received plugin does not have the digest {}", spec.digest)).into(),
            );
        }
        let failed = |error: String| StorageError::Driver(format!("cannot load the driver {}: {error}", spec.slot));
        let start = async || PluginEngine::compiled_by(self.compiler.clone(), Some(self.cache.clone()));
        let engine = self
            .engine
            .get_or_try_init(start)
            .await
            .map_err(|error| failed(error.to_string()))?
            .clone();
        let config = spec.config.clone();
        let loaded = spawn_blocking(move || engine.load(World::Storage, &bytes, &config, limits)).await;
        loaded
            .map_err(io::Error::other)?
            .map(Arc::new)
            .map_err(|error| failed(error.to_string()))
    }
}

/// Returns a PersistentVolume as drivers receive it.
pub fn argument(volume: &Object) -> Volume {
    let spec = volume.field_value("spec");
    let mode = |mode| match mode {
        "ReadWriteOncePod" => AccessMode::ReadWriteOncePod,
        "ReadOnlyMany" => AccessMode::ReadOnlyMany,
        "ReadWriteMany" => AccessMode::ReadWriteMany,
        _ => AccessMode::ReadWriteOnce,
    };
    Volume {
        name: volume.metadata.name.clone(),
        bytes: storage::bytes(&spec["capacity"]).unwrap_or_default(),
        access_modes: storage::access_modes(&spec).into_iter().map(mode).collect(),
        parameters: sorted(spec["csi"]["volumeAttributes"].clone()),
        mount_options: serde_json::from_value(spec["mountOptions"].clone()).unwrap_or_default(),
    }
}

/// Returns a volume that has only the parameters of a StorageClass.
pub fn of_class(class: &Object) -> Volume {
    with_parameters(sorted(class.field_value("parameters")))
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
