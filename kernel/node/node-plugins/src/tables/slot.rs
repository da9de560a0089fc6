//! A slot: the running plugin, its replacement, the wanted state, and the shadow.
//!
//! A replacement plugin first computes the whole wanted state afresh. It then takes over, and only the differences to
//! the previous state are applied. Until then the previous plugin continues. After a failure the wanted state remains,
//! and a fresh instance is started soon; after three failures within a minute, the last good plugin takes over.
//!
//! Keeps the invariant N6 of `docs/internals/networking.md`.
use super::{TableEntry, Tables};
use crate::{
    Assignment, ObjectChange, ObjectIndex, Plugin, Runner,
    comparison::{Describe, differing_facts, shown},
    network::{Delta, Identity},
    planner::{OpOf, Planner, TableOf},
};
use sampan_sandbox::{CallError, Loaded};
use std::{collections::BTreeSet, sync::Arc, time::Instant};

/// The resources that nodes always follow. The bounds of plans depend on them.
pub const DEFAULT_RESOURCES: [&str; 3] = ["nodes", "services", "endpointslices.discovery.k8s.io"];

/// A started instance of a plugin.
struct SlotInstance<P: Planner> {
    plugin: P,
    watches: BTreeSet<String>,
    is_builtin: bool,
    tables: Vec<TableOf<P>>,
    /// Changes that the plugin has not handled yet.
    pending_deltas: Vec<Delta>,
}

/// An instance and the sum of its plans: of the plugin that decides, or of the shadow.
struct Planning<P: Planner> {
    runner: Runner<SlotInstance<P>>,
    sum: Tables<P::Entry>,
}

pub struct Slot<P: Planner> {
    active: Planning<P>,
    shadow: Option<Planning<P>>,
    /// The keys whose entries have changed since the shadow was compared.
    changed_keys: Vec<<P::Entry as TableEntry>::Key>,
}

impl<P: Planner> Slot<P> {
    /// Creates a slot with a stored state.
    pub(super) fn resuming(sum: Tables<P::Entry>) -> Self {
        Slot {
            active: Planning::of(sum),
            shadow: None,
            changed_keys: Vec::new(),
        }
    }

    /// Returns the wanted state.
    pub fn sum(&self) -> &Tables<P::Entry> {
        &self.active.sum
    }

    /// Returns the running plugin.
    pub fn decides(&self) -> Option<&Arc<Plugin>> {
        self.active.runner.plugin()
    }

    /// Returns the tables that the running plugin fills.
    pub(super) fn tables(&self) -> &[TableOf<P>] {
        self.active.runner.running().map_or(&[], |instance| &instance.tables)
    }

    /// Returns the tables that the running plugin fills, and those that its replacement will fill.
    pub(super) fn claimed_tables(&self) -> impl Iterator<Item = &TableOf<P>> {
        self.active.instances().flat_map(|instance| &instance.tables)
    }

    /// Returns the resources that the running plugin and its replacement watch.
    pub(super) fn watches(&self) -> impl Iterator<Item = &String> {
        self.active.watches()
    }

    pub(super) fn shadow_watches(&self) -> impl Iterator<Item = &String> {
        self.shadow.iter().flat_map(Planning::watches)
    }

    pub(super) fn whole_watches(&self) -> impl Iterator<Item = (&Arc<Plugin>, &BTreeSet<String>)> {
        let both = self.shadow.iter().chain([&self.active]);
        both.flat_map(|planning| planning.runner.instances())
            .filter(|(plugin, _)| !plugin.is_builtin)
            .map(|(plugin, instance)| (plugin, &instance.watches))
    }

    /// Returns whether a replacement is waiting, or there are unhandled changes.
    pub(super) fn has_pending_work(&self) -> bool {
        self.active.runner.successor().is_some() || self.active.has_deltas()
    }

    /// Returns the time of the next attempt after a failure.
    pub(super) fn due(&self) -> Option<Instant> {
        let both = self.shadow.iter().chain([&self.active]);
        both.filter_map(|planning| planning.runner.due()).min()
    }

    /// Starts the assigned plugins. `taken` are the tables that plugins of other slots fill. Returns the operations that
    /// close the stored state, if the plugin that has planned it cannot be loaded.
    pub(super) fn assign(&mut self, assignment: &Assignment, me: &Identity, taken: &[TableOf<P>]) -> Vec<OpOf<P>> {
        // A plugin that is running goes on: only the swap has failed then.
        let is_orphaned = assignment.is_unloadable && self.decides().is_none();
        let closing = is_orphaned.then(|| P::closing(&self.active.sum)).flatten();

        let start = |plugin: &Plugin, loaded: &Loaded| instantiate(plugin, loaded, me, taken);
        // At a start the last good plugin may be loaded first, and may allow more than the stored plan of the active one.
        let wanted = assignment
            .wanted()
            .filter(|_| !assignment.is_loading && closing.is_none());
        self.active.runner.prepare(wanted, start);
        self.shadow = assignment.shadow().map(|wanted| {
            let mut shadow = self.shadow.take().unwrap_or_else(|| Planning::of(Tables::default()));
            shadow.runner.prepare(Some(wanted), start);
            shadow
        });

        let ops = closing.unwrap_or_default();
        self.active.sum.apply(&ops);
        ops
    }

    /// Adds a change that the running plugins must handle. A replacement receives all objects when it takes over.
    pub(super) fn update(&mut self, change: &ObjectChange) {
        let both = self.shadow.iter_mut().chain([&mut self.active]);
        for instance in both.filter_map(|planning| planning.runner.running_mut()) {
            if instance.watches.contains(&*change.key.resource) {
                instance.pending_deltas.push(change.delta());
            }
        }
    }

    /// Lets the plugin handle its changes, or the replacement take over. Returns the resulting operations.
    pub(super) fn ask(&mut self, objects: &ObjectIndex, bounds: &P::Bounds) -> Vec<OpOf<P>> {
        let ops = self.active.ask(objects, bounds);
        if self.shadow.is_some() {
            self.changed_keys.extend(ops.iter().map(P::Entry::key_of));
        }
        ops
    }

    /// Lets the shadow handle its changes, and reports an entry in which it differs now. Its plan is never applied.
    pub(super) fn ask_shadow(&mut self, objects: &ObjectIndex, bounds: &P::Bounds) {
        let mut keys = std::mem::take(&mut self.changed_keys);
        let Some(shadow) = &mut self.shadow else { return };
        if shadow.is_replaced(objects) {
            // Its first operations are then the differences to the wanted state.
            shadow.sum = self.active.sum.clone();
            shadow.runner.stop();
        }
        keys.extend(shadow.ask(objects, bounds).iter().map(P::Entry::key_of));
        let active = &self.active.sum;
        let own = &shadow.sum;
        if let Some(plugin) = shadow.runner.plugin()
            && self.active.runner.running().is_some()
            && let Some(key) = keys.iter().find(|key| active.get(key) != own.get(key))
            && plugin.may_report()
        {
            let entries = [own.get(key), active.get(key)];
            let facts =
                differing_facts(entries.map(|entry| entry.map_or(vec!["no entry".to_owned()], Describe::facts)));
            let [own, active] = facts.map(|text| {
                if text.is_empty() {
                    "without that".to_owned()
                } else {
                    text
                }
            });
            plugin.differs(&shown([key.to_string()]), &own, &active);
        }
    }
}

impl<P: Planner> Planning<P> {
    fn of(sum: Tables<P::Entry>) -> Self {
        Planning {
            runner: Runner::default(),
            sum,
        }
    }

    fn instances(&self) -> impl Iterator<Item = &SlotInstance<P>> {
        self.runner.instances().map(|(_, instance)| instance)
    }

    fn watches(&self) -> impl Iterator<Item = &String> {
        self.instances().flat_map(|instance| &instance.watches)
    }

    fn has_deltas(&self) -> bool {
        self.runner
            .running()
            .is_some_and(|instance| !instance.pending_deltas.is_empty())
    }

    /// Returns whether a replacement can take over, since all objects that it needs are known.
    fn is_replaced(&self, objects: &ObjectIndex) -> bool {
        self.runner.successor().is_some_and(|instance| {
            let mut needed = instance.watches.iter().map(String::as_str).chain(DEFAULT_RESOURCES);
            needed.all(|resource| objects.is_synced(resource))
                && (instance.is_builtin || !instance.watches.iter().any(|resource| objects.is_partial(resource)))
        })
    }

    fn ask(&mut self, objects: &ObjectIndex, bounds: &P::Bounds) -> Vec<OpOf<P>> {
        let ops = if self.is_replaced(objects) {
            self.runner.take_over(|instance| {
                let mut wanted = Tables::default();
                instance
                    .plugin
                    .plan(&objects.deltas(&instance.watches), bounds, &mut wanted)?;
                Ok(std::mem::replace(&mut self.sum, wanted).changes_to(&self.sum))
            })
        } else if self.has_deltas() {
            self.runner.call(|instance| {
                let deltas = std::mem::take(&mut instance.pending_deltas);
                instance.plugin.plan(&deltas, bounds, &mut self.sum)
            })
        } else {
            None
        };
        ops.unwrap_or_default()
    }
}

fn instantiate<P: Planner>(
    plugin: &Plugin,
    loaded: &Loaded,
    me: &Identity,
    taken: &[TableOf<P>],
) -> Result<SlotInstance<P>, CallError> {
    let mut planner = P::new(loaded)?;
    let watches = planner.watches()?.into_iter().collect();
    let tables = check_free::<P>(planner.start(me)?, taken);
    plugin.state.lock().lacks_table = tables.is_err();
    Ok(SlotInstance {
        plugin: planner,
        watches,
        is_builtin: plugin.is_builtin,
        tables: tables?,
        pending_deltas: Vec::new(),
    })
}

/// Starts a fresh plugin, and returns the tables that it fills.
///
/// # Errors
/// If the plugin fails, or fills a table that another slot's plugin fills.
pub fn start<P: Planner>(plugin: &mut P, me: &Identity, taken: &[TableOf<P>]) -> Result<Vec<TableOf<P>>, CallError> {
    check_free::<P>(plugin.start(me)?, taken)
}

fn check_free<P: Planner>(tables: &[TableOf<P>], taken: &[TableOf<P>]) -> Result<Vec<TableOf<P>>, CallError> {
    match tables.iter().find(|table| taken.contains(table)) {
        Some(table) => {
            let what = format!("it fills the table {table}, like the plugin of another slot");
            Err(CallError::Invalid(what))
        }
        None => Ok(tables.to_vec()),
    }
}
