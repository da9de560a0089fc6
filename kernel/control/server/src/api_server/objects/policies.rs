//! Validates Plugin objects. One whose bytes or configuration change is also tested before it is written: a configuration that
//! the plugin refuses would make it fail in its slot.
use super::ApiServer;
use crate::{
    builtins::components,
    features::{self, Feature},
};
use sampan_api::{
    ApiError, Cause, Key, Object, Selection,
    plugin::{self, Mode, PluginSpec, World, access},
};
use sampan_sandbox::{Limits, LoadError};
use sampan_state::Snapshot;
use serde_json::json;

/// Validates a Plugin object: its bytes must be uploaded, and only one plugin may be active in a slot. A new controller
/// without grants gets the default ones, since an empty list stands for everything.
///
/// # Errors
/// `Invalid` with the wrong fields; `Conflict` if the feature level is too low for the plugin.
pub fn check(object: &mut Object, state: &Snapshot) -> Result<(), ApiError> {
    let spec: PluginSpec = object.field("spec")?;
    if let Some(feature) = Feature::of_world(spec.world) {
        features::require(state, feature)?;
    }
    let mut causes = Vec::new();
    let mut cause = |field: &str, message: String| {
        causes.push(Cause {
            field: format!("spec.{field}"),
            message,
        })
    };
    if state.blob(&spec.digest).is_none() {
        let message = format!(
            "no plugin with the digest \"{}\" was uploaded: use `sampan plugin load`",
            spec.digest
        );
        cause("digest", message);
    }
    if let Some(wrong) = spec.wrong_grant() {
        cause("grants", wrong);
    }
    if spec.world == World::Controller && spec.grants.is_empty() {
        let stored = state.get(&Key::new(plugin::RESOURCE, "", &object.metadata.name));
        let stored = stored.map(|stored| stored.field::<PluginSpec>("spec").unwrap_or_default());
        match stored {
            Some(stored) if stored.grants.is_empty() => {}
            Some(_) => cause(
                "grants",
                "an empty list would allow everything: list what it may do".to_owned(),
            ),
            None => {
                let mut value = object.field_value("spec");
                value["grants"] = json!(access::default_grants());
                object.set_field("spec", &value);
            }
        }
    }
    if let Some(wrong) = spec.wrong_slot() {
        cause("slot", wrong);
    }
    let plugins = Selection::of(plugin::RESOURCE);
    for (_, other) in state
        .list(&plugins)
        .filter(|(_, other)| other.metadata.name != object.metadata.name)
    {
        let its: PluginSpec = other.field("spec").unwrap_or_default();
        let same_slot = its.world == spec.world && its.slot == spec.slot;
        if spec.mode == Mode::Active && its.mode == Mode::Active && same_slot {
            let message = format!(
                "\"{}\" is active in the slot \"{}\": use `sampan plugin activate` to replace it",
                other.metadata.name, spec.slot
            );
            cause("mode", message);
        }
    }
    if causes.is_empty() {
        return Ok(());
    }
    Err(ApiError::invalid(
        format!("Plugin \"{}\" is invalid", object.metadata.name),
        causes,
    ))
}

impl ApiServer {
    /// Stores the built-in plugins before a Plugin object is written, which may name one of them.
    ///
    /// # Errors
    /// If they cannot be written.
    pub(super) async fn store_builtins_for(&self, key: &Key) -> Result<(), ApiError> {
        if &*key.resource != plugin::RESOURCE {
            return Ok(());
        }
        components::store(&self.replica, self.engine.precompiled()).await
    }

    /// Tests the plugin in a changed Plugin object; objects of other kinds pass.
    ///
    /// # Errors
    /// `Invalid`, with the plugin's own message; `Unavailable` if it could not be compiled now.
    pub(super) async fn try_policy(&self, key: &Key, stored: Option<&Object>, next: &Object) -> Result<(), ApiError> {
        if &*key.resource != plugin::RESOURCE {
            return Ok(());
        }
        let spec: PluginSpec = next.field("spec")?;
        let before = stored.and_then(|stored| stored.field::<PluginSpec>("spec").ok());
        let same = |before: PluginSpec| {
            (before.digest, before.config, before.world) == (spec.digest.clone(), spec.config.clone(), spec.world)
        };
        if before.is_some_and(same) {
            return Ok(());
        }
        // Missing bytes are reported when the object is checked.
        let Some(bytes) = self.replica.snapshot().blob(&spec.digest) else {
            return Ok(());
        };
        let engine = self.engine.clone();
        let work = move || {
            engine
                .load(spec.world, &bytes, &spec.config, Limits::for_world(spec.world))
                .map(drop)
        };
        let tried = tokio::task::spawn_blocking(work).await;
        let tried = tried.map_err(|error| ApiError::internal(format!("{key} could not be tested: {error}")))?;
        tried.map_err(|error| refusal(&key.name, &error))
    }
}

fn refusal(name: &str, error: &LoadError) -> ApiError {
    if error.passes() {
        return ApiError::unavailable(format!("Plugin \"{name}\": {error}: try again"));
    }
    let field = match error {
        LoadError::Configuration { .. } => "spec.config",
        LoadError::WrongWorld { .. } => "spec.world",
        _ => "spec.digest",
    };
    let cause = Cause {
        field: field.to_owned(),
        message: error.to_string(),
    };
    ApiError::invalid(format!("Plugin \"{name}\" is invalid"), vec![cause])
}
