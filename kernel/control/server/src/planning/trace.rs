//! Notes what happens in a fork and cannot be read from its last state: the authors of deletions, and the lowest counts on the way.
use super::workloads;
use sampan_api::{Key, Object, pod_model::well_known::SERVICE_NAME, rpc::Origin, views::EndpointSlice};
use sampan_plugin_host::PendingEvent;
use sampan_state::{Event, EventKind, Snapshot};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

pub const SLICES: &str = "endpointslices.discovery.k8s.io";

/// The change of a count since the fork began, and its lowest value after any commit.
#[derive(Clone, Copy, Default)]
pub struct CountChange {
    pub now: i64,
    pub least: i64,
}

pub struct Trace {
    /// The real state.
    pub base: Snapshot,
    /// The last version of each object of the real state that has changed.
    pub changed: BTreeMap<Key, Arc<Object>>,
    /// The objects of the real state whose deletion has begun in the fork, each with who has begun it.
    pub deleted: BTreeMap<Key, Origin>,
    /// The objects that the steps have written.
    pub written: BTreeSet<Key>,
    /// The ready pods of each workload whose pods have changed.
    pub ready_pods: BTreeMap<Key, CountChange>,
    /// The ready endpoints of each Service whose slices have changed.
    pub endpoints: BTreeMap<Key, CountChange>,
    /// The workload of each changed pod by its uid. It stays the same when the pod's owners go.
    pub workloads: HashMap<String, Key>,
    /// The last message of each Event that matters, by its object and its reason.
    pub messages: BTreeMap<(Key, String), String>,
    /// The size of the objects that only the fork holds.
    pub written_bytes: usize,
}

impl Trace {
    pub fn new(base: Snapshot) -> Self {
        Trace {
            base,
            changed: BTreeMap::new(),
            deleted: BTreeMap::new(),
            written: BTreeSet::new(),
            ready_pods: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            workloads: HashMap::new(),
            messages: BTreeMap::new(),
            written_bytes: 0,
        }
    }

    /// Returns the version of an object in the real state. A new object under the same name has none.
    pub fn real(&self, key: &Key, object: &Object) -> Option<Arc<Object>> {
        self.base
            .get(key)
            .filter(|real| real.metadata.uid == object.metadata.uid)
    }

    pub fn note_event(&mut self, event: PendingEvent) {
        if event.kind == "Warning" || event.reason == "Preempted" {
            self.messages.insert((event.about, event.reason), event.message);
        }
    }

    /// Makes the report look at the workload of a pod that waits already, so that a run without the change finds it, too.
    pub fn note_waiting(&mut self, key: &Key, object: &Object) {
        if key.resource == "pods" {
            self.ready_pods
                .entry(workloads::of(key, object, [&self.base; 2]))
                .or_default();
        }
    }

    /// Notes the changes that have led to this state.
    pub fn note_changes(&mut self, events: &[Arc<Event>], state: &Snapshot) {
        let mut workloads = BTreeSet::new();
        let mut services = BTreeSet::new();
        for event in events {
            self.note_object(event);
            let key = &event.key;
            let before = event.previous.as_deref();
            let after = (event.kind != EventKind::Deleted).then_some(&*event.object);
            if key.resource == "pods" {
                let pod = before.unwrap_or(&event.object);
                let workload = self.workloads.entry(pod.metadata.uid.clone());
                let workload = workload.or_insert_with(|| workloads::of(key, pod, [&self.base, state]));
                let [before, after] = [before, after].map(|pod| i64::from(pod.is_some_and(workloads::is_ready)));
                self.ready_pods.entry(workload.clone()).or_default().now += after - before;
                workloads.insert(workload.clone());
            } else if let Some(name) = event
                .object
                .metadata
                .labels
                .get(SERVICE_NAME)
                .filter(|_| key.resource == SLICES)
            {
                let service = Key::new("services", &key.namespace, name);
                let [before, after] = [before, after].map(|slice| slice.map_or(0, ready_endpoints));
                self.endpoints.entry(service.clone()).or_default().now += after - before;
                services.insert(service);
            }
        }

        for (levels, keys) in [(&mut self.ready_pods, workloads), (&mut self.endpoints, services)] {
            for key in keys {
                levels
                    .entry(key)
                    .and_modify(|level| level.least = level.least.min(level.now));
            }
        }
    }

    fn note_object(&mut self, event: &Event) {
        let Event { key, object, .. } = event;
        let is_gone = event.kind == EventKind::Deleted;

        let own = event.previous.as_deref();
        let own = own.filter(|before| before.metadata.resource_version > self.base.revision());
        self.written_bytes += if is_gone { 0 } else { object.footprint() };
        self.written_bytes = self.written_bytes.saturating_sub(own.map_or(0, Object::footprint));

        let origin = event.cause.origin.as_deref();
        if origin.is_some_and(|origin| !origin.user.is_empty()) {
            self.written.insert(key.clone());
        }

        let Some(real) = self.real(key, object) else {
            return;
        };
        self.changed.insert(key.clone(), object.clone());
        if is_gone || (object.metadata.deletion_timestamp.is_some() && real.metadata.deletion_timestamp.is_none()) {
            self.deleted
                .entry(key.clone())
                .or_insert_with(|| origin.cloned().unwrap_or_default());
        }
    }
}

/// Counts the endpoints of a slice that get new connections.
pub fn ready_endpoints(slice: &Object) -> i64 {
    let endpoints = slice.field_value(EndpointSlice::ENDPOINTS.name);
    let endpoints = EndpointSlice::ENDPOINTS.read(&endpoints).iter();
    let ready = endpoints.filter(|endpoint| endpoint.conditions().ready() != Some(false));
    ready.map(|_| 1).sum()
}
