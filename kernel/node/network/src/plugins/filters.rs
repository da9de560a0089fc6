//! Passes requests to the filters that Ingresses name: plugins of the world `filter`, which are replaced between two requests.
//!
//! The active plugin of a slot handles the requests. While its successor is fetched and compiled, the old one
//! continues. A trap only fails the request that caused it: otherwise any client that can make a filter trap could have
//! it removed. Failures are reported as events, at a limited rate.
//!
//! Keeps the invariant I6 of `docs/internals/networking.md`.
mod runtime;

use crate::ingress::{Body, Filters, Onward, failed_filter};
use futures::future::BoxFuture;
use http::{Request, Response};
use parking_lot::{Mutex, RwLock};
use runtime::FilterRuntime;
use sampan_api::{Key, Object, plugin::World};
use sampan_client::{BatchWriter, NodeEvent, ObjectReference};
use sampan_node_plugins::{Assignments, ObjectChange, ObjectIndex, Plugin, PluginHost};
use sampan_sandbox::Compiler;
use sampan_wasm::{Filter, RequestOrigin};
use std::{
    collections::{HashMap, HashSet},
    path::PathBuf,
    sync::Arc,
};

const INGRESSES: &str = "ingresses.networking.k8s.io";

/// The controller's side of the filters.
pub struct FilterPlugins {
    filters: Arc<ActiveFilters>,
    /// The plugins or the Ingresses have changed.
    pub stale: bool,
    /// Ingresses whose missing filter was reported: the Ingress' uid, and the name of the filter.
    missed: HashSet<(String, String)>,
    writer: BatchWriter,
}

/// The proxy's side: the filters in use, by slot.
#[derive(Default)]
struct ActiveFilters(RwLock<HashMap<String, Arc<Plugin>>>);

impl FilterPlugins {
    /// Starts without filters, and gives the host their compiler.
    pub fn new(host: &PluginHost, writer: BatchWriter, compiler: Compiler, cache: PathBuf) -> Self {
        let runtime = Mutex::new(None);
        host.compile_with(World::Filter, move |bytes, config| match &mut *runtime.lock() {
            Some(runtime) => FilterRuntime::load(runtime, bytes, config),
            none => none
                .insert(FilterRuntime::new(compiler.clone(), cache.clone())?)
                .load(bytes, config),
        });
        FilterPlugins {
            filters: Arc::default(),
            stale: false,
            missed: HashSet::new(),
            writer,
        }
    }

    /// Returns the filters for the proxy.
    pub fn filters(&self) -> Arc<dyn Filters> {
        self.filters.clone()
    }

    /// Applies a change of an object of any resource.
    pub fn update(&mut self, change: &ObjectChange) {
        self.stale |= &*change.key.resource == INGRESSES;
    }

    /// Switches to the active filters that are loaded, and reports the Ingresses whose filter is missing.
    pub fn reconcile(&mut self, assignments: &Assignments, objects: &ObjectIndex) {
        if !std::mem::take(&mut self.stale) {
            return;
        }
        let is_filled = |slot: &str| assignments.get(World::Filter, slot).is_some_and(|one| one.has_active);
        let mut by_slot = self.filters.0.write();
        by_slot.retain(|slot, _| is_filled(slot));
        for plugin in assignments
            .slots(World::Filter)
            .filter_map(|(_, one)| one.active.as_ref())
        {
            by_slot.insert(plugin.spec.slot.clone(), plugin.clone());
            plugin.confirm();
        }
        drop(by_slot);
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

impl Filters for ActiveFilters {
    fn answer(
        &self,
        name: &str,
        request_target: RequestOrigin,
        request: Request<Body>,
        onward: Onward,
    ) -> Option<BoxFuture<'static, Response<Body>>> {
        let plugin = self.0.read().get(name)?.clone();
        let filter = plugin.code::<Filter>()?;
        Some(Box::pin(async move {
            match filter
                .answer(request_target, request.map(Body::for_filter), onward)
                .await
            {
                Ok(response) => response.map(Body::filtered),
                Err(failed) => {
                    if plugin.may_report() {
                        plugin.warn(&failed.to_string());
                    }
                    failed_filter(&failed)
                }
            }
        }))
    }
}
