//! Quantities, and the resources of pods in the types of `k8s-openapi`. [`pod_model`] has the rules.
use k8s_openapi::{
    api::core::v1::{Container, PodSpec, ResourceRequirements},
    apimachinery::pkg::api::resource::Quantity,
};
use pod_model::{
    containers::{Role, with_roles},
    qos::QosClass,
    resources::Peak,
};
use std::collections::BTreeMap;

pub use pod_model::{quantity::*, resources::Resources};

/// Returns the main containers and then the init containers, each with its role.
pub fn containers(spec: &PodSpec) -> impl Iterator<Item = (Role, &Container)> {
    with_roles(&spec.containers, spec.init_containers.iter().flatten(), |init| {
        init.restart_policy.as_deref()
    })
}

/// Returns the `requests` or `limits` of a container or a pod.
fn list<'a>(resources: Option<&'a ResourceRequirements>, list: &str) -> Option<&'a BTreeMap<String, Quantity>> {
    let resources = resources?;
    if list == "limits" {
        resources.limits.as_ref()
    } else {
        resources.requests.as_ref()
    }
}

/// Returns the names and quantities of a list of resources.
pub fn entries(map: Option<&BTreeMap<String, Quantity>>) -> impl Iterator<Item = (&str, &str)> {
    map.into_iter()
        .flatten()
        .map(|(name, quantity)| (name.as_str(), quantity.0.as_str()))
}

/// Returns a container's requests. Without a request the limit counts, as in Kubernetes.
pub fn container_requests(container: &Container) -> BTreeMap<&str, &str> {
    let mut both = BTreeMap::new();
    let resources = container.resources.as_ref();
    both.extend(entries(list(resources, "limits")).chain(entries(list(resources, "requests"))));
    both
}

/// Returns `spec.resources`, unless it is empty.
pub fn pod_level(spec: &PodSpec) -> Option<&ResourceRequirements> {
    let is_set = |own: &&ResourceRequirements| own.requests.iter().chain(&own.limits).any(|list| !list.is_empty());
    spec.resources.as_ref().filter(is_set)
}

/// Returns the requests that add up to a pod's without its overhead: its own, and those of its containers for other resources.
pub fn request_parts(spec: &PodSpec) -> impl Iterator<Item = (Role, BTreeMap<&str, &str>)> {
    let own = list(spec.resources.as_ref(), "requests");
    let of_containers = containers(spec).map(move |(role, container)| {
        let mut requests = container_requests(container);
        requests.retain(|name, _| own.is_none_or(|own| !own.contains_key(*name)));
        (role, requests)
    });
    of_containers.chain(own.map(|own| (Role::Main, entries(Some(own)).collect())))
}

/// Returns a pod's effective request of any resource with its overhead: CPU in thousandths, others in units.
pub fn pod_request(spec: &PodSpec, name: &str) -> u64 {
    let mut peak = Peak::<i64>::default();
    for (role, requests) in request_parts(spec) {
        peak.add(role, &requests.get(name).map_or(0, |text| amount(name, text)));
    }
    let overhead = spec.overhead.as_ref().and_then(|overhead| overhead.get(name));
    let overhead = overhead.map_or(0, |quantity| amount(name, &quantity.0));
    peak.total().saturating_add(overhead).unsigned_abs()
}

/// Parses a quantity of a resource: CPU in thousandths, others in units. An invalid or negative one counts as 0.
pub fn amount(name: &str, text: &str) -> i64 {
    let parsed = if name == "cpu" { millis(text) } else { units(text) };
    parsed.unwrap_or(0).max(0)
}

/// Returns the effective requests of a pod with its overhead, and one pod.
///
/// # Errors
/// If a quantity is invalid.
pub fn pod_requests(spec: &PodSpec) -> Result<Resources, ParseQuantityError> {
    let mut peak = Peak::default();
    for (role, requests) in request_parts(spec) {
        peak.add(role, &Resources::from_quantities(requests)?);
    }
    let sum = peak
        .total()
        .plus(Resources::from_quantities(entries(spec.overhead.as_ref()))?);
    Ok(Resources { pods: 1, ..sum })
}

/// Returns a pod's effective limit of a resource with its overhead; `None` if neither it nor a container has one. `parse` is
/// [`units`] or [`millis`]. An invalid quantity counts as absent.
pub fn pod_limit(spec: &PodSpec, name: &str, parse: fn(&str) -> Result<i64, ParseQuantityError>) -> Option<u64> {
    let amount = |map: Option<&BTreeMap<String, Quantity>>| Some(parse(&map?.get(name)?.0).ok()?.max(0));
    let mut peak = Peak::default();
    for (role, container) in containers(spec) {
        peak.add(role, &amount(list(container.resources.as_ref(), "limits")).unwrap_or(0));
    }
    let own = amount(list(spec.resources.as_ref(), "limits"));
    let limit = own.or(Some(peak.total())).filter(|limit| *limit > 0)?;
    Some(
        limit
            .saturating_add(amount(spec.overhead.as_ref()).unwrap_or(0))
            .unsigned_abs(),
    )
}

/// Returns the QoS class of a pod. An invalid quantity counts as absent.
pub fn qos_class(spec: &PodSpec) -> QosClass {
    let amount =
        |of: Option<&ResourceRequirements>, which: &str, name: &str| wide_millis(&list(of, which)?.get(name)?.0).ok();
    match pod_level(spec) {
        None => QosClass::of(containers(spec).map(|(_, one)| one.resources.as_ref()), amount),
        own => QosClass::of([own], amount),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_overhead_raises_only_limits_that_exist() {
        let container = serde_json::json!({"name": "c", "resources": {"limits": {"cpu": "1"}}});
        let spec = serde_json::json!({"containers": [container], "overhead": {"cpu": "5m", "memory": "1Mi"}});
        let spec = serde_json::from_value(spec).unwrap();
        assert_eq!(pod_limit(&spec, "cpu", millis), Some(1005));
        assert_eq!(pod_limit(&spec, "memory", units), None);
    }

    #[test]
    fn sidecars_count_beside_the_containers_that_run_with_them() {
        let container = |kind: &str, milli: u32| {
            let mut container =
                serde_json::json!({"name": "c", "resources": {"requests": {"cpu": format!("{milli}m")}}});
            if kind == "sidecar" {
                container["restartPolicy"] = "Always".into();
            }
            container
        };
        for (init, expected) in [
            (vec![], 100),
            (vec![("init", 300)], 300),
            (vec![("sidecar", 50)], 150),
            (vec![("init", 300), ("sidecar", 50)], 300),
            (vec![("sidecar", 50), ("init", 300)], 350),
            (vec![("sidecar", 50), ("init", 70), ("sidecar", 20)], 170),
        ] {
            let before: Vec<_> = init.iter().map(|(kind, milli)| container(kind, *milli)).collect();
            let spec = serde_json::json!({"containers": [container("main", 100)], "initContainers": before});
            let requests = pod_requests(&serde_json::from_value(spec).unwrap()).unwrap();
            assert_eq!((requests.milli_cpu, requests.pods), (expected, 1), "{init:?}");
        }
    }
}
