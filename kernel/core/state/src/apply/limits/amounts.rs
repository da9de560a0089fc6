//! Requests and limits in thousandths of their unit.
use crate::view::has_pod_resources;
use sampan_api::{
    pod_model::{self, resources::Peak},
    quantity,
    views::{Container, PersistentVolumeClaimSpec, PodSpec, ResourceRequirements},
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

pub fn containers(pod: PodSpec<'_>) -> impl Iterator<Item = Container<'_>> {
    pod.containers().iter().chain(pod.init_containers())
}

/// Returns an entry of the `requests` or `limits` of a container or a pod.
pub fn amount(resources: ResourceRequirements<'_>, list: &str, name: &str) -> Option<i64> {
    millis(&resources.json()[list][name])
}

/// As [`amount`], for a claim.
pub fn claim_amount(claim: PersistentVolumeClaimSpec<'_>, list: &str, name: &str) -> Option<i64> {
    millis(&claim.resources().json()[list][name])
}

/// Returns whether a pod's spec has requests or limits of its own that count at a feature level.
pub fn has_own_amounts(pod: PodSpec<'_>, level: u64) -> bool {
    has_pod_resources(level) && pod_model::pod_level::is_set(pod.json())
}

/// Returns the own amount of a pod's spec, or the highest sum over its containers that run at the same time, plus its overhead.
pub fn pod_amount(pod: PodSpec<'_>, list: &str, name: &str, level: u64) -> i64 {
    let own = amount(pod.resources(), list, name).filter(|_| has_pod_resources(level));

    let mut peak = Peak::default();
    for (role, container) in pod_model::containers::of_json(pod.json()) {
        peak.add(
            role,
            &amount(Container::new(container).resources(), list, name).unwrap_or(0),
        );
    }

    let overhead = pod.overhead().get(name).and_then(millis);
    own.unwrap_or(peak.total()).saturating_add(overhead.unwrap_or(0))
}
