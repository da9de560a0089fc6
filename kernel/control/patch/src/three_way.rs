//! The three-way merge of `apply`: the last applied manifest, the new one, and the stored object.
//!
//! The new manifest wins; fields that only the last one had are removed; fields set by others stay.
use super::lists::{Lists, keyed};
use sampan_kinds::schema::ListMerge;
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};

/// Returns the merged object.
pub fn merge(lists: Lists, last: &Value, now: &Value, current: &Value) -> Value {
    let empty = Map::new();
    match (now, current) {
        (Value::Object(now), Value::Object(current)) => {
            Value::Object(objects(lists, last.as_object().unwrap_or(&empty), now, current))
        }
        _ => now.clone(),
    }
}

fn objects(
    lists: Lists,
    last: &Map<String, Value>,
    now: &Map<String, Value>,
    current: &Map<String, Value>,
) -> Map<String, Value> {
    let is_of_others = |name: &str| !last.contains_key(name) && !now.contains_key(name) && !lists.retains_keys();
    let kept = current.iter().filter(|(name, _)| is_of_others(name));
    let mut merged: Map<String, Value> = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
    // A null in a manifest removes the field.
    for (name, wanted) in now.iter().filter(|(_, value)| !value.is_null()) {
        let [last, there] = [last, current].map(|fields| fields.get(name).unwrap_or(&Value::Null));
        merged.insert(name.clone(), values(lists.field(name), last, wanted, there));
    }
    merged
}

/// Merges the values of a field; `rules` are those of [`Lists::field`].
fn values(rules: (ListMerge, Lists), last: &Value, now: &Value, current: &Value) -> Value {
    let (merge, lists) = rules;
    let empty = Map::new();
    match (now, current) {
        (Value::Object(now), Value::Object(current)) => {
            Value::Object(objects(lists, last.as_object().unwrap_or(&empty), now, current))
        }
        (Value::Array(now), Value::Array(current)) => {
            let last = last.as_array().map(Vec::as_slice).unwrap_or_default();
            match merge {
                ListMerge::Key(by) => {
                    named(lists, by, last, now, current).unwrap_or_else(|| without_nulls(&now.clone().into()))
                }
                ListMerge::Set => set(last, now, current),
                ListMerge::Atomic => without_nulls(&now.clone().into()),
            }
        }
        _ => without_nulls(now),
    }
}

/// Merges lists by key; none if some items have no key, or keys are not unique.
fn named(lists: Lists, by: &str, last: &[Value], now: &[Value], current: &[Value]) -> Option<Value> {
    let now = keyed(now, by)?;
    let current = keyed(current, by)?;
    let last: HashMap<_, _> = keyed(last, by).into_iter().flatten().collect();
    let mut others: HashMap<_, _> = current.iter().copied().collect();
    let empty = Map::new();
    let mut merged = Vec::with_capacity(current.len().max(now.len()));
    for (key, wanted) in now {
        let item = match others.remove(key) {
            Some(there) => objects(lists, last.get(key).copied().unwrap_or(&empty), wanted, there),
            None => objects(lists, &empty, wanted, &empty),
        };
        merged.push(Value::Object(item));
    }
    let kept = current
        .into_iter()
        .filter(|(key, _)| others.contains_key(key) && !last.contains_key(key));
    merged.extend(kept.map(|(_, item)| Value::Object(item.clone())));
    Some(Value::Array(merged))
}

fn set(last: &[Value], now: &[Value], current: &[Value]) -> Value {
    let mut seen: HashSet<&Value> = last.iter().chain(now).collect();
    let others = current.iter().filter(|value| seen.insert(*value));
    now.iter().chain(others).cloned().collect()
}

fn without_nulls(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            let kept = map.iter().filter(|(_, value)| !value.is_null());
            Value::Object(kept.map(|(name, value)| (name.clone(), without_nulls(value))).collect())
        }
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::kinds;
    use serde_json::json;

    fn check(last: Value, now: Value, current: Value, expected: Value) {
        check_kind("pod", last, now, current, expected);
    }

    fn check_kind(kind: &str, last: Value, now: Value, current: Value, expected: Value) {
        let lists = Lists::of(kinds::of_name(kind).unwrap());
        let merged = merge(lists, &last, &now, &current);
        assert_eq!(merged, expected);
        assert_eq!(
            merge(lists, &now, &now, &merged),
            merged,
            "applying again changes nothing"
        );
    }

    #[test]
    fn fields_of_other_writers_stay_and_withdrawn_ones_are_removed() {
        check(
            json!({"spec": {"replicas": 2, "paused": true}, "metadata": {"labels": {"a": "1", "b": "2"}}}),
            json!({"spec": {"paused": false}, "metadata": {"labels": {"a": "9"}}}),
            json!({"spec": {"replicas": 5, "paused": true, "x": 1}, "metadata": {"labels": {"a": "1", "b": "2", "c": "3"}}}),
            json!({"spec": {"paused": false, "x": 1}, "metadata": {"labels": {"a": "9", "c": "3"}}}),
        );
        // Never applied: only the manifest's own fields change.
        check(
            Value::Null,
            json!({"a": 1}),
            json!({"a": 0, "b": 2}),
            json!({"a": 1, "b": 2}),
        );
        check(
            json!({}),
            json!({"a": null, "c": {"d": null}}),
            json!({"a": 1, "b": 2}),
            json!({"b": 2, "c": {}}),
        );
    }

    #[test]
    fn named_lists_merge_by_name() {
        let spec = |containers: Value| json!({"spec": {"containers": containers}});
        check(
            spec(json!([{"name": "web", "image": "a", "tty": true}, {"name": "old", "image": "o"}])),
            spec(json!([{"name": "web", "image": "b"}, {"name": "new", "image": "n"}])),
            spec(
                json!([{"name": "web", "image": "a", "tty": true, "stdin": true}, {"name": "old", "image": "o"}, {"name": "sidecar"}]),
            ),
            spec(
                json!([{"name": "web", "image": "b", "stdin": true}, {"name": "new", "image": "n"}, {"name": "sidecar"}]),
            ),
        );
    }

    /// Comparing each pair of items would take 10^10 steps for each of the lists.
    #[test]
    fn long_lists_merge_in_linear_time() {
        const ITEMS: usize = 100_000;
        let pod = |numbers: std::ops::Range<usize>| {
            let volumes = Value::from_iter(numbers.clone().map(|number| json!({"name": number})));
            json!({"metadata": {"finalizers": Value::from_iter(numbers)}, "spec": {"volumes": volumes}})
        };
        let lists = Lists::of(kinds::of_name("pod").unwrap());
        let (last, now, current) = (pod(0..ITEMS / 2), pod(ITEMS / 2..ITEMS), pod(0..ITEMS * 2));
        assert!(merge(lists, &last, &now, &current) == pod(ITEMS / 2..ITEMS * 2));
    }

    #[test]
    fn ports_merge_by_number_unless_two_have_the_same() {
        let ports = |ports: Value| json!({"spec": {"containers": [{"name": "a", "ports": ports}]}});
        check(
            ports(json!([{"containerPort": 80}])),
            ports(json!([{"containerPort": 80, "name": "http"}])),
            ports(json!([{"containerPort": 80, "protocol": "TCP"}, {"containerPort": 90}])),
            ports(json!([{"containerPort": 80, "protocol": "TCP", "name": "http"}, {"containerPort": 90}])),
        );
        let both = json!([{"containerPort": 53, "protocol": "TCP"}, {"containerPort": 53, "protocol": "UDP"}]);
        check(
            ports(json!([])),
            ports(both.clone()),
            ports(json!([{"containerPort": 53}])),
            ports(both),
        );
    }

    #[test]
    fn other_lists_are_one_value_and_finalizers_a_set() {
        check(
            json!({}),
            json!({"args": [1]}),
            json!({"args": [2, 3]}),
            json!({"args": [1]}),
        );
        let finalizers = |list: Value| json!({"metadata": {"finalizers": list}});
        check(
            finalizers(json!(["a"])),
            finalizers(json!(["b"])),
            finalizers(json!(["a", "c"])),
            finalizers(json!(["b", "c"])),
        );
    }

    #[test]
    fn a_plugins_configuration_is_the_users_own() {
        let config = |list: Value| json!({"spec": {"config": {"env": list}}});
        let (one, two) = (config(json!([{"name": "a"}])), config(json!([{"name": "b"}])));
        check_kind("plugin", json!({}), one.clone(), two, one);
    }

    #[test]
    fn another_source_or_strategy_keeps_nothing_of_the_former() {
        let volumes = |list: Value| json!({"spec": {"volumes": list}});
        // The server has added emptyDir and defaultMode.
        check(
            volumes(json!([{"name": "a"}, {"name": "b", "secret": {"secretName": "s"}}])),
            volumes(json!([{"name": "a", "configMap": {"name": "c"}}, {"name": "b", "secret": {"secretName": "t"}}])),
            volumes(
                json!([{"name": "a", "emptyDir": {}}, {"name": "b", "secret": {"secretName": "s", "defaultMode": 420}}, {"name": "other", "emptyDir": {}}]),
            ),
            volumes(
                json!([{"name": "a", "configMap": {"name": "c"}}, {"name": "b", "secret": {"secretName": "t", "defaultMode": 420}}, {"name": "other", "emptyDir": {}}]),
            ),
        );
        let strategy = |strategy: Value| json!({"spec": {"strategy": strategy}});
        let rolling = strategy(json!({"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%"}}));
        let recreate = strategy(json!({"type": "Recreate"}));
        check_kind("deployment", json!({}), recreate.clone(), rolling.clone(), recreate);
        check_kind("deployment", json!({}), json!({"spec": {}}), rolling.clone(), rolling);
    }
}
