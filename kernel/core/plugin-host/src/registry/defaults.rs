//! Default plugins: components of the binary that decide in a slot while none of its Plugin objects is active.
use super::{LoadedPlugin, PluginRegistry, load_failures::LoadFailure};
use sampan_api::plugin::{Mode, PluginSpec, World};
use serde_json::Value;
use std::sync::{Arc, OnceLock};

/// The plugin of a slot that is never empty.
pub struct DefaultPlugin {
    name: &'static str,
    world: World,
    slot: &'static str,
    bytes: &'static [u8],
    /// Set when the slot first needs it.
    loaded: OnceLock<LoadedPlugin>,
}

impl DefaultPlugin {
    pub fn new(name: &'static str, world: World, slot: &'static str, bytes: &'static [u8]) -> Self {
        DefaultPlugin {
            name,
            world,
            slot,
            bytes,
            loaded: OnceLock::new(),
        }
    }

    pub(super) fn fork(&self) -> Self {
        let loaded = self.loaded.get().map(LoadedPlugin::fork);
        DefaultPlugin {
            loaded: loaded.map_or_else(OnceLock::new, OnceLock::from),
            ..*self
        }
    }

    fn is_replaced_by(&self, spec: &PluginSpec) -> bool {
        spec.world == self.world && spec.slot == self.slot && spec.mode == Mode::Active
    }
}

impl PluginRegistry {
    pub fn with_defaults(self, defaults: Vec<DefaultPlugin>) -> Self {
        PluginRegistry { defaults, ..self }
    }

    /// Returns the slots of a world that have a default plugin.
    pub fn default_slots(&self, world: World) -> impl Iterator<Item = &str> {
        let of_world = self.defaults.iter().filter(move |default| default.world == world);
        of_world.map(|default| default.slot)
    }

    /// Returns the default plugin of a slot, if it is loaded and none of these Plugin objects replaces it.
    pub(super) fn default_of<'a>(
        &self,
        world: World,
        slot: &str,
        mut specs: impl Iterator<Item = &'a PluginSpec>,
    ) -> Option<LoadedPlugin> {
        let mut defaults = self.defaults.iter();
        let default = defaults.find(|default| default.world == world && default.slot == slot)?;
        let is_replaced = specs.any(|spec| default.is_replaced_by(spec));
        default.loaded.get().filter(|_| !is_replaced).cloned()
    }

    /// Fills the slots that have a default plugin. It precedes [`PluginRegistry::reconcile`], so that requests do not wait
    /// for the plugins of other slots to compile. Returns the default plugins that cannot be loaded.
    pub fn reconcile_defaults(&self, term: Option<u64>) -> Vec<LoadFailure> {
        let specs = self.specs();
        let mut failures = Vec::new();
        for default in &self.defaults {
            match specs.iter().find(|(_, spec)| default.is_replaced_by(spec)) {
                None => failures.extend(self.load_default(default).err()),
                // `reconcile` reports a failure.
                Some((object, spec)) if default.world == World::Admission => drop(self.load(object, spec)),
                Some(_) => continue,
            }
            self.publish(default.world, default.slot, &specs, term);
        }
        failures
    }

    fn load_default(&self, default: &DefaultPlugin) -> Result<(), LoadFailure> {
        if default.loaded.get().is_some() || self.engine.is_closed() {
            return Ok(());
        }
        let name = default.name.to_owned();
        let limits = self.engine.limits(default.world);
        let loaded = self.engine.load(default.world, default.bytes, &Value::Null, limits);
        let loaded = loaded.map_err(|error| {
            tracing::warn!(plugin = name, %error, "a default plugin cannot be loaded");
            LoadFailure {
                name: name.clone(),
                generation: 0,
                why: error.to_string(),
                // There is nothing to roll back to.
                is_transient: true,
            }
        })?;
        default.loaded.get_or_init(|| LoadedPlugin {
            name,
            digest: self.engine.precompiled().digest_of(default.bytes),
            loaded: Arc::new(loaded),
            is_default: true,
            comparison: Arc::default(),
        });
        Ok(())
    }
}
