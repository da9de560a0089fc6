//! Keeps the ingress away from a port that a pod with `hostNetwork` may use without declaring it.
//!
//! The owner of a socket is not known here. So a port that was in use is released only when it has been free for some time,
//! and no such pod of the node is starting or has just started.
use sampan_api::{Key, Object, views::PodStatus};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which a port must be free. The end of a container shows in its pod's status only later.
const MIN_FREE: Duration = Duration::from_secs(10);

/// Time that a pod has to open its port after its start, or to appear after its predecessor.
const START_TIME: Duration = Duration::from_secs(30);

/// Time after which a free port is released whatever the pods do. It exceeds the longest delay of a container's restart.
const MAX_FREE: Duration = Duration::from_secs(6 * 60);

/// The parts of a pod that change when it restarts.
#[derive(PartialEq)]
struct PodState {
    uid: String,
    restarts: Vec<i64>,
    is_running: bool,
}

impl PodState {
    fn of(pod: &Object) -> Self {
        let status = pod.field_value("status");
        let status = PodStatus::new(&status);
        let containers = status.container_statuses();
        let first = status.init_container_statuses();

        let restarts = containers.iter().chain(first).map(|one| one.restart_count());
        PodState {
            uid: pod.metadata.uid.clone(),
            restarts: restarts.collect(),
            is_running: status.phase() == "Running"
                && pod.metadata.deletion_timestamp.is_none()
                && containers.iter().all(|one| one.state().running().is_set())
                && first.iter().all(|one| !one.state().waiting().is_set()),
        }
    }
}

#[derive(Default)]
struct Port {
    /// This agent has seen another's socket there.
    was_in_use: bool,
    free_since: Option<Instant>,
}

#[derive(Default)]
pub struct OccupiedPorts {
    ports: BTreeMap<u16, Port>,
    /// The pods with `hostNetwork` on this node that have not ended.
    pods: BTreeMap<Key, PodState>,
    have_pods_changed: bool,
    /// The last time at which one of them has changed or did not run.
    last_restart: Option<Instant>,
    next_probe: Option<Instant>,
}

impl OccupiedPorts {
    /// `pod` is None unless it has `hostNetwork`, is on this node, and has not ended.
    pub fn set_pod(&mut self, key: &Key, pod: Option<&Object>) {
        let before = match pod {
            Some(pod) => self.pods.insert(key.clone(), PodState::of(pod)),
            None => self.pods.remove(key),
        };
        self.have_pods_changed |= before.as_ref() != self.pods.get(key);
    }

    pub fn has_pods(&self) -> bool {
        !self.pods.is_empty()
    }

    /// Adds a port. `is_in_use` is false if only the previous agent has left it to another.
    pub fn insert(&mut self, number: u16, is_in_use: bool) {
        let port = Port {
            was_in_use: is_in_use,
            free_since: None,
        };
        self.ports.insert(number, port);
    }

    pub fn contains(&self, number: u16) -> bool {
        self.ports.contains_key(&number)
    }

    pub fn retain(&mut self, stays: impl Fn(u16) -> bool) {
        self.ports.retain(|number, _| stays(*number));
    }

    /// Returns the ports at which another's socket was seen.
    pub fn in_use(&self) -> BTreeSet<u16> {
        let ports = self.ports.iter().filter(|(_, port)| port.was_in_use);
        ports.map(|(number, _)| *number).collect()
    }

    /// Returns the time of the next probe.
    pub fn due(&self) -> Option<Instant> {
        self.next_probe.filter(|_| !self.ports.is_empty())
    }

    /// Probes the ports if that is due, and releases those that no pod is expected to open again. All pods must be known.
    pub fn release(&mut self, now: Instant, is_in_use: impl Fn(u16) -> bool) {
        if std::mem::take(&mut self.have_pods_changed) || self.pods.values().any(|pod| !pod.is_running) {
            self.last_restart = Some(now);
        }
        if self.ports.is_empty() || self.next_probe.is_some_and(|next| now < next) {
            return;
        }
        self.next_probe = Some(now + PROBE_INTERVAL);

        let is_restarting = self.last_restart.is_some_and(|last| now < last + START_TIME);
        let wait = if is_restarting { MAX_FREE } else { MIN_FREE };
        self.ports.retain(|number, port| {
            if is_in_use(*number) {
                port.was_in_use = true;
                port.free_since = None;
                return true;
            }
            now < *port.free_since.get_or_insert(now) + wait
        });
    }
}
