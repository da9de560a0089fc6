//! An instance of a controller, and the settings of its Plugin object.
use super::watch_mapper::WatchMapper;
use crate::registry::LoadedPlugin;
use sampan_api::{
    Key, Object,
    plugin::{
        self, PluginSpec, WriteLimits,
        access::{self, Access},
    },
};
use sampan_sandbox::{
    CallError,
    controller::{ControllerPlan, ControllerPlugin, LogLevel},
};
use sampan_state::{Snapshot, features};

/// An instance of a controller, and its watches.
pub struct Instance {
    /// `None` while the controller has no objects or no calls. It is a pure function, so a fresh instance decides the same.
    plugin: Option<ControllerPlugin>,
    /// True if it was called since the last [`Instance::stop_if_idle`].
    was_called: bool,
    access: Access,
    pub watch_mapper: WatchMapper,
    pub tracks_reads: bool,
}

/// Why a call gave no plan.
#[derive(Debug, thiserror::Error)]
pub enum Declined {
    /// The controller has refused the key.
    #[error("{0}")]
    Refused(String),
    /// The controller has exceeded its grants.
    #[error("{0}")]
    Denied(String),
}

/// Settings that apply without a new instance.
#[derive(Clone, Debug)]
pub struct Settings {
    pub access: Access,
    /// `None` for a built-in controller: it writes as fast as its objects demand.
    pub limits: Option<WriteLimits>,
}

impl Settings {
    /// Reads the settings of a Plugin object. If it cannot be read, the plugin may do nothing.
    pub fn of(object: &Object, state: &Snapshot) -> Self {
        let Ok(spec) = object.field::<PluginSpec>("spec") else {
            return Settings::without_rights();
        };
        let is_builtin = plugin::is_built_in(object, &spec);
        let access = match spec.grants.as_slice() {
            [] if is_builtin => Access::default(),
            // The rise to that level writes these grants into the plugins that have none.
            [] if features::in_force(state) < access::EXPLICIT_GRANTS_LEVEL => Access::of(&access::all_grants()),
            grants => Access::of(grants),
        };
        Settings {
            access,
            limits: (!is_builtin).then(|| spec.limits.unwrap_or_default()),
        }
    }

    /// Returns the settings of a loaded plugin. A default plugin has those of a built-in one.
    pub fn of_loaded(plugin: &LoadedPlugin, state: &Snapshot) -> Self {
        if plugin.is_default {
            return Settings {
                access: Access::default(),
                limits: None,
            };
        }
        Settings::of_plugin(&plugin.name, state)
    }

    /// Reads the settings of a plugin from the state. One that was removed may do nothing.
    fn of_plugin(name: &str, state: &Snapshot) -> Self {
        let object = state.get(&Key::new(plugin::RESOURCE, "", name));
        object.map_or_else(Settings::without_rights, |object| Settings::of(&object, state))
    }

    fn without_rights() -> Self {
        Settings {
            access: Access::of(&[]),
            limits: Some(WriteLimits::default()),
        }
    }
}

impl Instance {
    /// Creates an instance.
    ///
    /// # Errors
    /// If it does not start, or does not say what it watches.
    pub fn make(plugin: &LoadedPlugin, state: &Snapshot, now_ms: u64) -> Result<Self, CallError> {
        let mut controller = plugin.loaded.controller()?;
        let access = Settings::of_loaded(plugin, state).access;
        controller.restrict(access.clone());
        let watch_mapper =
            WatchMapper::new(controller.watches()?, controller.selects()?).with_predicates(controller.predicates()?);
        let mut instance = Instance {
            tracks_reads: controller.tracks_reads()?,
            plugin: Some(controller),
            was_called: true,
            access,
            watch_mapper,
        };
        instance.pass_on_log(plugin, now_ms);
        instance.stop_if_unused(state);
        Ok(instance)
    }

    /// Returns the Wasm instance, and creates one if it was stopped.
    pub fn start(&mut self, plugin: &LoadedPlugin) -> Result<&mut ControllerPlugin, CallError> {
        self.was_called = true;
        match &mut self.plugin {
            Some(controller) => Ok(controller),
            stopped => {
                let mut controller = plugin.loaded.controller()?;
                controller.restrict(self.access.clone());
                Ok(stopped.insert(controller))
            }
        }
    }

    /// Drops the Wasm instance, so that the next call gets a fresh one.
    pub fn stop(&mut self) {
        self.plugin = None;
    }

    /// Frees the Wasm instance and its memory if the controller has no objects.
    pub fn stop_if_unused(&mut self, state: &Snapshot) {
        if self.plugin.is_some() && !self.watch_mapper.has_objects(state) {
            self.plugin = None;
        }
    }

    /// Frees the Wasm instance and its memory unless it was called since the last time.
    pub fn stop_if_idle(&mut self) {
        if !std::mem::take(&mut self.was_called) {
            self.plugin = None;
        }
    }

    /// Restricts what the controller may read and write from now on.
    pub fn restrict(&mut self, access: Access) {
        if let Some(plugin) = &mut self.plugin {
            plugin.restrict(access.clone());
        }
        self.access = access;
    }

    /// Records the log of a call, and returns the plan. The inner error is a refusal, after which the
    /// controller can be called again.
    pub fn finish_call(
        &mut self,
        plugin: &LoadedPlugin,
        answer: Result<ControllerPlan, CallError>,
        now_ms: u64,
    ) -> Result<Result<ControllerPlan, Declined>, CallError> {
        self.pass_on_log(plugin, now_ms);
        match answer {
            Err(CallError::Refused(reason)) => Ok(Err(Declined::Refused(reason))),
            Err(CallError::Forbidden(reason)) => Ok(Err(Declined::Denied(reason))),
            other => other.map(Ok),
        }
    }

    /// Passes what the controller has logged to its own log and to the server's.
    fn pass_on_log(&mut self, plugin: &LoadedPlugin, now_ms: u64) {
        let name = &plugin.name;
        for (level, message) in self.plugin.iter_mut().flat_map(ControllerPlugin::take_log) {
            if !plugin.loaded.log().push(now_ms, level, message.clone()) {
                continue;
            }
            match level {
                LogLevel::Debug => tracing::debug!(plugin = name, "{message}"),
                LogLevel::Info => tracing::info!(plugin = name, "{message}"),
                LogLevel::Warn => tracing::warn!(plugin = name, "{message}"),
                LogLevel::Error => tracing::error!(plugin = name, "{message}"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BUILTIN;
    use sampan_api::plugin::access::AccessVerb;
    use sampan_sandbox::PluginEngine;
    use serde_json::json;

    #[test]
    fn built_in_controllers_have_no_limits_until_their_bytes_are_replaced() {
        let of = |builtin: &str, spec: serde_json::Value| {
            let mut object = Object::default().with_field("spec", &spec);
            let annotations = &mut object.metadata.annotations;
            annotations.insert(BUILTIN.to_owned(), builtin.to_owned());
            Settings::of(&object, &Snapshot::default())
        };
        let builtin = of("sha256:a", json!({"world": "controller", "digest": "sha256:a"}));
        assert!(builtin.limits.is_none() && builtin.access.allows(AccessVerb::Write, "secrets"));
        let old = of("", json!({"world": "controller", "digest": "sha256:a"})).access;
        assert!(old.allows(AccessVerb::Write, "secrets") && !old.allows(AccessVerb::Write, sampan_api::rbac::ROLES));
        let limits = json!({"creations": 7});
        let spec = json!({"world": "controller", "digest": "sha256:b", "limits": limits, "grants": ["read:pods"]});
        let replaced = of("sha256:a", spec);
        let limits = replaced.limits.unwrap();
        assert_eq!((limits.creations, limits.writes_per_object), (7, 1_000));
        assert!(!replaced.access.allows(AccessVerb::Read, "secrets"));
    }

    /// The instance of such a plugin may still run, and a fresh one is created if it traps.
    #[test]
    fn a_plugin_that_was_removed_or_cannot_be_read_may_do_nothing() {
        let unreadable = Object::default().with_field("spec", &json!({"limits": 7}));
        for settings in [
            Settings::of_plugin("gone", &Snapshot::default()),
            Settings::of(&unreadable, &Snapshot::default()),
        ] {
            assert!(!settings.access.allows(AccessVerb::Read, "pods") && settings.limits.is_some());
        }
    }

    #[test]
    fn an_idle_controller_is_stopped_and_starts_again_for_its_next_call() {
        let world = plugin::World::Controller;
        let bytes = sampan_builtin::component(sampan_builtin::PLUGINS, "event-expiry").unwrap();
        let engine = PluginEngine::new(None).unwrap();
        let loaded = engine.load(world, bytes, &PluginSpec::default().config, engine.limits(world));
        let plugin = LoadedPlugin {
            name: "test".to_owned(),
            digest: String::new(),
            loaded: loaded.unwrap().into(),
            is_default: true,
            comparison: Default::default(),
        };
        let mut instance = Instance::make(&plugin, &Snapshot::default(), 0).unwrap();
        assert!(instance.plugin.is_none(), "it has no objects");
        for is_called in [true, true, false, false, true, false] {
            if is_called {
                assert_eq!(instance.start(&plugin).unwrap().watches().unwrap().len(), 1);
            }
            instance.stop_if_idle();
            assert_eq!(instance.plugin.is_some(), is_called);
            assert!(instance.watch_mapper.resources().eq(["namespaces"]));
        }
    }
}
