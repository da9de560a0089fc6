//! Quantities, and the resources of pods in the types of `k8s-openapi`. [`pod_model`] has the rules.
use k8s_openapi::{
    api::core::v1::{Container, PodSpec},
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

/// Returns a container's `requests` or `limits`.
fn list<'a>(container: &'a Container, list: &str) -> Option<&'a BTreeMap<String, Quantity>> {
    let resources = container.resources.as_ref()?;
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
    both.extend(entries(list(container, "limits")).chain(entries(list(container, "requests"))));
    both
}

/// Returns the effective requests of a pod with its overhead, and one pod.
///
/// # Errors
/// If a quantity is invalid.
pub fn pod_requests(spec: &PodSpec) -> Result<Resources, ParseQuantityError> {
    let mut peak = Peak::default();
    for (role, container) in containers(spec) {
        peak.add(role, &Resources::from_quantities(container_requests(container))?);
    }
    let sum = peak
        .total()
        .plus(Resources::from_quantities(entries(spec.overhead.as_ref()))?);
    Ok(Resources { pods: 1, ..sum })
}

/// Returns a pod's effective limit of a resource with its overhead; `None` if no container has one. `parse` is [`units`] or
/// [`millis`]. An invalid quantity counts as absent.
pub fn pod_limit(spec: &PodSpec, name: &str, parse: fn(&str) -> Result<i64, ParseQuantityError>) -> Option<u64> {
    let amount = |map: Option<&BTreeMap<String, Quantity>>| Some(parse(&map?.get(name)?.0).ok()?.max(0));
    let mut peak = Peak::default();
    for (role, container) in containers(spec) {
        peak.add(role, &amount(list(container, "limits")).unwrap_or(0));
    }
    let limit = Some(peak.total()).filter(|limit| *limit > 0)?;
    Some(
        limit
            .saturating_add(amount(spec.overhead.as_ref()).unwrap_or(0))
            .unsigned_abs(),
    )
}

/// Returns the QoS class of a pod. An invalid quantity counts as absent.
pub fn qos_class(spec: &PodSpec) -> QosClass {
    QosClass::of(containers(spec), |(_, container), which, name| {
        wide_millis(&list(container, which)?.get(name)?.0).ok()
    })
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
