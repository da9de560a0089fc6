//! Server-side apply and secrets for the controller that `plugin test` calls.
use super::objects::{NOW_MS, Objects, stored_resource};
use sampan_api::{ApiError, Key, Object, Write, definition::group_of, kinds, time::Timestamp};
use sampan_patch::{
    field_manager::{Apply, CustomSchema, CustomVersion, ListType},
    planned,
};
use sampan_sandbox::controller::{Applier, SnapshotReader};
use serde_json::Value;

impl Applier for Objects {
    fn key_of(&self, manifest: &Object) -> Result<Key, ApiError> {
        let meta = &manifest.metadata;
        let kind = manifest.kind_info().ok();
        let guessed = || {
            format!(
                "{}.{}",
                resource_name::plural(&manifest.kind),
                group_of(&manifest.api_version)
            )
        };
        let namespace = if kind.is_none_or(|kind| kind.namespaced) {
            &*meta.namespace
        } else {
            ""
        };
        Ok(Key::new(
            &kind.map_or_else(guessed, stored_resource),
            namespace,
            &meta.name,
        ))
    }

    fn apply(&self, key: &Key, manifest: &[u8]) -> Result<Option<Write>, ApiError> {
        let manifest = Object::from_json(manifest)?;
        let apply = Apply {
            manifest: &manifest,
            custom: kinds::of_resource(&key.resource).is_none().then_some(&Schemaless),
            manager: &format!("{}test", planned::MANAGER_PREFIX),
            force: true,
            now: Timestamp::from_millis(NOW_MS),
        };
        planned::applied(key, &apply, self.get(key).as_deref())
    }

    /// Both runs of a test must decide the same.
    fn seed(&self) -> [u8; 32] {
        [0; 32]
    }
}

/// A custom kind whose maps merge, and whose lists are replaced.
struct Schemaless;

impl CustomVersion for Schemaless {
    fn schema(&self) -> &dyn CustomSchema {
        self
    }

    fn has_status(&self) -> bool {
        true
    }

    fn replicas_path(&self) -> Option<&str> {
        None
    }
}

impl CustomSchema for Schemaless {
    fn field(&self, _: &str) -> Option<&dyn CustomSchema> {
        Some(self)
    }

    fn items(&self) -> Option<&dyn CustomSchema> {
        None
    }

    fn list_type(&self) -> &ListType {
        &ListType::Atomic
    }

    fn key_of(&self, _: &Value) -> Option<Value> {
        None
    }

    fn is_nullable(&self) -> bool {
        false
    }

    fn is_atomic(&self) -> bool {
        false
    }
}
