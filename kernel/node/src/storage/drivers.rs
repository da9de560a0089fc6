//! Loads storage drivers when a volume first needs them, and calls them.
use super::StorageError;
use crate::AgentConfig;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Object,
    plugin::{self, Mode, PluginSpec, World},
    rpc, storage,
};
use sampan_client::{BatchWriter, ControlPlane, NodeEvent, ObjectReference};
use sampan_sandbox::{
    CallError, Compiler, Limits, Loaded, PluginEngine, digest_of,
    storage::{AccessMode, StoragePlugin, Volume},
};
use std::{
    collections::{BTreeMap, HashMap},
    io,
    path::PathBuf,
    sync::Arc,
};
use tokio::{sync::OnceCell, task::spawn_blocking};

/// A version of a plugin, which the first caller loads.
type Version = Arc<(PluginSpec, OnceCell<Arc<Loaded>>)>;

pub struct Drivers {
    plane: ControlPlane,
    writer: BatchWriter,
    compiler: Compiler,
    cache: PathBuf,
    engine: OnceCell<Arc<PluginEngine>>,
    /// By the name of the Plugin object.
    versions: Mutex<HashMap<String, Version>>,
}

/// The driver of one volume.
pub struct Driver {
    pub volume: Volume,
    slot: String,
    /// The active plugin, and then the last good one.
    plugins: Vec<(ObjectReference, Arc<Loaded>)>,
    writer: BatchWriter,
}

impl Drivers {
    pub fn new(config: &AgentConfig, plane: ControlPlane, writer: BatchWriter) -> Self {
        Drivers {
            plane,
            writer,
            compiler: config.compiler.clone(),
            cache: config.cache.clone(),
            engine: OnceCell::new(),
            versions: Mutex::default(),
        }
    }

    /// Returns the driver that a PersistentVolume has now.
    pub async fn of(&self, volume: &Object) -> Result<Driver, StorageError> {
        let slot = volume.field_value("spec")["csi"]["driver"]
            .as_str()
            .unwrap_or_default()
            .to_owned();
        let selection = rpc::Selection {
            resource: plugin::RESOURCE.to_owned(),
            field_selector: format!("spec.world=storage,spec.slot={slot},spec.mode!=Standby"),
            ..rpc::Selection::default()
        };
        let mut plugins = Vec::new();
        for object in self.plane.list(selection).await? {
            let spec: PluginSpec = object.field("spec")?;
            let position = if spec.mode == Mode::Active { 0 } else { plugins.len() };
            let version = self.version(&object.metadata.name, spec);
            let loaded = version.1.get_or_try_init(|| self.load(version.0.clone())).await?;
            let reference = ObjectReference {
                api_version: "sampan.dev/v1",
                kind: "Plugin",
                namespace: String::new(),
                name: object.metadata.name,
                uid: object.metadata.uid,
            };
            plugins.insert(position, (reference, loaded.clone()));
        }
        Ok(Driver {
            volume: argument(volume),
            slot,
            plugins,
            writer: self.writer.clone(),
        })
    }

    fn version(&self, name: &str, spec: PluginSpec) -> Version {
        let mut versions = self.versions.lock();
        let version = versions.entry(name.to_owned()).or_default();
        if (&version.0.digest, &version.0.config) != (&spec.digest, &spec.config) {
            *version = Arc::new((spec, OnceCell::new()));
        }
        version.clone()
    }

    async fn load(&self, spec: PluginSpec) -> Result<Arc<Loaded>, StorageError> {
        let limits = Limits::for_world(World::Storage);
        let bytes = self.plane.fetch_plugin(&spec.digest, limits.component).await?;
        if digest_of(&bytes) != spec.digest {
            return Err(
                ApiError::internal(format!("the received plugin does not have the digest {}", spec.digest)).into(),
            );
        }
        let failed = |error: String| StorageError::Refused(format!("cannot load the driver {}: {error}", spec.slot));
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

impl Driver {
    /// Calls a fresh instance of the active plugin. If that traps, hangs or lies, the last good plugin answers. Blocks.
    pub fn call<T>(&self, call: impl Fn(StoragePlugin, &Volume) -> Result<T, CallError>) -> Result<T, StorageError> {
        let slot = &self.slot;
        let mut message = format!("there is no storage driver \"{slot}\": activate a plugin in that slot");
        for (about, loaded) in &self.plugins {
            match loaded.storage().and_then(|instance| call(instance, &self.volume)) {
                Ok(answer) => return Ok(answer),
                Err(CallError::Refused(why)) => return Err(StorageError::Refused(why)),
                Err(error) => message = format!("the driver {slot} failed on {}: {error}", self.volume.name),
            }
            self.writer.event(NodeEvent {
                about: about.clone(),
                field_path: String::new(),
                warning: true,
                reason: "PluginFailed",
                message: message.clone(),
                at: sampan_client::unix_millis(),
            });
        }
        Err(StorageError::Refused(message))
    }
}

/// Returns a PersistentVolume as drivers receive it.
fn argument(volume: &Object) -> Volume {
    let spec = volume.field_value("spec");
    let mode = |mode| match mode {
        "ReadWriteOncePod" => AccessMode::ReadWriteOncePod,
        "ReadOnlyMany" => AccessMode::ReadOnlyMany,
        "ReadWriteMany" => AccessMode::ReadWriteMany,
        _ => AccessMode::ReadWriteOnce,
    };
    let parameters: BTreeMap<String, String> =
        serde_json::from_value(spec["csi"]["volumeAttributes"].clone()).unwrap_or_default();
    Volume {
        name: volume.metadata.name.clone(),
        bytes: storage::bytes(&spec["capacity"]).unwrap_or_default(),
        access_modes: storage::access_modes(&spec).into_iter().map(mode).collect(),
        parameters: parameters.into_iter().collect(),
        mount_options: serde_json::from_value(spec["mountOptions"].clone()).unwrap_or_default(),
    }
}
