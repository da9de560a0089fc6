//! Counters of the agent's metrics, which change with each event. All other series are read at a scrape.
use crate::reconcile::{Exit, Index, ProbeKind, ProbeResult, Role};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, atomic::AtomicU64},
    time::{Duration, Instant},
};

/// Upper bounds of the buckets of durations, in seconds. A last bucket has no bound.
pub const BOUNDS: [f64; 11] = [0.005, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 30.0, 60.0, 120.0, 600.0];

/// A histogram over [`BOUNDS`].
#[derive(Clone, Copy, Default)]
pub struct Durations {
    pub buckets: [u64; BOUNDS.len() + 1],
    pub sum: Duration,
}

impl Durations {
    pub fn add(&mut self, took: Duration) {
        self.buckets[BOUNDS.partition_point(|bound| *bound < took.as_secs_f64())] += 1;
        self.sum += took;
    }
}

/// The runs of an operation or of a probe.
#[derive(Clone, Copy, Default)]
pub struct Runs {
    pub succeeded: u64,
    pub failed: u64,
    /// Probes that could not be run.
    pub unknown: u64,
    pub durations: Durations,
}

/// Attempts to start pods, and the failures of their sandboxes and first containers.
#[derive(Clone, Copy, Default)]
pub struct Starts {
    pub all: u64,
    pub failed: u64,
}

/// The probes of a pod's containers.
pub type Probes = BTreeMap<(Index, ProbeKind), Runs>;

#[derive(Default)]
pub struct Counters {
    /// By the kubelet's name of the operation.
    pub operations: Mutex<BTreeMap<&'static str, Runs>>,
    /// By the pod's uid.
    pub probes: Mutex<HashMap<String, Probes>>,
    /// By the kubelet's name of the container's type.
    pub container_starts: Mutex<BTreeMap<&'static str, u64>>,
    /// By that name, the exit code and the reason.
    pub container_ends: Mutex<BTreeMap<(&'static str, i32, &'static str), u64>>,
    pub pod_starts: Mutex<Durations>,
    pub user_namespace_starts: Mutex<Starts>,
    pub pod_syncs: Mutex<Durations>,
    /// By the name of the signal.
    pub evictions: Mutex<BTreeMap<&'static str, u64>>,
    pub failed_renewals: Arc<AtomicU64>,
}

fn container_type(role: Role) -> &'static str {
    match role {
        Role::Init | Role::Sidecar => "init_container",
        Role::Main => "container",
        Role::Ephemeral => "ephemeral_container",
    }
}

impl Counters {
    pub fn container_start(&self, role: Role) {
        *self.container_starts.lock().entry(container_type(role)).or_default() += 1;
    }

    pub fn container_end(&self, role: Role, exit: &Exit) {
        let key = (container_type(role), exit.code, exit.reason());
        *self.container_ends.lock().entry(key).or_default() += 1;
    }

    pub fn operation(&self, name: &'static str, begun: Instant, has_succeeded: bool) {
        let mut operations = self.operations.lock();
        let runs = operations.entry(name).or_default();
        runs.succeeded += u64::from(has_succeeded);
        runs.failed += u64::from(!has_succeeded);
        runs.durations.add(begun.elapsed());
    }

    /// Counts a probe if `probes` has its pod: it may end after the pod was removed.
    pub fn probe(&self, uid: &str, probe: (Index, ProbeKind), begun: Instant, result: &ProbeResult) {
        let mut probes = self.probes.lock();
        let Some(of_pod) = probes.get_mut(uid) else { return };
        let runs = of_pod.entry(probe).or_default();
        match result {
            ProbeResult::Success | ProbeResult::Warning(_) => runs.succeeded += 1,
            ProbeResult::Failure(_) => runs.failed += 1,
            ProbeResult::Unknown(_) => runs.unknown += 1,
        }
        runs.durations.add(begun.elapsed());
    }
}
