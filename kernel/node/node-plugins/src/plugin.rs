//! A plugin on this node: its loaded component, its failures, and the events about it.
use parking_lot::Mutex;
use sampan_api::plugin::{PluginSpec, World};
use sampan_client::{NodeEvent, ObjectReference};
use sampan_sandbox::CircuitBreaker;
use std::{
    any::Any,
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::OnceCell;

/// Minimum time between two events of a plugin that requests or changes of objects cause.
const EVENT_INTERVAL: Duration = Duration::from_secs(10);

/// A loaded component: a `Loaded`, unless its world has a compiler of its own.
pub type Code = Arc<dyn Any + Send + Sync>;

/// Receives the events and the failures of all plugins.
pub struct Reporter {
    pub emit: Box<dyn Fn(NodeEvent) + Send + Sync>,
    /// By world and name.
    pub failures: Mutex<HashMap<(World, String), u64>>,
}

/// One version of a Plugin object. It stays the same while only the object's mode changes.
pub struct Plugin {
    pub name: String,
    pub(crate) uid: String,
    /// A built-in plugin needs only a part of the resources that it watches.
    pub(crate) is_builtin: bool,
    /// Its mode may be outdated.
    pub spec: PluginSpec,
    /// Shared by the plugins of a slot that have the same component and configuration.
    pub(crate) code: Arc<OnceCell<Code>>,
    pub(crate) reporter: Arc<Reporter>,
    pub(crate) state: Mutex<PluginState>,
}

/// The course of a plugin since it got its mode.
#[derive(Default)]
pub struct PluginState {
    breaker: CircuitBreaker,
    pub decides: bool,
    pub is_given_up: bool,
    /// At its last start another slot had one of its tables.
    pub lacks_table: bool,
    warned_at: Option<Instant>,
}

impl Plugin {
    /// Returns the component, if it is loaded.
    pub fn code<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.code.get()?.clone().downcast().ok()
    }

    /// Records that the plugin's decisions are in force.
    pub fn confirm(&self) {
        self.state.lock().decides = true;
    }

    pub(crate) fn is_given_up(&self) -> bool {
        self.state.lock().is_given_up
    }

    /// Counts and reports a failure. After three within a minute the plugin is given up.
    pub(crate) fn failed(&self, why: &str) {
        let key = (self.spec.world, self.name.clone());
        *self.reporter.failures.lock().entry(key).or_default() += 1;
        let mut state = self.state.lock();
        state.decides = false;
        let is_last = state.breaker.failed(Instant::now());
        drop(state);
        if is_last { self.give_up(why) } else { self.warn(why) }
    }

    pub(crate) fn give_up(&self, why: &str) {
        self.state.lock().is_given_up = true;
        self.warn(&format!("{why}; the plugin is given up on this node"));
    }

    /// Reports a failure that is no reason for a rollback.
    pub fn warn(&self, why: &str) {
        tracing::warn!(plugin = self.name, why, "a plugin failed on this node");
        self.emit("PluginFailed", why.to_owned());
    }

    /// Reports that this shadow has answered differently.
    pub(crate) fn differs(&self, about: &str, own: &str, active: &str) {
        let message = format!("{about}: the shadow answers {own}, and the active plugin {active}");
        self.emit("PluginDiffers", message);
    }

    /// Returns true at most once in ten seconds.
    pub fn may_report(&self) -> bool {
        let mut state = self.state.lock();
        let is_due = state.warned_at.is_none_or(|at| at.elapsed() >= EVENT_INTERVAL);
        if is_due {
            state.warned_at = Some(Instant::now());
        }
        is_due
    }

    fn emit(&self, reason: &'static str, message: String) {
        let about = ObjectReference::plugin(&self.name, &self.uid);
        (self.reporter.emit)(NodeEvent::warning(about, reason, message));
    }
}
