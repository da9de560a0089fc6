//! RuntimeClasses: the handlers that nodes have, the annotation that tells a node the handler of a pod, and the version
//! of their runtime.

/// The resource name of RuntimeClasses.
pub const RESOURCE: &str = "runtimeclasses.node.k8s.io";

/// Annotation of a pod with the handler of its RuntimeClass. The servers set it once, so the pod outlives its class.
pub const HANDLER_ANNOTATION: &str = "sampan.dev/runtime-handler";

/// The parts of a node's `containerRuntimeVersion` before the version, and before the feature level.
const RUNTIME_PREFIX: &str = "sampan://";
const LEVEL_INFIX: &str = "+level.";

/// The header in which an agent's watches name its feature level.
pub const LEVEL_HEADER: &str = "sampan-feature-level";

/// Returns the `containerRuntimeVersion` of this build's nodes. It has the level, because every agent overwrites this field: an
/// annotation would outlast a downgrade.
pub fn runtime_version() -> String {
    let version = crate::version::NUMBER;
    let level = crate::FEATURE_LEVEL;
    format!("{RUNTIME_PREFIX}{version}{LEVEL_INFIX}{level}")
}

/// Returns the feature level in a `containerRuntimeVersion`: 0 if an agent names none, and `None` for another program.
pub fn level_of_runtime(version: &str) -> Option<u32> {
    let named = version.strip_prefix(RUNTIME_PREFIX)?.rsplit_once(LEVEL_INFIX);
    Some(named.and_then(|(_, level)| level.parse().ok()).unwrap_or(0))
}

/// The images that a handler runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handler {
    Containers,
    Both,
    /// One HTTP component, whose process ends while it is idle.
    Dormant,
    /// Both, and containers get the GPUs of `NVIDIA_VISIBLE_DEVICES`.
    Nvidia,
}

pub(crate) const DORMANT_HANDLER: &str = "wasm-dormant";

/// The names that other clusters have for such runtimes. Those of runwasi and SpinKube run containers beside modules.
const HANDLERS: [(&str, Handler); 10] = [
    ("runc", Handler::Containers),
    ("crun", Handler::Both),
    ("wasm", Handler::Both),
    ("wasmtime", Handler::Both),
    ("wasmedge", Handler::Both),
    ("wasmer", Handler::Both),
    ("spin", Handler::Both),
    ("spin-v2", Handler::Both),
    (DORMANT_HANDLER, Handler::Dormant),
    ("nvidia", Handler::Nvidia),
];

#[derive(Debug, thiserror::Error)]
#[error("no runtime for \"{0}\" is configured: nodes have the handlers {known}", known = HANDLERS.map(|(name, _)| name).join(", "))]
pub struct UnknownHandler(String);

impl Handler {
    /// Returns all handlers with their names.
    pub fn all() -> impl Iterator<Item = (&'static str, Self)> {
        HANDLERS.into_iter()
    }

    /// Returns the handler with this name.
    pub fn named(name: &str) -> Result<Self, UnknownHandler> {
        let found = HANDLERS.iter().find(|(known, _)| *known == name);
        found
            .map(|(_, handler)| *handler)
            .ok_or_else(|| UnknownHandler(name.to_owned()))
    }
}
