//! The scheduling loop: takes waiting pods from a queue, calls the plugin, and commits bindings and preemptions.
//!
//! The plugin decides where a pod goes and which pods are preempted for it; everything else is done here, in one thread
//! for each scheduler name. The loop never stalls on a plugin: one that traps, exceeds its time or gives an invalid
//! answer is replaced between two calls, by a fresh instance, by the last good plugin, or by the built-in scheduler. If
//! a single pod makes a plugin fail, that pod is put aside (`cycle/failure_bisector`). A plugin that leaves pods waiting
//! which the last good one would place is rolled back (`cycle/starvation`, `unplaced_pods`).
//!
//! Modules: `cycle` (a call, its answer, and committing it), `instance` (a plugin instance that is kept up to date),
//! `explain` and `recorder` (the answers to queries), `volumes` (the pods with claims), `commit` (admission).
//!
//! Keeps the invariant P3 of `docs/internals/plugins.md`.
mod commit;
mod cycle;
mod explain;
mod instance;
mod metrics;
mod recorder;
mod unplaced_pods;
mod volumes;

pub use volumes::{Reservation, VolumeTopology};

use crate::{
    mirror::{Mirror, POD_GROUPS, WATCHED_RESOURCES, pods::Place},
    pod_spec::PodState,
    queries::PolicyQuery,
    queue::Queue,
};
use cycle::{failure_bisector::FailureBisector, make};
use instance::Instance;
use recorder::Recorder;
use sampan_api::{
    Key, Object, Revision, Selection,
    plugin::{DEFAULT_SCHEDULER, World},
};
use sampan_plugin_host::{
    ControlPlane, EventRecorder, LoadedPlugin, PluginRegistry, PolicyHandler, Role, SlotInstances,
};
use sampan_replica::{Batch, ReplicaHandle, origin};
use sampan_sandbox::scheduler::{MAX_LABELS, PodId};
use sampan_state::{Event, EventKind, Snapshot};
use std::{sync::Arc, time::Instant};
use tokio::sync::mpsc;
use unplaced_pods::UnplacedPods;

/// Number of pods in one call, and so of bindings in one Raft entry. Pod groups may exceed it.
const BATCH: usize = 256;

/// The loop of one scheduler name.
pub struct SchedulingLoop {
    slot: String,
    replica: ReplicaHandle,
    events: EventRecorder,
    control_plane: Arc<dyn ControlPlane>,
    instances: SlotInstances<Instance>,
    mirror: Mirror,
    queue: Queue,
    pending: [sampan_metrics::Share; 3],
    volumes: &'static dyn VolumeTopology,
    claimants: volumes::Claimants,
    bisector: FailureBisector,
    unplaced_pods: UnplacedPods,
    /// The plugin that decided last.
    decides: Option<LoadedPlugin>,
    /// The digest of a shadow that failed to explain. It stays a shadow, and is not asked again.
    cannot_explain: String,
    questions: mpsc::Receiver<PolicyQuery>,
    asked: Vec<PolicyQuery>,
    recorder: Option<Recorder>,
    /// The term in which the plugins were last synced.
    term: Option<u64>,
    /// True if a resync would free the memory of many deleted pods, here and in the instances.
    is_oversized: bool,
}

impl PolicyHandler for SchedulingLoop {
    fn watched_resources(&self) -> impl Iterator<Item = &str> {
        WATCHED_RESOURCES
            .into_iter()
            .chain(self.volumes.resources().iter().copied())
    }

    fn resync(&mut self, snapshot: &Snapshot) {
        (
            self.mirror,
            self.queue,
            self.bisector,
            self.claimants,
            self.unplaced_pods,
        ) = Default::default();
        // The instances know the ids of the old mirror.
        self.instances.clear();
        if let Some(mut recorder) = self.recorder.take() {
            recorder.end("the scheduler has read the whole state again");
        }
        for resource in WATCHED_RESOURCES {
            for (key, object) in snapshot.list(&Selection::of(resource)) {
                self.object(&key, &object, false, object.metadata.resource_version);
            }
        }
        self.mirror.symbols.settle();
        self.is_oversized = false;
    }

    fn needs_resync(&self) -> bool {
        self.is_oversized || self.mirror.symbols.need_resync()
    }

    fn trim(&mut self) {
        // A resync would end a recording, and restart the comparison with a shadow.
        let is_observed = self.recorder.is_some() || self.instances.shadow.is_some();
        let objects = self.mirror.pods.count() + self.mirror.nodes.count();
        self.is_oversized = !is_observed && self.mirror.symbols.are_left_over(objects);
    }

    fn handle_changes(&mut self, changes: &Batch) {
        for event in &changes.events {
            let Event {
                kind,
                key,
                object,
                revision,
                ..
            } = &**event;
            let gone = *kind == EventKind::Deleted;
            self.claimants.changed(key, object, gone, self.volumes);
            self.object(key, object, gone, *revision);
        }
        for (key, pod, at) in self.claimants.take_stale() {
            self.pod(&key, &pod, false, at);
        }
        let cluster_events = self.mirror.take_cluster_events();
        self.queue.wake(cluster_events);
    }

    fn sync_plugins(&mut self, term: Option<u64>) {
        self.mirror.sweep();
        self.distribute_changes();
        let mirror = &self.mirror;
        self.instances.apply_assignment(term, make(mirror));
        for role in [Role::Active, Role::Shadow] {
            self.instances
                .ask(role, make(mirror), |running| running.instance.sync(mirror));
        }
        self.keep_recording(term);
        if self.term != term {
            self.term = term;
            self.queue.reset_group_timeouts();
        }
        self.mirror.recycle_ids();
        let decides = self.instances.active.as_ref().map(|running| running.plugin.clone());
        if decides != self.decides {
            self.decides = decides;
            self.retry_all();
        }
        self.answer_asked();
        // Followers keep a queue too, but a sum over the servers must have each pod once.
        let lengths = if term.is_some() { self.queue.lengths() } else { [0; 3] };
        for (share, length) in self.pending.iter_mut().zip(lengths) {
            share.set(length as u64);
        }
    }

    fn due(&self) -> Option<Instant> {
        let due = if self.bisector.is_empty() {
            self.queue
                .next_due()
                .into_iter()
                .chain(self.starvation_check_due())
                .min()
        } else {
            Some(Instant::now())
        };
        due.filter(|_| self.instances.may_decide())
    }

    fn decide(&mut self, term: u64) -> bool {
        let active = self
            .instances
            .active
            .as_ref()
            .map(|running| running.plugin.origin(None));
        let author = active.unwrap_or_else(|| origin::of_component("built-in scheduler"));
        origin::blocking_scope(author, || {
            self.time_out_groups(term);
            self.check_starvation(term);
            if let Some(call) = self.next_call() {
                self.schedule(call, term);
            }
        });
        true
    }

    async fn woken(&mut self) {
        tokio::select! {
            () = self.instances.assignment_changed() => {}
            Some(ask) = self.questions.recv() => self.asked.push(ask),
        }
    }
}

impl SchedulingLoop {
    /// Creates the loop.
    pub fn new(
        slot: &str,
        replica: ReplicaHandle,
        registry: Arc<PluginRegistry>,
        events: EventRecorder,
        control_plane: Arc<dyn ControlPlane>,
        questions: mpsc::Receiver<PolicyQuery>,
        volumes: &'static dyn VolumeTopology,
    ) -> Self {
        SchedulingLoop {
            slot: slot.to_owned(),
            replica,
            events,
            control_plane,
            instances: SlotInstances::new(registry, World::Scheduler, slot),
            mirror: Mirror::default(),
            queue: Queue::default(),
            pending: metrics::pending(),
            volumes,
            claimants: volumes::Claimants::default(),
            bisector: FailureBisector::default(),
            unplaced_pods: UnplacedPods::default(),
            decides: None,
            cannot_explain: String::new(),
            questions,
            asked: Vec::new(),
            recorder: None,
            term: None,
            is_oversized: false,
        }
    }

    /// Processes an object as of a revision, at which it was deleted if `gone`.
    fn object(&mut self, key: &Key, object: &Object, gone: bool, at: Revision) {
        match &*key.resource {
            "pods" => self.pod(key, object, gone, at),
            POD_GROUPS => {
                if self.mirror.groups.put(key, (!gone).then_some(object)) {
                    self.queue.recount(&key.namespace, &key.name);
                }
            }
            resource if self.volumes.resources().contains(&resource) => {}
            _ => self.mirror.object(key, object, gone),
        }
        let labels = object.metadata.labels.len();
        if labels > MAX_LABELS && &*key.resource == "nodes" && !gone {
            let message = format!("plugins receive {MAX_LABELS} of its {labels} labels, first those that pods name");
            self.report_limit(key, &message);
        }
    }

    /// All servers and slots read an object, and one of them reports it.
    fn report_limit(&self, key: &Key, message: &str) {
        if self.term.is_some() && self.slot == DEFAULT_SCHEDULER {
            self.events.warning_once(key, "SchedulerLimit", message);
        }
    }

    fn pod(&mut self, key: &Key, object: &Object, gone: bool, at: Revision) {
        let facts = PodState::of(object);
        let known = self.mirror.pods.number(key);
        let another = |id: &PodId| {
            let pod = self.mirror.pods.get(*id);
            pod.is_some_and(|pod| *pod.uid != *object.metadata.uid)
        };
        let ended = gone || facts.finished || (facts.node.is_empty() && facts.deleting);
        if let Some(id) = known
            && (ended || another(&id))
        {
            self.forget(id);
        }

        let waits = facts.node.is_empty();
        let has_claims = self.claimants.track(key, (waits && !ended).then_some(object), at);
        if ended {
            return;
        }

        let info = if has_claims {
            self.read_claimant(object)
        } else {
            self.mirror.read(object)
        };
        if let Some(why) = info.refused.as_ref().filter(|_| !waits) {
            self.report_limit(key, &format!("plugins receive a part of its rules: {why}"));
        } else if !waits && object.metadata.labels.len() > MAX_LABELS {
            let message = format!("plugins receive {MAX_LABELS} of its labels, first those that selectors name");
            self.report_limit(key, &message);
        }

        if waits && (info.gated || *info.scheduler != *self.slot) {
            if let Some(id) = self.mirror.pods.number(key) {
                self.forget(id);
            }
            return;
        }

        match self.mirror.pod(key, object, &info, &facts, at) {
            Some(id) if waits => self.queue.put(id, &info),
            Some(id) => {
                self.queue.remove(id);
                self.unplaced_pods.remove(id);
            }
            None => {}
        }
    }

    fn forget(&mut self, id: PodId) {
        self.queue.remove(id);
        self.unplaced_pods.remove(id);
        let place = self.mirror.pods.get(id).map(|pod| pod.place.clone());
        self.mirror.remove(id);
        if let Some(Place::Bound { node, .. }) = place {
            // Pods that are nominated for this node need not wait for the end of their back-off.
            let pods = &self.mirror.pods;
            pods.nominated_for(&node)
                .for_each(|awaited| self.queue.skip_backoff(awaited));
        }
    }

    /// Adds the changes to those that are pending for each instance and the recorder.
    fn distribute_changes(&mut self) {
        let dirty = self.mirror.take_dirty();
        if !dirty.is_empty() {
            for running in self.instances.all() {
                running.instance.add_pending(&dirty);
            }
            if let Some(recorder) = &mut self.recorder {
                recorder.add_pending(&dirty);
            }
        }
    }
}
