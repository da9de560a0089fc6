//! The resources and schemas of kinds, as the chain needs them.
use super::versions::Translation;
use sampan_api::{ApiError, Key, Object, definition, kinds, time::Timestamp};
use sampan_custom::KindVersion;
use sampan_patch::field_manager::Apply;
use sampan_replica::clock;
use sampan_state::{Snapshot, merge_patch};
use serde_json::Value;

/// Returns the resource of a kind, and whether it has namespaces.
pub fn resource_of(state: &Snapshot, api_version: &str, kind: &str) -> Option<(String, bool)> {
    if let Ok(known) = kinds::of_manifest(api_version, kind) {
        return Some((known.resource.to_owned(), known.namespaced));
    }
    let mut of_group = state.custom_kinds_in(definition::group_of(api_version));
    let custom = of_group
        .find(|custom| custom.definition.names.kind == kind && custom.definition.version(api_version).is_some())?;
    Some((custom.resource.to_string(), custom.definition.is_namespaced()))
}

/// Merges a part into an object, as a server-side apply with force does.
pub fn merged(state: &Snapshot, key: &Key, object: &Value, mut part: Value) -> Result<Value, ApiError> {
    let Some(fields) = part.as_object_mut() else {
        return Err(ApiError::bad_request("the expression must evaluate to an Object"));
    };
    fields.extend(["apiVersion", "kind"].map(|field| (field.to_owned(), object[field].clone())));
    fields
        .entry("metadata")
        .or_insert_with(|| serde_json::Map::new().into());
    // Only stored versions have a schema. Below the metadata, the others have no list that is merged by keys.
    if Translation::of(&key.resource).is_some_and(|other| object["apiVersion"] == other.api_version) {
        let mut merged = object.clone();
        merge_patch(&mut merged, &part);
        return Ok(merged);
    }

    let object = Object::from_value(object)?;
    let custom = KindVersion::of_object(state, &key.resource, &object);
    let apply = Apply {
        custom: custom.as_ref(),
        manifest: &Object::from_value(&part)?,
        manager: "sampan-admission-policy",
        force: true,
        now: Timestamp::from_millis(clock::now_millis()),
    };
    Ok(apply.to(Some(&object))?.to_value())
}
