//! The controller loops: they map changes to keys, call the plugin for each key, and commit its plans. One thread for
//! each slot.
//!
//! A key is reconciled on a snapshot that has everything this controller has committed, so a plan never repeats earlier
//! writes. Plans of different keys go into one Raft entry, and each succeeds or fails by itself.
mod call;
mod control_plane;
mod metrics;
mod read_index;
mod reviews;
mod selector_index;
mod shadow;
mod slot_controller;
mod snapshot_index;
mod snapshot_reader;
mod status;
mod supervision;
mod throttle;
mod tracking;
mod verdict;
mod watch_mapper;
mod work_queue;

pub use control_plane::{ControlPlane, Documents, ReviewResult};
pub use status::restart_controller;

use crate::{
    events::EventRecorder,
    policy_loop::{PolicyHandler, reconcile_span},
    registry::{LoadedPlugin, PluginRegistry},
    slot_instances::{Role, SlotInstances},
};
use call::Call;
use read_index::ReadIndex;
use reviews::Reviews;
use sampan_api::{
    Key, Plan, Reason,
    plugin::{self, World},
    rpc::Origin,
};
use sampan_replica::{Batch, ReplicaHandle};
use sampan_sandbox::{CallError, controller::ControllerPlan};
use sampan_state::{Event, Snapshot};
use slot_controller::{Declined, Instance, Settings};
use snapshot_index::SnapshotIndexes;
use snapshot_reader::RevisionReader;
use status::{PluginConditions, Problem};
use std::{slice, sync::Arc, time::Instant};
use throttle::Throttle;
use verdict::FailureLog;
use work_queue::WorkQueue;

/// Maximum number of keys whose plans are committed together.
const MAX_BATCH: usize = 64;

/// Number of failures in a row after which there is an event.
const REPORT_AFTER_FAILURES: u32 = 5;

/// The loop of one controller slot.
pub struct ControllerLoop {
    slot: Arc<str>,
    replica: ReplicaHandle,
    events: EventRecorder,
    instances: SlotInstances<Instance>,
    indexes: Arc<SnapshotIndexes>,
    control_plane: Arc<dyn ControlPlane>,
    queue: WorkQueue,
    reads: ReadIndex,
    depth: metrics::Depth,
    /// True if the queue was filled with all keys and follows the changes from there.
    is_complete: bool,
    /// The term and the active plugin. The fields below are about this plugin.
    adopted: Option<(u64, LoadedPlugin)>,
    failures: FailureLog,
    throttle: Throttle,
    reviews: Reviews,
    conditions: PluginConditions,
    /// The shadow, and its failures.
    shadow: (Option<LoadedPlugin>, FailureLog),
}

/// Returns the function that creates instances.
fn instance_factory(replica: &ReplicaHandle) -> impl Fn(&LoadedPlugin) -> Result<Instance, CallError> {
    move |plugin: &LoadedPlugin| Instance::make(plugin, &replica.snapshot(), replica.now_millis())
}

impl PolicyHandler for ControllerLoop {
    fn watched_resources(&self) -> impl Iterator<Item = &str> {
        let active = self.instances.active.iter();
        let watched = active.flat_map(|running| running.instance.watch_mapper.resources());
        watched.chain([plugin::RESOURCE]).chain(self.reads.resources())
    }

    fn resync(&mut self, state: &Snapshot) {
        self.is_complete = false;
        // The deletions of keys may have been missed, and all others are reconciled again.
        self.reads.clear();
        // Changes of the Plugin objects may have been missed.
        for running in self.instances.all() {
            let settings = Settings::of_loaded(&running.plugin, state);
            running.instance.restrict(settings.access);
        }
        if let Some((_, plugin)) = &self.adopted {
            self.throttle.set_limits(Settings::of_loaded(plugin, state).limits);
        }
    }

    fn trim(&mut self) {
        // A controller that does its own tracking may remember why a key waits, such as a warning that it has yet to resolve.
        if self.tracks_reads() || self.queue.next_due().is_none() {
            self.instances.all().for_each(|running| running.instance.stop_if_idle());
        }
        self.indexes.trim(&self.replica.snapshot());
        self.queue.shrink();
    }

    fn handle_changes(&mut self, changes: &Batch) {
        let is_plugin = |event: &&Arc<Event>| *event.key.resource == *plugin::RESOURCE;
        for event in changes.events.iter().filter(is_plugin) {
            self.plugin_changed(event);
        }

        let (Some(running), true) = (&mut self.instances.active, self.is_complete) else {
            return;
        };
        let now = self.replica.now();
        let snapshot = self.replica.snapshot();
        for event in &changes.events {
            if self.queue.release(&event.key) {
                self.failures.forget(&event.key);
            }
            if self.instances.shadow.is_some() {
                self.shadow.1.forget(&event.key);
            }

            for key in running.instance.watch_mapper.keys(event, &snapshot) {
                let trigger = if key == event.key { "changed" } else { "related change" };
                self.queue.add(key, now, trigger);
            }
            for key in self.reads.keys(event) {
                // The object that the plugin fails on may be one that it has read.
                if self.queue.release(&key) {
                    self.failures.forget(&key);
                }
                self.queue.add(key, now, "a read object changed");
            }
        }
    }

    fn sync_plugins(&mut self, term: Option<u64>) {
        self.instances.apply_assignment(term, instance_factory(&self.replica));
        // Another leader may make untrue what an instance remembers.
        if self.adopted.as_ref().is_some_and(|(led, _)| Some(*led) != term) {
            self.instances.all().for_each(|running| running.instance.stop());
        }
        let active = self.instances.active.as_mut();
        let now = term.zip(active.as_ref().map(|running| running.plugin.clone()));

        if self.adopted != now {
            let state = self.replica.snapshot();
            let limits = now
                .as_ref()
                .and_then(|(_, plugin)| Settings::of_loaded(plugin, &state).limits);
            // Without leadership no keys are kept: they would only become outdated.
            self.queue = WorkQueue::default();
            self.reads = ReadIndex::default();
            self.indexes = Arc::default();
            self.failures = FailureLog::default();
            self.throttle = Throttle::new(limits);
            self.reviews.cancel_all();
            self.conditions = PluginConditions::default();
            // The object may have conditions that another leader has written.
            self.conditions.check_soon();
            self.is_complete = false;
            self.adopted = now;
        }

        if let (Some(running), Some(_), false) = (active, &self.adopted, self.is_complete) {
            let keys = running.instance.watch_mapper.all(&self.replica.snapshot());
            self.queue.refill(keys, self.replica.now());
            self.retry_denied();
            self.is_complete = true;
        }

        self.follow_shadow();
        self.depth.update(&self.queue);
    }

    fn due(&self) -> Option<Instant> {
        if self.adopted.is_none() || !self.instances.may_decide() {
            return None;
        }
        if self.failures.probe().is_some() || self.reviews.has_finished() {
            return Some(self.replica.now());
        }
        self.queue.next_due().into_iter().chain(self.conditions.due()).min()
    }

    fn decide(&mut self, term: u64) -> bool {
        let has_reviewed = self.reviews.has_finished();
        self.commit_reviewed(term);

        let keys = match self.failures.probe() {
            Some(probe) => vec![(probe.clone(), "probe")],
            None => {
                let now = self.replica.now();
                metrics::taken(&self.slot, self.queue.waits(now).take(MAX_BATCH));
                self.queue.take(MAX_BATCH, now)
            }
        };

        let reader = self.reader();
        let state = reader.state().clone();
        let mut plans = Vec::new();
        let mut keys = keys.into_iter();
        for (key, trigger) in keys.by_ref() {
            let _span = reconcile_span(&self.slot, &key, Some(trigger));
            if let Some(plan) = self.reconcile(&key, &self.call(&key, &reader))
                && !self.reviews.defers(&key)
                && self.admit(&key, &plan)
                && let Some(plan) = self.unless_reviewed(&key, plan, &state)
            {
                plans.push((key, plan));
            }
            // The plugin was replaced, or is suspected to fail on everything.
            if self.adopted.is_none() || self.failures.probe().is_some() {
                break;
            }
        }

        let now = self.replica.now();
        keys.for_each(|(key, trigger)| self.queue.add(key, now, trigger));
        let has_writes = plans.iter().any(|(_, plan)| !plan.writes.is_empty());
        self.commit(term, plans);
        self.publish_conditions(term);

        if self.queue.next_due().is_none() {
            for running in self.instances.all() {
                running.instance.stop_if_unused(&state);
            }
        }
        has_reviewed || has_writes
    }

    async fn woken(&mut self) {
        tokio::select! {
            () = self.instances.assignment_changed() => {}
            () = self.reviews.finishing() => {}
        }
    }
}

impl ControllerLoop {
    /// Creates the loop.
    pub fn new(
        slot: &str,
        replica: ReplicaHandle,
        registry: Arc<PluginRegistry>,
        events: EventRecorder,
        control_plane: Arc<dyn ControlPlane>,
    ) -> Self {
        ControllerLoop {
            slot: slot.into(),
            replica,
            events,
            instances: SlotInstances::new(registry, World::Controller, slot),
            indexes: Arc::default(),
            control_plane,
            queue: WorkQueue::default(),
            reads: ReadIndex::default(),
            depth: metrics::Depth::new(slot),
            is_complete: false,
            adopted: None,
            failures: FailureLog::default(),
            throttle: Throttle::default(),
            reviews: Reviews::default(),
            conditions: PluginConditions::default(),
            shadow: (None, FailureLog::default()),
        }
    }

    /// Returns a reader of the current state.
    fn reader(&self) -> Arc<RevisionReader> {
        let state = self.replica.snapshot();
        let documents = self.control_plane.documents();
        Arc::new(RevisionReader::new(state, self.indexes.clone(), documents))
    }

    fn call(&self, key: &Key, reader: &Arc<RevisionReader>) -> Arc<Call> {
        let call = Call::new(key, reader, self.replica.now_millis(), &self.slot, &self.control_plane);
        if self.tracks_reads() {
            call.start_tracking();
        }
        Arc::new(call)
    }

    /// Returns whether the last attempt at a key has failed, or the key is held back.
    pub fn fails_on(&self, key: &Key) -> bool {
        self.queue.failures(key) > 0 || self.queue.is_held(key)
    }

    fn origin(&self, key: &Key) -> Origin {
        let plugin = self.adopted.as_ref().map(|(_, plugin)| plugin);
        // The plugin was rolled back after it had made this plan.
        let unknown = || sampan_replica::origin::of_component(&format!("{}-controller", self.slot));
        plugin.map_or_else(unknown, |plugin| plugin.origin(Some(key)))
    }

    /// Applies the settings of a changed Plugin object. If the active plugin was activated again, everything starts
    /// over.
    fn plugin_changed(&mut self, event: &Event) {
        let state = self.replica.snapshot();
        let name = &*event.key.name;
        let settings = Settings::of(&event.object, &state);
        let is_changed = |plugin: &LoadedPlugin| plugin.name == name && !plugin.is_default;
        for running in self.instances.all().filter(|running| is_changed(&running.plugin)) {
            running.instance.restrict(settings.access.clone());
        }
        if self.adopted.as_ref().is_some_and(|(_, plugin)| is_changed(plugin)) {
            self.throttle.set_limits(settings.limits);
            let before = event.previous.as_deref().map(|before| Settings::of(before, &state));
            if before.is_some_and(|before| before.access != settings.access) {
                self.retry_denied();
            }
            self.conditions.check_soon();
            if self.conditions.are_cleared_by(event) {
                self.adopted = None;
            }
        }
    }

    /// Calls the plugin for one key, and validates and completes its plan.
    fn reconcile(&mut self, key: &Key, call: &Arc<Call>) -> Option<ControllerPlan> {
        let now = call.now_ms;
        let keys = slice::from_ref(key);
        let state = call.reader.state();
        let started = Instant::now();

        let answer = self.instances.ask_once(Role::Active, |running| {
            let answer = running
                .instance
                .start(&running.plugin)?
                .reconcile(keys, call.clone(), now);
            running.instance.finish_call(&running.plugin, answer, now)
        });
        let took = started.elapsed();
        metrics::WORK.time([&*self.slot], took);
        self.note_reads(key, call);

        let answer = answer?;
        match &answer {
            Ok(Err(Declined::Denied(reason))) => self.report_denial(key, reason),
            _ => self.conditions.remove(Problem::Denied, key),
        }

        let plan = match answer {
            Ok(Ok(mut plan)) => {
                tracing::debug!(writes = plan.writes.len(), "the plugin has made a plan");
                // Compares before admission adds the defaults, since the shadow's plan has none.
                self.compare_shadow(key, call, (&plan, took));
                if let Err(error) = self.control_plane.complete(&self.slot, &mut plan.writes, state) {
                    self.plan_refused(key, error);
                    return None;
                }
                Some(plan)
            }
            Ok(Err(declined)) => {
                self.failed(key.clone(), &declined.to_string());
                None
            }
            Err((plugin, error)) => {
                self.plugin_failed(key, plugin, &error);
                return None;
            }
        };

        self.failures.succeeded(key, call.reader.contains(key));
        self.conditions.remove(Problem::SetAside, key);
        plan
    }

    /// Commits the plans together, each whole or not at all; then records their events and queues their wake-ups.
    fn commit(&mut self, term: u64, plans: Vec<(Key, ControllerPlan)>) {
        let (empty, full): (Vec<_>, Vec<_>) = plans.into_iter().partition(|(_, plan)| plan.writes.is_empty());
        for (key, plan) in empty {
            self.done(&key, plan);
        }

        let writes = full
            .iter()
            .map(|(key, plan)| (self.origin(key), Plan::from(plan.writes.clone())))
            .collect();
        let committed = self.replica.commit_each_blocking_in(term, writes);
        let now = self.replica.now();
        match committed {
            Ok(results) => {
                for ((key, plan), result) in full.into_iter().zip(results) {
                    let _span = reconcile_span(&self.slot, &key, None);
                    self.throttle.settle(&plan.writes, result.is_ok(), now);
                    match result {
                        Ok(_) => self.done(&key, plan),
                        // The plan was based on an outdated object: reconcile again.
                        Err(error) if error.reason == Reason::Conflict => self.queue.add(key, now, "conflict"),
                        Err(error) if error.reason == Reason::Forbidden => {
                            self.commit_within_limits(term, key, plan, &error)
                        }
                        Err(error) => self.failed(key, &error.to_string()),
                    }
                }
            }
            Err(error) => {
                tracing::debug!(slot = &*self.slot, %error, "plans could not be committed");
                for (key, plan) in full {
                    self.throttle.settle(&plan.writes, false, now);
                    self.queue.failed(key, now);
                }
            }
        }
    }

    fn done(&mut self, key: &Key, plan: ControllerPlan) {
        self.queue.succeeded(key);
        for event in &plan.events {
            if event.warning {
                self.events.warning(&event.about, &event.reason, &event.message);
            } else {
                self.events.normal(&event.about, &event.reason, &event.message);
            }
        }
        let now = self.replica.now();
        for (key, after) in plan.wake_ups {
            self.queue.add(key, now + after, "requeue");
        }
    }

    fn failed(&mut self, key: Key, message: &str) {
        tracing::debug!(error = message, "could not reconcile");
        if self.queue.failures(&key) + 1 == REPORT_AFTER_FAILURES {
            self.events.warning(&key, "ReconcileFailed", message);
        }
        metrics::RETRIES.add([&*self.slot], 1);
        self.queue.failed(key, self.replica.now());
    }
}
