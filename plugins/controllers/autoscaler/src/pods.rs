//! Reads a pod's requests, and decides if its load counts yet.
use crate::{quantity, text};
use sampan_sdk::{controller::Object, pod_model::containers, time};

/// For this time after its start, a pod's processor time counts only while the pod is ready.
const CPU_INITIALIZATION_MS: u64 = 300_000;

/// A pod whose readiness last changed within this time after its start, and is false, has never been ready.
const INITIAL_READINESS_MS: u64 = 30_000;

/// Returns whether a pod may have used processor time for its start in a window that begins at `since_ms`.
pub fn is_starting(pod: &Object, since_ms: u64) -> bool {
    let (Some(ready), Some(started)) = (pod.condition("Ready"), time::parse(text(&pod.status()["startTime"]))) else {
        return true;
    };
    let changed = time::parse(text(&ready["lastTransitionTime"])).unwrap_or(started);
    if since_ms < started + CPU_INITIALIZATION_MS {
        ready["status"] == "False" || since_ms < changed
    } else {
        ready["status"] == "False" && changed < started + INITIAL_READINESS_MS
    }
}

/// Returns the request of one container, or else of the pod or all its containers and sidecars, in thousandths.
pub fn request(pod: &Object, resource: &str, only: Option<&str>) -> Result<f64, String> {
    if let (None, Some(own)) = (only, quantity::parse(&pod.spec()["resources"]["requests"][resource])) {
        return Ok(own);
    }
    let containers = containers::long_running(pod.spec());
    let counted = containers.filter(|container| only.is_none_or(|name| container["name"] == name));
    let requests = counted.map(|container| {
        quantity::parse(&container["resources"]["requests"][resource]).ok_or_else(|| {
            let (container, pod) = (text(&container["name"]), pod.name());
            format!("missing request for {resource} in container {container} of Pod {pod}: set one, or use a target of type AverageValue")
        })
    });
    requests.sum()
}
