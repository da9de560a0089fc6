//! Gives the data plane the filters that Ingresses name: plugins of the world `filter`, which are replaced between two
//! requests.
//!
//! The active plugin of a slot handles the requests. While its successor is fetched and compiled, the old one
//! continues. Failures are reported as events, at a limited rate.
//!
//! Keeps the invariant I6 of `docs/internals/networking.md`.
use sampan_api::ingress_references::INGRESSES;
use sampan_api::{Key, Object, plugin::World};
use sampan_client::{BatchWriter, NodeEvent, ObjectReference};
use sampan_data_plane::{
    Changes, DataPlane,
    ingress::filter_runtime,
    tables::{FilterSettings, Filters},
};
use sampan_node_plugins::{Assignments, LoadError, ObjectChange, ObjectIndex, Plugin, PluginHost};
use sampan_sandbox::Compiler;
use std::{
    collections::{BTreeSet, HashSet},
    os::fd::OwnedFd,
    path::PathBuf,
    sync::Arc,
};
use tokio::sync::watch;

pub struct FilterPlugins {
    /// The slots whose filters the data plane has.
    published: BTreeSet<String>,
    /// The filters of the rows that are not committed yet, and of those that were committed last.
    uncommitted: Vec<Arc<Plugin>>,
    committed: watch::Sender<Vec<Arc<Plugin>>>,
    /// The plugins or the Ingresses have changed.
    pub stale: bool,
    /// Ingresses whose missing filter was reported: the Ingress' uid, and the name of the filter.
    missed: HashSet<(String, String)>,
    writer: BatchWriter,
}

/// Reports a failure of the filter in a slot.
pub fn report_failure(assignments: &Assignments, slot: &str, why: &str) {
    let active = assignments.get(World::Filter, slot).and_then(|one| one.active.as_ref());
    if let Some(plugin) = active.filter(|plugin| plugin.may_report()) {
        plugin.warn(why);
    }
}

/// Confirms filters once the worker has loaded them, so that the first request after an activation meets the new filter.
async fn confirm_loaded(data_plane: DataPlane, mut committed: watch::Receiver<Vec<Arc<Plugin>>>) {
    while committed.changed().await.is_ok() {
        let plugins = committed.borrow_and_update().clone();
        let data_plane = data_plane.clone();
        let _ = sampan_tasks::spawn_blocking(move || data_plane.wait_until_applied()).await;
        plugins.iter().for_each(|plugin| plugin.confirm());
    }
}

impl FilterPlugins {
    /// Starts with the filters of the data plane, and gives the host their compiler. Must be called within a tokio runtime.
    pub fn new(
        host: &PluginHost,
        data_plane: &DataPlane,
        writer: BatchWriter,
        compiler: Compiler,
        cache: PathBuf,
    ) -> Self {
        host.compile_with(World::Filter, move |bytes, config| {
            filter_runtime::compile(compiler.clone(), cache.clone(), bytes, config).map_err(|error| {
                if error.passes() {
                    return LoadError::Transient(error.to_string());
                }
                LoadError::Invalid(format!(
                    "cannot run the filter, so the previous one remains active, or else its Ingresses answer 503: {error}"
                ))
            })
        });
        let committed = watch::Sender::default();
        sampan_tasks::supervision::spawn_loop(confirm_loaded(data_plane.clone(), committed.subscribe()));
        FilterPlugins {
            uncommitted: Vec::new(),
            committed,
            published: data_plane.rows::<Filters>().into_iter().map(|(slot, _)| slot).collect(),
            stale: false,
            missed: HashSet::new(),
            writer,
        }
    }

    /// Returns whether this build has compiled the filters that the data plane has. Its data plane could load no others.
    pub fn are_compiled(&self, assignments: &Assignments) -> bool {
        self.published.is_empty() || (assignments.is_synced && !assignments.is_loading(World::Filter))
    }

    /// Applies a change of an object of any resource.
    pub fn update(&mut self, change: &ObjectChange) {
        self.stale |= &*change.key.resource == INGRESSES;
    }

    /// Switches to the active filters that are loaded, and reports the Ingresses whose filter is missing.
    pub fn reconcile(&mut self, assignments: &Assignments, objects: &ObjectIndex, changes: &mut Changes) {
        if !std::mem::take(&mut self.stale) {
            return;
        }
        let is_filled = |slot: &str| assignments.get(World::Filter, slot).is_some_and(|one| one.has_active);
        for slot in self.published.extract_if(.., |slot| !is_filled(slot)) {
            changes.set::<Filters>(&slot, None);
        }

        for (slot, one) in assignments.slots(World::Filter) {
            let Some((plugin, code)) = one
                .active
                .as_ref()
                .and_then(|plugin| Some((plugin, plugin.code::<OwnedFd>()?)))
            else {
                continue;
            };

            let digest = plugin.spec.digest.clone();
            let config = plugin.spec.config.clone();
            changes.set_with::<Filters>(slot, &FilterSettings { digest, config }, code);
            self.published.insert(slot.clone());
            self.uncommitted.push(plugin.clone());
        }

        for (key, ingress) in objects.of(INGRESSES) {
            let Some(name) = ingress.metadata.annotations.get(network_annotations::ingress::FILTER) else {
                continue;
            };
            let missing = (ingress.metadata.uid.clone(), name.clone());
            if is_filled(name) {
                self.missed.remove(&missing);
            } else if self.missed.insert(missing) {
                self.missing(key, ingress, name);
            }
        }

        if !self.missed.is_empty() {
            let existing: HashSet<&str> = objects.of(INGRESSES).map(|(_, one)| &*one.metadata.uid).collect();
            self.missed.retain(|(uid, _)| existing.contains(&**uid));
        }
    }

    /// Must be called after the changes of [`FilterPlugins::reconcile`] were committed.
    pub fn committed(&mut self) {
        if !self.uncommitted.is_empty() {
            self.committed.send_replace(std::mem::take(&mut self.uncommitted));
        }
    }

    fn missing(&self, key: &Key, ingress: &Object, name: &str) {
        let about = ObjectReference::ingress(key, &ingress.metadata.uid);
        let name = name.escape_debug().take(64).collect::<String>();
        let message = format!(
            "no filter is active in the slot \"{name}\": requests are answered with 503. Load one with `sampan \
             plugin load FILE --name {name} --activate`"
        );
        self.writer.event(NodeEvent::warning(about, "FilterMissing", message));
    }
}
