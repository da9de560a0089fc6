//! Kubernetes' strategic merge patch: a merge patch in which lists merge by key, and directives delete, replace or keep
//! items.
use super::lists::{Lists, keyed};
use sampan_api::ApiError;
use sampan_kinds::schema::ListMerge;
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};

/// Applies a patch to an object, in a time that is linear in their sizes.
///
/// # Errors
/// `BadRequest` for an invalid directive.
pub fn patch(lists: Lists, object: Value, patch: &Value) -> Result<Value, ApiError> {
    match patch {
        Value::Object(patch) => objects(lists, object, patch).map(Value::Object),
        _ => Err(ApiError::bad_request("a strategic merge patch must be a JSON object")),
    }
}

/// Patches an object. Any other value counts as an empty one.
fn objects(lists: Lists, object: Value, patch: &Map<String, Value>) -> Result<Map<String, Value>, ApiError> {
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
    let mut merged = match object {
        Value::Object(fields) => fields,
        _ => Map::new(),
    };
    if lists.changes_variant(&merged, patch) {
        merged.retain(|name, _| name == "name" || patch.contains_key(name));
    }
    if let Some(keep) = patch.get("$retainKeys").and_then(Value::as_array) {
        let keep: HashSet<&str> = keep.iter().filter_map(Value::as_str).collect();
        merged.retain(|name, _| keep.contains(name.as_str()));
    }
    for (name, value) in plain() {
        let (merge, inner) = lists.field(name);
        let value = match (value, merged.remove(name).unwrap_or_default()) {
            (Value::Null, _) => continue,
            (Value::Object(patch), there) => Value::Object(objects(inner, there, patch)?),
            (Value::Array(patch), Value::Array(there)) => Value::Array(list(merge, inner, there, patch)?),
            (Value::Array(patch), _) => Value::Array(list(merge, inner, Vec::new(), patch)?),
            (value, _) => value.clone(),
        };
        merged.insert(name.clone(), value);
    }
    for (name, value) in patch {
        if let Some(field) = name.strip_prefix("$deleteFromPrimitiveList/") {
            if let (Some(Value::Array(there)), Some(gone)) = (merged.get_mut(field), value.as_array()) {
                let gone: HashSet<&Value> = gone.iter().collect();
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

fn directive(item: &Value) -> Option<&str> {
    item.get("$patch")?.as_str()
}

/// Merges lists; `lists` are the rules for the fields of their items.
fn list(merge: ListMerge, lists: Lists, mut there: Vec<Value>, patch: &[Value]) -> Result<Vec<Value>, ApiError> {
    let items = || patch.iter().filter(|item| directive(item) != Some("replace"));
    if items().count() < patch.len() {
        return Ok(items().cloned().collect());
    }
    let (by, changes) = match merge {
        ListMerge::Key(by) => match (keyed(&there, by), keyed(patch, by)) {
            (Some(_), Some(changes)) => (by, changes),
            _ => return Ok(patch.to_vec()),
        },
        ListMerge::Set => {
            let known: HashSet<&Value> = there.iter().collect();
            let new: Vec<Value> = patch.iter().filter(|item| !known.contains(item)).cloned().collect();
            there.extend(new);
            return Ok(there);
        }
        ListMerge::Atomic => return Ok(patch.to_vec()),
    };
    let deletes = |change: &Map<String, Value>| change.get("$patch").is_some_and(|name| name == "delete");
    let mut unused: HashMap<_, _> = changes.iter().copied().collect();
    let mut merged = Vec::with_capacity(there.len());
    for item in there {
        match unused.remove(&item[by]) {
            None => merged.push(item),
            Some(change) if deletes(change) => {}
            Some(change) => merged.push(Value::Object(objects(lists, item, change)?)),
        }
    }
    for (key, change) in changes {
        if unused.contains_key(key) && !deletes(change) {
            merged.push(Value::Object(objects(lists, Value::Null, change)?));
        }
    }
    Ok(merged)
}

/// Sorts the items named in the order first, in that order.
fn sort(list: &mut [Value], order: &[Value], merge: ListMerge) {
    fn identity(item: &Value, merge: ListMerge) -> Option<&Value> {
        match merge {
            ListMerge::Key(by) => item.get(by),
            ListMerge::Set | ListMerge::Atomic => Some(item),
        }
    }
    // Of an item that is named twice, the first place counts.
    let named = order.iter().enumerate().rev();
    let places: HashMap<&Value, usize> = named
        .filter_map(|(at, item)| Some((identity(item, merge)?, at)))
        .collect();
    list.sort_by_cached_key(|item| {
        identity(item, merge)
            .and_then(|key| places.get(key).copied())
            .unwrap_or(order.len())
    });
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
        patch(of("pod"), object.clone(), change).unwrap()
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
        assert!(patch(of("pod"), object.clone(), &json!({"$patch": "eat"})).is_err());
        assert!(patch(of("pod"), object, &json!([])).is_err());
    }

    /// Comparing each pair of items would take 10^10 steps for each of the lists.
    #[test]
    fn long_lists_are_patched_in_linear_time() {
        const ITEMS: usize = 100_000;
        let names = |numbers: std::ops::Range<usize>| Vec::from_iter(numbers.map(|number| format!("n{number}")));
        let named = |names: Vec<String>| Vec::from_iter(names.into_iter().map(|name| json!({"name": name})));
        let (old, new) = (names(0..ITEMS), names(ITEMS / 2..ITEMS * 3 / 2));
        let order = named(names(0..ITEMS * 3 / 2).into_iter().rev().collect());
        let labels = Value::from_iter(old.iter().map(|name| (name.as_str(), "")));
        let object =
            json!({"metadata": {"finalizers": old, "labels": labels}, "spec": {"volumes": named(old.clone())}});
        let change = json!({
            "metadata": {"finalizers": new, "$deleteFromPrimitiveList/finalizers": old, "labels": {"$retainKeys": new}},
            "spec": {"volumes": named(new.clone()), "$setElementOrder/volumes": order},
        });
        let result = patch(of("pod"), object, &change).unwrap();
        assert!(result["spec"]["volumes"] == Value::from(order));
        assert!(result["metadata"]["finalizers"] == json!(names(ITEMS..ITEMS * 3 / 2)));
        assert_eq!(result["metadata"]["labels"].as_object().unwrap().len(), ITEMS / 2);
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
        let changed = |change: Value| patch(of("deployment"), rolling.clone(), &strategy(change)).unwrap();
        assert_eq!(
            changed(json!({"type": "Recreate"})),
            strategy(json!({"type": "Recreate"}))
        );
        assert_eq!(changed(json!({"type": "RollingUpdate"})), rolling);
    }
}
