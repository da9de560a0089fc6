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

impl Handler {
    /// Returns the handler with this name.
    ///
    /// # Errors
    /// The names that nodes know.
    pub fn named(name: &str) -> Result<Self, String> {
        let found = HANDLERS.iter().find(|(known, _)| *known == name);
        found.map(|(_, handler)| *handler).ok_or_else(|| {
            let known = HANDLERS.map(|(known, _)| known).join(", ");
            format!("no runtime for \"{name}\" is configured: nodes have the handlers {known}")
        })
    }
}
