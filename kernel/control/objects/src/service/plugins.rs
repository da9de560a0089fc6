//! The rules for writes of Plugin objects.
use super::change::Change;
use futures::future::BoxFuture;
use sampan_api::{
    ApiError, Cause, Key, Object, Write,
    plugin::{Mode, PluginSpec},
    views::{self, Plugin},
};
use sampan_kinds::Document;
use sampan_plugin_host::modes::SlotPlugin;
use sampan_state::Snapshot;

/// Parts of the names of field managers that apply whole manifests as patches, again and again.
const APPLYING_MANAGERS: [&str; 3] = ["apply", "helm", "argocd"];

/// The steps of a write that need the server's plugin engine.
pub trait PluginWrites: Send + Sync {
    /// Stores the built-in plugins before a Plugin object is written, which may name one of them.
    fn store_builtins(&self) -> BoxFuture<'_, Result<(), ApiError>>;

    /// Tests the plugin in a changed Plugin object, and returns the writes that must follow that of the object in its plan.
    ///
    /// # Errors
    /// `Invalid`, with the plugin's own message; `Unavailable` if it could not be compiled now.
    fn try_policy<'a>(
        &'a self,
        key: &'a Key,
        stored: Option<&'a Object>,
        next: &'a Object,
    ) -> BoxFuture<'a, Result<Vec<Write>, ApiError>>;
}

/// Hides the condition `RolledBack` from the admission of a patch or an edit of a plugin's mode, so that it takes effect. A
/// manifest that is applied again must not bring a failed version back.
pub(super) fn end_rollback(change: &Change<'_>, stored: &mut Document, next: &Document) {
    let is_edit = |manager: &str| !APPLYING_MANAGERS.iter().any(|part| manager.contains(part));
    // The view would take a mode that is left out for the default one.
    let is_mode_changed = || {
        stored.get(Plugin::SPEC).json()[views::PluginSpec::MODE]
            != next.get(Plugin::SPEC).json()[views::PluginSpec::MODE]
    };
    if !change.is_of_status() && change.manager.is_some_and(is_edit) && is_mode_changed() {
        stored.remove("status");
    }
}

/// Refuses a Plugin object in a plan if it needs the further writes that only the calls for single objects add.
///
/// # Errors
/// `Invalid` for a second active plugin in a slot, and for another image.
pub fn check_planned(key: &Key, next: &Object, state: &Snapshot) -> Result<(), ApiError> {
    let spec = next.field::<PluginSpec>("spec")?.effective();
    let stored = state
        .get(key)
        .and_then(|stored| stored.field::<PluginSpec>("spec").ok());
    if spec.is_pending() && stored.is_some_and(|stored| !stored.is_pending()) {
        let message = "a plan cannot change it: patch or apply the plugin";
        return Err(invalid(&key.name, "spec.image", message));
    }

    if spec.mode != Mode::Active {
        return Ok(());
    }
    let slot = SlotPlugin::all(state, spec.world, &spec.slot);
    let others = slot.iter().filter(|other| other.key != *key);
    let Some(active) = SlotPlugin::active(others) else {
        return Ok(());
    };
    let message = format!(
        "\"{}\" is active in the slot \"{}\", and a plan cannot replace it: patch or apply the plugin",
        active.key.name, spec.slot
    );
    Err(invalid(&key.name, "spec.mode", message))
}

/// Returns the refusal of a field of a plugin.
pub fn invalid(name: &str, field: &str, message: impl Into<String>) -> ApiError {
    let cause = Cause::new(field, message);
    ApiError::invalid(format!("Plugin \"{name}\" is invalid"), vec![cause])
}
