//! Failures of plugins: they are counted, and after too many of them the leader rolls the plugin back.
use super::{
    LoadedPlugin, PluginRegistry,
    modes::{self, SlotPlugin},
};
use sampan_api::{
    Key, Operation, Plan, Reason, Write,
    plugin::{self, Mode, PluginSpec, World},
    time::Timestamp,
};
use sampan_sandbox::CallError;
use serde_json::json;
use std::time::Instant;

/// Maximum number of attempts for a plan that conflicts with other changes of the plugins.
pub(super) const ATTEMPTS: usize = 8;

/// The way to go on after a failure.
pub enum FailureAction {
    /// Continue with a fresh instance of the same plugin.
    TryAgain,
    /// Continue with the last good plugin, or without one.
    RolledBack(Option<LoadedPlugin>),
}

impl PluginRegistry {
    /// Records a failure of an instance, and returns how to continue. On the leader a rollback is written to the state.
    pub fn failed(&self, term: Option<u64>, plugin: &LoadedPlugin, error: &CallError) -> FailureAction {
        tracing::warn!(plugin = plugin.name, digest = plugin.digest, %error, "a plugin failed");
        if term.is_some() {
            let key = Key::new(plugin::RESOURCE, "", &plugin.name);
            self.events.warning(&key, "PluginFailed", &error.to_string());
        }
        let mut breakers = self.breakers.lock();
        let breaker = breakers
            .entry((plugin.name.clone(), plugin.digest.clone()))
            .or_default();
        if !breaker.failed(Instant::now()) {
            return FailureAction::TryAgain;
        }
        breakers.remove(&(plugin.name.clone(), plugin.digest.clone()));
        drop(breakers);
        FailureAction::RolledBack(self.roll_back_failed(term, plugin, error))
    }

    /// Rolls back a plugin without further attempts, and returns its successor.
    pub fn give_up(&self, term: Option<u64>, plugin: &LoadedPlugin, error: &CallError) -> Option<LoadedPlugin> {
        tracing::warn!(plugin = plugin.name, digest = plugin.digest, %error, "a plugin is given up after repeated failures");
        let breaker = (plugin.name.clone(), plugin.digest.clone());
        self.breakers.lock().remove(&breaker);
        self.roll_back_failed(term, plugin, error)
    }

    /// Rolls back a plugin that failed, and returns its successor. If the state has another component or configuration
    /// for it by now, that one is kept: it has not failed.
    fn roll_back_failed(&self, term: Option<u64>, plugin: &LoadedPlugin, error: &CallError) -> Option<LoadedPlugin> {
        let term = term.filter(|_| !self.is_replaced(plugin))?;
        self.roll_back(term, &plugin.name, &error.to_string())
    }

    /// Returns whether the state has another component or configuration for a plugin than the loaded one.
    fn is_replaced(&self, plugin: &LoadedPlugin) -> bool {
        let object = self
            .replica
            .snapshot()
            .get(&Key::new(plugin::RESOURCE, "", &plugin.name));
        let spec = object.and_then(|object| object.field::<PluginSpec>("spec").ok());
        spec.is_none_or(|spec| self.loaded(&plugin.name, &spec).as_ref() != Some(plugin))
    }

    /// Rolls back a plugin, in one plan: its mode becomes `Standby` with the phase `Failed`, and the last good plugin
    /// of its slot, if there is one, becomes active. Returns that one.
    pub fn roll_back(&self, term: u64, name: &str, why: &str) -> Option<LoadedPlugin> {
        let key = Key::new(plugin::RESOURCE, "", name);
        for _ in 0..ATTEMPTS {
            let snapshot = self.replica.snapshot();
            let spec = snapshot.get(&key)?.field::<PluginSpec>("spec").ok()?.effective();
            if !matches!(spec.mode, Mode::Active | Mode::Shadow) {
                return None;
            }

            let slot = SlotPlugin::all(&snapshot, spec.world, &spec.slot);
            let failed = slot.iter().find(|plugin| plugin.key == key)?;
            let now = Timestamp::from_millis(self.replica.now_millis());
            let (mut writes, successor) = modes::rollback(&slot, Some(failed), now);
            let status = json!({"status": {"phase": "Failed", "message": why}});
            writes.push(Write::new(key.clone(), Operation::MergeStatus(status)));

            match self.commit(term, Plan { writes }) {
                Ok(()) => {
                    let to = successor.map(|plugin| &*plugin.key.name);
                    let message = format!("{}: {why}", rolled_back(&spec, to));
                    tracing::warn!(plugin = name, "{message}");
                    self.events.warning(&key, "PluginRolledBack", &message);
                    return to.and_then(|name| self.loaded_plugin(name));
                }
                // The plugins were changed at the same time: retry.
                Err(error) if error.reason == Reason::Conflict => {}
                Err(error) => {
                    tracing::error!(plugin = name, %error, "a failed plugin could not be rolled back");
                    return None;
                }
            }
        }
        None
    }
}

/// Describes the rollback of a plugin to another one, or to none.
fn rolled_back(spec: &PluginSpec, to: Option<&str>) -> String {
    match (to, spec.mode, spec.world) {
        (Some(name), ..) => format!("rolled back to {name}"),
        (None, Mode::Shadow, _) => "no longer a shadow".to_owned(),
        (None, _, World::Scheduler) => "rolled back to the built-in scheduler".to_owned(),
        (None, ..) => format!(
            "deactivated, and the slot \"{}\" has no last good plugin to roll back to",
            spec.slot
        ),
    }
}
