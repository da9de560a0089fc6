//! An instance of a scheduler plugin, and the changes that it has not received yet.
use crate::mirror::{
    Mirror,
    delta::{self, DirtySet},
};
use sampan_plugin_host::LoadedPlugin;
use sampan_sandbox::{
    CallError,
    scheduler::{Explanation, Placement, Pod, PodGroup, SchedulerPlugin},
};

/// An instance that is kept in sync with the mirror.
pub struct Instance {
    plugin: SchedulerPlugin,
    /// The number of the last sync; 0 before the first.
    synced: u64,
    /// The instance knows the symbols below this number.
    symbols: usize,
    pending: DirtySet,
}

impl Instance {
    /// Creates an instance and sends it everything.
    ///
    /// # Errors
    /// The plugin's error.
    pub fn make(plugin: &LoadedPlugin, mirror: &Mirror) -> Result<Self, CallError> {
        let mut instance = Instance {
            plugin: plugin.loaded.scheduler()?,
            synced: 0,
            symbols: 1,
            pending: mirror.everything(),
        };
        instance.sync(mirror)?;
        Ok(instance)
    }

    /// Adds changes to be sent with the next sync.
    pub fn add_pending(&mut self, dirty: &DirtySet) {
        self.pending.add(dirty);
    }

    /// Sends the pending changes, in as many calls as it takes.
    ///
    /// # Errors
    /// The plugin's error; the instance must be dropped then.
    pub fn sync(&mut self, mirror: &Mirror) -> Result<(), CallError> {
        if self.synced > 0 && self.pending.is_empty() && self.symbols == mirror.symbols.count() {
            return Ok(());
        }
        let pending = std::mem::take(&mut self.pending);
        for changes in delta::changes(mirror, &pending, self.symbols) {
            let next = self.synced + 1;
            self.plugin.sync(self.synced, next, &changes)?;
            self.synced = next;
        }
        self.symbols = mirror.symbols.count();
        Ok(())
    }

    /// Sends the pending changes and asks for a placement.
    ///
    /// # Errors
    /// As [`Instance::sync`].
    pub fn place(&mut self, mirror: &Mirror, pods: &[Pod], groups: &[PodGroup]) -> Result<Placement, CallError> {
        self.sync(mirror)?;
        self.plugin.place(pods, groups)
    }

    /// Sends the pending changes and asks where a pod would be placed, and why.
    ///
    /// # Errors
    /// As [`Instance::sync`].
    pub fn explain(&mut self, mirror: &Mirror, pod: Pod, most: u32) -> Result<Explanation, CallError> {
        self.sync(mirror)?;
        self.plugin.explain(&pod, most)
    }
}
