//! Reads ephemeral containers as ordinary ones, whose fields they share.
use k8s_openapi::api::core::v1::{Container, EphemeralContainer, Pod, PodSpec};

/// Returns a container if it is an ephemeral one.
pub fn named<'a>(pod: &'a Pod, name: &str) -> Option<&'a EphemeralContainer> {
    let all = pod.spec.as_ref()?.ephemeral_containers.as_ref()?;
    all.iter().find(|container| container.name == name)
}

/// Returns the ephemeral containers of a pod, without their targets.
pub fn containers(spec: &PodSpec) -> Vec<Container> {
    let containers = spec.ephemeral_containers.iter().flatten();
    let read = |container| serde_json::from_str(&serde_json::to_string(container).ok()?).ok();
    containers.filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn an_ephemeral_container_has_the_input_of_an_ordinary_one() {
        let container = json!({"name": "c", "stdin": true, "stdinOnce": true, "tty": true});
        let spec: super::PodSpec =
            serde_json::from_value(json!({"containers": [container], "ephemeralContainers": [container]})).unwrap();
        assert_eq!(super::containers(&spec), spec.containers);
    }
}
