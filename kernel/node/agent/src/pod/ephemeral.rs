//! Reads ephemeral containers as ordinary ones, whose fields they share.
use k8s_openapi::api::core::v1::{Container, PodSpec};

/// Returns the ephemeral containers of a pod, without their targets.
pub fn containers(spec: &PodSpec) -> Vec<Container> {
    let containers = spec.ephemeral_containers.iter().flatten();
    let read = |container| serde_json::from_str(&serde_json::to_string(container).ok()?).ok();
    containers.filter_map(read).collect()
}
