//! Starts the plugins of this server: keeps the registry in line with the Plugin objects, and runs a loop for each slot of a
//! scheduler or controller. Requests reach the running plugins through [`Policies`].
pub mod stepped;
#[cfg(test)]
pub(crate) mod tests;

use crate::volumes::topology::VolumeRules;
use sampan_admission::AdmissionPlugins;
use sampan_api::{
    ApiError, Key, definition,
    plugin::{BuiltinPlugin, DEFAULT_SCHEDULER, RESOURCE, Runs, World},
    rpc::{self, PluginFigures},
};
use sampan_plugin_host::{
    ComparisonReport, ControlPlane, ControllerLoop, ConversionPlugins, EventRecorder, PluginRegistry, PolicyHandler,
    PolicyLoop, pause_between_passes,
};
use sampan_replay::{Scenario, SimulationError, SimulationResult, simulate_placement};
use sampan_replica::{Batch, ReplicaHandle};
use sampan_sandbox::{PluginEngine, controller::LogLine};
use sampan_scheduling::{QueryRouter, Recorded, SchedulingLoop};
use sampan_state::Snapshot;
use std::{
    collections::HashSet,
    sync::Arc,
    thread::JoinHandle,
    time::{Duration, Instant},
};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

/// Delay before a plugin that could not be loaded is tried again.
const RELOAD_DELAY: Duration = Duration::from_secs(10);

/// The running policies of this replica.
pub struct Policies {
    pub(crate) admission: Arc<AdmissionPlugins>,
    /// The admission slots with a default plugin. The chain calls each in a step of its own.
    pub(crate) default_admission: Arc<AdmissionPlugins>,
    pub(crate) conversion: Arc<ConversionPlugins>,
    registry: Arc<PluginRegistry>,
    builtins: Vec<BuiltinPlugin>,
    queries: Arc<QueryRouter>,
    stop: CancellationToken,
    thread: parking_lot::Mutex<Option<JoinHandle<()>>>,
}

impl Policies {
    /// Starts the plugin registry, and a loop for each slot that has a plugin now or gets one later. Does not wait for plugins
    /// to compile. Meanwhile the built-in scheduler serves the default scheduler name; controllers, and pods with other
    /// scheduler names, wait.
    pub fn start(
        replica: &ReplicaHandle,
        engine: &Arc<PluginEngine>,
        builtins: &[BuiltinPlugin],
        events: &EventRecorder,
        control_plane: Arc<dyn ControlPlane>,
    ) -> Self {
        let leadership = replica.leadership();
        let replica = replica.clone();
        let engine = engine.clone();
        Self::start_with_leadership(replica, leadership, engine, builtins, events, control_plane)
    }

    fn start_with_leadership(
        replica: ReplicaHandle,
        leadership: watch::Receiver<Option<u64>>,
        engine: Arc<PluginEngine>,
        builtins: &[BuiltinPlugin],
        events: &EventRecorder,
        control_plane: Arc<dyn ControlPlane>,
    ) -> Self {
        let registry = PluginRegistry::new(replica.clone(), engine, events.of("plugins"));
        let registry = Arc::new(
            registry
                .with_builtins(builtins)
                .with_defaults(crate::plugins::builtins::defaults(builtins)),
        );
        let mut supervisor = PluginSupervisor::new(replica, leadership, registry, builtins, events, control_plane);
        Policies {
            admission: supervisor.admission.clone(),
            default_admission: supervisor.default_admission.clone(),
            conversion: supervisor.conversion.clone(),
            registry: supervisor.registry.clone(),
            builtins: builtins.to_vec(),
            queries: supervisor.queries.clone(),
            stop: supervisor.stop.clone(),
            thread: parking_lot::Mutex::new(spawn("plugins", move || supervisor.run())),
        }
    }

    /// Returns the statistics of a plugin that is loaded on this server.
    pub fn figures(&self, name: &str) -> Option<PluginFigures> {
        self.registry.figures(name)
    }

    /// Returns a plugin's log lines with numbers above `after`; `None` if it is not loaded. The log begins when this server
    /// loads the plugin.
    pub fn logs(&self, name: &str, after: u64) -> Option<Vec<LogLine>> {
        let plugin = self.registry.loaded_plugin(name)?;
        Some(plugin.loaded.log().after(after))
    }

    /// Explains where the active plugin of `scheduler` would place a pod now. The answer has at most `most` verdicts.
    ///
    /// # Errors
    /// If no plugin is active there, or it cannot explain this pod.
    pub async fn explain(&self, scheduler: &str, pod: Key, most: u32) -> Result<rpc::SchedulingExplanation, ApiError> {
        self.queries.explain(scheduler, pod, most).await
    }

    /// Records the input and the answers of the active plugin of `scheduler`. The recording ends after `decisions` decisions
    /// or, if that is 0, when the receiver is dropped. Works only on the leader.
    ///
    /// # Errors
    /// If no plugin is active there, or it is already being recorded.
    pub async fn record(
        &self,
        scheduler: &str,
        cluster: &str,
        decisions: u64,
    ) -> Result<mpsc::UnboundedReceiver<Recorded>, ApiError> {
        self.queries.record(scheduler, cluster.to_owned(), decisions).await
    }

    /// Returns the comparison of a shadow with the active plugin, with at most `most` decisions that differed.
    pub fn compared(&self, name: &str, most: usize) -> Option<ComparisonReport> {
        let plugin = self.registry.loaded_plugin(name)?;
        let comparison = plugin.comparison.lock();
        Some(comparison.report(most))
    }

    /// Places the pods of a scenario again, with a fresh instance of a plugin that is loaded here. Blocks.
    ///
    /// # Errors
    /// If the plugin is not loaded, or fails.
    pub fn simulate_placement(&self, name: &str, scenario: &Scenario) -> Result<SimulationResult, SimulationError> {
        let plugin = self.registry.loaded_plugin(name).ok_or(SimulationError::NotLoaded)?;
        Ok(simulate_placement(scenario, plugin.loaded.scheduler()?)?)
    }

    /// Stops all loops and waits for them. Blocks for as long as a call of a plugin may take.
    pub fn shutdown(&self) {
        self.stop.cancel();
        self.registry.close();
        self.thread.lock().take().into_iter().for_each(join);
    }
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Option<JoinHandle<()>> {
    let thread = std::thread::Builder::new()
        .name(name.chars().take(15).collect())
        .spawn(run);
    thread
        .map_err(|error| sampan_tasks::supervision::fail(format!("the loop {name} cannot start: {error}")))
        .ok()
}

fn join(thread: JoinHandle<()>) {
    if thread.join().is_err() {
        tracing::error!("a policy loop panicked");
    }
}

/// Keeps the plugin registry in line with the Plugin objects, and starts a loop for each slot.
struct PluginSupervisor {
    admission: Arc<AdmissionPlugins>,
    default_admission: Arc<AdmissionPlugins>,
    conversion: Arc<ConversionPlugins>,
    control_plane: Arc<dyn ControlPlane>,
    queries: Arc<QueryRouter>,
    replica: ReplicaHandle,
    leadership: watch::Receiver<Option<u64>>,
    registry: Arc<PluginRegistry>,
    events: EventRecorder,
    stop: CancellationToken,
    builtins: Vec<BuiltinPlugin>,
    /// The slots that have a loop, by world.
    slots: HashSet<(World, String)>,
    loops: Vec<JoinHandle<()>>,
    /// In a fork new loops get no thread, and are put here.
    stepped: Option<Vec<SlotLoop>>,
    /// The term for which the slot assignments were published.
    term: Option<u64>,
    /// True if the Plugin objects may have changed since the assignments were published.
    stale: bool,
    /// The earliest time at which changes are handled.
    next_pass: Instant,
    /// True until the leader has written the results of the last pass to the state.
    is_unreported: bool,
    /// When to retry the plugins that could not be loaded.
    reload_at: Option<Instant>,
}

/// The loop of a slot.
enum SlotLoop {
    Scheduler(Box<SchedulingLoop>),
    Controller(Box<ControllerLoop>),
}

impl PluginSupervisor {
    fn new(
        replica: ReplicaHandle,
        leadership: watch::Receiver<Option<u64>>,
        registry: Arc<PluginRegistry>,
        builtins: &[BuiltinPlugin],
        events: &EventRecorder,
        control_plane: Arc<dyn ControlPlane>,
    ) -> Self {
        PluginSupervisor {
            admission: Arc::new(AdmissionPlugins::new(false, &replica, &registry, events)),
            default_admission: Arc::new(AdmissionPlugins::new(true, &replica, &registry, events)),
            conversion: Arc::new(ConversionPlugins::new(false, &replica, &registry, events)),
            control_plane,
            queries: Arc::default(),
            replica,
            leadership,
            registry,
            events: events.clone(),
            stop: CancellationToken::new(),
            builtins: builtins.to_vec(),
            slots: HashSet::new(),
            loops: Vec::new(),
            stepped: None,
            term: None,
            stale: true,
            next_pass: Instant::now(),
            is_unreported: false,
            reload_at: None,
        }
    }

    fn run(&mut self) {
        self.policy_loop("plugins").run(self);
        self.loops.drain(..).for_each(join);
    }

    fn policy_loop(&self, name: &str) -> PolicyLoop {
        PolicyLoop {
            name: name.to_owned(),
            replica: self.replica.clone(),
            leadership: self.leadership.clone(),
            stop: self.stop.clone(),
        }
    }

    /// Returns whether a slot has only its built-in plugin, and that one has nothing to do yet. The activation of another plugin
    /// is confirmed only by a running loop.
    fn waits_for_definition(&self, world: World, slot: &str) -> bool {
        let mut builtins = self
            .builtins
            .iter()
            .filter(|one| one.world == world && one.slot == slot);
        builtins.any(|builtin| {
            let is_missing = |resource| self.replica.snapshot().custom_kind(resource).is_none();
            builtin.waits_for.is_some_and(is_missing) && self.registry.names_in_slot(world, slot) == [builtin.name]
        })
    }

    fn reconcile(&mut self) {
        for world in World::ALL.into_iter().filter(|world| world.runs() == Runs::InLoop) {
            let mut slots = self.registry.wanted_slots(world);
            if world == World::Scheduler {
                slots.push(DEFAULT_SCHEDULER.to_owned());
            }
            slots.retain(|slot| !self.waits_for_definition(world, slot));
            for slot in slots {
                if self.slots.insert((world, slot.clone())) {
                    self.start_loop(world, &slot);
                }
            }
        }
        let mut failures = self.registry.reconcile_defaults(self.term);
        self.default_admission.adopt(self.term);
        failures.extend(self.registry.reconcile(self.term));
        self.default_admission.adopt(self.term);
        self.admission.adopt(self.term);
        self.conversion.adopt(self.term);

        self.is_unreported = true;
        let retries = failures.iter().any(|failure| self.registry.should_retry(failure));
        self.reload_at = retries.then(|| Instant::now() + RELOAD_DELAY);
        self.next_pass = Instant::now() + pause_between_passes(&self.replica.snapshot());
    }

    fn start_loop(&mut self, world: World, slot: &str) {
        let policy_loop = self.policy_loop(slot);
        let replica = self.replica.clone();
        let registry = self.registry.clone();

        let handler = match world {
            World::Scheduler => {
                let events = self.events.of(slot);
                let queries = self.queries.open(slot);
                let scheduler = SchedulingLoop::new(
                    slot,
                    replica,
                    registry,
                    events,
                    self.control_plane.clone(),
                    queries,
                    &VolumeRules,
                );
                SlotLoop::Scheduler(Box::new(scheduler))
            }
            World::Controller => {
                let events = match slot {
                    // Users select these events by their source.
                    "ingress-events" => self.events.of("ingress"),
                    _ => self.events.of(&format!("{slot}-controller")),
                };
                let controller = ControllerLoop::new(slot, replica, registry, events, self.control_plane.clone());
                SlotLoop::Controller(Box::new(controller))
            }
            _ => return sampan_tasks::supervision::fail(format!("the world {world} has no loop")),
        };

        if let Some(stepped) = &mut self.stepped {
            return stepped.push(handler);
        }
        self.loops.extend(spawn(slot, move || match handler {
            SlotLoop::Scheduler(mut scheduler) => policy_loop.run(&mut *scheduler),
            SlotLoop::Controller(mut controller) => policy_loop.run(&mut *controller),
        }));
    }
}

impl PolicyHandler for PluginSupervisor {
    fn watched_resources(&self) -> impl Iterator<Item = &str> {
        [RESOURCE, definition::RESOURCE].into_iter()
    }

    fn resync(&mut self, _: &Snapshot) {
        self.stale = true;
    }

    fn handle_changes(&mut self, changes: &Batch) {
        let mut keys = changes.events.iter().map(|event| &event.key);
        let is_awaited = |name: &str| self.builtins.iter().any(|builtin| builtin.waits_for == Some(name));
        let is_definition = |key: &Key| &*key.resource == definition::RESOURCE && is_awaited(&key.name);
        self.stale |= keys.any(|key| &*key.resource == RESOURCE || is_definition(key));
    }

    fn sync_plugins(&mut self, term: Option<u64>) {
        self.stale |= self.reload_at.is_some_and(|reload_at| reload_at <= Instant::now());
        let is_due = self.stale && self.next_pass <= Instant::now();
        if std::mem::replace(&mut self.term, term) != term || is_due {
            self.stale = false;
            self.reconcile();
        }
    }

    fn due(&self) -> Option<Instant> {
        self.is_unreported.then(Instant::now)
    }

    fn decide(&mut self, term: u64) -> bool {
        self.is_unreported = false;
        self.registry.report_loads(term);
        true
    }

    async fn woken(&mut self) {
        match self.stale.then_some(self.next_pass).or(self.reload_at) {
            Some(at) => tokio::time::sleep_until(at.into()).await,
            None => std::future::pending().await,
        }
    }
}
