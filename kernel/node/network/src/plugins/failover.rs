//! Selects the plugin of a slot: the active one, or the last good one if the active one fails too often. Delays the
//! next attempt after a failure.
use super::{backoff::PluginBackoff, failures::PluginFailure, registry::SlotAssignment, slot::LoadedPlugin};
use sampan_api::rpc::Activation;
use sampan_sandbox::{CallError, CircuitBreaker};
use std::time::Instant;

/// The failures in a slot.
#[derive(Default)]
pub struct Failover {
    breaker: CircuitBreaker,
    backoff: PluginBackoff,
    /// Plugins that are not tried again, as long as they are assigned to the slot.
    given_up_plugins: Vec<LoadedPlugin>,
}

impl Failover {
    /// Returns the time of the next attempt after a failure.
    pub fn due(&self) -> Option<Instant> {
        self.backoff.due()
    }

    /// Returns the plugin to start now. None: it is running already, or it is too early after a failure.
    pub fn next<'a>(
        &mut self,
        assignment: &'a SlotAssignment,
        current: Option<&LoadedPlugin>,
    ) -> Option<&'a LoadedPlugin> {
        let both = || assignment.active.iter().chain(&assignment.last_good);
        self.given_up_plugins
            .retain(|loaded_plugin| both().any(|named| named == loaded_plugin));
        let wanted = both().find(|loaded_plugin| !self.given_up_plugins.contains(loaded_plugin));
        let wanted = wanted.filter(|loaded_plugin| current != Some(loaded_plugin));
        if wanted.is_some() && self.backoff.is_early(Instant::now()) {
            return None;
        }
        self.backoff.began();
        wanted
    }

    /// Returns the state of a plugin in a slot in which `running` decides.
    pub fn activation(&self, plugin: &LoadedPlugin, running: Option<&LoadedPlugin>) -> Activation {
        if self.given_up_plugins.contains(plugin) {
            Activation::Failed
        } else if running == Some(plugin) {
            Activation::Active
        } else {
            Activation::Pending
        }
    }

    /// Records a successful call.
    pub fn succeeded(&mut self) {
        self.backoff.succeeded();
    }

    /// Records a failure. After three failures within a minute the plugin is given up.
    pub fn failed(&mut self, loaded_plugin: LoadedPlugin, error: &CallError) -> PluginFailure {
        let now = Instant::now();
        let failure = PluginFailure {
            plugin: loaded_plugin.name.clone(),
            why: error.to_string(),
            given_up: self.breaker.failed(now),
        };
        self.backoff.failed(now, failure.given_up);
        if failure.given_up {
            self.breaker = CircuitBreaker::default();
            self.given_up_plugins.push(loaded_plugin);
        }
        failure
    }
}
