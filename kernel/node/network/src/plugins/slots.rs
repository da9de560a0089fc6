//! All slots of a world, as specified by the Plugin objects.
use super::{failures::PluginFailure, planner::Planner, registry::PluginRegistry, slot::Slot};
use crate::objects::{ObjectChange, ObjectIndex};
use sampan_sandbox::network::Identity;
use std::{collections::BTreeMap, time::Instant};

/// The slots, by name.
pub struct Slots<P: Planner>(BTreeMap<String, Slot<P>>);

impl<P: Planner> Default for Slots<P> {
    fn default() -> Self {
        Slots(BTreeMap::new())
    }
}

impl<P: Planner> Slots<P> {
    /// Creates slots with stored states.
    pub fn resuming(sums: impl IntoIterator<Item = (String, P::Sum)>) -> Self {
        let slots = sums.into_iter().map(|(name, sum)| (name, Slot::resuming(sum)));
        Slots(slots.collect())
    }

    /// Returns the wanted state of each slot.
    pub fn sums(&self) -> impl Iterator<Item = (&String, &P::Sum)> {
        self.0.iter().map(|(name, slot)| (name, &slot.sum))
    }

    /// Returns the resources that the plugins watch.
    pub fn watches(&self) -> impl Iterator<Item = &String> {
        self.0.values().flat_map(Slot::watches)
    }

    /// Returns whether a replacement is waiting, or there are unhandled changes.
    pub fn have_pending_work(&self) -> bool {
        self.0.values().any(Slot::has_pending_work)
    }

    /// Returns the slots in which no plugin runs.
    pub fn idle(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(|(_, slot)| slot.decides().is_none())
            .map(|(name, _)| name.as_str())
    }

    /// Returns whether a table follows the objects: a running plugin fills it, or no slot has a plugin that could.
    pub fn is_current(&self, table: P::Table, objects: &ObjectIndex) -> bool {
        let is_filled = self.0.values().any(|slot| slot.tables().contains(&table));
        is_filled || (objects.is_synced(sampan_api::plugin::RESOURCE) && self.idle().next().is_none())
    }

    /// Returns the time of the next attempt after a failure.
    pub fn due(&self) -> Option<Instant> {
        self.0.values().filter_map(Slot::due).min()
    }

    pub fn update(&mut self, change: &ObjectChange) {
        self.0.values_mut().for_each(|slot| slot.update(change));
    }

    /// Starts the plugins that the Plugin objects assign, and removes slots without a plugin.
    pub fn assign(
        &mut self,
        registry: &mut PluginRegistry,
        objects: &ObjectIndex,
        me: &Identity,
    ) -> (Vec<P::Op>, Vec<PluginFailure>) {
        let assignments = registry.assignments(P::WORLD, objects);
        let (mut ops, mut failures) = (Vec::new(), Vec::new());
        self.0.retain(|name, slot| {
            let stays = assignments.contains_key(name);
            if !stays {
                ops.extend(P::changes(&slot.sum, &P::Sum::default()));
            }
            stays
        });
        for (name, assignment) in assignments {
            let taken = self.taken(&name);
            let slot = self.0.entry(name).or_default();
            let assigned = slot.assign(&assignment, me, &taken);
            failures.extend(assigned.err());
        }
        (ops, failures)
    }

    pub fn get(&self, name: &str) -> Option<&Slot<P>> {
        self.0.get(name)
    }

    /// Returns the tables that the plugins of other slots fill.
    pub fn taken(&self, name: &str) -> Vec<P::Table> {
        let others = self.0.iter().filter(|(other, _)| *other != name);
        others.flat_map(|(_, slot)| slot.tables()).copied().collect()
    }

    /// Lets all plugins handle their changes.
    pub fn ask(&mut self, objects: &ObjectIndex, bounds: &P::Bounds) -> (Vec<P::Op>, Vec<PluginFailure>) {
        let (mut ops, mut failures) = (Vec::new(), Vec::new());
        for slot in self.0.values_mut() {
            match slot.ask(objects, bounds) {
                Ok(more) => ops.extend(more),
                Err(failure) => failures.push(failure),
            }
        }
        (ops, failures)
    }
}
