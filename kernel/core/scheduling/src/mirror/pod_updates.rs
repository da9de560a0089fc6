//! Updates of pods in the mirror, and the cluster events that follow from them.
use super::{
    ClusterEvents, Mirror,
    pods::{Place, PodEntry},
};
use crate::pod_spec::{PodInfo, PodState};
use sampan_api::{Key, Object, Revision};
use sampan_sandbox::scheduler::{self as wire, NodeId, PodId};
use std::sync::Arc;

impl Mirror {
    /// Adds or updates a pod, bound or waiting, as of a revision. Returns its id; `None` if a newer state is known, or
    /// there are no ids left.
    pub fn pod(
        &mut self,
        key: &Key,
        object: &Object,
        info: &Arc<PodInfo>,
        facts: &PodState,
        at: Revision,
    ) -> Option<PodId> {
        let nominated = facts
            .nominated
            .as_deref()
            .filter(|_| facts.node.is_empty())
            .map(Arc::from);

        let Some(id) = self.pods.number(key) else {
            let entry = PodEntry {
                key: key.clone(),
                uid: object.metadata.uid.as_str().into(),
                info: info.clone(),
                class: info.class,
                place: place(facts),
                nominated,
                revision: at,
            };
            return self.add(entry);
        };

        let known = self.pods.get(id)?;
        if known.revision > at {
            return None;
        }

        let mut next = place(facts);
        // The time of the binding is close enough to the start time: it need not be sent again.
        if let (
            Place::Bound { start, node, .. },
            Place::Bound {
                start: was, node: on, ..
            },
        ) = (&mut next, &known.place)
            && node == on
        {
            *start = *was;
        }

        if known.place == next && known.class == info.class && known.nominated == nominated {
            self.pods.note(id, info, at);
            return Some(id);
        }
        self.change(id, info, next, nominated, at);
        Some(id)
    }

    fn add(&mut self, entry: PodEntry) -> Option<PodId> {
        let class = entry.class;
        let waits = entry.place == Place::Waiting;
        let awaited = entry.nominated.is_some();
        let id = self.pods.add(entry)?;
        self.classes.take(class);
        if awaited {
            self.dirty.nominations.insert(id);
        }
        if !waits {
            self.count(id, true);
            self.dirty.pods.insert(id);
            self.cluster_events = self.cluster_events.and(ClusterEvents::POD_BOUND);
        }
        Some(id)
    }

    fn change(&mut self, id: PodId, info: &Arc<PodInfo>, next: Place, nominated: Option<Arc<str>>, at: Revision) {
        let Some(known) = self.pods.get(id) else { return };
        let class = known.class;
        let before = known.place.clone();
        let was_nominated = known.nominated.clone();
        self.count(id, false);
        self.classes.take(info.class);
        self.classes.release_pod(class);
        if was_nominated != nominated || (nominated.is_some() && class != info.class) {
            self.dirty.nominations.insert(id);
        }
        if was_nominated.is_some() && was_nominated != nominated {
            self.cluster_events = self.cluster_events.and(ClusterEvents::CAPACITY_FREED);
        }
        if before != next || class != info.class {
            self.cluster_events = self.cluster_events.and(difference(&before, &next, class != info.class));
            self.dirty.pods.insert(id);
        }
        let info = info.clone();
        self.pods.change(id, |pod| {
            pod.class = info.class;
            pod.info = info;
            pod.place = next;
            pod.nominated = nominated;
            pod.revision = at;
        });
        self.count(id, true);
    }

    /// Removes a pod.
    pub fn remove(&mut self, id: PodId) {
        self.count(id, false);
        let Some(pod) = self.pods.remove(id) else { return };
        self.classes.release_pod(pod.class);
        if pod.nominated.is_some() {
            self.dirty.nominations.insert(id);
        }
        if pod.place != Place::Waiting {
            self.dirty.pods.insert(id);
            self.cluster_events = self
                .cluster_events
                .and(ClusterEvents::CAPACITY_FREED)
                .and(ClusterEvents::POD_REMOVED);
        } else if pod.nominated.is_some() {
            self.cluster_events = self.cluster_events.and(ClusterEvents::CAPACITY_FREED);
        }
    }

    /// Updates a pod whose binding was committed.
    pub fn bound(&mut self, id: PodId, node: &str, start: u32, at: Revision) {
        let Some(info) = self.pods.get(id).map(|pod| pod.info.clone()) else {
            return;
        };
        let place = Place::Bound {
            node: node.into(),
            start,
            ending: false,
        };
        self.change(id, &info, place, None, at);
    }

    /// Nominates a pod for a node, or ends its nomination; `at` is the revision of that change, or 0.
    pub fn nominate(&mut self, id: PodId, node: Option<&str>, at: Revision) {
        self.pods.change(id, |pod| {
            pod.nominated = node.map(Arc::from);
            pod.revision = pod.revision.max(at);
        });
        self.dirty.nominations.insert(id);
    }

    /// Adds the requests of a pod to its node, or subtracts them.
    pub(super) fn count(&mut self, id: PodId, more: bool) {
        let Some(pod) = self.pods.get(id) else { return };
        let Place::Bound { node, .. } = &pod.place else { return };
        if let Some(class) = self.classes.get(pod.class) {
            self.nodes.count_pod(node, &class.wire, more);
        }
    }

    /// Returns a waiting pod as plugins receive it.
    pub fn waiting(&self, id: PodId) -> Option<wire::Pod> {
        let pod = self.pods.get(id)?;
        let pinned = pod.info.pinned.as_deref();
        // The name of a missing node becomes an id that no node has.
        let missing = NodeId(wire::NODE_NUMBERS - 1);
        let pinned = pinned.map_or(NodeId::NONE, |name| self.nodes.number(name).unwrap_or(missing));
        Some(wire::Pod::new(id, pod.class, pinned))
    }
}

fn place(facts: &PodState) -> Place {
    if facts.node.is_empty() {
        Place::Waiting
    } else {
        Place::Bound {
            node: facts.node.as_str().into(),
            start: facts.start,
            ending: facts.deleting,
        }
    }
}

/// Returns the events that follow from a change of a pod's placement or class.
fn difference(before: &Place, next: &Place, other: bool) -> ClusterEvents {
    let cluster_events = match (before, next) {
        (Place::Bound { .. }, Place::Waiting) => ClusterEvents::CAPACITY_FREED.and(ClusterEvents::POD_REMOVED),
        (Place::Waiting, Place::Bound { .. }) => ClusterEvents::POD_BOUND,
        (Place::Bound { ending: false, .. }, Place::Bound { ending: true, .. }) => ClusterEvents::POD_REMOVED,
        _ => ClusterEvents::NONE,
    };
    if other {
        cluster_events
            .and(ClusterEvents::CAPACITY_FREED)
            .and(ClusterEvents::POD_BOUND)
            .and(ClusterEvents::POD_REMOVED)
    } else {
        cluster_events
    }
}
