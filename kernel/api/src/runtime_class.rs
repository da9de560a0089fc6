//! RuntimeClasses: the handlers that nodes have, and the annotation that tells a node the handler of a pod.

/// The resource name of RuntimeClasses.
pub const RESOURCE: &str = "runtimeclasses.node.k8s.io";

/// Annotation of a pod with the handler of its RuntimeClass. The servers set it once, so the pod outlives its class.
pub const HANDLER_ANNOTATION: &str = "sampan.dev/runtime-handler";

/// The images that a handler runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handler {
    Containers,
    Wasm,
    Both,
}

/// The names that other clusters have for such runtimes.
const HANDLERS: [(&str, Handler); 3] = [
    ("runc", Handler::Containers),
    ("crun", Handler::Both),
    ("wasmtime", Handler::Wasm),
];

#[derive(Debug, thiserror::Error)]
#[error("no runtime for \"{0}\" is configured: nodes have the handlers {known}", known = HANDLERS.map(|(name, _)| name).join(", "))]
pub struct UnknownHandler(String);

impl Handler {
    /// Returns the handler with this name.
    pub fn named(name: &str) -> Result<Self, UnknownHandler> {
        let found = HANDLERS.iter().find(|(known, _)| *known == name);
        found
            .map(|(_, handler)| *handler)
            .ok_or_else(|| UnknownHandler(name.to_owned()))
    }
}
