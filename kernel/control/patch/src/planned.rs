//! Merge patches of plans: the objects that they lead to.
use sampan_api::{ApiError, Cause, Fields, Meta, Object};
use sampan_kinds::{schema, validate};
use sampan_state::merge_patch;
use serde::Deserialize;
use serde_json::{Value, json, value::to_raw_value};

/// Returns whether a patch changes no field but `metadata`.
pub fn names_only_metadata(patch: &Value) -> bool {
    let fields = patch.as_object();
    fields.is_some_and(|fields| fields.keys().all(|name| name == "metadata"))
}

/// Returns an object with a merge patch. Fields that the patch does not name keep their text.
pub fn merged(stored: &Object, patch: &Value) -> Result<Object, ApiError> {
    let Value::Object(patch) = patch else {
        return Err(ApiError::bad_request("the patch is not a JSON object"));
    };
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut next = stored.clone();
    let mut changed = Vec::new();
    for (name, patch) in patch {
        match name.as_str() {
            "apiVersion" => next.api_version = text(patch),
            "kind" => next.kind = text(patch),
            "metadata" => next.metadata = merged_metadata(stored, patch)?,
            // Such a patch leaves the status as it is.
            "status" => {}
            _ => {
                let mut value = stored.field_value(name);
                merge_patch(&mut value, patch);
                changed.extend(to_raw_value(&value).map(|raw| (name.clone(), raw.into())));
            }
        }
    }
    if !changed.is_empty() {
        // Setting the fields one by one would take quadratic time.
        let kept = stored.fields.clone().into_texts();
        next.fields = Fields::gathered(kept.chain(changed).collect());
        next.fields
            .retain(|name| name == "status" || !patch.get(name).is_some_and(Value::is_null));
    }
    Ok(next)
}

fn merged_metadata(stored: &Object, patch: &Value) -> Result<Meta, ApiError> {
    let mut value = serde_json::to_value(&stored.metadata).unwrap_or_default();
    merge_patch(&mut value, patch);
    Meta::deserialize(&value).map_err(|error| {
        let kind = stored.kind_info().ok();
        let report = kind.map(|kind| schema::check(kind, &json!({ "metadata": value })));
        let mut causes = report.unwrap_or_default().wrong_types;
        if causes.is_empty() {
            causes.push(Cause::new("metadata", error.to_string()));
        }
        validate::invalid(stored, causes)
    })
}
