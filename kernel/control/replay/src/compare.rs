//! Replays a recording step by step: a plugin receives the recorded input, and its answers are compared with the
//! recorded ones.
//!
//! The recorded decisions are applied, so each decision is compared on the same state of the cluster. Decisions that
//! differ are taken back before the next call, as for a shadow.
use super::{Candidate, PlaceError, Recording, Scenario, Seconds, cluster::Cluster, refusal_text};
use sampan_sandbox::scheduler::{Changes, Placement, Pod, PodGroup, SchedulerPlugin};
use sampan_scheduling::recording::{Line, Place};
use std::{
    collections::{BTreeMap, HashMap},
    time::Instant,
};

/// A decision that differs from the recorded one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// Its line in the recording.
    pub line: usize,
    /// `NAMESPACE/NAME`
    pub pod: String,
    /// The nodes; empty if it was not placed.
    pub recorded: String,
    pub replayed: String,
    /// Why it was not placed, from the side that did not place it.
    pub why: String,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct Compared {
    pub decisions: u64,
    pub differences: Vec<Difference>,
    /// Calls with the same decisions, whose answers are otherwise not identical.
    pub forms: u64,
    /// Total time of the plugin's calls, and of the recorded ones.
    pub took: Seconds,
    pub recorded_took: Seconds,
    /// Decisions that preempt pods.
    pub preemptions: u64,
    pub recorded_preemptions: u64,
    /// The cluster at the end of the recording. The pods that were part of a call and are bound are placed again, in
    /// the order of the calls.
    pub scenario: Scenario,
}

impl Compared {
    /// Returns whether all answers are identical, byte for byte.
    pub fn all_the_same(&self) -> bool {
        self.differences.is_empty() && self.forms == 0
    }
}

/// Replays a recording with a plugin.
///
/// # Errors
/// The error of the plugin, and where it occurred.
pub fn compare(recording: &Recording, plugin: SchedulerPlugin) -> Result<Compared, PlaceError> {
    let mut run = ReplayRun {
        plugin,
        synced: 0,
        world: Cluster::default(),
        asked: Vec::new(),
        last: HashMap::new(),
        compared: Compared::default(),
    };
    for (at, step) in recording.steps.iter().enumerate() {
        // The header is the first line.
        let line = at + 2;
        match step {
            Line::Sync(changes) => {
                run.world.apply(changes);
                run.sync(changes, line)?;
            }
            Line::Place(place) => run.place(place, line)?,
            Line::Recording(_) | Line::End(_) => {}
        }
    }
    Ok(run.finish(recording.header.revision))
}

struct ReplayRun {
    plugin: SchedulerPlugin,
    synced: u64,
    world: Cluster,
    /// The pods of all calls, in order, with their names and their recorded nodes.
    asked: Vec<(String, Pod, Option<u32>)>,
    last: HashMap<u32, usize>,
    compared: Compared,
}

impl ReplayRun {
    fn sync(&mut self, changes: &Changes, line: usize) -> Result<(), PlaceError> {
        let next = self.synced + 1;
        let sync_result = self.plugin.sync(self.synced, next, changes);
        sync_result.map_err(|error| PlaceError::new(error, &format!("at line {line}, while it receives changes")))?;
        self.synced = next;
        Ok(())
    }

    fn place(&mut self, place: &Place, line: usize) -> Result<(), PlaceError> {
        let name = |at: usize| place.names.get(at).cloned().unwrap_or_default();
        for (at, pod) in place.pods.iter().enumerate() {
            self.last.insert(pod.id, self.asked.len());
            self.asked.push((name(at), *pod, place.answer.nodes.get(at).copied()));
        }
        self.compared.recorded_took.0 += place.micros as f64 / 1e6;

        let answered = place.answer.nodes.len().min(place.pods.len());
        let mut first = 0;
        while first < answered {
            let (pods, groups) = from(place, first);
            let started = Instant::now();
            let replayed = self.plugin.place(pods, &groups);
            self.compared.took.add(started.elapsed());
            let replayed = replayed.map_err(|error| PlaceError::new(error, &format!("at line {line}")))?;

            let count = replayed.nodes.len().clamp(1, answered - first);
            let whole = first == 0 && replayed == place.answer;
            if whole {
                let rooms = replayed.unplaced.iter().filter(|one| !one.victims.is_empty()).count() as u64;
                self.compared.preemptions += rooms;
                self.compared.recorded_preemptions += rooms;
            } else {
                let before = self.compared.differences.len();
                self.differ(place, first, count, &replayed, line);
                self.compared.forms += u64::from(self.compared.differences.len() == before);
                self.take_back(pods, &replayed, line)?;
            }

            self.compared.decisions += count as u64;
            first += count;
        }
        Ok(())
    }

    /// Records which decisions of an answer differ from the recorded ones.
    fn differ(&mut self, place: &Place, first: usize, count: usize, replayed: &Placement, line: usize) {
        for offset in 0..count {
            let at = first + offset;
            let was = self.decision_text(&place.answer, at);
            let is = self.decision_text(replayed, offset);
            self.compared.recorded_preemptions += u64::from(!was.victims.is_empty());
            self.compared.preemptions += u64::from(!is.victims.is_empty());
            if was == is {
                continue;
            }
            let why = match (was.node.is_empty(), is.node.is_empty()) {
                (_, true) => is.why,
                (true, false) => was.why,
                (false, false) => String::new(),
            };
            self.compared.differences.push(Difference {
                line,
                pod: place.names.get(at).cloned().unwrap_or_default(),
                recorded: was.node,
                replayed: is.node,
                why,
            });
        }
    }

    fn decision_text(&self, placement: &Placement, at: usize) -> DecisionText {
        let node = placement.nodes.get(at).copied().unwrap_or_default();
        let unplaced = placement.unplaced.iter().find(|one| one.pod as usize == at);
        DecisionText {
            node: match (node, self.world.node_name(node)) {
                (0, _) => String::new(),
                (number, "") => format!("number {number}, which does not exist"),
                (_, name) => name.to_owned(),
            },
            why: unplaced.map_or_else(String::new, |one| refusal_text::refusal(placement, one, &self.world)),
            victims: unplaced.map(|one| one.victims.clone()).unwrap_or_default(),
        }
    }

    /// Corrects the plugin's view of the cluster after decisions that differ.
    fn take_back(&mut self, pods: &[Pod], replayed: &Placement, line: usize) -> Result<(), PlaceError> {
        let victims = replayed.unplaced.iter().flat_map(|one| one.victims());
        let with_nominations = replayed.unplaced.iter().any(|one| one.nominated != 0);
        let uncertain = self
            .world
            .uncertain(pods.iter().map(Pod::id).chain(victims), with_nominations);
        let calls = self.world.anew(&uncertain);
        calls.iter().try_for_each(|changes| self.sync(changes, line))
    }

    fn finish(mut self, revision: u64) -> Compared {
        let mut pods = Vec::new();
        let order: BTreeMap<usize, u32> = self.last.iter().map(|(id, at)| (*at, *id)).collect();
        for (at, id) in order {
            let (Some((name, pod, node)), Some(counted)) = (self.asked.get(at), self.world.bound(id).copied()) else {
                continue;
            };
            // Another pod may have got the id. The class does not tell, since a binding adds the node's topology labels.
            if counted.ending || *node != Some(counted.node) {
                continue;
            }

            let on = self.world.node_name(counted.node).to_owned();
            pods.push(Candidate {
                name: name.clone(),
                pod: Pod {
                    class: counted.class,
                    ..*pod
                },
                start: counted.start,
                group: None,
                on,
            });
        }

        pods.iter().for_each(|one| self.world.release(one.pod.id));
        self.compared.scenario = Scenario {
            pods,
            revision,
            world: self.world,
        };
        self.compared
    }
}

/// A decision in readable form.
#[derive(Debug, PartialEq)]
struct DecisionText {
    node: String,
    why: String,
    victims: Vec<u32>,
}

/// Returns the pods of a call from a position on, and their groups.
fn from(place: &Place, first: usize) -> (&[Pod], Vec<PodGroup>) {
    let pods = place.pods.get(first..).unwrap_or_default();
    let groups = place.groups.iter().filter(|group| group.first as usize >= first);
    let moved = groups.map(|group| PodGroup {
        first: group.first - first as u32,
        ..*group
    });
    (pods, moved.collect())
}
