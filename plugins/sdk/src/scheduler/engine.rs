//! Implements [`Policy`] for a [`Scheduler`], with a mirror of the cluster and an index of the nodes for each kind of
//! pods.
mod evaluator;

use super::{
    Description, Pod, PodClass, Policy, Rule, Scheduler,
    batch::{self, SchedulePod, ScheduleResult, refusal},
    cluster::{Cluster, EventHandler},
    hashing::Map,
    index::{Evaluate, Index},
    lru::to_evict,
    mirror::{self, Class, Mirror},
    names::Names,
    types::{self, Changes, Explanation, Placement, PodGroup, Refusal, Verdict},
};
use evaluator::Evaluator;
use std::cmp::Reverse;

/// The number of node evaluations per call after which the remaining pods are left for the next call. An evaluation
/// takes some tenths of a microsecond, and the kernel aborts calls after 200 ms.
const ENOUGH: usize = 150_000;
/// The maximum number of kinds. If it is exceeded, all are discarded and rebuilt on demand.
const MOST_KINDS: usize = 1 << 16;

/// No derived state.
impl EventHandler for () {
    fn class_added(&mut self, _: &Mirror, _: &Class) {}
    fn class_removed(&mut self, _: u32) {}
    fn node_added(&mut self, _: &mirror::Node, _: &Mirror) {}
    fn node_removed(&mut self, _: &mirror::Node) {}
    fn pod(&mut self, _: u32, _: u32, _: bool, _: i32) {}
    fn pod_ending(&mut self, _: u32, _: u32, _: bool) {}
    fn crowded(&self) -> bool {
        false
    }
    fn start_anew(&mut self, _: &Mirror) {}
}

/// Adapts a [`Scheduler`] to [`Policy`].
pub struct Engine<S> {
    policy: S,
    cluster: Cluster<()>,
    /// The kind of each class, if known. Classes with equal keys are of one kind.
    kinds: Vec<Option<u32>>,
    numbers: Map<PodClass, u32>,
    /// By kind.
    indexes: Vec<Option<Box<Index<Vec<Rule>>>>>,
    clock: u64,
    work: usize,
    synced: u64,
}

impl<S: Scheduler> Default for Engine<S> {
    fn default() -> Self {
        Engine {
            policy: S::default(),
            cluster: Cluster::new(Names::all(), ()),
            kinds: Vec::new(),
            numbers: Map::default(),
            indexes: Vec::new(),
            clock: 0,
            work: 0,
            synced: 0,
        }
    }
}

impl<S: Scheduler> Policy for Engine<S> {
    fn describe() -> Description {
        S::describe()
    }

    fn configure(&mut self, config: &str) -> Result<(), String> {
        let config = serde_json::from_str(config).map_err(|error| format!("the config is not JSON: {error}"))?;
        self.policy.configure(&config)
    }

    fn sync(&mut self, base: u64, next: u64, changes: Changes) -> Result<(), String> {
        if base == 0 {
            let policy = std::mem::take(&mut self.policy);
            *self = Engine {
                policy,
                ..Engine::default()
            };
        } else if base != self.synced {
            return Err(format!("the mirror is at {}, not at {base}", self.synced));
        }
        let said = changes.classes.iter().map(|class| class.id);
        for class in said.chain(changes.classes_gone.iter().copied()) {
            if let Some(kind) = self.kinds.get_mut(class as usize) {
                *kind = None;
            }
        }
        let applied = self.cluster.apply(changes);
        self.synced = if applied.is_ok() { next } else { 0 };
        applied
    }

    fn place(&mut self, pods: &[types::Pod], groups: &[PodGroup]) -> Placement {
        self.work = 0;
        batch::place(self, pods, groups)
    }

    fn explain(&mut self, pod: &types::Pod, most: u32) -> Explanation {
        // The pod's own nomination must not count against it.
        let nomination = self.cluster.mirror.drop_nomination(pod.id);
        let nominated = nomination.as_ref().map_or(0, |nomination| nomination.node);
        let explanation = self.explained(pod, nominated, most);
        if let Some(nomination) = nomination {
            self.cluster.mirror.nominate(nomination);
        }
        explanation
    }
}

impl<S: Scheduler> SchedulePod for Engine<S> {
    type Counts = ();

    fn cluster(&mut self) -> &mut Cluster<()> {
        &mut self.cluster
    }

    fn choose(&mut self, pod: &types::Pod, nominated: u32, _: bool) -> ScheduleResult {
        let Some(kind) = self.kind_of(pod.class) else {
            return Err(self.nothing_known().into());
        };
        if pod.pinned != 0 {
            return self.pinned(pod).map_err(Into::into);
        }
        let mut index = self.indexes[kind].take().unwrap_or_else(|| self.build(pod.class));
        let said = self.best(&mut index, pod, nominated);
        self.indexes[kind] = Some(index);
        Ok(said?)
    }

    fn has_enough(&self) -> bool {
        self.work >= ENOUGH
    }
}

impl<S: Scheduler> Engine<S> {
    /// Returns the kind of a class.
    fn kind_of(&mut self, class: u32) -> Option<usize> {
        let place = class as usize;
        if let Some(Some(kind)) = self.kinds.get(place) {
            return Some(*kind as usize);
        }
        let known = self.cluster.mirror.class(class)?;
        if self.numbers.len() >= MOST_KINDS {
            self.kinds.clear();
            self.numbers.clear();
            self.indexes.clear();
        }
        let names = &self.cluster.mirror.names;
        let key = PodClass {
            // The engine itself compares priorities with those of nominated pods.
            priority: known.said.priority,
            ..self.policy.key(&Pod { class: known, names })
        };
        let next = self.indexes.len() as u32;
        let kind = *self.numbers.entry(key).or_insert(next);
        if kind == next {
            self.indexes.push(None);
        }
        if self.kinds.len() <= place {
            self.kinds.resize(place + 1, None);
        }
        self.kinds[place] = Some(kind);
        Some(kind as usize)
    }

    fn evaluator(&self, class: u32) -> Option<Evaluator<'_, S>> {
        Some(Evaluator {
            policy: &self.policy,
            mirror: &self.cluster.mirror,
            class: self.cluster.mirror.class(class)?,
        })
    }

    fn nothing_known(&self) -> Refusal {
        refusal(self.cluster.mirror.node_count(), Vec::new())
    }

    /// Evaluates all nodes, for the first pod of a kind.
    fn build(&mut self, class: u32) -> Box<Index<Vec<Rule>>> {
        let nodes = self.cluster.mirror.node_count();
        let kept = self
            .indexes
            .iter()
            .map(|index| Some((index.as_ref()?.used, index.as_ref()?.size())));
        for place in to_evict(kept, nodes, nodes) {
            self.indexes[place] = None;
        }
        self.work += nodes;
        match self.evaluator(class) {
            Some(evaluator) => Box::new(Index::build(&evaluator)),
            None => Box::default(),
        }
    }

    fn best(&mut self, index: &mut Index<Vec<Rule>>, pod: &types::Pod, nominated: u32) -> Result<u32, Refusal> {
        self.clock += 1;
        index.used = self.clock;
        let mut work = 0;
        let said = match self.evaluator(pod.class) {
            None => Err(self.nothing_known()),
            Some(evaluator) if matches!(evaluator.evaluate(nominated), Some(Ok(_))) => Ok(nominated),
            Some(evaluator) => index.best(&evaluator, &mut work).ok_or_else(|| {
                let turned_down = index.turned_down(&evaluator, &mut work);
                let each = |(rules, nodes): (&Vec<Rule>, u32)| rules.iter().map(move |rule| (*rule, nodes)).collect();
                let all: Vec<Vec<(Rule, u32)>> = turned_down.map(each).collect();
                refusal(evaluator.mirror.node_count(), all.concat())
            }),
        };
        self.work += work;
        said
    }

    /// Evaluates only the node that the pod is pinned to.
    fn pinned(&mut self, pod: &types::Pod) -> Result<u32, Refusal> {
        self.work += 1;
        let nodes = self.cluster.mirror.node_count();
        let evaluated = self
            .evaluator(pod.class)
            .and_then(|evaluator| evaluator.evaluate(pod.pinned));
        let (others, rules) = match evaluated {
            Some(Ok(_)) => return Ok(pod.pinned),
            Some(Err(rules)) => (nodes.saturating_sub(1), rules),
            None => (nodes, Vec::new()),
        };
        let mut all: Vec<(Rule, u32)> = rules.into_iter().map(|rule| (rule, 1)).collect();
        if others > 0 {
            all.push((Rule::NodeName, others as u32));
        }
        Err(refusal(nodes, all))
    }

    fn explained(&self, pod: &types::Pod, nominated: u32, most: u32) -> Explanation {
        let mirror = &self.cluster.mirror;
        let mut fit = Vec::new();
        let mut refused = Vec::new();
        if let Some(evaluator) = self.evaluator(pod.class) {
            for node in mirror.nodes() {
                match evaluator.about(node) {
                    _ if pod.pinned != 0 && pod.pinned != node.id => refused.push((node.id, vec![Rule::NodeName])),
                    Ok(rank) => fit.push((Reverse(rank), node.id)),
                    Err(rules) => refused.push((node.id, rules)),
                }
            }
        }

        fit.sort_unstable();
        let kept = fit.iter().any(|(_, node)| *node == nominated);
        let best = if kept {
            Some(nominated)
        } else {
            fit.first().map(|(_, node)| *node)
        };

        let all = refused.iter().flat_map(|(_, rules)| rules).map(|rule| (*rule, 1));
        let refusal = refusal(mirror.node_count(), all.collect());

        let verdict = |node: u32, against: Vec<Rule>, total: i64| Verdict {
            node,
            against,
            // The contract has names only for Kubernetes' scores, so the policy's score is returned as the total.
            scores: Vec::new(),
            total,
        };
        let fit = fit
            .iter()
            .map(|(Reverse((score, _)), node)| verdict(*node, Vec::new(), *score));
        let refused = refused.into_iter().map(|(node, rules)| verdict(node, rules, 0));
        Explanation {
            node: best.unwrap_or(0),
            refusal,
            verdicts: fit.chain(refused).take(most as usize).collect(),
        }
    }
}
