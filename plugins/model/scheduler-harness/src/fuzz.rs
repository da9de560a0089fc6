//! Applies random valid changes, and checks that answers do not depend on the order in which the policy received them.
use super::{
    Kernel, NodeShape, PodShape, Subject,
    generate::{random_node, random_pod},
};
use crate::types::{Pod, PodGroup};
use cluster_model::{Placed, Rng};

/// Rounds of changes and pods per seed.
const ROUNDS: usize = 40;

/// A problem, and the seed and round that reproduce it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub seed: u64,
    pub round: usize,
    pub what: String,
}

/// Applies random changes to a cluster. After each round these must agree: the policy that received every change, a
/// fresh one that received the whole state at once, and the result of `explain` for a pod before it is placed.
///
/// # Errors
/// Returns the first problem, or the error of the policy.
pub fn fuzz<S: Subject>(seed: u64, mut make: impl FnMut() -> Result<S, String>) -> Result<(), Finding> {
    let finding = |round: usize| move |what: String| Finding { seed, round, what };
    let mut subject = make().map_err(finding(0))?;
    let mut simulation = Simulation::new(seed);
    for round in 0..ROUNDS {
        simulation.change();
        simulation.sync(&mut subject).map_err(finding(round))?;
        let mut fresh = make().map_err(finding(round))?;
        simulation.kernel.sync_all(&mut fresh).map_err(finding(round))?;
        simulation.compare(&mut subject, &mut fresh).map_err(finding(round))?;
    }
    Ok(())
}

struct Simulation {
    rng: Rng,
    kernel: Kernel,
    nodes: u32,
    pods: u32,
    clock: u32,
    shapes: Vec<PodShape>,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let mut kernel = Kernel::default();
        let nodes = 2 + rng.below(12) as u32;
        for id in 1..=nodes {
            kernel.put_node(&small_node(&mut rng, id));
        }
        let shapes = (0..8).map(|_| random_pod(&mut rng, nodes)).collect();
        Simulation {
            rng,
            kernel,
            nodes,
            pods: 0,
            clock: 1,
            shapes,
        }
    }

    /// Applies some random changes.
    fn change(&mut self) {
        self.clock += 1;
        for _ in 0..self.rng.below(5) {
            let known = 1 + self.rng.below(self.nodes as usize) as u32;
            match self.rng.below(9) {
                0 => self.kernel.remove_node(&format!("node-{known}")),
                1 => {
                    self.nodes += 1;
                    self.kernel.put_node(&small_node(&mut self.rng, self.nodes));
                }
                2 | 3 => {
                    self.kernel.put_node(&small_node(&mut self.rng, known));
                }
                4 => self.bind(),
                5 => {
                    let place = self.rng.below(self.shapes.len());
                    self.shapes[place] = random_pod(&mut self.rng, self.nodes);
                    self.kernel.forget_classes(&[]);
                }
                6 => {
                    if let Some(pod) = self.some_pod() {
                        self.kernel.end(pod);
                    }
                }
                _ => {
                    if let Some(pod) = self.some_pod() {
                        self.kernel.release(pod);
                    }
                }
            }
        }
    }

    fn some_pod(&mut self) -> Option<u32> {
        let pods: Vec<u32> = self.kernel.pods.keys().copied().collect();
        (!pods.is_empty()).then(|| self.rng.one(&pods))
    }

    /// Binds a pod without asking the policy, as another scheduler might.
    fn bind(&mut self) {
        let nodes: Vec<u32> = self.kernel.nodes.keys().copied().collect();
        if nodes.is_empty() {
            return;
        }
        self.pods += 1;
        let place = self.rng.below(self.shapes.len());
        let class = self.kernel.class(&self.shapes[place]);
        let node = self.rng.one(&nodes);
        let start = self.clock;
        let ending = self.rng.chance(10);
        let placed = Placed {
            node,
            class,
            start,
            ending,
        };
        self.kernel.bind(self.pods, placed);
    }

    fn sync(&mut self, subject: &mut impl Subject) -> Result<(), String> {
        if self.kernel.has_changes() {
            self.kernel.sync(subject)
        } else {
            Ok(())
        }
    }

    fn compare(&mut self, incremental: &mut impl Subject, fresh: &mut impl Subject) -> Result<(), String> {
        let mut pods: Vec<Pod> = Vec::new();
        for _ in 0..1 + self.rng.below(6) {
            self.pods += 1;
            let place = self.rng.below(self.shapes.len());
            let known = self.kernel.class(&self.shapes[place]);
            // A new class has to be sent before the calls below.
            if self.kernel.has_changes() {
                self.kernel.sync(incremental)?;
                self.kernel.sync_all(fresh)?;
            }
            let pod = self.kernel.waiting(self.pods, &self.shapes[place]);
            pods.push(Pod { class: known, ..pod });
        }

        let one = incremental.explain(&pods[0], 1000)?;
        let other = fresh.explain(&pods[0], 1000)?;
        if one != other {
            return Err(format!(
                "explain of {:?}: {one:?} by changes, {other:?} by full sync",
                pods[0]
            ));
        }

        let group = PodGroup {
            first: 1,
            count: 2,
            least: 2,
        };
        let groups = if pods.len() > 3 && self.rng.chance(30) {
            vec![group]
        } else {
            Vec::new()
        };

        let mut left = &pods[..];
        while !left.is_empty() {
            let first = left.len() == pods.len();
            let groups = if first { &groups[..] } else { &[] };
            let said = incremental.place(left, groups)?;
            let anew = fresh.place(left, groups)?;
            if said != anew {
                return Err(format!("place of {left:?}: {said:?} by changes, {anew:?} by full sync"));
            }
            if first && said.nodes.first() != Some(&one.node) {
                let placed = said.nodes.first();
                let explained = one.node;
                return Err(format!(
                    "{:?} is placed on {placed:?}, but explain returned {explained}",
                    left[0]
                ));
            }

            let answered = said.nodes.len().clamp(1, left.len());
            let problems = self.kernel.apply(&left[..answered], &said, self.clock);
            if let Some(problem) = problems.into_iter().next() {
                return Err(problem);
            }
            left = &left[answered..];
        }

        // The kernel does not carry out every binding.
        for pod in &pods {
            if self.rng.chance(10) {
                self.kernel.release(pod.id);
            }
        }
        Ok(())
    }
}

/// Nodes are small, so that pods compete for them.
fn small_node(rng: &mut Rng, id: u32) -> NodeShape {
    NodeShape {
        milli_cpu: rng.one(&[500, 1000, 2000]),
        memory: rng.one(&[1 << 30, 4 << 30]),
        pods: rng.one(&[2, 4, 110]),
        unschedulable: rng.chance(5),
        ready: !rng.chance(5),
        ..random_node(rng, id)
    }
}
