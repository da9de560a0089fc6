//! Converts patches of `autoscaling/v1`. A change of one metric replaces the whole list, so it is made from the stored object.
use super::{
    ANNOTATION_PREFIX, CPU_INDEX, FIELDS, STORED_VERSION, Side, StoredField, from_stored, put, refuse_stored_fields,
    take,
};
use sampan_api::ApiError;
use serde_json::{Value, json};

/// A new value for a field or annotation that only version 1 has; null removes it.
pub struct Change {
    field: &'static StoredField,
    path: Vec<String>,
    value: Value,
}

/// Returns the paths of the places that a field has in version 1.
fn places(field: &StoredField) -> Vec<Vec<String>> {
    let annotation = |name| vec!["metadata".to_owned(), "annotations".to_owned(), name];
    let index = matches!(field.metrics, Some((Side::Target, _))).then(|| annotation(CPU_INDEX.to_owned()));
    let cpu = field
        .metrics
        .map(|(_, name)| vec![field.part.to_owned(), name.to_owned()]);
    [annotation(field.annotation())]
        .into_iter()
        .chain(cpu)
        .chain(index)
        .collect()
}

fn pointer(path: &[String]) -> String {
    path.iter()
        .map(|name| "/".to_owned() + &name.replace('/', "~1"))
        .collect()
}

/// Removes from a patch of any type the changes that need a conversion.
///
/// # Errors
/// `BadRequest` for fields of the other version, and for operations that cannot be converted.
pub fn take_changes(patch: &mut Value) -> Result<Vec<Change>, ApiError> {
    refuse_stored_fields(patch)?;
    if let Some(version) = patch.get_mut("apiVersion") {
        *version = STORED_VERSION.into();
    }

    let mut changes = Vec::new();
    for field in &FIELDS {
        for path in places(field) {
            let value = take_value(patch, &path);
            changes.extend(value.map(|value| Change { field, path, value }));
        }
    }

    refuse_unconverted(patch)?;
    Ok(changes)
}

/// Removes what a patch sets at a path, and returns the last value.
fn take_value(patch: &mut Value, path: &[String]) -> Option<Value> {
    let Value::Array(operations) = patch else {
        let (name, parent) = path.split_last()?;
        return take(patch, &pointer(parent), name);
    };

    let place = pointer(path);
    let sets = |one: &mut Value| {
        one.get("path").is_some_and(|path| *path == place)
            && ["add", "replace", "remove"].iter().any(|op| one["op"] == *op)
    };
    let last = Vec::from_iter(operations.extract_if(.., sets)).pop();
    last.map(|one| one["value"].clone())
}

/// Refuses a JSON patch that still mentions a place of version 1.
fn refuse_unconverted(patch: &Value) -> Result<(), ApiError> {
    let names = ["CPUUtilizationPercentage", ANNOTATION_PREFIX.trim_end_matches('/')];
    let rest = patch.as_array().map(|_| patch.to_string()).unwrap_or_default();
    match names.iter().find(|name| rest.contains(**name)) {
        Some(name) => Err(ApiError::bad_request(format!(
            "a JSON patch can only add, replace or remove {name} at its own path: use a merge patch, or {STORED_VERSION}"
        ))),
        None => Ok(()),
    }
}

/// Adds to a patch the stored fields that result from the changes.
///
/// # Errors
/// `BadRequest` for a malformed annotation.
pub fn add_changes(patch: &mut Value, changes: &[Change], mut object: Value) -> Result<(), ApiError> {
    from_stored(&mut object);
    for change in changes {
        let path = Vec::from_iter(change.path.iter().map(String::as_str));
        put(&mut object, &path, change.value.clone());
    }

    for field in &FIELDS {
        if !changes.iter().any(|change| change.field.name == field.name) {
            continue;
        }
        let value = field.extract(&mut object)?;
        if let Value::Array(operations) = &mut *patch {
            operations.push(json!({"op": "add", "path": format!("/{}/{}", field.part, field.name), "value": value}));
        } else {
            put(patch, &[field.part, field.name], value);
        }
    }
    Ok(())
}
