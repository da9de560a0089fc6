//! Determines what a plugin would change on this node if it took over its slot now. A fresh instance receives all
//! objects that it watches. Its plan is checked like any other, and compared with what is in force. Nothing is changed.
//!
//! Keeps the invariant N9 of `docs/internals/networking.md`.
mod describe;
mod difference;

pub use difference::{Change, ChangedEntry, PlanDifference, TableCounts};

use crate::{
    cluster_bounds::ClusterBounds,
    controller::{ControllerEvent, NetworkController},
    objects::{ObjectChange, ObjectIndex},
    plugins::{
        informers,
        peers::Peers,
        registry::{self, LoadError, PluginKey},
        slot::{self, Slot},
        slots::Slots,
    },
};
use difference::ComparableWorld;
use sampan_api::{
    ApiError,
    plugin::{PluginSpec, World},
    rpc,
};
use sampan_client::{ControlPlane, WatchEvent as ObjectEvent};
use sampan_sandbox::{
    CallError, Loaded, PluginEngine,
    ingress::IngressPlugin,
    network::{Delta, Identity, NetworkPlugin},
    tables::Tables,
};
use std::{
    collections::BTreeSet,
    sync::{Arc, mpsc::Sender},
    time::{Duration, Instant},
};
use tokio::{
    sync::{Semaphore, oneshot},
    task::spawn_blocking,
};

/// The result of a comparison.
#[derive(Debug)]
pub struct PluginComparison {
    /// Name of the plugin that is active in the slot on this node.
    pub decides: Option<String>,
    /// The difference, or why the plugin would change nothing: it fails, or its plan is refused.
    pub outcome: Result<PlanDifference, PluginRejected>,
    /// Time that the plan took.
    pub took: Duration,
}

/// Why a plugin would change nothing.
#[derive(Debug, thiserror::Error)]
pub enum PluginRejected {
    /// It cannot be loaded.
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// Why this node cannot compare a plugin.
#[derive(Debug, thiserror::Error)]
pub enum ComparisonError {
    #[error("the node runs without root, so its pods have no network of their own")]
    NoNetwork,
    #[error("its network has stopped")]
    Stopped,
    #[error("nodes do not compare plugins of the world {0}")]
    World(World),
    #[error("it cannot fetch the plugin: {0}")]
    Fetch(ApiError),
    #[error("it cannot load the plugin now: {0}")]
    Load(String),
    #[error("it cannot list the {resource} that the plugin asks for: {why}")]
    List { resource: String, why: String },
    #[error("it has not received all {0} yet")]
    NotSynced(&'static str),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// Compares plugins on this node; one at a time, since each takes a core and the memory of an instance.
pub struct PluginComparer {
    engine: Arc<PluginEngine>,
    plane: ControlPlane,
    inputs: Sender<ControllerEvent>,
    turns: Semaphore,
}

/// The state of the network at one moment.
struct ComparisonInputs<P: ComparableWorld> {
    me: Identity,
    cluster_bounds: ClusterBounds,
    peers: Peers,
    /// The objects that the plugin watches.
    known: Vec<Delta>,
    /// Resources that the plugin watches, but this node does not follow.
    unknown: Vec<String>,
    taken: Vec<P::Table>,
    in_force: Tables<P::Entry>,
}

impl PluginComparer {
    pub fn new(engine: Arc<PluginEngine>, plane: ControlPlane, inputs: Sender<ControllerEvent>) -> Self {
        PluginComparer {
            engine,
            plane,
            inputs,
            turns: Semaphore::new(1),
        }
    }

    /// Returns what a plugin would change. Fetches the plugin, if it is not on this node.
    pub async fn compare(&self, spec: &PluginSpec, most: usize) -> Result<PluginComparison, ComparisonError> {
        let _turn = self.turns.acquire().await.map_err(|_| ComparisonError::Stopped)?;
        match spec.world {
            World::Network => self.compare_in::<NetworkPlugin>(spec, most).await,
            World::Ingress => self.compare_in::<IngressPlugin>(spec, most).await,
            World::Scheduler
            | World::Controller
            | World::Filter
            | World::Ipam
            | World::Storage
            | World::Admission
            | World::Conversion => Err(ComparisonError::World(spec.world)),
        }
    }

    async fn compare_in<P: ComparableWorld>(
        &self,
        spec: &PluginSpec,
        most: usize,
    ) -> Result<PluginComparison, ComparisonError> {
        let (key, slot) = (PluginKey::of(spec), spec.slot.clone());
        let (decides, cached) = self
            .inspect(move |controller| {
                let decides = P::slots(controller).get(&slot).and_then(Slot::decides);
                (decides.map(str::to_owned), controller.registry.loaded(&key))
            })
            .await?;
        let comparison = |outcome, took| PluginComparison { decides, outcome, took };
        let loaded = match cached {
            Some(loaded) => loaded,
            None => match self.load(spec).await? {
                Ok(loaded) => loaded,
                Err(why) => return Ok(comparison(Err(why), Duration::ZERO)),
            },
        };
        let instance = spawn_blocking(move || {
            let mut plugin = P::make(&loaded)?;
            let watches: BTreeSet<String> = plugin.watches()?.into_iter().collect();
            Ok::<_, CallError>((plugin, watches))
        });
        let (plugin, watches) = match instance.await? {
            Ok(instance) => instance,
            Err(error) => return Ok(comparison(Err(error.into()), Duration::ZERO)),
        };
        let slot = spec.slot.clone();
        let inputs = self
            .inspect(move |controller| ComparisonInputs::<P>::of(controller, &slot, &watches))
            .await??;
        let inputs = self.completed(inputs).await?;
        let (outcome, took) = spawn_blocking(move || ask(plugin, &inputs, most)).await?;
        Ok(comparison(outcome.map_err(PluginRejected::Call), took))
    }

    /// Runs a function on the network controller's state, once the plugins have handled all changes.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&NetworkController) -> T + Send + 'static,
    ) -> Result<T, ComparisonError> {
        let (answer, wait) = oneshot::channel();
        let look = Box::new(move |controller: &NetworkController| drop(answer.send(look(controller))));
        let _ = self.inputs.send(ControllerEvent::Inspection(look));
        wait.await.map_err(|_| ComparisonError::Stopped)
    }

    async fn load(&self, spec: &PluginSpec) -> Result<Result<Arc<Loaded>, PluginRejected>, ComparisonError> {
        let key = PluginKey::of(spec);
        let bytes = registry::fetch(&self.plane, &key).await;
        let bytes = bytes.map_err(ComparisonError::Fetch)?;
        let (engine, config) = (self.engine.clone(), spec.config.clone());
        match spawn_blocking(move || registry::load(&engine, &key, &bytes, &config)).await? {
            Ok(loaded) => Ok(Ok(Arc::new(loaded))),
            Err(LoadError::Invalid(why)) => Ok(Err(PluginRejected::Invalid(why))),
            Err(LoadError::Transient(why)) => Err(ComparisonError::Load(why)),
        }
    }

    /// Adds the resources that this node does not follow. They are listed once, since a comparison is no reason to
    /// follow them.
    async fn completed<P: ComparableWorld>(
        &self,
        mut inputs: ComparisonInputs<P>,
    ) -> Result<ComparisonInputs<P>, ComparisonError> {
        for resource in std::mem::take(&mut inputs.unknown) {
            let listed = self.plane.list(rpc::Selection::of(&resource)).await;
            let listed = listed.map_err(|error| ComparisonError::List {
                resource: resource.clone(),
                why: error.message,
            })?;
            let mut objects = ObjectIndex::default();
            for object in listed {
                for change in objects.take(&resource, ObjectEvent::Applied(Box::new(object))) {
                    inputs.update(&change);
                }
            }
        }
        Ok(inputs)
    }
}

impl<P: ComparableWorld> ComparisonInputs<P> {
    fn of(controller: &NetworkController, slot: &str, watches: &BTreeSet<String>) -> Result<Self, ComparisonError> {
        let objects = &controller.objects;
        if let Some(resource) = informers::DEFAULT_RESOURCES
            .iter()
            .find(|resource| !objects.is_synced(resource))
        {
            return Err(ComparisonError::NotSynced(resource));
        }
        let (known, unknown): (Vec<String>, Vec<String>) = watches
            .iter()
            .cloned()
            .partition(|resource| objects.is_synced(resource));
        let slots: &Slots<P> = P::slots(controller);
        Ok(ComparisonInputs {
            me: controller.me.clone(),
            cluster_bounds: controller.cluster_bounds.clone(),
            peers: controller.peers.clone(),
            known: objects.deltas(&known),
            unknown,
            taken: slots.taken(slot),
            in_force: slots.get(slot).map(|slot| slot.sum.clone()).unwrap_or_default(),
        })
    }

    fn update(&mut self, change: &ObjectChange) {
        self.cluster_bounds.update(change);
        self.known.push(change.delta());
    }
}

/// Lets a fresh plugin plan for all objects. Blocks.
fn ask<P: ComparableWorld>(
    mut plugin: P,
    inputs: &ComparisonInputs<P>,
    most: usize,
) -> (Result<PlanDifference, CallError>, Duration) {
    if let Err(error) = slot::start(&mut plugin, &inputs.me, &inputs.taken) {
        return (Err(error), Duration::ZERO);
    }
    let mut wanted = Tables::default();
    let asked = Instant::now();
    let answer = plugin.plan(&inputs.known, P::bounds(&inputs.cluster_bounds), &mut wanted);
    let took = asked.elapsed();
    let difference = answer.map(|_| PlanDifference::between::<P>(&inputs.in_force, &wanted, &inputs.peers, most));
    (difference, took)
}
