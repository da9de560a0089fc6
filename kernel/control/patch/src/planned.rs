//! Merge patches of plans: the objects that they lead to, and the patches that a controller's server-side apply amounts to.
use crate::{
    difference,
    field_manager::{Apply, CustomVersion},
};
use sampan_api::{
    ApiError, Cause, Fields, Key, Meta, Object, Operation, Reason, Write,
    views::{ObjectMeta, metadata_of},
};
use sampan_kinds::{schema, validate};
use sampan_state::merge_patch;
use serde::Deserialize;
use serde_json::{Value, json, value::to_raw_value};

/// The start of the name under which a controller applies. Its slot and the reconciled object follow.
pub const MANAGER_PREFIX: &str = "plugin/";

/// Returns the creation or the merge patch that a controller's apply amounts to, unless it changes nothing. `stored` is in the
/// manifest's version.
///
/// # Errors
/// As [`Apply::to`]; `AlreadyExists` if the manifest names a controlling owner that the object lacks.
pub fn applied(
    key: &Key,
    apply: &Apply<'_, impl CustomVersion>,
    stored: Option<&Object>,
) -> Result<Option<Write>, ApiError> {
    let Some(stored) = stored else {
        return Ok(Some(Write::new(
            key.clone(),
            Operation::Create(apply.to(None)?.into_object()),
        )));
    };

    // An adopted object would be deleted with its new owner.
    if let Some(owner) = apply.manifest.metadata.controller()
        && stored.metadata.controller().is_none_or(|known| known.uid != owner.uid)
    {
        let message = format!(
            "{key} exists, and does not belong to this {} {}: delete or rename one of them",
            owner.kind, owner.name
        );
        return Err(ApiError::new(Reason::AlreadyExists, message));
    }

    let next = apply.to(Some(stored))?.to_value();
    let mut patch = difference(&stored.to_value(), &next);
    if patch == json!({}) {
        return Ok(None);
    }

    patch["apiVersion"] = next["apiVersion"].clone();
    patch["metadata"][ObjectMeta::MANAGED_FIELDS] = metadata_of(&next).managed_fields().clone();
    let write = Write::new(key.clone(), Operation::Merge(patch));
    Ok(Some(write.expecting(stored.metadata.resource_version)))
}

/// Returns whether a patch comes from [`applied`], so that it has the managed fields that its result must have.
pub fn is_applied(patch: &Value) -> bool {
    let mut entries = metadata_of(patch).managed_fields().as_array().into_iter().flatten();
    entries.any(|entry| {
        entry["manager"]
            .as_str()
            .is_some_and(|name| name.starts_with(MANAGER_PREFIX))
    })
}

/// Returns whether a whole object may come from [`applied`], so that its managed fields must stay as they are.
pub fn has_applied_fields(metadata: &Meta) -> bool {
    metadata
        .managed_fields
        .iter()
        .any(|entry| entry.manager.starts_with(MANAGER_PREFIX))
}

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
