//! Requests and limits in thousandths of their unit.
use crate::view::has_pod_resources;
use sampan_api::{
    pod_model::{self, resources::Peak},
    quantity,
};
use serde_json::Value;

/// Reads a quantity; `None` if there is none. One that is too large to be read exceeds every limit.
pub fn millis(value: &Value) -> Option<i64> {
    let read = match value {
        Value::Null => return None,
        Value::String(text) => quantity::millis(text),
        other => quantity::millis(&other.to_string()),
    };
    Some(read.unwrap_or(i64::MAX).max(0))
}

/// Formats an amount as a quantity. It has a binary suffix if the quantity `like` has one.
pub fn text(millis: i64, like: &Value) -> String {
    const KIBI: i64 = 1024 * 1000;
    let is_binary = millis % KIBI == 0 && like.as_str().is_some_and(|like| like.ends_with('i'));
    let text = if is_binary {
        format!("{}Ki", millis / KIBI)
    } else {
        format!("{millis}m")
    };
    quantity::canonical(&text).unwrap_or(text)
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

pub fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    items(&pod["containers"]).chain(items(&pod["initContainers"]))
}

/// Returns an entry of the `requests` or `limits` of a container, or of a claim's spec.
pub fn amount(of: &Value, list: &str, name: &str) -> Option<i64> {
    millis(&of["resources"][list][name])
}

/// Returns whether a pod's spec has requests or limits of its own that count at a feature level.
pub fn has_own_amounts(pod: &Value, level: u64) -> bool {
    has_pod_resources(level) && pod_model::pod_level::is_set(pod)
}

/// Returns the own amount of a pod's spec, or the highest sum over its containers that run at the same time, plus its overhead.
pub fn pod_amount(pod: &Value, list: &str, name: &str, level: u64) -> i64 {
    let own = amount(pod, list, name).filter(|_| has_pod_resources(level));
    let mut peak = Peak::default();
    for (role, container) in pod_model::containers::of_json(pod) {
        peak.add(role, &amount(container, list, name).unwrap_or(0));
    }
    own.unwrap_or(peak.total())
        .saturating_add(millis(&pod["overhead"][name]).unwrap_or(0))
}
