//! Runs scheduler plugins on recordings and snapshots, without a cluster.
//!
//! A [`Scenario`] has nodes, pods that stay, and pods that are placed again ([`simulate_placement`]). It comes from a
//! state ([`scenario_of`]) or from the end of a recording, which has the input and the answers of a plugin. A
//! recording can also be replayed step by step ([`compare`]): the same plugin gives the same answers, byte for byte. In
//! all cases the plugin's input is created by the same code as in a cluster ([`sampan_scheduling::Mirror`]).
mod cluster;
mod committer;
mod compare;
mod figures;
mod messages;
mod recording;
mod refusal_text;
mod simulation;
mod state;
#[cfg(test)]
mod tests;

pub use compare::{Compared, Difference, compare};
pub use figures::{Figures, LargePod, Spread};
pub use messages::to_message;
pub use recording::{Defect, Recording, RecordingError, Writer};
pub use simulation::{SimulationResult, simulate_placement};
pub use state::{Replayable, ScenarioError, read, scenario_of};

use cluster::Cluster;
use cluster_model::Placed;
use sampan_sandbox::{CallError, scheduler::Pod};
use std::time::Duration;

/// A pod that is placed again.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// `NAMESPACE/NAME`
    pub name: String,
    /// The pod as plugins receive it.
    pub pod: Pod,
    pub start: u32,
    /// Its group by namespace and name, and the group's minimum size.
    pub group: Option<(String, u32)>,
    /// The node that it is bound to; empty if it waits.
    pub on: String,
}

/// A cluster, and the pods that are placed in it, in their order.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    pub pods: Vec<Candidate>,
    pub revision: u64,
    world: Cluster,
}

/// Where a pod was placed, or why it was not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodSimulationResult {
    /// Empty if it was not placed.
    pub node: String,
    pub why: String,
}

/// A total time in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Seconds(pub f64);

/// The error of a plugin, and where it occurred.
#[derive(Clone, Debug, thiserror::Error)]
#[error("it fails {place}: {error}")]
pub struct PlaceError {
    pub error: CallError,
    pub place: String,
}

/// Why a server has no simulated placement by a plugin.
#[derive(Debug, thiserror::Error)]
pub enum SimulationError {
    #[error("it is not loaded on this server yet")]
    NotLoaded,
    #[error(transparent)]
    Start(#[from] CallError),
    #[error(transparent)]
    Place(#[from] PlaceError),
}

impl PlaceError {
    fn new(error: CallError, place: &str) -> Self {
        PlaceError {
            error,
            place: place.to_owned(),
        }
    }
}

impl PodSimulationResult {
    fn on(node: &str) -> Self {
        PodSimulationResult {
            node: node.to_owned(),
            why: String::new(),
        }
    }

    fn without(why: &str) -> Self {
        PodSimulationResult {
            node: String::new(),
            why: why.to_owned(),
        }
    }
}

impl Seconds {
    fn add(&mut self, more: Duration) {
        self.0 += more.as_secs_f64();
    }

    /// Returns the average in microseconds.
    pub fn micros_each(self, count: u64) -> f64 {
        self.0 * 1e6 / count.max(1) as f64
    }
}

impl Scenario {
    /// Returns the requests of a large pod in this scenario; they do not depend on the plugin.
    pub fn large(&self) -> LargePod {
        let class = |one: &Candidate| self.world.class(one.pod.class);
        let asked = self.pods.iter().filter_map(class);
        LargePod::of(asked.map(|class| (class.requests.milli_cpu, class.requests.memory)))
    }

    /// Returns the figures of the current placement.
    pub fn now(&self) -> Figures {
        let mut world = self.world.clone();
        let nodes = self.world.by_name();
        for one in &self.pods {
            if let Some(node) = nodes.get(one.on.as_str()) {
                let counted = Placed {
                    node: *node,
                    class: one.pod.class,
                    start: one.start,
                    ending: false,
                };
                world.bind(one.pod.id, counted);
            }
        }
        Figures::of(&world, self.large())
    }

    /// Returns the figures of a simulated placement.
    pub fn figures(&self, outcome: &SimulationResult) -> Figures {
        Figures::of(&outcome.world, self.large())
    }

    /// Returns the number of pods that stay where they are.
    pub fn staying(&self) -> usize {
        self.world.count_bound()
    }
}
