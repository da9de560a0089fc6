//! Reads ephemeral containers as ordinary ones, whose fields they share.
use k8s_openapi::api::core::v1::{Container, PodSpec};

/// Returns the ephemeral containers of a pod, without their targets.
pub fn containers(spec: &PodSpec) -> Vec<Container> {
    let containers = serde_json::to_value(&spec.ephemeral_containers).and_then(serde_json::from_value::<Option<_>>);
    containers.ok().flatten().unwrap_or_default()
}
