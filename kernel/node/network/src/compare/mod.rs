//! Determines what a plugin would change on this node if it took over its slot now. A fresh instance receives all
//! objects that it watches. Its plan is checked like any other, and compared with what is in force. Nothing is changed.
//!
//! Keeps the invariant N9 of `docs/internals/networking.md`.
#[cfg(test)]
mod tests;

use crate::{
    controller::{ControllerEvent, NetworkController},
    plugins::{ipam::Ipam, peers::Peers},
};
use sampan_api::{
    plugin::{PluginSpec, World},
    rpc::{self, NodeDiff},
};
use sampan_client::{ControlPlane, WatchEvent as ObjectEvent};
use sampan_node_plugins::{
    ClusterBounds, LoadError, ObjectChange, ObjectIndex, PluginHost, comparison,
    network::{Datapath, Delta, Identity},
    planner::{IngressPlugin, NetworkPlugin, Planner, TableOf},
    tables::{self, DEFAULT_RESOURCES, Slot, Slots, Tables},
};
use sampan_sandbox::{CallError, Loaded};
use sampan_tasks::spawn_blocking;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, mpsc::Sender},
    time::{Duration, Instant},
};
use tokio::sync::{Semaphore, oneshot};

/// Time in which the whole objects must arrive, and the interval of the checks.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
const LIST_INTERVAL: Duration = Duration::from_millis(50);

/// A world whose slots the network controller has.
trait ComparableWorld: Planner {
    fn slots(controller: &NetworkController) -> &Slots<Self>;

    /// Returns the overlay's peers and their addresses.
    fn peers(_: &Peers, _: &Tables<Self::Entry>) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
}

impl ComparableWorld for NetworkPlugin {
    fn slots(controller: &NetworkController) -> &Slots<Self> {
        &controller.slots
    }

    fn peers(peers: &Peers, datapath: &Datapath) -> BTreeMap<String, String> {
        let peers = peers.of([datapath].into_iter()).into_iter();
        let rows = peers.map(|(name, peer)| (format!("peer {}", name.escape_debug()), format!("at {}", peer.address)));
        rows.collect()
    }
}

impl ComparableWorld for IngressPlugin {
    fn slots(controller: &NetworkController) -> &Slots<Self> {
        &controller.ingresses
    }
}

/// Why this node cannot compare a plugin.
#[derive(Debug, thiserror::Error)]
enum ComparisonError {
    #[error("its network has stopped")]
    Stopped,
    #[error("nodes do not compare plugins of the world {0}")]
    World(World),
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error("it cannot list the {resource} that the plugin asks for: {why}")]
    List { resource: String, why: String },
    #[error("it has not received all {0} yet")]
    NotSynced(&'static str),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

/// Compares plugins on this node; one at a time, since each takes a core and the memory of an instance.
pub struct PluginComparer {
    host: Arc<PluginHost>,
    plane: ControlPlane,
    ipam: Arc<Ipam>,
    inputs: Sender<ControllerEvent>,
    turns: Semaphore,
}

/// The state of the network at one moment.
struct ComparisonInputs<P: ComparableWorld> {
    me: Identity,
    /// The name of the running plugin, or empty.
    decides: String,
    cluster_bounds: ClusterBounds,
    peers: Peers,
    /// The objects that the plugin watches.
    known: Vec<Delta>,
    /// Resources that the plugin watches, but this node does not follow.
    unknown: Vec<String>,
    taken: Vec<TableOf<P>>,
    in_force: Tables<P::Entry>,
}

impl PluginComparer {
    pub fn new(host: Arc<PluginHost>, plane: ControlPlane, ipam: Arc<Ipam>, inputs: Sender<ControllerEvent>) -> Self {
        PluginComparer {
            host,
            plane,
            ipam,
            inputs,
            turns: Semaphore::new(1),
        }
    }

    /// Returns what a plugin would change. Fetches the plugin, if it is not on this node.
    pub async fn compare(&self, name: &str, spec: &PluginSpec, most: usize) -> NodeDiff {
        // The semaphore is never closed.
        let _turn = self.turns.acquire().await;
        let candidate = self.host.candidate(name, spec);
        let slot = spec.slot.clone();

        let compared = async {
            match spec.world {
                World::Network => self.compare_in::<NetworkPlugin>(candidate.await?, slot, most).await,
                World::Ingress => self.compare_in::<IngressPlugin>(candidate.await?, slot, most).await,
                World::Ipam => {
                    let candidate = candidate.await?;
                    let ipam = self.ipam.clone();
                    let compare = move || {
                        // Pods must not wait for the comparison, so the lock ends before it.
                        let comparison = ipam.slot.lock().comparison(most);
                        comparison(&candidate)
                    };
                    Ok(spawn_blocking(compare).await?)
                }
                world => Err(ComparisonError::World(world)),
            }
        };

        compared.await.unwrap_or_else(|error| match error {
            ComparisonError::Load(LoadError::Invalid(why)) => refused(&why),
            problem => NodeDiff {
                problem: problem.to_string(),
                ..NodeDiff::default()
            },
        })
    }

    async fn compare_in<P: ComparableWorld>(
        &self,
        loaded: Arc<Loaded>,
        slot: String,
        most: usize,
    ) -> Result<NodeDiff, ComparisonError> {
        let instance = spawn_blocking(move || {
            let mut plugin = P::new(&loaded)?;
            let watches: BTreeSet<String> = plugin.watches()?.into_iter().collect();
            Ok::<_, CallError>((watches, plugin))
        });

        let instance = instance.await?;
        let watches = instance
            .as_ref()
            .map(|(watches, _)| watches.clone())
            .unwrap_or_default();
        let watches = Arc::new(watches);

        self.make_whole(&watches).await?;
        let inputs = self
            .inspect(move |controller| ComparisonInputs::<P>::of(controller, &slot, &watches))
            .await??;
        let inputs = self.completed(inputs).await?;

        let compare = move || {
            let diff = instance.and_then(|(_, plugin)| ask(plugin, &inputs, most));
            NodeDiff {
                decides: inputs.decides,
                ..diff.unwrap_or_else(|error| refused(&error))
            }
        };
        Ok(spawn_blocking(compare).await?)
    }

    /// Waits until none of the resources is partial. A list would lack what the node adds to Services and EndpointSlices.
    async fn make_whole(&self, watches: &Arc<BTreeSet<String>>) -> Result<(), ComparisonError> {
        let _ = self.inputs.send(ControllerEvent::WantWhole(watches.clone()));
        let began = Instant::now();
        for resource in crate::subscriptions::partial_resources().filter(|resource| watches.contains(*resource)) {
            while self
                .inspect(move |controller| controller.objects.is_partial(resource))
                .await?
            {
                if began.elapsed() > LIST_TIMEOUT {
                    return Err(ComparisonError::NotSynced(resource));
                }
                tokio::time::sleep(LIST_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Runs a function on the network controller's state, once the plugins have handled all changes.
    async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&NetworkController) -> T + Send + 'static,
    ) -> Result<T, ComparisonError> {
        let (answer, wait) = oneshot::channel();
        let look = Box::new(move |controller: &NetworkController| drop(answer.send(look(controller))));
        let _ = self.inputs.send(ControllerEvent::Inspection(look));
        wait.await.map_err(|_| ComparisonError::Stopped)
    }

    /// Adds the resources that this node does not follow. They are listed once, since a comparison is no reason to
    /// follow them.
    async fn completed<P: ComparableWorld>(
        &self,
        mut inputs: ComparisonInputs<P>,
    ) -> Result<ComparisonInputs<P>, ComparisonError> {
        for resource in std::mem::take(&mut inputs.unknown) {
            let listed = self.plane.list(rpc::Selection::of(&resource)).await;
            let is_undefined = listed
                .as_ref()
                .is_err_and(|error| error.reason == sampan_api::Reason::NotFound);
            if is_undefined && sampan_api::ingress_references::is_of_gateway_api(&resource) {
                continue;
            }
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
        if let Some(resource) = DEFAULT_RESOURCES.iter().find(|resource| !objects.is_synced(resource)) {
            return Err(ComparisonError::NotSynced(resource));
        }
        let (known, unknown): (Vec<String>, Vec<String>) = watches
            .iter()
            .cloned()
            .partition(|resource| objects.is_synced(resource));
        let slots: &Slots<P> = P::slots(controller);
        let running = slots.get(slot).and_then(Slot::decides);
        Ok(ComparisonInputs {
            decides: running.map(|plugin| plugin.name.clone()).unwrap_or_default(),
            me: controller.me.clone(),
            cluster_bounds: controller.cluster_bounds.clone(),
            peers: controller.peers.clone(),
            known: objects.deltas(&known),
            unknown,
            taken: slots.taken(slot),
            in_force: slots.get(slot).map(|slot| slot.sum().clone()).unwrap_or_default(),
        })
    }

    fn update(&mut self, change: &ObjectChange) {
        self.cluster_bounds.update(change);
        self.known.push(change.delta());
    }
}

/// Lets a fresh plugin plan for all objects. Blocks.
fn ask<P: ComparableWorld>(mut plugin: P, inputs: &ComparisonInputs<P>, most: usize) -> Result<NodeDiff, CallError> {
    tables::start(&mut plugin, &inputs.me, &inputs.taken)?;
    let mut wanted = Tables::default();
    let asked = Instant::now();
    plugin.plan(&inputs.known, P::bounds(&inputs.cluster_bounds), &mut wanted)?;
    Ok(NodeDiff {
        micros: asked.elapsed().as_secs_f64() * 1e6,
        ..difference::<P>(&inputs.in_force, &wanted, &inputs.peers, most)
    })
}

fn difference<P: ComparableWorld>(
    now: &Tables<P::Entry>,
    then: &Tables<P::Entry>,
    peers: &Peers,
    most: usize,
) -> NodeDiff {
    let mut diff = comparison::between::<P>(now, then, most);
    comparison::add_table(&mut diff, "peers", &P::peers(peers, now), &P::peers(peers, then), most);
    diff
}

/// Returns the answer for a plugin that would change nothing, since it fails or its plan is refused.
fn refused(why: &impl ToString) -> NodeDiff {
    NodeDiff {
        refused: why.to_string(),
        ..NodeDiff::default()
    }
}
