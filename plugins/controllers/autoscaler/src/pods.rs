//! Reads a pod's requests, and decides if its load counts yet.
use crate::quantity;
use sampan_sdk::{
    controller::Object,
    pod_model::containers,
    time,
    views::{Container, PodCondition, PodSpec, PodStatus, ResourceRequirements},
};

/// For this time after its start, a pod's processor time counts only while the pod is ready.
const CPU_INITIALIZATION_MS: u64 = 300_000;

/// A pod whose readiness last changed within this time after its start, and is false, has never been ready.
const INITIAL_READINESS_MS: u64 = 30_000;

/// Returns whether a pod may have used processor time for its start in a window that begins at `since_ms`.
pub fn is_starting(pod: &Object, since_ms: u64) -> bool {
    let ready = pod.condition("Ready").map(PodCondition::new);
    let started = PodStatus::new(pod.status()).start_time().and_then(time::parse);
    let (Some(ready), Some(started)) = (ready, started) else {
        return true;
    };

    let changed = ready.last_transition_time().and_then(time::parse).unwrap_or(started);
    if since_ms < started + CPU_INITIALIZATION_MS {
        ready.status() == "False" || since_ms < changed
    } else {
        ready.status() == "False" && changed < started + INITIAL_READINESS_MS
    }
}

/// Returns the request of one container, or else of the pod or all its containers and sidecars, in thousandths.
pub fn request(pod: &Object, resource: &str, only: Option<&str>) -> Result<f64, String> {
    let request = |resources: ResourceRequirements<'_>| quantity::parse(resources.requests().get(resource)?);
    if let (None, Some(own)) = (only, request(PodSpec::new(pod.spec()).resources())) {
        return Ok(own);
    }

    let containers = containers::long_running(pod.spec()).map(Container::new);
    let counted = containers.filter(|container| only.is_none_or(|name| container.name() == name));
    let requests = counted.map(|container| {
        request(container.resources()).ok_or_else(|| {
            let container = container.name();
            let pod = pod.name();
            format!("missing request for {resource} in container {container} of Pod {pod}: set one, or use a target of type AverageValue")
        })
    });
    requests.sum()
}
