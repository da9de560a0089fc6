//! A slot: the running plugin, its replacement, and the wanted state.
//!
//! A replacement plugin first computes the whole wanted state afresh. It then takes over, and only the differences to
//! the previous state are applied. Until then the previous plugin continues. After a failure the wanted state remains,
//! and a fresh instance is started soon; after three failures within a minute, the last good plugin takes over.
//!
//! Keeps the invariant N6 of `docs/internals/networking.md`.
use super::{failover::Failover, failures::PluginFailure, informers, planner::Planner, registry::SlotAssignment};
use crate::objects::{ObjectChange, ObjectIndex};
use sampan_api::rpc::Activation;
use sampan_sandbox::{
    CallError, Loaded,
    network::{Delta, Identity},
};
use std::{collections::BTreeSet, sync::Arc, time::Instant};

/// A loaded plugin, with the name of its Plugin object.
#[derive(Clone)]
pub struct LoadedPlugin {
    pub name: String,
    pub loaded: Arc<Loaded>,
}

impl PartialEq for LoadedPlugin {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && Arc::ptr_eq(&self.loaded, &other.loaded)
    }
}

/// A running instance of a plugin.
struct SlotInstance<P: Planner> {
    loaded_plugin: LoadedPlugin,
    plugin: P,
    watches: BTreeSet<String>,
    tables: Vec<P::Table>,
    /// Changes that the plugin has not handled yet.
    pending_deltas: Vec<Delta>,
}

pub struct Slot<P: Planner> {
    instance: Option<SlotInstance<P>>,
    /// The replacement. It waits until all objects that it watches are known.
    candidate: Option<SlotInstance<P>>,
    /// The wanted state.
    pub sum: P::Sum,
    failover: Failover,
}

impl<P: Planner> Default for Slot<P> {
    fn default() -> Self {
        Self::resuming(P::Sum::default())
    }
}

impl<P: Planner> Slot<P> {
    /// Creates a slot with a stored state.
    pub fn resuming(sum: P::Sum) -> Self {
        Slot {
            instance: None,
            candidate: None,
            sum,
            failover: Failover::default(),
        }
    }

    /// Returns the tables that the running plugin fills.
    pub fn tables(&self) -> &[P::Table] {
        self.instance.as_ref().map_or(&[], |instance| &instance.tables)
    }

    /// Returns the name of the running plugin.
    pub fn decides(&self) -> Option<&str> {
        self.instance
            .as_ref()
            .map(|instance| instance.loaded_plugin.name.as_str())
    }

    pub fn activation(&self, plugin: &LoadedPlugin) -> Activation {
        let running = self.instance.as_ref().map(|instance| &instance.loaded_plugin);
        self.failover.activation(plugin, running)
    }

    /// Returns the resources that the plugins watch.
    pub fn watches(&self) -> impl Iterator<Item = &String> {
        let both = [&self.instance, &self.candidate];
        both.into_iter().flatten().flat_map(|instance| &instance.watches)
    }

    /// Returns whether a replacement is waiting, or there are unhandled changes.
    pub fn has_pending_work(&self) -> bool {
        self.candidate.is_some()
            || self
                .instance
                .as_ref()
                .is_some_and(|instance| !instance.pending_deltas.is_empty())
    }

    /// Returns the time of the next attempt after a failure.
    pub fn due(&self) -> Option<Instant> {
        self.failover.due()
    }

    /// Starts the assigned plugin as a replacement: the active one, or else the last good one. `taken` are the tables
    /// that plugins of other slots fill.
    pub fn assign(
        &mut self,
        assignment: &SlotAssignment,
        me: &Identity,
        taken: &[P::Table],
    ) -> Result<(), PluginFailure> {
        let last = self
            .candidate
            .as_ref()
            .or(self.instance.as_ref())
            .map(|instance| &instance.loaded_plugin);
        let Some(wanted) = self.failover.next(assignment, last) else {
            return Ok(());
        };
        // At a start the last good plugin may be loaded first, and may allow more than the stored plan of the active one.
        if assignment.is_loading {
            return Ok(());
        }
        match instantiate(wanted, me, taken) {
            Ok(instance) => self.candidate = Some(instance),
            Err(error) => {
                self.candidate = None;
                return Err(self.failover.failed(wanted.clone(), &error));
            }
        }
        Ok(())
    }

    /// Adds a change that the running plugin must handle.
    pub fn update(&mut self, change: &ObjectChange) {
        // A replacement receives all objects when it takes over.
        if let Some(instance) = self
            .instance
            .as_mut()
            .filter(|instance| instance.watches.contains(&*change.key.resource))
        {
            instance.pending_deltas.push(change.delta());
        }
    }

    /// Lets the plugin handle its changes, or the replacement take over. Returns the resulting operations.
    pub fn ask(&mut self, objects: &ObjectIndex, bounds: &P::Bounds) -> Result<Vec<P::Op>, PluginFailure> {
        if let Some(candidate) = self.candidate.take_if(|candidate| knows_all(candidate, objects)) {
            return self.replace(candidate, objects, bounds);
        }
        let Some(mut instance) = self.instance.take_if(|instance| !instance.pending_deltas.is_empty()) else {
            return Ok(Vec::new());
        };
        let pending_deltas = std::mem::take(&mut instance.pending_deltas);
        match instance.plugin.plan(&pending_deltas, bounds, &mut self.sum) {
            Ok(ops) => {
                self.instance = Some(instance);
                self.failover.succeeded();
                Ok(ops)
            }
            Err(error) => Err(self.failover.failed(instance.loaded_plugin, &error)),
        }
    }

    fn replace(
        &mut self,
        mut candidate: SlotInstance<P>,
        objects: &ObjectIndex,
        bounds: &P::Bounds,
    ) -> Result<Vec<P::Op>, PluginFailure> {
        let mut wanted = P::Sum::default();
        let all = objects.deltas(&candidate.watches);
        match candidate.plugin.plan(&all, bounds, &mut wanted) {
            Ok(_) => {
                let ops = P::changes(&self.sum, &wanted);
                self.sum = wanted;
                self.instance = Some(candidate);
                self.failover.succeeded();
                Ok(ops)
            }
            Err(error) => Err(self.failover.failed(candidate.loaded_plugin, &error)),
        }
    }
}

fn knows_all<P: Planner>(instance: &SlotInstance<P>, objects: &ObjectIndex) -> bool {
    // The bounds that its plan is checked against depend on the default resources.
    let mut needed = instance
        .watches
        .iter()
        .map(String::as_str)
        .chain(informers::DEFAULT_RESOURCES);
    needed.all(|resource| objects.is_synced(resource))
}

fn instantiate<P: Planner>(
    loaded_plugin: &LoadedPlugin,
    me: &Identity,
    taken: &[P::Table],
) -> Result<SlotInstance<P>, CallError> {
    let mut plugin = P::make(&loaded_plugin.loaded)?;
    let watches = plugin.watches()?.into_iter().collect();
    let tables = start(&mut plugin, me, taken)?;
    Ok(SlotInstance {
        loaded_plugin: loaded_plugin.clone(),
        plugin,
        watches,
        tables,
        pending_deltas: Vec::new(),
    })
}

/// Starts a fresh plugin, and returns the tables that it fills.
///
/// # Errors
/// If the plugin fails, or fills a table that another slot's plugin fills.
pub fn start<P: Planner>(plugin: &mut P, me: &Identity, taken: &[P::Table]) -> Result<Vec<P::Table>, CallError> {
    let tables = plugin.start(me)?;
    match tables.iter().find(|table| taken.contains(table)) {
        Some(table) => {
            let what = format!("it fills the table {table}, like the plugin of another slot");
            Err(CallError::Invalid(what))
        }
        None => Ok(tables),
    }
}
