//! Plugins that cannot be loaded: their status, and what becomes of their slots.
//!
//! Only a scheduler or a controller is rolled back. Any other plugin keeps its mode, and its slot refuses what needs it: a
//! predecessor, or no plugin at all, may allow what this one forbids.
//!
//! Keeps the invariant P15 of `docs/internals/plugins.md`.
use super::PluginRegistry;
use sampan_api::{
    ApiError, Key, Object, Operation, Reason, Write,
    plugin::{self, LOAD_FAILED, Mode, PluginSpec, Runs, World},
    pod_model::conditions,
    time::Timestamp,
    views::{PluginCondition, PluginStatus},
};
use serde_json::json;

/// A plugin that cannot be loaded.
#[derive(Clone, Debug)]
pub struct LoadFailure {
    pub name: String,
    /// That of the Plugin object; 0 for a default plugin, which has none.
    pub generation: i64,
    pub why: String,
    /// The cause is temporary, so the plugin is not rolled back.
    pub is_transient: bool,
}

impl LoadFailure {
    pub fn new(plugin: &Object, why: String, is_transient: bool) -> Self {
        LoadFailure {
            name: plugin.metadata.name.clone(),
            generation: plugin.metadata.generation,
            why,
            is_transient,
        }
    }

    fn is_about(&self, plugin: &Object) -> bool {
        self.name == plugin.metadata.name && self.generation == plugin.metadata.generation
    }

    /// Returns the cause and the next step.
    pub fn message(&self) -> String {
        let LoadFailure { name, why, .. } = self;
        let step = if self.is_transient {
            "The servers try again. If that does not help, replace"
        } else {
            "Replace"
        };
        format!(
            "it cannot be loaded: {why}. {step} it with `sampan plugin load FILE --name {name} --replace`, or remove it with \
             `sampan plugin remove {name} --force`"
        )
    }
}

/// Returns the write that gives a plugin the condition `LoadFailed`, or takes it away. `None` if its status is right.
pub fn status_write(plugin: &Object, failure: Option<&LoadFailure>, now: Timestamp) -> Option<Write> {
    let stored = plugin.field_value("status");
    let mut all = conditions::all(&stored).to_vec();
    let status = if let Some(failure) = failure {
        let message = failure.message();
        let reason = if failure.is_transient {
            "Retrying"
        } else {
            "ComponentRefused"
        };
        let condition = json!({"type": LOAD_FAILED, "status": "True", "reason": reason, "message": message,
            "lastTransitionTime": now});
        let is_news = conditions::set(&mut all, condition) || PluginStatus::new(&stored).phase() != "Failed";
        is_news.then(|| json!({"phase": "Failed", "message": message, "conditions": all}))?
    } else {
        conditions::find(&stored, LOAD_FAILED)?;
        all.retain(|condition| PluginCondition::new(condition).type_() != LOAD_FAILED);
        json!({"phase": "Ready", "message": null, "conditions": all})
    };

    let key = Key::new(plugin::RESOURCE, "", &plugin.metadata.name);
    let write = Write::new(key, Operation::MergeStatus(json!({ "status": status })));
    Some(write.expecting(plugin.metadata.resource_version))
}

/// Checks that a plugin may enter its slot.
///
/// # Errors
/// `Conflict` if the leader has failed to load it.
pub fn check_loadable(plugin: &Object) -> Result<(), ApiError> {
    let status = plugin.field_value("status");
    let Some(condition) = conditions::find(&status, LOAD_FAILED) else {
        return Ok(());
    };

    let name = &plugin.metadata.name;
    let why = PluginCondition::new(condition).message();
    Err(ApiError::new(
        Reason::Conflict,
        format!("the plugin \"{name}\" cannot be used: {why}"),
    ))
}

impl PluginRegistry {
    /// Returns why the active plugin of a slot is not loaded, if its load has failed.
    pub(crate) fn load_failure(&self, world: World, slot: &str) -> Option<LoadFailure> {
        let decides = |spec: &PluginSpec| spec.world == world && spec.slot == slot && spec.mode == Mode::Active;
        let (object, _) = self.specs().into_iter().find(|(_, spec)| decides(spec))?;
        self.load_failure_of(&object)
    }

    fn load_failure_of(&self, plugin: &Object) -> Option<LoadFailure> {
        let failures = self.load_failures.lock();
        failures
            .get(&plugin.metadata.name)
            .filter(|failure| failure.is_about(plugin))
            .cloned()
    }

    /// Returns whether a failed load is worth repeating. A slot that refuses requests is, whatever the cause seems to be.
    pub fn should_retry(&self, failure: &LoadFailure) -> bool {
        let refuses_requests = |spec: &PluginSpec| spec.world.runs() == Runs::OnRequest && spec.mode == Mode::Active;
        failure.is_transient
            || self
                .specs()
                .iter()
                .any(|(object, spec)| failure.is_about(object) && refuses_requests(spec))
    }

    /// Writes the results of the last loads to the state. A write that conflicts is followed by another pass over the plugins.
    pub fn report_loads(&self, term: u64) {
        for (object, spec) in self.specs() {
            let failure = self.load_failure_of(&object);
            let has_recovered =
                || object.may_mention("status", LOAD_FAILED) && self.loaded(&object.metadata.name, &spec).is_some();
            let is_called_by_loop =
                spec.world.runs() == Runs::InLoop && matches!(spec.mode, Mode::Active | Mode::Shadow);
            match &failure {
                Some(failure) if is_called_by_loop && !failure.is_transient => {
                    self.roll_back(term, &failure.name, &failure.message());
                }
                None if !has_recovered() => {}
                _ => self.write_load_status(term, &object, failure.as_ref()),
            }
        }
    }

    fn write_load_status(&self, term: u64, plugin: &Object, failure: Option<&LoadFailure>) {
        let Some(write) = status_write(plugin, failure, Timestamp::from_millis(self.replica.now_millis())) else {
            return;
        };
        let key = write.key.clone();
        match (self.commit(term, write.into()), failure) {
            (Ok(()), Some(failure)) => self.events.warning(&key, "PluginNotLoaded", &failure.why),
            (Ok(()), None) => {}
            (Err(error), _) => tracing::debug!(%key, %error, "cannot report the load of a plugin"),
        }
    }
}
