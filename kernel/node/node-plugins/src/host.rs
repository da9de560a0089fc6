//! The host of a node's plugins: it follows the Plugin objects, and publishes the plugins of each slot.
mod loading;
mod on_demand;
#[cfg(test)]
mod tests;

pub use loading::LoadError;
pub use on_demand::{OnDemandSlot, PluginFailure};

use crate::{Assignments, Plugin, plugin::Reporter};
use parking_lot::Mutex;
use sampan_api::{
    ApiError, Meta, Object, Revision,
    plugin::{self, Mode, PluginSpec, World},
    rpc::{Activation, Selection},
};
use sampan_client::{ControlPlane, NodeEvent, WatchEvent, watch_revisions};
use sampan_sandbox::{Loaded, LogLine, PluginEngine};
use sampan_tasks::supervision::spawn_loop;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, Weak},
};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

/// All plugins of this node.
pub struct PluginHost {
    engine: Arc<PluginEngine>,
    plane: ControlPlane,
    reporter: Arc<Reporter>,
    state: Mutex<HostState>,
    /// The plugins that an object or a caller still holds. It is locked after `state`.
    plugins: Mutex<Vec<Weak<Plugin>>>,
    compilers: Mutex<HashMap<World, loading::Compile>>,
    assignments: watch::Sender<Arc<Assignments>>,
    shadow_calls: Arc<Semaphore>,
    end: CancellationToken,
}

#[derive(Default)]
struct HostState {
    /// By name.
    objects: BTreeMap<String, PluginObject>,
    is_synced: bool,
    /// The worlds whose plugins are loaded in advance.
    followed: HashSet<World>,
}

/// The latest state of a Plugin object. It keeps the component loaded in any mode, and with it the log.
struct PluginObject {
    plugin: Arc<Plugin>,
    mode: Mode,
    revision: Revision,
    loading: Option<AbortOnDropHandle<()>>,
}

impl PluginHost {
    /// Follows the Plugin objects until [`PluginHost::close`]. `engine` must know [`WORLDS`](crate::WORLDS), and `emit`
    /// gets the events about plugins. Must be called within a tokio runtime.
    pub fn start(
        engine: Arc<PluginEngine>,
        plane: ControlPlane,
        emit: impl Fn(NodeEvent) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let host = Arc::new(PluginHost {
            engine,
            plane,
            reporter: Arc::new(Reporter {
                emit: Box::new(emit),
                failures: Mutex::default(),
            }),
            state: Mutex::default(),
            plugins: Mutex::default(),
            compilers: Mutex::default(),
            assignments: watch::Sender::default(),
            shadow_calls: Arc::new(Semaphore::new(on_demand::MAX_SHADOW_CALLS)),
            end: CancellationToken::new(),
        });
        spawn_loop(host.end.clone().run_until_cancelled_owned(host.clone().watch()));
        host
    }

    /// Stops following and loading, and wakes all who wait for a compilation.
    pub fn close(&self) {
        self.end.cancel();
        self.engine.close();
    }

    /// Loads the plugins of these worlds from now on, except those on standby and last good filters. Their callers must
    /// [`Plugin::confirm`] the ones that decide. Must be called within a tokio runtime.
    pub fn follow(self: &Arc<Self>, worlds: &[World]) -> watch::Receiver<Arc<Assignments>> {
        self.state.lock().followed.extend(worlds);
        self.publish();
        self.assignments.subscribe()
    }

    /// Returns whether this node has switched to a plugin whose object was activated at `revision`.
    pub fn activation(&self, name: &str, revision: Revision) -> Activation {
        let state = self.state.lock();
        let Some(object) = state.objects.get(name).filter(|object| object.revision >= revision) else {
            return Activation::Pending;
        };
        // The node keeps no instance of the other worlds, so it has nothing to switch.
        let has_instance = state.followed.contains(&object.plugin.spec.world);
        let course = object.plugin.state.lock();
        if course.is_given_up {
            Activation::Failed
        } else if !has_instance || (course.decides && object.mode == Mode::Active) {
            Activation::Active
        } else {
            Activation::Pending
        }
    }

    /// Returns the lines after a line number that a plugin has logged since this node loaded it.
    pub fn log(&self, name: &str, spec: PluginSpec, after: u64) -> Vec<LogLine> {
        let loaded = self.plugin(name, None, spec).code::<Loaded>();
        loaded.map(|loaded| loaded.log().after(after)).unwrap_or_default()
    }

    /// Returns the number of failures of the plugins of some worlds, by name.
    pub fn failures(&self, worlds: &[World]) -> BTreeMap<String, u64> {
        let failures = self.reporter.failures.lock();
        let of_worlds = failures.iter().filter(|((world, _), _)| worlds.contains(world));
        of_worlds.map(|((_, name), count)| (name.clone(), *count)).collect()
    }

    async fn watch(self: Arc<Self>) {
        let (revisions, mut receiver) = mpsc::channel(64);
        let apply = async {
            while let Some(events) = receiver.recv().await {
                self.apply(events);
            }
        };
        let selection = Selection::of(plugin::RESOURCE);
        tokio::join!(watch_revisions(self.plane.clone(), selection, revisions), apply);
    }

    /// Applies a whole revision: within one, a slot may have no active plugin.
    fn apply(self: &Arc<Self>, events: Vec<WatchEvent>) {
        let mut state = self.state.lock();
        // The version before of a replaced plugin arrives under another name, and takes over its component.
        let _before = Vec::from_iter(state.objects.values().map(|object| object.plugin.clone()));
        for event in events {
            match event {
                WatchEvent::Applied(object) => {
                    let known = state.objects.remove(&object.metadata.name);
                    let updated = self.updated(known, &object);
                    state.objects.extend(updated.map(|one| (object.metadata.name, one)));
                }
                WatchEvent::Deleted(object) => drop(state.objects.remove(&object.metadata.name)),
                WatchEvent::Synced(uids) => {
                    state.objects.retain(|_, object| uids.contains(&object.plugin.uid));
                    state.is_synced = true;
                }
            }
        }
        drop(state);
        self.publish();
    }

    fn updated(&self, known: Option<PluginObject>, object: &Object) -> Option<PluginObject> {
        let (mode, plugin) = self.plugin_of(object)?;
        let mut known = known.filter(|known| Arc::ptr_eq(&known.plugin, &plugin));
        // A new mode is a new attempt, but a plugin that has failed is not the last good one.
        if mode != Mode::LastGood
            && known.as_ref().is_some_and(|known| known.mode != mode)
            && std::mem::take(&mut *plugin.state.lock()).is_given_up
        {
            known = None;
        }
        Some(PluginObject {
            plugin,
            mode,
            revision: object.metadata.resource_version,
            loading: known.and_then(|known| known.loading),
        })
    }

    /// Returns the mode and the plugin of an object; None if its world is one of a newer version.
    fn plugin_of(&self, object: &Object) -> Option<(Mode, Arc<Plugin>)> {
        let meta = &object.metadata;
        let unreadable =
            |error: &ApiError| tracing::warn!(plugin = meta.name, %error, "this node cannot read a plugin's spec");
        let spec = object
            .field::<PluginSpec>("spec")
            .inspect_err(unreadable)
            .ok()?
            .effective();
        Some((spec.mode, self.plugin(&meta.name, Some(meta), spec)))
    }

    /// Returns the plugin of an object, which is the same for as long as anybody holds it.
    fn plugin(&self, name: &str, meta: Option<&Meta>, spec: PluginSpec) -> Arc<Plugin> {
        let uid = meta.map_or("", |meta| &meta.uid);
        let mut plugins = self.plugins.lock();
        plugins.retain(|plugin| plugin.strong_count() > 0);
        let mut code = Arc::default();
        for other in plugins.iter().filter_map(Weak::upgrade) {
            let its = &other.spec;
            if (&its.digest, its.world, &its.slot, &its.config) == (&spec.digest, spec.world, &spec.slot, &spec.config)
            {
                if (&*other.name, &*other.uid, &its.grants) == (name, uid, &spec.grants) {
                    return other;
                }
                code = other.code.clone();
            }
        }
        let plugin = Arc::new(Plugin {
            name: name.to_owned(),
            uid: uid.to_owned(),
            is_builtin: meta.and_then(|meta| meta.annotations.get(plugin::BUILTIN)) == Some(&spec.digest),
            spec,
            code,
            reporter: self.reporter.clone(),
            state: Mutex::default(),
        });
        plugins.push(Arc::downgrade(&plugin));
        plugin
    }

    /// Starts to load the missing plugins of the followed worlds, and publishes their slots.
    fn publish(self: &Arc<Self>) {
        let state = &mut *self.state.lock();
        if !state.is_synced {
            return;
        }
        let mut assigned = Vec::new();
        for PluginObject {
            plugin, mode, loading, ..
        } in state.objects.values_mut()
        {
            // No node falls back to a last good filter.
            let is_unused = *mode == Mode::Standby || (*mode == Mode::LastGood && plugin.spec.world == World::Filter);
            let is_wanted = !is_unused && state.followed.contains(&plugin.spec.world);
            if !is_wanted || plugin.code.initialized() || plugin.is_given_up() {
                *loading = None;
            } else if loading.is_none() {
                let end = self.end.clone();
                let load = self.clone().load_and_publish(plugin.clone());
                let task = spawn_loop(async move { end.run_until_cancelled(load).await.unwrap_or(()) });
                *loading = Some(AbortOnDropHandle::new(task));
            }
            assigned.extend(is_wanted.then_some((*mode, &*plugin)));
        }
        self.assignments.send_replace(Arc::new(Assignments::of(assigned)));
    }
}
