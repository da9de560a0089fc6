//! Checks a pod against the handler of its RuntimeClass.
use super::{ConfigError, ephemeral};
use k8s_openapi::api::core::v1::Pod;
use sampan_api::{
    dormant,
    runtime_class::{HANDLER_ANNOTATION, Handler},
};
use sampan_wasm::Kind;

/// Returns the handler of a pod.
///
/// # Errors
/// If this node does not have it.
fn handler(pod: &Pod) -> Result<Handler, ConfigError> {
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

pub fn is_dormant(pod: &Pod) -> bool {
    matches!(handler(pod), Ok(Handler::Dormant))
}

pub fn is_nvidia(pod: &Pod) -> bool {
    matches!(handler(pod), Ok(Handler::Nvidia))
}

/// Checks that this node has the pod's handler, and that the handler honours the pod's fields.
///
/// # Errors
/// With the handler or the first such field.
pub fn check(pod: &Pod) -> Result<(), ConfigError> {
    if handler(pod)? != Handler::Dormant {
        return Ok(());
    }
    let spec = serde_json::to_value(&pod.spec).unwrap_or_default();
    let has_annotation = |name: &str| pod.metadata.annotations.iter().any(|all| all.contains_key(name));
    match dormant::refusals(&spec, has_annotation).first() {
        Some(refusal) => Err(ConfigError::config(format!("{}: {refusal}", refusal.field))),
        None => Ok(()),
    }
}

/// Checks that the pod's handler runs the image of a container; `kind` is `None` unless that is Wasm.
///
/// # Errors
/// If it does not. An ephemeral container may be Wasm beside containers.
pub fn check_image(pod: &Pod, container: &str, kind: Option<Kind>) -> Result<(), ConfigError> {
    let message = match handler(pod)? {
        Handler::Containers if kind.is_some() && ephemeral::named(pod, container).is_none() => {
            "the image is a Wasm module, and the pod's RuntimeClass runs only containers: leave runtimeClassName out, or use \
             the handler wasm"
        }
        Handler::Dormant if kind != Some(Kind::Server) => {
            "the image is not a Wasm component that serves wasi:http, and a dormant pod runs nothing else: leave \
             runtimeClassName out"
        }
        _ => return Ok(()),
    };
    Err(ConfigError::config(message))
}
