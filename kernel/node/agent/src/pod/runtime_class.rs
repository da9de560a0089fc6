//! Checks a pod against the handler of its RuntimeClass.
use super::{ConfigError, ephemeral};
use k8s_openapi::api::core::v1::Pod;
use sampan_api::runtime_class::{HANDLER_ANNOTATION, Handler};

/// Returns the handler of a pod.
///
/// # Errors
/// If this node does not have it.
pub fn handler(pod: &Pod) -> Result<Handler, ConfigError> {
    let class = pod.spec.as_ref().and_then(|spec| spec.runtime_class_name.as_deref());
    let name = pod
        .metadata
        .annotations
        .as_ref()
        .and_then(|all| all.get(HANDLER_ANNOTATION));
    match class.filter(|class| !class.is_empty()).zip(name) {
        Some((class, name)) => {
            Handler::named(name).map_err(|error| ConfigError::config(format!("RuntimeClass \"{class}\": {error}")))
        }
        None => Ok(Handler::Both),
    }
}

/// Checks that the pod's handler runs the image of a container. Ephemeral containers are exempt.
///
/// # Errors
/// If the image is Wasm, and the handler runs only containers.
pub fn check_image(pod: &Pod, container: &str, is_wasm: bool) -> Result<(), ConfigError> {
    if handler(pod)? == Handler::Both || !is_wasm || ephemeral::named(pod, container).is_some() {
        return Ok(());
    }
    Err(ConfigError::config(
        "the image is a Wasm module, and the pod's RuntimeClass runs only containers: leave runtimeClassName out, or use \
         the handler wasm",
    ))
}
