//! Completes the write of a Plugin object. One whose bytes or configuration change is tested first: a configuration that the plugin
//! refuses would make it fail in its slot.
use super::transitions::{ready_status, slot_writes, status_write};
use crate::{PluginSource, plugins::builtins::components};
use futures::{FutureExt, future::BoxFuture};
use sampan_api::{
    ApiError, Key, Object, Operation, Write,
    plugin::{PluginSpec, PluginStatus},
    time::Timestamp,
};
use sampan_objects::plugins::{PluginWrites, check_planned, invalid};
use sampan_replica::ReplicaHandle;
use sampan_sandbox::{LoadError, PluginEngine};
use serde_json::json;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The parts of the server that the write of a Plugin object needs.
pub struct PluginWriter {
    pub replica: ReplicaHandle,
    pub engine: Arc<PluginEngine>,
    pub plugin_source: Option<Arc<dyn PluginSource>>,
    /// Set once the state has the components of the built-in plugins.
    pub builtins_stored: OnceCell<()>,
}

impl PluginWrites for PluginWriter {
    fn store_builtins(&self) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let store = || components::store(&self.replica, self.engine.precompiled());
            self.builtins_stored.get_or_try_init(store).await.copied()
        })
    }

    fn try_policy<'a>(
        &'a self,
        key: &'a Key,
        stored: Option<&'a Object>,
        next: &'a Object,
    ) -> BoxFuture<'a, Result<Vec<Write>, ApiError>> {
        self.further_writes(key, stored, next).boxed()
    }
}

impl PluginWriter {
    async fn further_writes(&self, key: &Key, stored: Option<&Object>, next: &Object) -> Result<Vec<Write>, ApiError> {
        let spec: PluginSpec = next.field("spec")?;
        if let Some(source) = self.plugin_source.as_ref().filter(|_| spec.is_pending()) {
            let checked = source.check_name(&spec.image);
            checked.map_err(|error| invalid(&key.name, "spec.image", error.to_string()))?;
        }

        let before: PluginSpec = stored.and_then(|stored| stored.field("spec").ok()).unwrap_or_default();
        let mut writes = Vec::new();
        if (&before.digest, &before.config, before.world) != (&spec.digest, &spec.config, spec.world) {
            let is_new = before.digest != spec.digest;
            let known = stored.and_then(|stored| stored.field::<PluginStatus>("status").ok()?.watches);
            match self.test_component(key, spec).await? {
                Some(status) if is_new => writes.push(status_write(key, &status)),
                // What a plugin watches may depend on its configuration.
                Some(PluginStatus { watches, .. }) if watches != known => {
                    writes.push(Write::new(
                        key.clone(),
                        Operation::MergeStatus(json!({"status": {"watches": watches}})),
                    ));
                }
                _ => {}
            }
        }

        // No further write can name an object whose name is generated when its plan is applied.
        if key.name.is_empty() {
            return check_planned(key, next, &self.replica.snapshot()).map(|()| Vec::new());
        }
        let now = Timestamp::from_millis(self.replica.now_millis());
        writes.extend(slot_writes(&self.replica.snapshot(), key, stored, next, now)?);
        Ok(writes)
    }

    /// Starts a plugin with its configuration, and returns its status; `None` if its component is not in the state.
    async fn test_component(&self, key: &Key, spec: PluginSpec) -> Result<Option<PluginStatus>, ApiError> {
        let Some(bytes) = self.replica.snapshot().blob(&spec.digest) else {
            return Ok(None);
        };

        let engine = self.engine.clone();
        let world = spec.world;
        let work = move || {
            let loaded = engine.load(world, &bytes, &spec.config, engine.limits(world))?;
            Ok(ready_status(world, &loaded, bytes.len(), ""))
        };

        let tried = tokio::task::spawn_blocking(work).await;
        let tried = tried.map_err(|error| ApiError::internal(format!("{key} could not be tested: {error}")))?;
        tried.map(Some).map_err(|error| refusal(&key.name, &error))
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
    invalid(name, field, error.to_string())
}
