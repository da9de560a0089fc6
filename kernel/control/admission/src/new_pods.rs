//! Completes a new pod before its review, so that the chain sees the fields that it has in Kubernetes.
use super::request::{Operation, Request};
use sampan_api::plugin::World;
use sampan_kinds::{Document, eviction_configuration, pod::explicit};
use sampan_plugin_host::modes::SlotPlugin;
use sampan_state::{Snapshot, features};

/// Returns whether a request creates a pod.
pub fn creates_pod(request: &Request<'_>) -> bool {
    request.is_about("pods") && request.operation == Operation::Create && request.subresource.is_empty()
}

pub fn complete(request: &Request<'_>, pod: &mut Document, state: &Snapshot) {
    let seconds = eviction_seconds_of_plugin(state).unwrap_or_else(|| eviction_configuration::eviction_seconds(state));
    explicit::complete(request.key, pod, state, seconds);
}

/// Returns the time that an upgrade from 0.5 has yet to move into the EvictionConfiguration.
pub fn eviction_seconds_of_plugin(state: &Snapshot) -> Option<u64> {
    if features::in_force(state) >= eviction_configuration::LEVEL {
        return None;
    }

    let plugins = SlotPlugin::all(state, World::Controller, "node-lifecycle");
    let active = SlotPlugin::active(&plugins)?;
    let seconds = active.spec.config["evictionSeconds"].as_u64()?;
    Some(seconds.min(i64::MAX.cast_unsigned()))
}
