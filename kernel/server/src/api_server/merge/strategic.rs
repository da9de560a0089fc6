//! Kubernetes' strategic merge patch: a merge patch in which lists merge by key, and directives delete, replace or keep
//! items.
use super::lists::{Lists, keyed};
use sampan_api::{ApiError, schema::ListMerge};
use serde_json::{Map, Value};

/// Applies a patch to an object.
///
/// # Errors
/// `BadRequest` for an invalid directive.
pub fn patch(lists: Lists, object: &Value, patch: &Value) -> Result<Value, ApiError> {
    let empty = Map::new();
    match patch {
        Value::Object(patch) => objects(lists, object.as_object().unwrap_or(&empty), patch).map(Value::Object),
        _ => Err(ApiError::bad_request("a strategic merge patch must be a JSON object")),
    }
}

fn objects(
    lists: Lists,
    object: &Map<String, Value>,
    patch: &Map<String, Value>,
) -> Result<Map<String, Value>, ApiError> {
    let plain = || patch.iter().filter(|(name, _)| !name.starts_with('$'));
    match patch.get("$patch").map(Value::as_str) {
        None | Some(Some("merge")) => {}
        Some(Some("replace")) => return Ok(plain().map(|(name, value)| (name.clone(), value.clone())).collect()),
        Some(Some("delete")) => return Ok(Map::new()),
        Some(_) => {
            return Err(ApiError::bad_request(
                "$patch must be \"merge\", \"replace\" or \"delete\"",
            ));
        }
    }
    let mut merged = object.clone();
    if let Some(keep) = patch.get("$retainKeys").and_then(Value::as_array) {
        merged.retain(|name, _| keep.iter().any(|kept| kept == name));
    }
    if lists.changes_variant(object, patch) {
        merged.retain(|name, _| name == "name" || patch.contains_key(name));
    }
    for (name, value) in plain() {
        let (merge, inner) = lists.field(name);
        match (value, merged.get(name)) {
            (Value::Null, _) => {
                merged.remove(name);
            }
            (Value::Object(patch), there) => {
                let empty = Map::new();
                let there = there.and_then(Value::as_object).unwrap_or(&empty);
                let value = objects(inner, there, patch)?;
                merged.insert(name.clone(), Value::Object(value));
            }
            (Value::Array(patch), there) => {
                let there = there.and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default();
                let value = list(merge, inner, there, patch)?;
                merged.insert(name.clone(), Value::Array(value));
            }
            (value, _) => {
                merged.insert(name.clone(), value.clone());
            }
        }
    }
    for (name, value) in patch {
        if let Some(field) = name.strip_prefix("$deleteFromPrimitiveList/") {
            if let (Some(Value::Array(there)), Some(gone)) = (merged.get_mut(field), value.as_array()) {
                there.retain(|item| !gone.contains(item));
            }
        } else if let Some(field) = name.strip_prefix("$setElementOrder/")
            && let (Some(Value::Array(there)), Some(order)) = (merged.get_mut(field), value.as_array())
        {
            sort(there, order, lists.field(field).0);
        }
    }
    Ok(merged)
}

/// Merges lists; `lists` are the rules for the fields of their items.
fn list(merge: ListMerge, lists: Lists, there: &[Value], patch: &[Value]) -> Result<Vec<Value>, ApiError> {
    let directive = |item: &Value| item.get("$patch").and_then(Value::as_str).map(str::to_owned);
    let items = || {
        patch
            .iter()
            .filter(|item| directive(item).as_deref() != Some("replace"))
    };
    if items().count() < patch.len() {
        return Ok(items().cloned().collect());
    }
    let by = match merge {
        ListMerge::Key(by) if keyed(there, by).is_some() && keyed(patch, by).is_some() => by,
        ListMerge::Set => {
            let new = patch.iter().filter(|item| !there.contains(item));
            return Ok(there.iter().chain(new).cloned().collect());
        }
        _ => return Ok(patch.to_vec()),
    };
    let mut merged = there.to_vec();
    for item in patch {
        let at = merged.iter().position(|known| known.get(by) == item.get(by));
        match (at, directive(item).as_deref(), item.as_object()) {
            (Some(at), Some("delete"), _) => drop(merged.remove(at)),
            (None, Some("delete"), _) | (_, _, None) => {}
            (Some(at), _, Some(patch)) => {
                let empty = Map::new();
                let known = merged[at].as_object().unwrap_or(&empty);
                merged[at] = Value::Object(objects(lists, known, patch)?);
            }
            (None, _, Some(patch)) => merged.push(Value::Object(objects(lists, &Map::new(), patch)?)),
        }
    }
    Ok(merged)
}

/// Sorts the items named in the order first, in that order.
fn sort(list: &mut [Value], order: &[Value], merge: ListMerge) {
    let place = |item: &Value| {
        let same = |named: &Value| match merge {
            ListMerge::Key(by) => named.get(by).is_some_and(|key| item.get(by) == Some(key)),
            ListMerge::Set | ListMerge::Atomic => named == item,
        };
        order.iter().position(same).unwrap_or(order.len())
    };
    list.sort_by_cached_key(place);
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::kinds;
    use serde_json::json;

    fn of(kind: &str) -> Lists {
        Lists::of(kinds::of_name(kind).unwrap())
    }

    fn patched(object: &Value, change: &Value) -> Value {
        patch(of("pod"), object, change).unwrap()
    }

    #[test]
    fn merges_deletes_and_replaces() {
        let object =
            json!({"spec": {"a": 1, "b": {"c": 2}, "containers": [{"name": "x", "image": "1"}, {"name": "y"}]}});
        let change = json!({"spec": {"a": null, "b": {"d": 3}, "containers": [
            {"name": "x", "image": "2"}, {"name": "y", "$patch": "delete"}, {"name": "z"}]}});
        let expected =
            json!({"spec": {"b": {"c": 2, "d": 3}, "containers": [{"name": "x", "image": "2"}, {"name": "z"}]}});
        assert_eq!(patched(&object, &change), expected);
        let change = json!({"spec": {"containers": [{"$patch": "replace"}, {"name": "only"}], "b": {"$patch": "replace", "e": 1}}});
        assert_eq!(
            patched(&object, &change),
            json!({"spec": {"a": 1, "b": {"e": 1}, "containers": [{"name": "only"}]}})
        );
    }

    #[test]
    fn obeys_directives() {
        let object = json!({"metadata": {"finalizers": ["a", "b"]}, "s": {"x": 1, "y": 2}});
        let change = json!({"metadata": {"$deleteFromPrimitiveList/finalizers": ["a"], "finalizers": ["c"]},
            "s": {"$retainKeys": ["y", "z"], "z": 3}});
        assert_eq!(
            patched(&object, &change),
            json!({"metadata": {"finalizers": ["b", "c"]}, "s": {"y": 2, "z": 3}})
        );
        let object = json!({"containers": [{"name": "a"}, {"name": "b"}]});
        let change = json!({"$setElementOrder/containers": [{"name": "b"}, {"name": "a"}]});
        assert_eq!(
            patched(&object, &change),
            json!({"containers": [{"name": "b"}, {"name": "a"}]})
        );
        assert!(patch(of("pod"), &object, &json!({"$patch": "eat"})).is_err());
        assert!(patch(of("pod"), &object, &json!([])).is_err());
    }

    #[test]
    fn fields_that_the_patch_does_not_retain_are_removed() {
        let volumes = |volume: Value| json!({"spec": {"volumes": [volume]}});
        for (object, change, expected) in [
            (
                json!({"name": "v", "emptyDir": {}}),
                json!({"name": "v", "hostPath": {"path": "/x"}}),
                json!({"name": "v", "hostPath": {"path": "/x"}}),
            ),
            (
                json!({"name": "v", "secret": {"secretName": "s", "defaultMode": 420}}),
                json!({"name": "v", "secret": {"secretName": "t"}, "emptyDir": null}),
                json!({"name": "v", "secret": {"secretName": "t", "defaultMode": 420}}),
            ),
            // An unknown field is no source.
            (
                json!({"name": "v", "emptyDir": {}}),
                json!({"name": "v", "hostpath": {}}),
                json!({"name": "v", "emptyDir": {}, "hostpath": {}}),
            ),
        ] {
            assert_eq!(patched(&volumes(object), &volumes(change)), volumes(expected));
        }
        let strategy = |strategy: Value| json!({"spec": {"strategy": strategy}});
        let rolling = strategy(json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1}}));
        let changed = |change: Value| patch(of("deployment"), &rolling, &strategy(change)).unwrap();
        assert_eq!(
            changed(json!({"type": "Recreate"})),
            strategy(json!({"type": "Recreate"}))
        );
        assert_eq!(changed(json!({"type": "RollingUpdate"})), rolling);
    }
}
