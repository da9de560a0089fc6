//! All slots of a world, as specified by the Plugin objects.
use super::{Slot, Tables};
use crate::{
    Assignments, ClusterBounds, ObjectChange, ObjectIndex, Plugin,
    network::Identity,
    planner::{OpOf, Planner, TableOf},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

pub struct Slots<P: Planner> {
    by_name: BTreeMap<String, Slot<P>>,
    /// The slots are those of the Plugin objects, and no longer the stored ones.
    is_assigned: bool,
}

impl<P: Planner> Default for Slots<P> {
    fn default() -> Self {
        Self::resuming([])
    }
}

impl<P: Planner> Slots<P> {
    /// Creates slots with stored states.
    pub fn resuming(sums: impl IntoIterator<Item = (String, Tables<P::Entry>)>) -> Self {
        let slots = sums.into_iter().map(|(name, sum)| (name, Slot::resuming(sum)));
        Slots {
            by_name: slots.collect(),
            is_assigned: false,
        }
    }

    /// Returns the wanted state of each slot.
    pub fn sums(&self) -> impl Iterator<Item = (&String, &Tables<P::Entry>)> {
        self.by_name.iter().map(|(name, slot)| (name, slot.sum()))
    }

    /// Returns the resources that the plugins watch, except for shadows.
    pub fn watches(&self) -> impl Iterator<Item = &String> {
        self.by_name.values().flat_map(Slot::watches)
    }

    /// Returns the resources that any plugin watches.
    pub fn all_watches(&self) -> impl Iterator<Item = &String> {
        self.watches()
            .chain(self.by_name.values().flat_map(Slot::shadow_watches))
    }

    /// Returns the started plugins that are not built in, with the resources that they need whole.
    pub fn whole_watches(&self) -> impl Iterator<Item = (&Arc<Plugin>, &BTreeSet<String>)> {
        self.by_name.values().flat_map(Slot::whole_watches)
    }

    /// Returns whether a replacement is waiting, or there are unhandled changes.
    pub fn have_pending_work(&self) -> bool {
        self.by_name.values().any(Slot::has_pending_work)
    }

    /// Returns the slots in which no plugin runs.
    pub fn idle(&self) -> impl Iterator<Item = &str> {
        self.by_name
            .iter()
            .filter(|(_, slot)| slot.decides().is_none())
            .map(|(name, _)| name.as_str())
    }

    /// Returns whether a running plugin fills a table.
    pub fn is_filled(&self, table: TableOf<P>) -> bool {
        self.by_name.values().any(|slot| slot.tables().contains(&table))
    }

    /// Returns whether a table follows the objects: a running plugin fills it, or no slot has a plugin that could.
    pub fn is_current(&self, table: TableOf<P>) -> bool {
        self.is_filled(table) || (self.is_assigned && self.idle().next().is_none())
    }

    /// Returns the time of the next attempt after a failure.
    pub fn due(&self) -> Option<Instant> {
        self.by_name.values().filter_map(Slot::due).min()
    }

    pub fn update(&mut self, change: &ObjectChange) {
        self.by_name.values_mut().for_each(|slot| slot.update(change));
    }

    /// Starts the plugins that the Plugin objects assign, and removes slots without a plugin.
    pub fn assign(&mut self, assignments: &Assignments, me: &Identity) -> Vec<OpOf<P>> {
        let mut ops = Vec::new();
        let before = self.by_name.len();
        self.by_name.retain(|name, slot| {
            let stays = assignments.get(P::WORLD, name).is_some();
            if !stays {
                ops.extend(slot.sum().changes_to(&Tables::default()));
            }
            stays
        });
        let has_removed = self.by_name.len() < before;
        for (name, assignment) in assignments.slots(P::WORLD) {
            // Not whenever a table is free: an empty one is also free while its plugin restarts after a failure.
            if has_removed {
                assignment.forget_conflicts();
            }
            let taken = self.taken(name);
            let slot = self
                .by_name
                .entry(name.clone())
                .or_insert_with(|| Slot::resuming(Tables::default()));
            ops.extend(slot.assign(assignment, me, &taken));
        }
        self.is_assigned = true;
        ops
    }

    pub fn get(&self, name: &str) -> Option<&Slot<P>> {
        self.by_name.get(name)
    }

    /// Returns the tables that the plugins of other slots fill or are about to. A slot keeps those with its entries while no
    /// plugin runs in it, so that after a restart the plugin that is loaded first cannot take them.
    pub fn taken(&self, name: &str) -> Vec<TableOf<P>> {
        let others = self.by_name.iter().filter(|(other, _)| *other != name);
        let is_own = |table: &TableOf<P>| self.get(name).is_some_and(|own| own.sum().count(*table) > 0);
        let mut taken = Vec::new();
        for (_, slot) in others {
            taken.extend(slot.claimed_tables().copied());
            taken.extend(slot.sum().filled().filter(|table| !is_own(table)));
        }
        taken
    }

    /// Lets all plugins handle their changes.
    pub fn ask(&mut self, objects: &ObjectIndex, bounds: &ClusterBounds) -> Vec<OpOf<P>> {
        let slots = self.by_name.values_mut();
        slots.flat_map(|slot| slot.ask(objects, P::bounds(bounds))).collect()
    }

    /// Ends a round whose operations are applied: confirms the plugins that decided, and lets the shadows plan.
    pub fn finish_round(&mut self, objects: &ObjectIndex, bounds: &ClusterBounds) {
        for slot in self.by_name.values_mut() {
            slot.decides().into_iter().for_each(|plugin| plugin.confirm());
            slot.ask_shadow(objects, P::bounds(bounds));
        }
    }
}
