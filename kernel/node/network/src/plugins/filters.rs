//! Loads the filters that Ingresses name: plugins of the world `filter`, fetched and compiled in the background, and
//! replaced between two requests.
//!
//! The active plugin of a slot handles the requests. While its successor is fetched and compiled, the old one
//! continues. A trap only fails the request that caused it: otherwise any client that can make a filter trap could have
//! it removed. Failures are reported as events, at a limited rate.
//!
//! Keeps the invariant I6 of `docs/internals/networking.md`.
mod runtime;

use super::registry::{self, PluginKey, plugins_of};
use crate::{
    ingress::{Body, Filters, Onward, failed_filter},
    objects::{ObjectChange, ObjectIndex},
};
use futures::future::BoxFuture;
use http::{Request, Response};
use parking_lot::{Mutex, RwLock};
use runtime::FilterRuntime;
use sampan_api::{
    Key, Object,
    plugin::{self, Mode, PluginSpec, World},
    rpc::Activation,
};
use sampan_client::{BatchWriter, ControlPlane, NodeEvent, ObjectReference};
use sampan_sandbox::{Compiler, digest_of};
use sampan_supervision::spawn_loop;
use sampan_wasm::{Filter, RequestOrigin};
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Delay before another attempt to fetch a component.
const FETCH_RETRY_DELAY: Duration = Duration::from_secs(2);

/// Minimum time between two events about failures of a plugin.
const EVENT_INTERVAL: Duration = Duration::from_secs(10);

const INGRESSES: &str = "ingresses.networking.k8s.io";

/// A filter as specified by a Plugin object.
#[derive(Clone, PartialEq)]
struct FilterSpec {
    plugin: String,
    uid: String,
    key: PluginKey,
    config: Value,
}

/// A filter in use.
struct ActiveFilter {
    wanted: FilterSpec,
    filter: Arc<Filter>,
}

/// The controller's side: the wanted filters.
pub struct FilterPlugins {
    filters: Arc<FilterRegistry>,
    wanted: watch::Sender<BTreeMap<String, FilterSpec>>,
    stale: bool,
    /// Ingresses whose missing filter was reported: the Ingress' uid, and the name of the filter.
    missed: HashSet<(String, String)>,
    end: CancellationToken,
}

/// The proxy's side: the filters in use.
struct FilterRegistry {
    by_slot: RwLock<HashMap<String, ActiveFilter>>,
    /// The filters that cannot be loaded, by slot.
    invalid: Mutex<HashMap<String, FilterSpec>>,
    writer: BatchWriter,
    reported_at: Mutex<HashMap<String, Instant>>,
}

/// An error that prevented a filter from being loaded.
enum FilterError {
    Unavailable(String),
    Invalid(String),
}

impl FilterPlugins {
    /// Starts without filters. Must be called within a tokio runtime.
    pub fn new(plane: ControlPlane, writer: BatchWriter, compiler: Compiler, cache: PathBuf) -> Self {
        let (wanted, receiver) = watch::channel(BTreeMap::new());
        let filters = Arc::new(FilterRegistry {
            by_slot: RwLock::default(),
            invalid: Mutex::default(),
            writer,
            reported_at: Mutex::default(),
        });
        let end = CancellationToken::new();
        let start_runtime = move || FilterRuntime::new(compiler.clone(), cache.clone());
        let task = keep_loaded(filters.clone(), plane, start_runtime, receiver);
        spawn_loop(end.clone().run_until_cancelled_owned(task));
        FilterPlugins {
            filters,
            wanted,
            stale: false,
            missed: HashSet::new(),
            end,
        }
    }

    /// Returns the filters for the proxy.
    pub fn filters(&self) -> Arc<dyn Filters> {
        Arc::new(self.filters.clone())
    }

    pub fn activation(&self, slot: &str, key: &PluginKey) -> Activation {
        let has_key = |spec: &FilterSpec| spec.key == *key;
        if self
            .filters
            .by_slot
            .read()
            .get(slot)
            .is_some_and(|active| has_key(&active.wanted))
        {
            Activation::Active
        } else if self.filters.invalid.lock().get(slot).is_some_and(has_key) {
            Activation::Failed
        } else {
            Activation::Pending
        }
    }

    /// Applies a change of an object of any resource.
    pub fn update(&mut self, change: &ObjectChange) {
        self.stale |= matches!(&*change.key.resource, plugin::RESOURCE | INGRESSES);
    }

    /// Requests the filters that the Plugin objects specify, and reports the Ingresses whose filter is missing.
    pub fn reconcile(&mut self, objects: &ObjectIndex) {
        if !std::mem::take(&mut self.stale) {
            return;
        }
        let wanted: BTreeMap<String, FilterSpec> = plugins_of(World::Filter, objects).filter_map(wanted).collect();
        for (key, ingress) in objects.of(INGRESSES) {
            let Some(name) = ingress.metadata.annotations.get(network_annotations::ingress::FILTER) else {
                continue;
            };
            let missing = (ingress.metadata.uid.clone(), name.clone());
            if wanted.contains_key(name) {
                self.missed.remove(&missing);
            } else if self.missed.insert(missing) {
                self.filters.missing(key, ingress, name);
            }
        }
        if !self.missed.is_empty() {
            let existing: HashSet<&str> = objects.of(INGRESSES).map(|(_, one)| &*one.metadata.uid).collect();
            self.missed.retain(|(uid, _)| existing.contains(&**uid));
        }
        self.wanted.send_if_modified(|before| {
            let has_changed = *before != wanted;
            *before = wanted;
            has_changed
        });
    }
}

impl Drop for FilterPlugins {
    fn drop(&mut self) {
        self.end.cancel();
    }
}

/// Returns the slot and the filter that a Plugin object specifies.
fn wanted((key, object, spec): (&Key, &Object, PluginSpec)) -> Option<(String, FilterSpec)> {
    if spec.mode != Mode::Active {
        return None;
    }
    let wanted = FilterSpec {
        plugin: key.name.to_string(),
        uid: object.metadata.uid.clone(),
        key: PluginKey::of(&spec),
        config: spec.config,
    };
    Some((spec.slot, wanted))
}

impl FilterRegistry {
    fn missing(&self, key: &Key, ingress: &Object, name: &str) {
        let about = ObjectReference::ingress(key, &ingress.metadata.uid);
        let name = name.escape_debug().take(64).collect::<String>();
        let message = format!(
            "no filter is active in the slot \"{name}\": requests are answered with 503. Load one with `sampan \
             plugin load FILE --name {name} --activate`"
        );
        self.writer.event(NodeEvent::warning(about, "FilterMissing", message));
    }

    /// Reports a failure of a filter, at a limited rate.
    fn failed(&self, wanted: &FilterSpec, why: &str) {
        let plugin = &wanted.plugin;
        {
            let mut reported_at = self.reported_at.lock();
            reported_at.retain(|_, at| at.elapsed() < EVENT_INTERVAL);
            if reported_at.contains_key(plugin) {
                return;
            }
            reported_at.insert(plugin.clone(), Instant::now());
        }
        tracing::warn!(plugin, why, "a filter failed on this node");
        let about = ObjectReference::plugin(plugin, &wanted.uid);
        self.writer
            .event(NodeEvent::warning(about, "PluginFailed", why.to_owned()));
    }
}

impl Filters for Arc<FilterRegistry> {
    fn answer(
        &self,
        name: &str,
        request_target: RequestOrigin,
        request: Request<Body>,
        onward: Onward,
    ) -> Option<BoxFuture<'static, Response<Body>>> {
        let by_slot = self.by_slot.read();
        let active = by_slot.get(name)?;
        let (filter, wanted, filters) = (active.filter.clone(), active.wanted.clone(), self.clone());
        Some(Box::pin(async move {
            match filter
                .answer(request_target, request.map(Body::for_filter), onward)
                .await
            {
                Ok(response) => response.map(Body::filtered),
                Err(failed) => {
                    filters.failed(&wanted, &failed.to_string());
                    failed_filter(&failed)
                }
            }
        }))
    }
}

/// Fetches, compiles and activates the wanted filters. While no server is reachable, the loaded ones continue.
async fn keep_loaded(
    filters: Arc<FilterRegistry>,
    plane: ControlPlane,
    start_runtime: impl Fn() -> Result<FilterRuntime, FilterError>,
    mut wanted: watch::Receiver<BTreeMap<String, FilterSpec>>,
) {
    let mut runtime = None;
    loop {
        let all = wanted.borrow_and_update().clone();
        filters.by_slot.write().retain(|slot, _| all.contains_key(slot));
        filters.invalid.lock().retain(|slot, was| all.get(slot) == Some(was));
        let mut must_retry = false;
        for (slot, wanted) in &all {
            let is_active = filters
                .by_slot
                .read()
                .get(slot)
                .is_some_and(|active| active.wanted == *wanted);
            if is_active || filters.invalid.lock().contains_key(slot) {
                continue;
            }
            match instantiate(&mut runtime, &plane, &start_runtime, wanted).await {
                Ok(filter) => {
                    tracing::info!(
                        slot,
                        plugin = wanted.plugin,
                        digest = wanted.key.digest,
                        "activated a filter"
                    );
                    let active = ActiveFilter {
                        wanted: wanted.clone(),
                        filter: Arc::new(filter),
                    };
                    filters.by_slot.write().insert(slot.clone(), active);
                }
                Err(FilterError::Unavailable(why)) => {
                    tracing::debug!(slot, why, "cannot load a filter now");
                    must_retry = true;
                }
                Err(FilterError::Invalid(why)) => {
                    let consequence = if filters.by_slot.read().contains_key(slot) {
                        "the previous one remains active on this node"
                    } else {
                        "this node answers requests of Ingresses that name it with 503"
                    };
                    filters.failed(wanted, &format!("cannot run the filter: {why}; {consequence}"));
                    filters.invalid.lock().insert(slot.clone(), wanted.clone());
                }
            }
        }
        let changed = if must_retry {
            tokio::time::timeout(FETCH_RETRY_DELAY, wanted.changed())
                .await
                .unwrap_or(Ok(()))
        } else {
            wanted.changed().await
        };
        if changed.is_err() {
            return;
        }
    }
}

async fn instantiate(
    runtime: &mut Option<FilterRuntime>,
    plane: &ControlPlane,
    start_runtime: impl Fn() -> Result<FilterRuntime, FilterError>,
    wanted: &FilterSpec,
) -> Result<Filter, FilterError> {
    let bytes = registry::fetch(plane, &wanted.key).await;
    let bytes = bytes.map_err(|error| FilterError::Unavailable(error.to_string()))?;
    let digest = &wanted.key.digest;
    if digest_of(&bytes) != *digest {
        return Err(FilterError::Unavailable(format!(
            "the received bytes do not have the digest {digest}"
        )));
    }
    let runtime = match runtime {
        Some(runtime) => runtime,
        none => none.insert(start_runtime()?),
    };
    runtime.load(bytes, wanted.config.clone()).await
}
