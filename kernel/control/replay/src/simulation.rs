//! Places pods again with a plugin, without a cluster. The plugin is called as by the scheduling loop, and its
//! decisions are checked as by the state machine.
//!
//! Differences from a cluster: pods arrive in the given order, nothing else happens meanwhile, and victims are deleted
//! at once and are placed again at the end.
use super::{Candidate, PlaceError, PodSimulationResult, Scenario, Seconds, cluster::Cluster, committer, refusal_text};
use cluster_model::Placed;
use sampan_sandbox::{
    CallError,
    scheduler::{NodeId, Nomination, Placement, Pod, PodGroup, PodId, SchedulerPlugin, Unplaced},
};
use sampan_scheduling::{PlacementError, delta::DirtySet};
use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    time::Instant,
};

/// Number of pods in a call, as in the scheduling loop. Pod groups may exceed it.
const BATCH: usize = 256;

/// Maximum number of rounds: pods that were not placed are tried again after all others.
const ROUNDS: usize = 8;

/// The result of a simulation.
#[derive(Clone, Debug, Default)]
pub struct SimulationResult {
    /// The result for each pod, in the order of the scenario.
    pub answers: Vec<PodSimulationResult>,
    pub placed: u32,
    pub waiting: u32,
    /// Number of pods that preempted others, and of their victims. A victim may have been placed again.
    pub preemptors: u32,
    pub victims: u32,
    /// Number of bindings that the state machine would have refused.
    pub refused: u32,
    /// Number of decisions, and their total time.
    pub decisions: u64,
    pub took: Seconds,
    /// The cluster at the end.
    pub world: Cluster,
}

/// Places the pods of a scenario.
///
/// # Errors
/// The error of the plugin, and the pods of that call.
pub fn simulate_placement(scenario: &Scenario, plugin: SchedulerPlugin) -> Result<SimulationResult, PlaceError> {
    let mut simulation = Simulation::new(scenario, plugin)?;
    for _ in 0..ROUNDS {
        let before = simulation.outcome.placed;
        while let Some(call) = simulation.next_call() {
            simulation.ask(call)?;
        }
        if simulation.outcome.placed == before || simulation.aside.is_empty() {
            break;
        }
        simulation.queue.extend(std::mem::take(&mut simulation.aside));
    }
    simulation.send_pending()?;
    Ok(simulation.finish())
}

/// Pods that are placed together, by their positions in the scenario: one pod, or a group with its minimum size.
#[derive(Clone, Debug)]
struct Unit {
    pods: Vec<usize>,
    least: Option<u32>,
}

/// A simulation that is under way.
struct Simulation<'a> {
    scenario: &'a Scenario,
    plugin: SchedulerPlugin,
    synced: u64,
    dirty: DirtySet,
    world: Cluster,
    queue: VecDeque<Unit>,
    /// Units that were not placed.
    aside: Vec<Unit>,
    /// Pods that have already preempted others: they do so only once.
    made_room: HashSet<u32>,
    by_number: HashMap<u32, usize>,
    outcome: SimulationResult,
}

impl<'a> Simulation<'a> {
    fn new(scenario: &'a Scenario, plugin: SchedulerPlugin) -> Result<Self, PlaceError> {
        let pods = scenario.pods.iter().enumerate();
        let mut simulation = Simulation {
            scenario,
            plugin,
            synced: 0,
            dirty: DirtySet::default(),
            world: scenario.world.clone(),
            queue: units(&scenario.pods).into(),
            aside: Vec::new(),
            made_room: HashSet::new(),
            by_number: pods.map(|(at, one)| (one.pod.id, at)).collect(),
            outcome: SimulationResult::default(),
        };
        simulation.outcome.answers = vec![PodSimulationResult::default(); scenario.pods.len()];
        for changes in scenario.world.everything() {
            simulation.sync(&changes)?;
        }
        Ok(simulation)
    }

    fn sync(&mut self, changes: &sampan_sandbox::scheduler::Changes) -> Result<(), PlaceError> {
        let next = self.synced + 1;
        let sync_result = self.plugin.sync(self.synced, next, changes);
        sync_result.map_err(|error| PlaceError::new(error, "while it receives the cluster's state"))?;
        self.synced = next;
        Ok(())
    }

    fn send_pending(&mut self) -> Result<(), PlaceError> {
        let dirty = std::mem::take(&mut self.dirty);
        if dirty.is_empty() {
            return Ok(());
        }
        let calls = self.world.anew(&dirty);
        calls.iter().try_for_each(|changes| self.sync(changes))
    }

    fn next_call(&mut self) -> Option<Vec<Unit>> {
        let mut call = Vec::new();
        let mut count = 0;
        while let Some(unit) = self.queue.pop_front() {
            if count > 0 && count + unit.pods.len() > BATCH {
                self.queue.push_front(unit);
                break;
            }
            count += unit.pods.len();
            call.push(unit);
        }
        (!call.is_empty()).then_some(call)
    }

    fn ask(&mut self, call: Vec<Unit>) -> Result<(), PlaceError> {
        self.send_pending()?;

        let mut pods: Vec<Pod> = Vec::new();
        let mut groups: Vec<PodGroup> = Vec::new();
        for unit in &call {
            groups.extend(unit.least.map(|least| PodGroup {
                first: pods.len() as u32,
                count: unit.pods.len() as u32,
                least,
            }));
            pods.extend(unit.pods.iter().filter_map(|at| Some(self.scenario.pods.get(*at)?.pod)));
        }

        let started = Instant::now();
        let placed = self.plugin.place(&pods, &groups);
        self.outcome.took.add(started.elapsed());
        let placement = placed.map_err(|error| PlaceError::new(error, &over(self.scenario, &call)))?;
        if let Some(node) = placement
            .nodes
            .iter()
            .find(|node| **node != 0 && self.world.node(**node).is_none())
        {
            let error = CallError::from(PlacementError::UnknownNode(NodeId(*node)));
            return Err(PlaceError::new(error, &over(self.scenario, &call)));
        }

        self.outcome.decisions += placement.nodes.len() as u64;
        self.dirty.add(&self.world.uncertain(pods.iter().map(Pod::id), false));

        let mut first = 0;
        let mut again = Vec::new();
        for unit in call {
            let count = unit.pods.len();
            match placement.nodes.get(first..first + count) {
                Some(nodes) => self.apply_placement(unit, first, nodes, &placement)?,
                // The plugin has not answered for these yet.
                None => again.push(unit),
            }
            first += count;
        }
        again.into_iter().rev().for_each(|unit| self.queue.push_front(unit));
        Ok(())
    }

    /// Applies the answer for a unit, whose pods begin at position `first` of the call.
    fn apply_placement(
        &mut self,
        unit: Unit,
        first: usize,
        nodes: &[u32],
        decision: &Placement,
    ) -> Result<(), PlaceError> {
        let bound = self.bind(&unit, nodes);
        for (offset, (at, node)) in unit.pods.iter().zip(nodes).enumerate() {
            if *node != 0 {
                if !bound {
                    self.answer(
                        *at,
                        PodSimulationResult::without("the state machine refused its binding"),
                    );
                    self.aside.push(Unit::one(*at));
                }
                continue;
            }
            let place = (first + offset) as u32;
            let Some(one) = decision.unplaced.iter().find(|one| one.pod == place) else {
                continue;
            };
            self.unplaced(*at, one, decision)?;
        }
        Ok(())
    }

    /// Binds the pods of a unit that have a node, all or none. Returns whether they were bound.
    fn bind(&mut self, unit: &Unit, nodes: &[u32]) -> bool {
        let mut done = Vec::new();
        for (at, node) in unit.pods.iter().zip(nodes).filter(|(_, node)| **node != 0) {
            let Some(candidate) = self.scenario.pods.get(*at) else {
                continue;
            };
            let class = self.world.class(candidate.pod.class);
            let may = class.is_some_and(|class| committer::may_bind(&self.world, class, *node));
            if !may {
                self.outcome.refused += 1;
                done.into_iter().for_each(|pod| self.world.release(pod));
                return false;
            }

            let counted = Placed {
                node: *node,
                class: candidate.pod.class,
                start: candidate.start,
                ending: false,
            };
            self.world.bind(candidate.pod.id, counted);
            done.push(candidate.pod.id);
        }

        for (at, node) in unit.pods.iter().zip(nodes).filter(|(_, node)| **node != 0) {
            let answer = PodSimulationResult::on(self.world.node_name(*node));
            self.answer(*at, answer);
            self.outcome.placed += 1;
            if let Some(candidate) = self.scenario.pods.get(*at) {
                self.end_nomination(candidate.pod.id);
            }
        }
        true
    }

    fn unplaced(&mut self, at: usize, decision: &Unplaced, placement: &Placement) -> Result<(), PlaceError> {
        let scenario = self.scenario;
        let Some(candidate) = scenario.pods.get(at) else {
            return Ok(());
        };
        let pod = candidate.pod;
        let invalid = |error: PlacementError| PlaceError::new(error.into(), &format!("on pod {}", candidate.name));
        committer::victims(&self.world, &pod, decision).map_err(invalid)?;

        let why = refusal_text::refusal(placement, decision, &self.world);
        self.answer(at, PodSimulationResult::without(&why));
        if decision.nominated != 0 {
            let uncertain = self.world.uncertain(decision.victims().chain([pod.id()]), true);
            self.dirty.add(&uncertain);
        }

        if decision.victims.is_empty() || !self.made_room.insert(pod.id) {
            self.end_nomination(pod.id);
            self.aside.push(Unit::one(at));
            return Ok(());
        }

        self.outcome.preemptors += 1;
        for victim in &decision.victims {
            self.outcome.victims += 1;
            self.world.release(*victim);
            if let Some(victim) = self.by_number.get(victim).copied() {
                self.outcome.placed = self.outcome.placed.saturating_sub(1);
                self.answer(victim, PodSimulationResult::without("it was preempted"));
                self.queue.push_back(Unit::one(victim));
            }
        }

        let ended = self.world.preempt(Nomination {
            pod: pod.id,
            node: decision.nominated,
            class: pod.class,
        });
        self.dirty
            .nominations
            .extend(ended.into_iter().chain([pod.id]).map(PodId));

        // Room was made for it, so it is next.
        self.queue.push_front(Unit::one(at));
        Ok(())
    }

    fn end_nomination(&mut self, pod: u32) {
        self.world.end_nomination(pod);
        self.dirty.nominations.insert(PodId(pod));
    }

    fn answer(&mut self, at: usize, answer: PodSimulationResult) {
        if let Some(kept) = self.outcome.answers.get_mut(at) {
            *kept = answer;
        }
    }

    fn finish(mut self) -> SimulationResult {
        self.outcome.waiting = self.outcome.answers.iter().filter(|one| one.node.is_empty()).count() as u32;
        self.outcome.world = self.world;
        self.outcome
    }
}

impl Unit {
    fn one(at: usize) -> Self {
        Unit {
            pods: vec![at],
            least: None,
        }
    }
}

/// Returns the units in the order of the pods. A group takes the position of its last pod; incomplete groups are left
/// out.
fn units(pods: &[Candidate]) -> Vec<Unit> {
    let mut groups: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (at, one) in pods.iter().enumerate() {
        if let Some((name, _)) = &one.group {
            groups.entry(name).or_default().push(at);
        }
    }
    let mut units = Vec::new();
    for (at, one) in pods.iter().enumerate() {
        let Some((name, least)) = &one.group else {
            units.push(Unit::one(at));
            continue;
        };
        let Some(members) = groups.get(name.as_str()).filter(|members| members.last() == Some(&at)) else {
            continue;
        };
        if members.len() >= *least as usize {
            units.push(Unit {
                pods: members.clone(),
                least: Some((*least).max(1)),
            });
        }
    }
    units
}

/// Describes the pods of a call, for error messages.
fn over(scenario: &Scenario, call: &[Unit]) -> String {
    let names = call.iter().flat_map(|unit| &unit.pods);
    let mut names = names
        .filter_map(|at| scenario.pods.get(*at))
        .map(|one| one.name.as_str());
    let first = names.next().unwrap_or_default();
    let count = names.count();
    match count {
        0 => format!("on pod {first}"),
        more => format!("on pod {first} and {more} others"),
    }
}
