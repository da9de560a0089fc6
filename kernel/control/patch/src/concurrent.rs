//! Merges two changes that began with the same version of an object, such as an edit and the writes that came while it lasted.
use crate::{
    Lists,
    order::{key_of, keys, ordered},
};
use sampan_kinds::schema::ListMerge;
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};

/// A field to which both changes give different values. `None` stands for its removal.
#[derive(Debug, PartialEq, Eq)]
pub struct Conflict {
    /// As in `spec.template.spec.containers[web].image`.
    pub path: String,
    pub ours: Option<Value>,
    pub theirs: Option<Value>,
}

/// Returns the object with both changes, and their conflicts. A field with a conflict has our value.
pub fn merge(lists: Lists, base: &Value, ours: &Value, theirs: &Value) -> (Value, Vec<Conflict>) {
    let mut conflicts = Vec::new();
    let versions = [base, ours, theirs].map(Some);
    let merged = field("", (ListMerge::Atomic, lists), versions, &mut conflicts);
    (merged.unwrap_or_default(), conflicts)
}

/// The base, our version and theirs.
type Versions<'a> = [Option<&'a Value>; 3];

fn field(
    path: &str,
    rules: (ListMerge, Lists),
    versions: Versions<'_>,
    conflicts: &mut Vec<Conflict>,
) -> Option<Value> {
    let [base, ours, theirs] = versions;
    if ours == base {
        return theirs.cloned();
    }
    if theirs == base || theirs == ours {
        return ours.cloned();
    }

    let merged = match (ours, theirs) {
        (Some(Value::Object(_)), Some(Value::Object(_))) => Some(map(path, rules.1, versions, conflicts)),
        (Some(Value::Array(_)), Some(Value::Array(_))) => list(path, rules, versions, conflicts),
        _ => None,
    };
    merged.or_else(|| {
        conflicts.push(Conflict {
            path: path.to_owned(),
            ours: ours.cloned(),
            theirs: theirs.cloned(),
        });
        ours.cloned()
    })
}

fn map(path: &str, lists: Lists, versions: Versions<'_>, conflicts: &mut Vec<Conflict>) -> Value {
    let maps = versions.map(|version| version.and_then(Value::as_object));
    let mut seen = HashSet::new();
    let names = maps[1..].iter().flatten().flat_map(|map| map.keys());
    let merged = names.filter(|name| seen.insert(*name)).filter_map(|name| {
        let dot = if path.is_empty() { "" } else { "." };
        let versions = maps.map(|map| map?.get(name));
        let value = field(&format!("{path}{dot}{name}"), lists.field(name), versions, conflicts)?;
        Some((name.clone(), value))
    });
    Value::Object(merged.collect::<Map<_, _>>())
}

/// Returns `None` if the items have no identity, or if both changes decide their order.
fn list(
    path: &str,
    (merge, lists): (ListMerge, Lists),
    versions: Versions<'_>,
    conflicts: &mut Vec<Conflict>,
) -> Option<Value> {
    let items = versions.map(|version| version.and_then(Value::as_array).map_or(&[][..], Vec::as_slice));
    let by_key: [HashMap<&Value, &Value>; 3] =
        items.map(|items| items.iter().map(|item| (key_of(item, merge), item)).collect());
    let has_duplicates = items.iter().zip(&by_key).any(|(all, unique)| all.len() > unique.len());
    if merge == ListMerge::Atomic || has_duplicates {
        return None;
    }

    let [base, ours, theirs] = items.map(|items| keys(items, merge));
    let reorders = |order: &[Value], own: &HashMap<&Value, &Value>| {
        let kept = base.iter().filter(|key| own.contains_key(*key));
        !kept.eq(order.iter().filter(|key| by_key[0].contains_key(*key)))
    };
    let (first, second) = match (reorders(&ours, &by_key[1]), reorders(&theirs, &by_key[2])) {
        (true, true) if ours != theirs => return None,
        (false, true) => (&theirs, &ours),
        _ => (&ours, &theirs),
    };

    let mut seen = HashSet::new();
    let all = ours.iter().chain(&theirs).filter(|key| seen.insert(*key));
    let merged = all.filter_map(|key| {
        let name = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
        let versions = by_key.each_ref().map(|items| items.get(key).copied());
        field(
            &format!("{path}[{name}]"),
            (ListMerge::Atomic, lists),
            versions,
            conflicts,
        )
    });
    Some(Value::Array(ordered(merged.collect(), merge, first, second)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_api::kinds;
    use serde_json::json;

    /// Merges three versions of the container of a pod.
    fn merged(containers: [Value; 3]) -> (Value, Vec<Conflict>) {
        let [base, ours, theirs] = containers.map(|mut container| {
            container["name"] = json!("web");
            json!({"spec": {"containers": [container]}})
        });
        let (pod, conflicts) = merge(Lists::of(kinds::of_resource("pods").unwrap()), &base, &ours, &theirs);
        (pod["spec"]["containers"][0].clone(), conflicts)
    }

    fn env(names: &str) -> Value {
        json!({"env": Value::from_iter(names.chars().map(|name| json!({"name": name})))})
    }

    #[test]
    fn changes_of_different_fields_are_both_kept() {
        let (container, conflicts) = merged([
            json!({"image": "a", "workingDir": "/", "tty": true}),
            json!({"image": "b", "workingDir": "/", "resources": {"limits": {"cpu": "1"}}}),
            json!({"image": "a", "tty": true, "resources": {"limits": {"memory": "1Gi"}}}),
        ]);
        let limits = json!({"cpu": "1", "memory": "1Gi"});
        assert_eq!(
            container,
            json!({"name": "web", "image": "b", "resources": {"limits": limits}})
        );
        assert_eq!(conflicts, []);
    }

    #[test]
    fn a_conflict_has_both_values() {
        let (container, conflicts) = merged([
            json!({"image": "a", "args": ["x"]}),
            json!({"image": "b"}),
            json!({"image": "c", "args": ["y"]}),
        ]);
        assert_eq!(container, json!({"name": "web", "image": "b"}));
        let conflict = |name: &str, ours, theirs| Conflict {
            path: format!("spec.containers[web].{name}"),
            ours,
            theirs: Some(theirs),
        };
        assert_eq!(conflicts.len(), 2);
        assert!(conflicts.contains(&conflict("image", Some(json!("b")), json!("c"))));
        assert!(conflicts.contains(&conflict("args", None, json!(["y"]))));
    }

    #[test]
    fn items_keep_the_order_that_either_change_gave_them() {
        for (versions, expected, conflicts) in [
            (["ab", "axb", "aby"], "axby", 0),
            (["ab", "b", "yab"], "yb", 0),
            (["abc", "abcx", "cba"], "cbax", 0),
            (["abc", "bac", "acb"], "bac", 1),
            (["ab", "aab", "abc"], "aab", 1),
        ] {
            let (container, found) = merged(versions.map(env));
            assert_eq!(container["env"], env(expected)["env"], "{versions:?}");
            assert_eq!(found.len(), conflicts, "{versions:?}");
        }
    }
}
