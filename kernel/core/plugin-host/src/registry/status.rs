//! Parts of a plugin's status that the leader observes: whether the plugin decides, and how many of its bindings were refused
//! for a reason that its input showed.
use super::{PluginRegistry, failures::ATTEMPTS, modes::confirmation};
use sampan_api::{Key, Operation, Plan, Reason, Write, plugin, time::Timestamp, views::PluginStatus};
use serde_json::json;
use std::sync::Arc;

impl PluginRegistry {
    /// Reports that the loop of a slot uses a plugin, in the generation of its object. This ends the wait of those who
    /// activated it. The status is written by a thread, since the loop must not wait for the disk.
    pub fn decides(self: &Arc<Self>, term: u64, name: &str, generation: i64) {
        if self.confirmation(name, generation).is_none() {
            return;
        }
        let registry = self.clone();
        let plugin = name.to_owned();
        let thread = std::thread::Builder::new().name("plugin-status".to_owned());
        if let Err(error) = thread.spawn(move || registry.confirm(term, &plugin, generation)) {
            tracing::warn!(plugin = name, %error, "cannot report that a plugin decides");
        }
    }

    fn confirm(&self, term: u64, name: &str, generation: i64) {
        for _ in 0..ATTEMPTS {
            let Some(write) = self.confirmation(name, generation) else {
                return;
            };
            match self.commit(term, Plan::from(write)) {
                Ok(()) => return,
                // The object was changed at the same time: retry.
                Err(error) if error.reason == Reason::Conflict => {}
                Err(error) => {
                    tracing::debug!(plugin = name, %error, "cannot report that a plugin decides");
                    return;
                }
            }
        }
    }

    /// Returns the write that reports a generation of a plugin as active; `None` if the object has another generation.
    fn confirmation(&self, name: &str, generation: i64) -> Option<Write> {
        let key = Key::new(plugin::RESOURCE, "", name);
        let object = self.replica.snapshot().get(&key)?;
        let now = Timestamp::from_millis(self.replica.now_millis());
        confirmation(&key, &object, now).filter(|_| object.metadata.generation == generation)
    }

    /// Adds to the number of a plugin's refused bindings.
    pub fn count_refused_bindings(&self, term: u64, name: &str, more: usize) {
        let key = Key::new(plugin::RESOURCE, "", name);
        let Some(object) = self.replica.snapshot().get(&key) else {
            return;
        };
        let before = object.field_value("status")[PluginStatus::REFUSED_BINDINGS]
            .as_u64()
            .unwrap_or(0);
        let status = json!({"status": {"refusedBindings": before.saturating_add(more as u64)}});
        let write = Write::new(key, Operation::MergeStatus(status));
        if let Err(error) = self.commit(term, Plan::from(write)) {
            tracing::debug!(plugin = name, %error, "cannot count refused bindings");
        }
    }
}
