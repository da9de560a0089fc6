//! The plugins of a fork of the state. One thread steps the same loops that a server runs on threads of their own.
use super::{PluginSupervisor, Policies, SlotLoop};
use sampan_admission::AdmissionPlugins;
use sampan_api::{Key, Object};
use sampan_plugin_host::{ControlPlane, ConversionPlugins, EventRecorder, PolicyHandler};
use sampan_replica::{Batch, Fork, ReplicaHandle};
use sampan_state::{Event, node_of};
use std::{sync::Arc, time::Instant};

const TERM: Option<u64> = Some(Fork::TERM);

pub struct SteppedPolicies {
    supervisor: PluginSupervisor,
    loops: Vec<SlotLoop>,
    /// False until a pod waits for a node. A scheduler reads all pods when it starts, which most plans can do without.
    is_scheduling: bool,
}

impl Policies {
    /// Starts the plugins of a fork. Its controllers reconcile only what changes from now on. `has_time` limits the calls that
    /// find out what they have read.
    pub fn fork(
        &self,
        replica: &ReplicaHandle,
        events: &EventRecorder,
        plane: Arc<dyn ControlPlane>,
        has_time: &dyn Fn() -> bool,
    ) -> SteppedPolicies {
        let registry = Arc::new(self.registry.fork(replica.clone(), events.of("plugins")));
        let leadership = replica.leadership();
        let replica = replica.clone();
        let mut supervisor = PluginSupervisor::new(replica, leadership, registry, &self.builtins, events, plane);
        supervisor.stepped = Some(Vec::new());
        let mut policies = SteppedPolicies {
            supervisor,
            loops: Vec::new(),
            is_scheduling: false,
        };
        policies.sync();
        for slot in &mut policies.loops {
            if let SlotLoop::Controller(controller) = slot {
                controller.skip_queue(has_time);
            }
        }
        policies
    }
}

/// Returns whether a pod has no node.
pub fn is_unbound(key: &Key, object: &Object) -> bool {
    &*key.resource == "pods" && node_of(object).is_none()
}

fn deliver(handler: &mut impl PolicyHandler, changes: &Batch) {
    let is_watched = |event: &&Arc<Event>| {
        let mut resources = handler.watched_resources();
        resources.any(|resource| resource == "*" || *resource == *event.key.resource)
    };
    let events: Vec<Arc<Event>> = changes.events.iter().filter(is_watched).cloned().collect();
    if !events.is_empty() {
        let revision = changes.revision;
        handler.handle_changes(&Batch { events, revision });
    }
}

/// Returns whether a decision was due.
fn decide_if_due(handler: &mut impl PolicyHandler, replica: &ReplicaHandle) -> bool {
    if handler.needs_resync() {
        handler.resync(&replica.snapshot());
    }
    handler.sync_plugins(TERM);
    let is_due = handler.due().is_some_and(|due| due <= replica.now());
    if is_due {
        handler.decide(Fork::TERM);
    }
    is_due
}

impl SteppedPolicies {
    /// Returns the admission plugins, those of the slots with a default plugin, and the conversion plugins.
    pub fn on_request(&self) -> (Arc<AdmissionPlugins>, Arc<AdmissionPlugins>, Arc<ConversionPlugins>) {
        let PluginSupervisor {
            admission,
            default_admission,
            conversion,
            ..
        } = &self.supervisor;
        (admission.clone(), default_admission.clone(), conversion.clone())
    }

    /// Follows the Plugin objects, and starts the loops of new slots.
    fn sync(&mut self) {
        self.supervisor.next_pass = Instant::now();
        let replica = self.supervisor.replica.clone();
        decide_if_due(&mut self.supervisor, &replica);
        for mut slot in self.supervisor.stepped.replace(Vec::new()).unwrap_or_default() {
            match &mut slot {
                SlotLoop::Controller(controller) => controller.sync_plugins(TERM),
                SlotLoop::Scheduler(scheduler) if self.is_scheduling => {
                    scheduler.resync(&self.supervisor.replica.snapshot());
                }
                SlotLoop::Scheduler(_) => {}
            }
            self.loops.push(slot);
        }
    }

    /// Lets the schedulers read the state, and follow it from now on.
    pub fn start_scheduling(&mut self) {
        self.is_scheduling = true;
        for slot in &mut self.loops {
            if let SlotLoop::Scheduler(scheduler) = slot {
                scheduler.resync(&self.supervisor.replica.snapshot());
            }
        }
    }

    /// Passes on changes. The state of the fork must have no later ones.
    pub fn handle_changes(&mut self, changes: &Batch) {
        let waits = |event: &Arc<Event>| is_unbound(&event.key, &event.object);
        for slot in &mut self.loops {
            match slot {
                SlotLoop::Controller(controller) => deliver(&mut **controller, changes),
                SlotLoop::Scheduler(scheduler) if self.is_scheduling => deliver(&mut **scheduler, changes),
                SlotLoop::Scheduler(_) => {}
            }
        }
        if !self.is_scheduling && changes.events.iter().any(waits) {
            self.start_scheduling();
        }
        deliver(&mut self.supervisor, changes);
        if self.supervisor.stale {
            self.sync();
        }
    }

    pub fn count(&self) -> usize {
        self.loops.len()
    }

    /// Lets the loop with this index decide once, if that is due. Returns whether it was.
    pub fn step(&mut self, index: usize) -> bool {
        let replica = &self.supervisor.replica;
        match self.loops.get_mut(index) {
            Some(SlotLoop::Controller(controller)) => decide_if_due(&mut **controller, replica),
            Some(SlotLoop::Scheduler(scheduler)) if self.is_scheduling => decide_if_due(&mut **scheduler, replica),
            _ => false,
        }
    }

    /// Returns when the next decision is due.
    pub fn due(&self) -> Option<Instant> {
        let due = |slot: &SlotLoop| match slot {
            SlotLoop::Controller(controller) => controller.due(),
            SlotLoop::Scheduler(scheduler) => scheduler.due().filter(|_| self.is_scheduling),
        };
        self.loops.iter().filter_map(due).min()
    }

    /// Returns whether the last attempt of a controller at this key has failed.
    pub fn fails_on(&self, key: &Key) -> bool {
        let fails = |slot: &SlotLoop| matches!(slot, SlotLoop::Controller(controller) if controller.fails_on(key));
        self.loops.iter().any(fails)
    }

    /// Returns whether a controller names this resource among its watches.
    pub fn watches(&self, resource: &str) -> bool {
        self.loops.iter().any(|slot| match slot {
            SlotLoop::Controller(controller) => controller.watched_resources().any(|watched| watched == resource),
            SlotLoop::Scheduler(_) => false,
        })
    }
}
