//! Completes a new pod before its review, so that the chain sees the fields that it has in Kubernetes.
use super::request::{Operation, Request};
use parking_lot::Mutex;
use sampan_api::{
    Revision,
    plugin::{self, Mode, World},
};
use sampan_kinds::{Document, pod::explicit};
use sampan_plugin_host::modes::SlotPlugin;
use sampan_state::Snapshot;

/// The time for which a pod stays on an unready node, unless the controller of nodes has another one.
const EVICTION_SECONDS: u64 = 300;

/// Returns whether a request creates a pod.
pub fn creates_pod(request: &Request<'_>) -> bool {
    request.is_about("pods") && request.operation == Operation::Create && request.subresource.is_empty()
}

/// Keeps the eviction time with the revision of the Plugin objects, since finding it reads them all.
#[derive(Default)]
pub struct NewPods(Mutex<Option<(Revision, u64)>>);

impl NewPods {
    pub fn complete(&self, request: &Request<'_>, pod: &mut Document, state: &Snapshot) {
        explicit::complete(request.key, pod, state, self.eviction_seconds(state));
    }

    fn eviction_seconds(&self, state: &Snapshot) -> u64 {
        let (revision, mut known) = (state.changed_at(plugin::RESOURCE), self.0.lock());
        if let Some((_, seconds)) = known.filter(|(read_at, _)| *read_at == revision) {
            return seconds;
        }
        let slot = SlotPlugin::all(state, World::Controller, "node-lifecycle");
        let active = slot.iter().find(|plugin| plugin.spec.mode == Mode::Active);
        let seconds = active.and_then(|plugin| plugin.spec.config["evictionSeconds"].as_u64());
        known.insert((revision, seconds.unwrap_or(EVICTION_SECONDS))).1
    }
}
