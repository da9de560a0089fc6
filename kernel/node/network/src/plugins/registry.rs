//! Loads the plugins that the cluster specifies for nodes: fetches them from the servers and compiles them, outside of
//! the network controller's thread.
use super::{
    events::{EventSink, PluginEvent},
    slot::LoadedPlugin,
};
use crate::objects::ObjectIndex;
use bytes::Bytes;
use sampan_api::{
    ApiError, Key, Object,
    plugin::{self, Mode, PluginSpec, World},
};
use sampan_client::ControlPlane;
use sampan_sandbox::{Limits, Loaded, PluginEngine};
use sampan_supervision::supervised;
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Weak},
    time::{Duration, Instant},
};
use tokio::runtime::Handle;

/// Delay before another attempt to fetch a plugin.
const FETCH_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Delay before another attempt to compile a plugin, if memory or time was insufficient.
const LOAD_RETRY_DELAY: Duration = Duration::from_secs(10);

/// An error that prevented a plugin from being loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// Its component or its configuration is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A later attempt may succeed.
    #[error("{0}")]
    Transient(String),
}

/// Identifies a loaded plugin. Plugin objects with equal keys share it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PluginKey {
    pub world: World,
    pub digest: String,
    /// JSON.
    pub config: String,
}

impl PluginKey {
    pub fn of(spec: &PluginSpec) -> Self {
        PluginKey {
            world: spec.world,
            digest: spec.digest.clone(),
            config: spec.config.to_string(),
        }
    }
}

/// The state of a requested plugin.
enum PluginState {
    /// Loading stops when this is dropped.
    Loading {
        _wanted: Arc<()>,
    },
    Ready(Arc<Loaded>),
    /// It cannot be loaded, and is not tried again: its component or its configuration is invalid.
    Invalid,
}

/// The loaded plugins that are assigned to a slot.
#[derive(Default)]
pub struct SlotAssignment {
    pub active: Option<LoadedPlugin>,
    pub last_good: Option<LoadedPlugin>,
    /// The active plugin is still being loaded.
    pub is_loading: bool,
}

/// All plugins of this node.
pub struct PluginRegistry {
    engine: Arc<PluginEngine>,
    plane: ControlPlane,
    runtime: Handle,
    sink: EventSink,
    states: HashMap<PluginKey, PluginState>,
}

impl Drop for PluginRegistry {
    fn drop(&mut self) {
        self.engine.close();
    }
}

/// Returns the Plugin objects of a world of nodes, each with its effective spec.
pub fn plugins_of(world: World, objects: &ObjectIndex) -> impl Iterator<Item = (&Key, &Object, PluginSpec)> {
    // Each round of the network calls this, and most plugins are of other worlds.
    let all = objects.of(plugin::RESOURCE);
    all.filter(move |(_, object)| object.may_mention("spec", world.as_str()))
        .filter_map(|(key, object)| Some((key, object, object.field::<PluginSpec>("spec").ok()?.effective())))
        .filter(move |(.., spec)| spec.world == world)
}

impl PluginRegistry {
    pub fn new(engine: Arc<PluginEngine>, plane: ControlPlane, runtime: Handle, sink: EventSink) -> Self {
        PluginRegistry {
            engine,
            plane,
            runtime,
            sink,
            states: HashMap::new(),
        }
    }

    /// Returns the plugins assigned to each slot by the Plugin objects. Starts to load those that are missing.
    pub fn assignments(&mut self, world: World, objects: &ObjectIndex) -> BTreeMap<String, SlotAssignment> {
        let specs: Vec<(String, PluginSpec)> = plugins_of(world, objects)
            .filter(|(.., spec)| matches!(spec.mode, Mode::Active | Mode::LastGood))
            .map(|(key, _, spec)| (key.name.to_string(), spec))
            .collect();
        let wanted = |plugin_key: &PluginKey| specs.iter().any(|(_, spec)| PluginKey::of(spec) == *plugin_key);
        self.states
            .retain(|plugin_key, _| plugin_key.world != world || wanted(plugin_key));
        let mut assignments: BTreeMap<String, SlotAssignment> = BTreeMap::new();
        for (name, spec) in specs {
            let loaded_plugin = self.loaded_plugin(&name, &spec);
            let is_loading = loaded_plugin.is_none() && !self.is_invalid(&PluginKey::of(&spec));
            let assignment = assignments.entry(spec.slot).or_default();
            match spec.mode {
                Mode::Active => (assignment.active, assignment.is_loading) = (loaded_plugin, is_loading),
                _ => assignment.last_good = loaded_plugin,
            }
        }
        assignments
    }

    fn loaded_plugin(&mut self, name: &str, spec: &PluginSpec) -> Option<LoadedPlugin> {
        let plugin_key = PluginKey::of(spec);
        match self.states.get(&plugin_key) {
            Some(PluginState::Ready(loaded)) => Some(LoadedPlugin {
                name: name.to_owned(),
                loaded: loaded.clone(),
            }),
            Some(PluginState::Loading { .. } | PluginState::Invalid) => None,
            None => {
                let wanted = Arc::new(());
                self.load_in_background(
                    name.to_owned(),
                    plugin_key.clone(),
                    spec.config.clone(),
                    Arc::downgrade(&wanted),
                );
                self.states.insert(plugin_key, PluginState::Loading { _wanted: wanted });
                None
            }
        }
    }

    fn load_in_background(&self, name: String, plugin_key: PluginKey, config: Value, wanted: Weak<()>) {
        let (engine, plane, sink) = (self.engine.clone(), self.plane.clone(), self.sink.clone());
        self.runtime.spawn(supervised(async move {
            let bytes = match engine.precompiled().wasm(&plugin_key.digest) {
                Some(built_in) => Bytes::from_static(built_in),
                None => match fetch_while(&wanted, &plane, &name, &plugin_key).await {
                    Some(fetched) => fetched.into(),
                    None => return,
                },
            };
            while wanted.strong_count() > 0 {
                let (engine, of, bytes, config) = (engine.clone(), plugin_key.clone(), bytes.clone(), config.clone());
                let load = move || load(&engine, &of, &bytes, &config);
                let started = Instant::now();
                let loaded = tokio::task::spawn_blocking(load).await;
                let result = match loaded {
                    Ok(Err(LoadError::Transient(why))) => {
                        tracing::warn!(plugin = name, why, "cannot load a plugin now");
                        tokio::time::sleep(LOAD_RETRY_DELAY).await;
                        continue;
                    }
                    Ok(Err(invalid)) => Err(invalid),
                    Ok(Ok(loaded)) => {
                        let elapsed = started.elapsed();
                        tracing::info!(plugin = name, digest = plugin_key.digest, ?elapsed, "loaded a plugin");
                        Ok(Box::new(loaded))
                    }
                    Err(error) => Err(LoadError::Invalid(error.to_string())),
                };
                sink.send(PluginEvent::Loaded {
                    name,
                    plugin_key,
                    result,
                });
                return;
            }
        }));
    }

    /// Returns a plugin that is loaded already.
    pub fn loaded(&self, plugin_key: &PluginKey) -> Option<Arc<Loaded>> {
        match self.states.get(plugin_key) {
            Some(PluginState::Ready(loaded)) => Some(loaded.clone()),
            _ => None,
        }
    }

    /// Returns whether a plugin cannot be loaded.
    pub fn is_invalid(&self, key: &PluginKey) -> bool {
        matches!(self.states.get(key), Some(PluginState::Invalid))
    }

    /// Returns whether a plugin is being loaded.
    pub fn is_loading(&self) -> bool {
        self.states
            .values()
            .any(|state| matches!(state, PluginState::Loading { .. }))
    }

    /// Returns whether a plugin of a world is being loaded.
    pub fn is_loading_world(&self, world: World) -> bool {
        let mut states = self.states.iter();
        states.any(|(plugin_key, state)| plugin_key.world == world && matches!(state, PluginState::Loading { .. }))
    }

    /// Records that a plugin was loaded, or why it cannot be loaded. Returns this reason.
    pub fn finish_loading(
        &mut self,
        plugin_key: PluginKey,
        result: Result<Box<Loaded>, LoadError>,
    ) -> Result<(), LoadError> {
        // It is not needed any more.
        let Some(state) = self.states.get_mut(&plugin_key) else {
            return Ok(());
        };
        match result {
            Ok(loaded) => {
                *state = PluginState::Ready(Arc::from(loaded));
                Ok(())
            }
            Err(why) => {
                *state = PluginState::Invalid;
                Err(why)
            }
        }
    }
}

/// Fetches a component, with repeated attempts for as long as it is wanted.
async fn fetch_while(wanted: &Weak<()>, plane: &ControlPlane, name: &str, plugin_key: &PluginKey) -> Option<Vec<u8>> {
    while wanted.strong_count() > 0 {
        match fetch(plane, plugin_key).await {
            Ok(bytes) => return Some(bytes),
            Err(error) => tracing::debug!(plugin = name, %error, "cannot fetch a plugin now"),
        }
        tokio::time::sleep(FETCH_RETRY_DELAY).await;
    }
    None
}

/// Fetches the component of a plugin.
///
/// # Errors
/// If the servers refuse, or are unreachable.
pub async fn fetch(plane: &ControlPlane, plugin_key: &PluginKey) -> Result<Vec<u8>, ApiError> {
    let most = Limits::for_world(plugin_key.world).component;
    plane.fetch_plugin(&plugin_key.digest, most).await
}

/// Compiles the component of a plugin. Blocks until this is done.
pub fn load(
    engine: &Arc<PluginEngine>,
    plugin_key: &PluginKey,
    bytes: &[u8],
    config: &Value,
) -> Result<Loaded, LoadError> {
    let digest = &plugin_key.digest;
    if engine.precompiled().digest_of(bytes) != *digest {
        let why = format!("the received bytes do not have the digest {digest}");
        return Err(LoadError::Invalid(why));
    }
    let loaded = engine.load(plugin_key.world, bytes, config, Limits::for_world(plugin_key.world));
    loaded.map_err(|error| {
        if error.passes() {
            LoadError::Transient(error.to_string())
        } else {
            LoadError::Invalid(error.to_string())
        }
    })
}
