//! Plugins that have no loop: every server calls them while it serves requests, for several requests at once.
use crate::{
    events::EventRecorder,
    registry::{
        LoadedPlugin, PluginRegistry,
        comparison::{DifferingDecision, Side},
        load_failures::LoadFailure,
    },
};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key,
    plugin::{self, World},
};
use sampan_replica::ReplicaHandle;
use sampan_sandbox::{CallError, Loaded};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::{Semaphore, SemaphorePermit, watch};

/// Number of requests that call the plugins of a world at once, and so the most instances of each.
const MAX_CONCURRENT: usize = 8;

/// The time for which a request waits for plugins that are not loaded yet.
const LOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// The slots in the order of their names; `None` until the active plugins are loaded.
pub type Slots<P> = Option<Arc<[Arc<Slot<P>>]>>;

/// An instance of a plugin that requests call.
pub trait RequestWorld: Sized {
    const WORLD: World;

    /// If true, a request waits until the server has loaded the first active plugin of each slot.
    const NEEDS_ALL_SLOTS: bool = false;

    /// # Errors
    /// If the instance does not start.
    fn instantiate(loaded: &Loaded) -> Result<Self, CallError>;
}

/// A plugin and its idle instances.
pub struct Instances<P> {
    plugin: LoadedPlugin,
    idle: Mutex<Vec<P>>,
}

impl<P: RequestWorld> Instances<P> {
    pub fn loaded_plugin(&self) -> &LoadedPlugin {
        &self.plugin
    }

    /// Calls an idle instance or a new one. An instance that fails is dropped.
    pub fn call<T>(&self, call: impl FnOnce(&mut P) -> Result<T, CallError>) -> Result<T, CallError> {
        let idle = self.idle.lock().pop();
        let mut instance = idle.map_or_else(|| P::instantiate(&self.plugin.loaded), Ok)?;
        let answer = call(&mut instance);
        if answer.is_ok() {
            self.idle.lock().push(instance);
        }
        answer
    }
}

pub struct Slot<P> {
    pub(super) slot: String,
    pub(super) active: Option<Arc<Instances<P>>>,
    pub(super) shadow: Option<Arc<Instances<P>>>,
    has_last_good: bool,
    /// Set instead of `active` if the active plugin cannot be loaded.
    failure: Option<LoadFailure>,
}

impl<P> Slot<P> {
    pub fn is(&self, slot: &str) -> bool {
        self.slot == slot
    }

    /// Returns whether the state names an active plugin, and this server has tried to load it.
    pub(super) fn is_filled(&self) -> bool {
        self.active.is_some() || self.failure.is_some()
    }

    /// Returns the name of the active plugin if it cannot be loaded.
    pub fn not_loaded(&self) -> Option<&str> {
        self.failure.as_ref().map(|failure| failure.name.as_str())
    }

    /// # Errors
    /// `Internal`, as for a webhook that is down, if the active plugin cannot be loaded.
    pub fn check_loaded(&self) -> Result<(), ApiError> {
        let Some(failure) = &self.failure else { return Ok(()) };
        let name = &failure.name;
        let why = failure.message();
        Err(ApiError::internal(format!(
            "this request needs the plugin {name:?}, but {why}"
        )))
    }

    /// Returns the active plugin and the shadow.
    pub fn plugins(&self) -> impl Iterator<Item = &LoadedPlugin> {
        self.active
            .iter()
            .chain(&self.shadow)
            .map(|instances| &instances.plugin)
    }

    /// Returns the name of the active plugin.
    pub fn name(&self) -> &str {
        self.active.as_ref().map_or(&self.slot, |active| &active.plugin.name)
    }
}

/// The plugins of one world: those of the slots with a default plugin, or those of the others.
pub struct RequestPlugins<P> {
    has_defaults: bool,
    replica: ReplicaHandle,
    leadership: watch::Receiver<Option<u64>>,
    registry: Arc<PluginRegistry>,
    events: EventRecorder,
    slots: watch::Sender<Slots<P>>,
    /// The revision of the Plugin objects, and the slots in which they name an active plugin.
    active_slots: Mutex<(u64, Vec<String>)>,
    turns: Semaphore,
}

impl<P: RequestWorld> RequestPlugins<P> {
    pub fn new(
        has_defaults: bool,
        replica: &ReplicaHandle,
        registry: &Arc<PluginRegistry>,
        events: &EventRecorder,
    ) -> Self {
        let plugins = RequestPlugins {
            has_defaults,
            leadership: replica.leadership(),
            replica: replica.clone(),
            registry: registry.clone(),
            events: events.of("plugins"),
            slots: watch::Sender::new(None),
            active_slots: Mutex::default(),
            turns: Semaphore::new(MAX_CONCURRENT),
        };
        plugins
            .slots
            .send_replace(plugins.wanted_slots().is_empty().then(Arc::default));
        plugins
    }

    fn wanted_slots(&self) -> Vec<String> {
        self.own(self.registry.wanted_slots(P::WORLD))
    }

    fn own(&self, mut slots: Vec<String>) -> Vec<String> {
        slots.retain(|slot| self.registry.default_slots(P::WORLD).any(|default| default == slot) == self.has_defaults);
        slots
    }

    /// Adopts the registry's assignments. A slot keeps its plugin while a new one is compiled, but not if that fails.
    pub fn adopt(&self, term: Option<u64>) {
        let before = self.slots.borrow().clone();
        let active = self.registry.active_slots(P::WORLD);

        let mut slots = Vec::new();
        let mut deciding = Vec::new();
        for slot in self.wanted_slots() {
            let assigned = self.registry.assignment(P::WORLD, &slot).borrow().clone();
            let former = before
                .iter()
                .flat_map(|slots| slots.iter())
                .find(|known| known.slot == slot);

            let lacks_plugin = assigned.active.is_none() && (self.has_defaults || active.contains(&slot));
            let failure = lacks_plugin
                .then(|| self.registry.load_failure(P::WORLD, &slot))
                .flatten();
            if lacks_plugin && failure.is_none() {
                if before.is_none() {
                    return;
                }
                slots.extend(former.cloned());
                continue;
            }

            let instances = |plugin: LoadedPlugin, kept: Option<&Arc<Instances<P>>>| {
                kept.filter(|kept| kept.plugin == plugin).cloned().unwrap_or_else(|| {
                    plugin.comparison.lock().begin();
                    Arc::new(Instances {
                        plugin,
                        idle: Mutex::default(),
                    })
                })
            };
            let name = assigned.active.as_ref().map(|active| active.name.clone());
            deciding.extend(name.zip(assigned.generation));
            slots.push(Arc::new(Slot {
                active: assigned
                    .active
                    .map(|plugin| instances(plugin, former.and_then(|former| former.active.as_ref()))),
                shadow: assigned
                    .shadow
                    .map(|plugin| instances(plugin, former.and_then(|former| former.shadow.as_ref()))),
                has_last_good: assigned.last_good.is_some(),
                failure,
                slot,
            }));
        }

        self.slots.send_replace(Some(slots.into()));
        if let Some(term) = term {
            deciding
                .iter()
                .for_each(|(name, generation)| self.registry.decides(term, name, *generation));
        }
    }

    pub fn slots(&self) -> Slots<P> {
        let slots = self.slots.borrow().clone();
        slots.filter(|slots| !P::NEEDS_ALL_SLOTS || self.are_complete(slots))
    }

    /// The state is ahead of the slots while a plugin is compiled, as on a server that joins.
    fn are_complete(&self, slots: &[Arc<Slot<P>>]) -> bool {
        let revision = self.replica.shared_snapshot().changed_at(plugin::RESOURCE);
        let mut active = self.active_slots.lock();
        if active.0 != revision {
            *active = (revision, self.own(self.registry.active_slots(P::WORLD)));
        }
        // Both are sorted.
        let mut filled = slots.iter().filter(|slot| slot.is_filled());
        active.1.iter().all(|name| filled.any(|slot| slot.is(name)))
    }

    /// Waits until the plugins are loaded.
    ///
    /// # Errors
    /// `Unavailable` if that takes too long.
    pub async fn loaded(&self) -> Result<Arc<[Arc<Slot<P>>]>, ApiError> {
        if let Some(slots) = self.slots() {
            return Ok(slots);
        }
        let mut adopted = self.slots.subscribe();
        let complete = async { while self.slots().is_none() && adopted.changed().await.is_ok() {} };
        // The result is read below.
        let _ = tokio::time::timeout(LOAD_TIMEOUT, complete).await;
        let message = || {
            format!(
                "this server is still compiling or loading its {} plugins: try again",
                P::WORLD
            )
        };
        self.slots().ok_or_else(|| ApiError::unavailable(message()))
    }

    /// Waits for the right to call plugins.
    pub async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.turns.acquire().await.ok()
    }

    /// Returns the answer of a slot's active plugin, which `ask` gets, or `None` if there is none. The leader also asks the
    /// shadow, and keeps what `describe` makes of two answers that differ. A failure of the active plugin counts towards its
    /// rollback only if `may_roll_back` agrees. Blocks.
    pub fn answer<T: PartialEq>(
        &self,
        slot: &Slot<P>,
        may_roll_back: impl FnOnce() -> bool,
        ask: impl Fn(Option<&Instances<P>>) -> Result<T, CallError>,
        describe: impl FnOnce(&Result<T, CallError>, &Result<T, CallError>) -> DifferingDecision,
    ) -> Result<T, CallError> {
        let timed = |plugin: Option<&Instances<P>>| {
            let started = Instant::now();
            let answer = ask(plugin);
            let side = Side {
                decisions: 1,
                preemptions: 0,
                took: started.elapsed(),
            };
            (answer, side)
        };

        let (answer, side) = timed(slot.active.as_deref());
        if let (Err(error), Some(active)) = (&answer, &slot.active) {
            // Without a last good plugin the failing one stays active: a user who can make it fail must not be able to switch
            // it off.
            self.failed(&active.plugin, error, slot.has_last_good && may_roll_back());
        }

        if let Some((shadow, term)) = slot
            .shadow
            .as_deref()
            .and_then(|shadow| Some((shadow, (*self.leadership.borrow())?)))
        {
            let (other, its_side) = timed(Some(shadow));
            if let Err(error) = &other {
                self.failed(&shadow.plugin, error, true);
            }

            let mut comparison = shadow.plugin.comparison.lock();
            let at_ms = self.replica.now_millis();
            let comparison = comparison.against(slot.active.as_ref().map(|active| &active.plugin), term, at_ms);
            comparison.sides(side, its_side);
            // The numbers only say whether the answers are the same.
            if comparison.count(1, 1 + u32::from(answer.as_ref().ok() != other.as_ref().ok())) {
                comparison.remember(DifferingDecision {
                    at_ms,
                    ..describe(&answer, &other)
                });
            }
        }
        answer
    }

    fn failed(&self, plugin: &LoadedPlugin, error: &CallError, may_roll_back: bool) {
        let Some(term) = self.leadership.borrow().filter(|_| may_roll_back) else {
            return self.events.warning(
                &Key::new(plugin::RESOURCE, "", &plugin.name),
                "PluginFailed",
                &error.to_string(),
            );
        };
        let registry = self.registry.clone();
        let plugin = plugin.clone();
        let error = error.clone();
        tokio::task::spawn_blocking(move || drop(registry.failed(Some(term), &plugin, &error)));
    }
}
