//! The requests and limits of a whole pod, `spec.resources`. Each takes the place of the sum of the containers.
//!
//! ```
//! use pod_model::pod_level;
//! use serde_json::json;
//!
//! let mut spec = json!({
//!     "resources": {"limits": {"cpu": "1", "memory": "1Gi"}},
//!     "containers": [{"resources": {"requests": {"cpu": "100m"}}}, {"resources": {"limits": {"cpu": "200m"}}}],
//! });
//! assert!(pod_level::complete(&mut spec));
//! assert_eq!(spec["resources"]["requests"], json!({"cpu": "300m", "memory": "1Gi"}));
//! assert_eq!(pod_level::conflicts(&spec), []);
//! ```
use crate::{containers, quantity, resources::Peak};
use object_views::{Container, PodSpec, ResourceRequirements};
use serde_json::Value;
use std::collections::BTreeSet;

pub(crate) const REQUESTS: &str = ResourceRequirements::REQUESTS.name;
const LIMITS: &str = ResourceRequirements::LIMITS.name;

/// Returns whether a pod's spec has a request or a limit of its own.
pub fn is_set(spec: &Value) -> bool {
    names(spec, REQUESTS).chain(names(spec, LIMITS)).next().is_some()
}

/// Returns whether a pod can have an amount of this resource.
pub fn is_supported(name: &str) -> bool {
    matches!(name, "cpu" | "memory") || is_hugepages(name)
}

fn is_hugepages(name: &str) -> bool {
    name.starts_with("hugepages-")
}

fn names<'a>(of: &'a Value, list: &str) -> impl Iterator<Item = &'a String> + use<'a> {
    amounts(of, list)
        .as_object()
        .into_iter()
        .flat_map(|amounts| amounts.keys())
}

/// Returns the `requests` or `limits` of a container, of a pod's spec, or of the status of either.
pub(crate) fn amounts<'a>(of: &'a Value, list: &str) -> &'a Value {
    &Container::new(of).resources().json()[list]
}

/// Returns an entry of the `requests` or `limits` of a container or a pod, in thousandths.
pub(crate) fn amount(of: &Value, list: &str, name: &str) -> Option<i64> {
    match &amounts(of, list)[name] {
        Value::String(text) => quantity::millis(text).ok(),
        Value::Number(number) => quantity::millis(&number.to_string()).ok(),
        _ => None,
    }
}

/// Returns the effective amount of the containers, if any has one. A limit stands for a missing request.
fn of_containers(spec: &Value, list: &str, name: &str) -> Option<i64> {
    let mut peak = None::<Peak<i64>>;
    for (role, container) in containers::of_json(spec) {
        if let Some(own) = amount(container, list, name).or_else(|| amount(container, LIMITS, name)) {
            peak.get_or_insert_default().add(role, &own);
        }
    }
    peak.map(Peak::total)
}

fn format(name: &str, millis: i64) -> String {
    let text = if name == "cpu" || millis % 1000 != 0 {
        quantity::format_millis(millis)
    } else {
        quantity::format_bytes(millis.unsigned_abs() / 1000)
    };
    quantity::canonical(&text).unwrap_or(text)
}

/// Sets Kubernetes' defaults, and returns whether any were missing. A pod gets the huge pages of its containers. One with limits
/// requests what its containers do, or else its limit.
pub fn complete(spec: &mut Value) -> bool {
    if !is_set(spec) {
        return false;
    }

    let map = |list: &str| amounts(spec, list).as_object().cloned().unwrap_or_default();
    let mut requests = map(REQUESTS);
    let mut limits = map(LIMITS);
    let before = requests.len() + limits.len();
    let sum = |list: &str, name: &str| Some(Value::from(format(name, of_containers(spec, list, name)?)));

    let limited: BTreeSet<_> = containers::of_json(spec)
        .flat_map(|(_, container)| names(container, LIMITS))
        .collect();
    for name in limited {
        if is_hugepages(name)
            && !requests.contains_key(name)
            && let Some(sum) = sum(LIMITS, name)
        {
            limits.entry(name).or_insert(sum);
        }
    }
    if limits.is_empty() {
        return false;
    }

    let sums = ["cpu", "memory"].map(|name| Some((name.to_owned(), sum(REQUESTS, name)?)));
    for (name, default) in sums.into_iter().flatten().chain(limits.clone()) {
        requests.entry(name).or_insert(default);
    }

    let has_changed = requests.len() + limits.len() != before;
    spec[PodSpec::RESOURCES][REQUESTS] = requests.into();
    spec[PodSpec::RESOURCES][LIMITS] = limits.into();
    has_changed
}

/// Returns the fields of a spec in which containers exceed their pod, each with a message.
pub fn conflicts(spec: &Value) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for list in [REQUESTS, LIMITS] {
        for name in names(spec, list).filter(|name| is_supported(name)) {
            let Some(own) = amount(spec, list, name) else { continue };
            // The limits of containers may add up to more than the pod's, and their requests may not.
            if let Some(sum) = of_containers(spec, REQUESTS, name).filter(|sum| *sum > own) {
                let sum = format(name, sum);
                let message = format!("must be greater than or equal to aggregate container requests of {sum}");
                found.push((format!("resources.{list}[{name}]"), message));
            }
            for (at, container) in PodSpec::new(spec).containers().iter().enumerate() {
                if list == LIMITS && amount(container.json(), list, name) > Some(own) {
                    let message = format!("must be less than or equal to pod limits of {}", format(name, own));
                    found.push((format!("containers[{at}].resources.limits[{name}]"), message));
                }
            }
        }
    }
    found
}
