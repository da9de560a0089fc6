//! Completes a new pod before its review, so that the chain sees the fields that it has in Kubernetes.
use super::request::{Operation, Request};
use sampan_api::plugin::{Mode, World};
use sampan_kinds::{Document, pod::explicit};
use sampan_plugin_host::modes::SlotPlugin;
use sampan_state::Snapshot;

/// The time for which a pod stays on an unready node, unless the controller of nodes has another one.
const EVICTION_SECONDS: u64 = 300;

/// Returns whether a request creates a pod.
pub fn creates_pod(request: &Request<'_>) -> bool {
    request.is_about("pods") && request.operation == Operation::Create && request.subresource.is_empty()
}

pub fn complete(request: &Request<'_>, pod: &mut Document, state: &Snapshot) {
    let slot = SlotPlugin::all(state, World::Controller, "node-lifecycle");
    let active = slot.iter().find(|plugin| plugin.spec.mode == Mode::Active);
    let seconds = active.and_then(|plugin| plugin.spec.config["evictionSeconds"].as_u64());
    explicit::complete(request.key, pod, state, seconds.unwrap_or(EVICTION_SECONDS));
}
