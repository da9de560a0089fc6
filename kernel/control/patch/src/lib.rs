//! Merges changes into objects: the three kinds of patches, the three-way merge of `apply`, and server-side apply.
//!
//! The state applies JSON merge patches itself, so [`merge_patch`] stands there.
pub mod concurrent;
pub mod field_manager;
pub mod json_patch;
mod lists;
mod order;
pub mod planned;
pub mod strategic;
pub mod three_way;

pub use lists::Lists;

use sampan_api::{ApiError, KindInfo, rpc::PatchType};
use sampan_state::merge_patch;
use serde_json::{Map, Value};

/// Returns the merge patch that turns one value into another.
pub fn difference(from: &Value, to: &Value) -> Value {
    let (Value::Object(from), Value::Object(to)) = (from, to) else {
        return to.clone();
    };
    let removed = from.keys().filter(|name| !to.contains_key(*name));
    let mut patch: Map<String, Value> = removed.map(|name| (name.clone(), Value::Null)).collect();
    for (name, value) in to {
        match from.get(name) {
            Some(before) if before == value => {}
            Some(before) => drop(patch.insert(name.clone(), difference(before, value))),
            None => drop(patch.insert(name.clone(), value.clone())),
        }
    }
    Value::Object(patch)
}

/// A patch of any type.
pub enum Patch {
    Merge(Value),
    Strategic(Value),
    Json(Vec<u8>),
}

impl Patch {
    /// Reads a patch.
    ///
    /// # Errors
    /// `BadRequest` if a merge patch is not a JSON object.
    pub fn read(of: PatchType, patch: &[u8]) -> Result<Self, ApiError> {
        let value = || -> Result<Value, ApiError> {
            let wrong = |error| ApiError::bad_request(format!("the patch is not valid JSON: {error}"));
            let value: Value = sampan_api::json::read(patch).map_err(wrong)?;
            match value {
                Value::Object(_) => Ok(value),
                _ => Err(ApiError::bad_request("the patch must be a JSON object")),
            }
        };
        match of {
            PatchType::Unspecified | PatchType::Merge => value().map(Patch::Merge),
            PatchType::Strategic => value().map(Patch::Strategic),
            PatchType::Json => Ok(Patch::Json(patch.to_vec())),
        }
    }

    /// Returns the patched object. A custom object has no `kind`.
    ///
    /// # Errors
    /// As [`strategic::patch`] and [`json_patch::patch`].
    pub fn apply<'a>(&self, kind: impl Into<Option<&'a KindInfo>>, mut object: Value) -> Result<Value, ApiError> {
        let kind: Option<&KindInfo> = kind.into();
        match self {
            Patch::Merge(patch) => {
                merge_patch(&mut object, patch);
                Ok(object)
            }
            Patch::Strategic(patch) => {
                let message =
                    "a custom object takes no strategic merge patch: use a merge patch (--type merge) or a JSON patch";
                strategic::patch(
                    Lists::of(kind.ok_or_else(|| ApiError::bad_request(message))?),
                    object,
                    patch,
                )
            }
            Patch::Json(patch) => {
                // Clients read an empty status where none is stored.
                let has_status = kind.is_some_and(|kind| kind.subresources.contains(&"status"));
                let adds_status = has_status && object.is_object() && object["status"].is_null();
                if adds_status {
                    object["status"] = Value::Object(Map::new());
                }

                let mut patched = json_patch::patch(&object, patch)?;
                if let Some(fields) = patched.as_object_mut().filter(|_| adds_status) {
                    fields.retain(|name, value| name != "status" || *value != object["status"]);
                }
                Ok(patched)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_json_patch_finds_an_empty_status() {
        let kind = sampan_api::kinds::of_name("cronjob").unwrap();
        let apply = |operation: Value| Patch::Json(json!([operation]).to_string().into()).apply(kind, json!({}));
        let added = apply(json!({"op": "add", "path": "/status/a", "value": 1}));
        assert_eq!(added.unwrap(), json!({"status": {"a": 1}}));
        let tested = apply(json!({"op": "test", "path": "/status", "value": {}}));
        assert_eq!(tested.unwrap(), json!({}));
    }

    #[test]
    fn a_difference_is_the_patch_between_two_values() {
        let from = json!({"a": 1, "b": {"c": 1, "d": [1]}, "e": {"f": 1}, "g": 1});
        let to = json!({"a": 1, "b": {"d": [2], "h": 1}, "e": 2, "i": {"j": 1}});
        let patch = difference(&from, &to);
        assert_eq!(
            patch,
            json!({"b": {"c": null, "d": [2], "h": 1}, "e": 2, "g": null, "i": {"j": 1}})
        );
        let mut patched = from;
        merge_patch(&mut patched, &patch);
        assert_eq!(patched, to);
    }
}
