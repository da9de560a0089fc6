//! The plugins of all slots at one moment.
use crate::{Plugin, plugin::PluginState};
use sampan_api::plugin::{Mode, World};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

/// The loaded plugins of a slot.
#[derive(Default)]
pub struct Assignment {
    pub active: Option<Arc<Plugin>>,
    last_good: Option<Arc<Plugin>>,
    shadow: Option<Arc<Plugin>>,
    /// The slot has an active plugin, which may not be loaded.
    pub has_active: bool,
    /// The active plugin is still being loaded.
    pub is_loading: bool,
    /// The active plugin cannot be loaded.
    pub is_unloadable: bool,
}

impl Assignment {
    /// Returns the plugin that is to decide: the active one, or else the last good one.
    pub fn wanted(&self) -> Option<&Arc<Plugin>> {
        let mut both = self.active.iter().chain(&self.last_good);
        both.find(|plugin| !plugin.is_given_up())
    }

    pub fn shadow(&self) -> Option<&Arc<Plugin>> {
        self.shadow.as_ref().filter(|plugin| !plugin.is_given_up())
    }

    /// Forgets the failures of the plugins that could not start because another slot had one of their tables.
    pub(crate) fn forget_conflicts(&self) {
        for plugin in self.active.iter().chain(&self.last_good).chain(&self.shadow) {
            let mut state = plugin.state.lock();
            if state.lacks_table {
                *state = PluginState::default();
            }
        }
    }
}

/// The slots of the followed worlds that have an active or a last good plugin.
#[derive(Default)]
pub struct Assignments {
    /// False until the first list of Plugin objects has arrived.
    pub is_synced: bool,
    slots: HashMap<World, BTreeMap<String, Assignment>>,
    loading: HashSet<World>,
}

impl Assignments {
    /// Sorts plugins into their slots by their modes.
    pub(crate) fn of(mut plugins: Vec<(Mode, &Arc<Plugin>)>) -> Self {
        let mut all = Assignments {
            is_synced: true,
            ..Assignments::default()
        };
        // A shadow alone makes no slot.
        plugins.sort_by_key(|(mode, _)| *mode == Mode::Shadow);
        for (mode, plugin) in plugins {
            let loaded = plugin.code.initialized().then(|| plugin.clone());
            let slots = all.slots.entry(plugin.spec.world).or_default();
            let slot = &plugin.spec.slot;
            if mode == Mode::Shadow {
                if let Some(assignment) = slots.get_mut(slot) {
                    assignment.shadow = loaded;
                }
                continue;
            }
            let is_loading = loaded.is_none() && !plugin.is_given_up();
            all.loading.extend(is_loading.then_some(plugin.spec.world));
            let assignment = slots.entry(slot.clone()).or_default();
            if mode == Mode::Active {
                assignment.is_unloadable = loaded.is_none() && !is_loading;
                (assignment.active, assignment.has_active, assignment.is_loading) = (loaded, true, is_loading);
            } else {
                assignment.last_good = loaded;
            }
        }
        all
    }

    pub fn slots(&self, world: World) -> impl Iterator<Item = (&String, &Assignment)> {
        self.slots.get(&world).into_iter().flatten()
    }

    pub fn get(&self, world: World, slot: &str) -> Option<&Assignment> {
        self.slots.get(&world)?.get(slot)
    }

    /// Returns whether an active or a last good plugin of a world is being loaded.
    pub fn is_loading(&self, world: World) -> bool {
        self.loading.contains(&world)
    }
}
