//! The plugin registry: loads the plugins that servers run, assigns them to slots, and rolls them back when they fail.
//!
//! Plugin objects say which plugins to run. One thread compiles and tests new ones, apart from the loops that decide,
//! and then publishes each slot's assignment; a loop adopts a new assignment between two decisions. Loops report
//! failures to the registry, whose circuit breaker decides whether to restart a plugin or to roll back to the last good
//! one. The leader writes a rollback to the state.
//!
//! Keeps the invariant P6 of `docs/internals/plugins.md`.
pub mod comparison;
mod defaults;
mod failures;
pub mod load_failures;
pub mod modes;
mod status;

pub use defaults::DefaultPlugin;
pub use failures::FailureAction;

use crate::events::EventRecorder;
use bytes::Bytes;
use comparison::Comparison;
use load_failures::LoadFailure;
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Key, Object, Plan, Selection,
    plugin::{self, BuiltinPlugin, DEFAULT_SCHEDULER, Mode, PluginSpec, World},
    rpc::{Origin, PluginFigures},
};
use sampan_replica::{ReplicaHandle, origin};
use sampan_sandbox::{CircuitBreaker, Loaded, PluginEngine};
use sampan_state::Snapshot;
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// About ten times the processor time that a pass takes for one Plugin object.
const PAUSE_PER_PLUGIN: Duration = Duration::from_micros(100);

/// The origin of a write is in the log, so it has only this much of the plugin's version and digest.
const MAX_VERSION_BYTES: usize = 32;
const DIGEST_DIGITS: usize = 12;

/// Returns the time for which changes are gathered after a pass over all Plugin objects. With a pass for each change, a burst
/// of changes would cost the square of its length.
pub fn pause_between_passes(state: &Snapshot) -> Duration {
    let plugins = Selection::of(plugin::RESOURCE);
    state.list(&plugins).map(|_| PAUSE_PER_PLUGIN).sum()
}

/// A loaded plugin.
#[derive(Clone)]
pub struct LoadedPlugin {
    pub name: String,
    pub digest: String,
    pub loaded: Arc<Loaded>,
    /// True for a [`DefaultPlugin`], which has no Plugin object.
    pub is_default: bool,
    /// How its decisions compare with the active plugin's while it is a shadow.
    pub comparison: Arc<Mutex<Comparison>>,
}

impl LoadedPlugin {
    /// Returns the author of the writes that the plugin decides, with the object that it reconciles.
    pub fn origin(&self, reconciled: Option<&Key>) -> Origin {
        let cut = |text: &str, bytes| text[..text.floor_char_boundary(bytes)].to_owned();
        Origin {
            plugin: self.name.clone(),
            version: cut(&self.loaded.description().version, MAX_VERSION_BYTES),
            digest: cut(self.digest.trim_start_matches("sha256:"), DIGEST_DIGITS),
            reconciled: reconciled.map(Into::into),
            ..Origin::default()
        }
    }

    fn fork(&self) -> Self {
        LoadedPlugin {
            loaded: Arc::new(self.loaded.fork()),
            comparison: Arc::default(),
            ..self.clone()
        }
    }
}

/// Compares name, component and configuration.
impl PartialEq for LoadedPlugin {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && Arc::ptr_eq(&self.loaded, &other.loaded)
    }
}

/// The plugins of a slot, by mode.
#[derive(Clone, Default, PartialEq)]
pub struct SlotAssignment {
    pub active: Option<LoadedPlugin>,
    pub shadow: Option<LoadedPlugin>,
    pub last_good: Option<LoadedPlugin>,
    /// The generation of the active plugin's object.
    pub generation: Option<i64>,
    /// The term in which the assignment was read from the state.
    pub term: Option<u64>,
}

/// All plugins of this replica.
pub struct PluginRegistry {
    replica: ReplicaHandle,
    engine: Arc<PluginEngine>,
    events: EventRecorder,
    defaults: Vec<DefaultPlugin>,
    builtins: Vec<BuiltinPlugin>,
    /// Assignments by world and slot.
    slots: Mutex<HashMap<(World, String), watch::Sender<SlotAssignment>>>,
    /// Loaded plugins by name; a new digest or configuration replaces the old one.
    loaded: Mutex<HashMap<String, (PluginSpec, LoadedPlugin)>>,
    /// The plugins whose last load has failed, by name.
    load_failures: Mutex<HashMap<String, LoadFailure>>,
    breakers: Mutex<HashMap<(String, String), CircuitBreaker>>,
}

/// Returns the modes of a slot's plugins by name.
fn modes_in_slot<'a>(world: World, slot: &str, specs: &'a [(Arc<Object>, PluginSpec)]) -> BTreeMap<&'a str, Mode> {
    let of_slot = specs
        .iter()
        .filter(|(_, spec)| spec.world == world && spec.slot == slot);
    of_slot
        .map(|(object, spec)| (object.metadata.name.as_str(), spec.mode))
        .collect()
}

/// Returns the digests of plugins by name.
fn digests(specs: &[(Arc<Object>, PluginSpec)]) -> BTreeMap<&str, &str> {
    specs
        .iter()
        .map(|(object, spec)| (object.metadata.name.as_str(), spec.digest.as_str()))
        .collect()
}

impl PluginRegistry {
    pub fn new(replica: ReplicaHandle, engine: Arc<PluginEngine>, events: EventRecorder) -> Self {
        PluginRegistry {
            replica,
            engine,
            events,
            defaults: Vec::new(),
            builtins: Vec::new(),
            slots: Mutex::default(),
            loaded: Mutex::default(),
            load_failures: Mutex::default(),
            breakers: Mutex::default(),
        }
    }

    /// Sets the plugins of this build. Each stands in for its stored component of another build, if that cannot be loaded.
    #[must_use]
    pub fn with_builtins(self, builtins: &[BuiltinPlugin]) -> Self {
        let builtins = builtins.to_vec();
        PluginRegistry { builtins, ..self }
    }

    /// Returns a registry for a fork of the state. It shares only compiled code with this one, so the failures of its plugins
    /// roll nothing back here. It must not be closed, which would close the shared engine.
    #[must_use]
    pub fn fork(&self, replica: ReplicaHandle, events: EventRecorder) -> Self {
        let mut loaded = self.loaded.lock().clone();
        loaded.values_mut().for_each(|(_, plugin)| *plugin = plugin.fork());
        PluginRegistry {
            defaults: self.defaults.iter().map(DefaultPlugin::fork).collect(),
            builtins: self.builtins.clone(),
            loaded: Mutex::new(loaded),
            ..PluginRegistry::new(replica, self.engine.clone(), events)
        }
    }

    /// Returns a receiver with the assignment of a slot, now and whenever it changes.
    pub fn assignment(&self, world: World, slot: &str) -> watch::Receiver<SlotAssignment> {
        self.slots
            .lock()
            .entry((world, slot.to_owned()))
            .or_insert_with(|| watch::channel(SlotAssignment::default()).0)
            .subscribe()
    }

    /// Returns the slots that plugins of a world fill, according to the state, and those with a default plugin.
    pub fn wanted_slots(&self, world: World) -> Vec<String> {
        let specs = self.specs().into_iter().filter(|(_, spec)| spec.world == world);
        let mut slots: Vec<String> = specs.map(|(_, spec)| spec.slot).collect();
        slots.extend(self.default_slots(world).map(str::to_owned));
        slots.sort();
        slots.dedup();
        slots
    }

    /// Returns the names of the plugins that the state has in a slot, in any mode.
    pub fn names_in_slot(&self, world: World, slot: &str) -> Vec<String> {
        let specs = self.specs().into_iter();
        let in_slot = specs.filter(|(_, spec)| spec.world == world && spec.slot == slot);
        in_slot.map(|(object, _)| object.metadata.name.clone()).collect()
    }

    /// Returns the slots of a world in which the state has an active plugin, sorted.
    pub(crate) fn active_slots(&self, world: World) -> Vec<String> {
        let specs = self.specs().into_iter().map(|(_, spec)| spec);
        let active = specs.filter(|spec| spec.world == world && spec.mode == Mode::Active);
        Vec::from_iter(BTreeSet::from_iter(active.map(|spec| spec.slot)))
    }

    /// Returns the plugins that servers run, according to the state.
    fn specs(&self) -> Vec<(Arc<Object>, PluginSpec)> {
        let snapshot = self.replica.snapshot();
        let plugins = Selection::of(plugin::RESOURCE);
        let objects = snapshot.list(&plugins).map(|(_, object)| object);
        objects
            .filter_map(|object| object.field("spec").ok().map(|spec| (object, spec)))
            .filter(|(_, spec): &(_, PluginSpec)| !spec.world.runs_on_nodes() && !spec.is_pending())
            .map(|(object, spec)| (object, spec.effective()))
            .collect()
    }

    /// Updates all assignments to the Plugin objects. Compiles new plugins, which may take long. Returns the plugins
    /// that cannot be loaded.
    ///
    /// It starts over when digests change meanwhile, as they do after an upgrade. It does not return in between, since the
    /// caller then hands the assignments to admission.
    pub fn reconcile(&self, term: Option<u64>) -> Vec<LoadFailure> {
        loop {
            if let Some(failures) = self.try_reconcile(self.specs(), term) {
                return failures;
            }
        }
    }

    /// Updates all assignments to `specs`. Returns `None` rather than compile a plugin while the state names other digests.
    fn try_reconcile(&self, mut specs: Vec<(Arc<Object>, PluginSpec)>, term: Option<u64>) -> Option<Vec<LoadFailure>> {
        self.keep_previous_versions(&specs);
        let existing = digests(&specs);
        self.loaded
            .lock()
            .retain(|name, _| existing.contains_key(name.as_str()));
        self.load_failures
            .lock()
            .retain(|name, _| existing.contains_key(name.as_str()));

        // In a new term no plugin may decide that an earlier term has rolled back, however long the others take to
        // load. But pods that name a new scheduler wait until it is loaded; those of the default scheduler are placed
        // from the start.
        let slots: Vec<(World, String)> = self.slots.lock().keys().cloned().collect();
        for (world, slot) in &slots {
            let before = self.assignment(*world, slot).borrow().clone();
            if before.term != term && (before != SlotAssignment::default() || slot == DEFAULT_SCHEDULER) {
                self.publish(*world, slot, &specs, term);
            }
        }

        // Active plugins first, and schedulers before controllers: these have work waiting.
        specs.sort_by_key(|(_, spec)| (spec.mode != Mode::Active, spec.world != World::Scheduler));
        let mut failures = Vec::new();
        let mut load = |object: &Object, spec: &PluginSpec| {
            let is_loaded = self.loaded(&object.metadata.name, spec).is_some();
            if !is_loaded && digests(&specs) != digests(&self.specs()) {
                return None;
            }
            failures.extend(self.load(object, spec).err());
            Some(())
        };
        for (object, spec) in specs.iter().filter(|(_, spec)| spec.mode != Mode::Standby) {
            load(object, spec)?;
            self.publish(spec.world, &spec.slot, &specs, term);
        }
        slots
            .iter()
            .for_each(|(world, slot)| self.publish(*world, slot, &specs, term));

        // Standby plugins are compiled last, so that they can be activated without a delay.
        for (object, spec) in specs.iter().filter(|(_, spec)| spec.mode == Mode::Standby) {
            load(object, spec)?;
        }
        Some(failures)
    }

    /// Passes the loaded component of each replaced plugin to the plugin that keeps that version. So a slot has its last good
    /// plugin before the new version can fail.
    fn keep_previous_versions(&self, specs: &[(Arc<Object>, PluginSpec)]) {
        for (object, spec) in specs {
            let name = &object.metadata.name;
            let owner = name.strip_suffix(plugin::PREVIOUS_SUFFIX);
            if let Some(mut plugin) = owner.and_then(|owner| self.loaded(owner, spec))
                && self.loaded(name, spec).is_none()
            {
                plugin.name.clone_from(name);
                self.loaded.lock().insert(name.clone(), (spec.clone(), plugin));
            }
        }
    }

    /// Publishes the assignment of a slot, from the plugins that are loaded.
    ///
    /// Nothing is published if the slot's modes have changed since `specs` was read, which is long ago if plugins were
    /// compiled in between: a plugin that was rolled back meanwhile would return. The change leads to another
    /// [`PluginRegistry::reconcile`].
    fn publish(&self, world: World, slot: &str, specs: &[(Arc<Object>, PluginSpec)], term: Option<u64>) {
        let in_mode = |mode: Mode| {
            let fills = |spec: &PluginSpec| spec.world == world && spec.slot == slot && spec.mode == mode;
            let mut of_slot = specs.iter().filter(|(_, spec)| fills(spec));
            of_slot.find_map(|(object, spec)| {
                let plugin = self.loaded(&object.metadata.name, spec)?;
                Some((plugin, object.metadata.generation))
            })
        };

        let (active, generation) = in_mode(Mode::Active).unzip();
        let assignment = SlotAssignment {
            active: active.or_else(|| self.default_of(world, slot, specs.iter().map(|(_, spec)| spec))),
            shadow: in_mode(Mode::Shadow).map(|(plugin, _)| plugin),
            last_good: in_mode(Mode::LastGood).map(|(plugin, _)| plugin),
            generation,
            term,
        };

        // Most slots are unchanged, and the check of the modes reads all plugins.
        let is_current = |sender: &watch::Sender<SlotAssignment>| *sender.borrow() == assignment;
        let is_published = self.slots.lock().get(&(world, slot.to_owned())).is_some_and(is_current);
        if is_published || modes_in_slot(world, slot, specs) != modes_in_slot(world, slot, &self.specs()) {
            return;
        }

        let mut slots = self.slots.lock();
        let sender = slots
            .entry((world, slot.to_owned()))
            .or_insert_with(|| watch::channel(SlotAssignment::default()).0);
        sender.send_if_modified(|current| {
            let changed = *current != assignment;
            *current = assignment;
            changed
        });
    }

    /// Returns a plugin if it is loaded with this digest, configuration and world.
    fn loaded(&self, name: &str, spec: &PluginSpec) -> Option<LoadedPlugin> {
        let same = |old: &PluginSpec| old.digest == spec.digest && old.config == spec.config && old.world == spec.world;
        let loaded = self.loaded.lock();
        let (_, plugin) = loaded.get(name).filter(|(old, _)| same(old))?;
        Some(plugin.clone())
    }

    fn load(&self, object: &Object, spec: &PluginSpec) -> Result<(), LoadFailure> {
        let name = &object.metadata.name;
        if self.loaded(name, spec).is_some() || self.engine.is_closed() {
            self.load_failures.lock().remove(name);
            return Ok(());
        }

        let started = Instant::now();
        let (digest, loaded) = match self.load_component(object, spec) {
            Ok(component) => component,
            Err(_) if self.engine.is_closed() => return Ok(()),
            Err(failure) => {
                tracing::warn!(
                    plugin = name,
                    digest = spec.digest,
                    why = failure.why,
                    "a plugin cannot be loaded"
                );
                self.load_failures.lock().insert(name.clone(), failure.clone());
                return Err(failure);
            }
        };
        tracing::info!(plugin = name, digest, elapsed = ?started.elapsed(), "loaded a plugin");

        let plugin = LoadedPlugin {
            name: name.clone(),
            digest,
            loaded: Arc::new(loaded),
            is_default: false,
            comparison: Arc::default(),
        };
        self.loaded.lock().insert(name.clone(), (spec.clone(), plugin));
        self.load_failures.lock().remove(name);
        Ok(())
    }

    /// Returns the component that runs for a plugin, with its digest.
    fn load_component(&self, object: &Object, spec: &PluginSpec) -> Result<(String, Loaded), LoadFailure> {
        let precompiled = self.engine.precompiled();
        let built_in = precompiled.wasm(&spec.digest).map(Bytes::from_static);
        let Some(bytes) = built_in.or_else(|| self.replica.snapshot().blob(&spec.digest)) else {
            let why = format!("its component ({}) is not in the state", spec.digest);
            return Err(LoadFailure::new(object, why, false));
        };
        let load = |bytes: &[u8]| {
            let loaded = self
                .engine
                .load(spec.world, bytes, &spec.config, self.engine.limits(spec.world));
            loaded.map_err(|error| LoadFailure::new(object, error.to_string(), error.passes()))
        };

        // The stored components of built-in plugins are renewed only after all servers are upgraded.
        match (load(&bytes), self.own_build_of(object, spec)) {
            (Err(failure), Some(own)) if !failure.is_transient => Ok((precompiled.digest_of(own), load(own)?)),
            (loaded, _) => Ok((spec.digest.clone(), loaded?)),
        }
    }

    /// Returns this build's component of a built-in plugin, or of the copy that keeps its version before.
    fn own_build_of(&self, object: &Object, spec: &PluginSpec) -> Option<&'static [u8]> {
        let name = object.metadata.name.trim_end_matches(plugin::PREVIOUS_SUFFIX);
        let own = self.builtins.iter().find(|builtin| builtin.name == name)?;
        plugin::is_built_in(object, spec).then_some(own.bytes)
    }

    fn commit(&self, term: u64, plan: Plan) -> Result<(), ApiError> {
        let commit = || self.replica.commit_blocking_in(term, vec![plan]);
        let results = origin::blocking_scope(origin::of_component("plugin registry"), commit)?;
        results.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Returns a plugin that is loaded here.
    pub fn loaded_plugin(&self, name: &str) -> Option<LoadedPlugin> {
        let loaded = self.loaded.lock();
        loaded.get(name).map(|(_, plugin)| plugin.clone())
    }

    /// Stops compiling and loading plugins.
    pub fn close(&self) {
        self.engine.close();
    }

    /// Returns the figures of a plugin that is loaded here.
    pub fn figures(&self, name: &str) -> Option<PluginFigures> {
        let loaded = self.loaded.lock();
        let (_, plugin) = loaded.get(name)?;
        let figures = plugin.loaded.figures();
        let tally = plugin.comparison.lock().tally();
        Some(PluginFigures {
            calls: figures.calls,
            traps: figures.traps,
            memory_bytes: figures.memory_bytes,
            p50_micros: figures.p50_micros,
            p99_micros: figures.p99_micros,
            compared: tally.all(),
            differed: tally.differed(),
            ..PluginFigures::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{commit_write, install, open};
    use sampan_api::{Operation, Write};
    use serde_json::json;

    #[test]
    fn requests_wait_for_an_active_plugin_that_arrives_after_the_start() {
        struct Guard;
        impl crate::RequestWorld for Guard {
            const WORLD: World = World::Scheduler;
            const NEEDS_ALL_SLOTS: bool = true;

            fn instantiate(_: &Loaded) -> Result<Self, sampan_sandbox::CallError> {
                Ok(Guard)
            }
        }
        let dir = tempfile::tempdir().unwrap();
        let replica = open(dir.path());
        let events = EventRecorder::start(replica.clone(), "test");
        let registry = Arc::new(PluginRegistry::new(
            replica.clone(),
            PluginEngine::new(None).unwrap(),
            events.clone(),
        ));
        let plugins = crate::RequestPlugins::<Guard>::new(false, &replica, &registry, &events);
        assert!(plugins.slots().is_some());
        install(&replica, "spread", World::Scheduler, "guard");
        assert!(plugins.slots().is_none());
        registry.reconcile(None);
        plugins.adopt(None);
        assert_eq!(plugins.slots().unwrap().len(), 1);
    }

    #[test]
    fn a_pass_over_replaced_digests_ends_before_it_compiles_and_leaves_a_slot_its_plugin() {
        let dir = tempfile::tempdir().unwrap();
        let replica = open(dir.path());
        let term = *replica.leadership().borrow();
        let current = install(&replica, "spread", World::Scheduler, "guard");
        let set_digest = |digest: &str| {
            let (key, patch) = (
                Key::new(plugin::RESOURCE, "", "spread"),
                json!({"spec": {"digest": digest}}),
            );
            commit_write(&replica, Write::new(key, Operation::Merge(patch)));
        };
        let events = EventRecorder::start(replica.clone(), "test");
        let registry = PluginRegistry::new(replica.clone(), PluginEngine::new(None).unwrap(), events);
        registry.reconcile(term);
        let assignment = registry.assignment(World::Scheduler, "guard");
        // The state lacks this component, so an attempt to compile it would empty the slot and return a failure.
        set_digest("sha256:old");
        let outdated = registry.specs();
        set_digest(&current);
        assert!(registry.try_reconcile(outdated, term).is_none());
        assert!(!assignment.has_changed().unwrap());
        assert!(registry.reconcile(term).is_empty());
        assert!(assignment.borrow().active.is_some());
    }

    #[test]
    fn a_plugin_that_is_rolled_back_while_others_are_compiled_does_not_return() {
        let dir = tempfile::tempdir().unwrap();
        let replica = open(dir.path());
        let term = *replica.leadership().borrow();
        install(&replica, "spread", World::Scheduler, DEFAULT_SCHEDULER);
        let engine = PluginEngine::new(None).unwrap();
        let registry = PluginRegistry::new(replica.clone(), engine, EventRecorder::start(replica, "test"));
        registry.reconcile(term);
        let assignment = registry.assignment(World::Scheduler, DEFAULT_SCHEDULER);
        assert!(assignment.borrow().active.is_some());
        let outdated = registry.specs();
        registry.roll_back(term.unwrap(), "spread", "it trapped");
        registry.reconcile(term);
        registry.publish(World::Scheduler, DEFAULT_SCHEDULER, &outdated, term);
        assert!(assignment.borrow().active.is_none());
    }
}
