//! Calls the shadow with the input of the active plugin, and compares their decisions.
use super::{PlacementRequest, PlacementResponse, check, make, note_victims};
use crate::{
    mirror::Mirror,
    refusal::{self, Preemption},
    scheduling_loop::SchedulingLoop,
};
use sampan_plugin_host::{DifferingDecision, Role, Side};
use sampan_sandbox::scheduler::{NodeId, Placement, Pod};
use std::{
    cmp::Ordering,
    collections::HashMap,
    time::{Duration, Instant},
};

/// The shadow explains about this many pairs of pod and node for one call, since the bindings wait for it.
const MAX_VERDICTS: usize = 1024;

impl SchedulingLoop {
    /// Calls the shadow, and records the decisions that differ.
    pub(super) fn compare_shadow(&mut self, question: &PlacementRequest, answer: &mut PlacementResponse, term: u64) {
        if self.instances.shadow.is_none() {
            return;
        }

        let mirror = &self.mirror;
        let now = self.replica.now_millis();
        let active = self.instances.active.as_ref().map(|running| running.plugin.clone());
        let asked = self.instances.ask(Role::Shadow, make(mirror), |running| {
            running.instance.sync(mirror)?;
            let started = Instant::now();
            let placed = running.instance.place(mirror, &question.pods, &question.groups)?;
            let mine = side(&placed, started.elapsed());
            check::names(mirror, &question.pods, &placed)?;
            Ok((placed, mine, running.plugin.clone()))
        });
        let Some((placed, mine, plugin)) = asked else { return };

        answer.with_nominations |= note_victims(&mut answer.uncertain_pods, &placed);
        let decided = &answer.placement;
        let pairs = Vec::from_iter(decided.nodes().zip(placed.nodes()).map(<[NodeId; 2]>::from));
        let can_explain = self.cannot_explain != plugin.digest;
        let mut reasons = self.reasons(&question.pods, if can_explain { &pairs } else { &[] });

        let mut comparison = plugin.comparison.lock();
        let comparison = comparison.against(active.as_ref(), term, now);
        comparison.sides(side(decided, answer.took), mine);
        for (at, (pod, [theirs, mine])) in question.pods.iter().zip(pairs).enumerate() {
            if comparison.count(theirs.0, mine.0) {
                let mirror = &self.mirror;
                let without = if mine == NodeId::NONE { &placed } else { decided };
                let by_load = || loads(mirror, &question.pods[..at], &placed, [theirs, mine]);
                let reason = reasons.remove(&at).or_else(by_load);
                let why = reason.unwrap_or_else(|| why(mirror, pod, at, without));
                comparison.remember(differing(mirror, pod, [theirs, mine], why, now));
            }
        }
    }

    /// Asks the shadow why it chose other nodes. Its decisions are undone from the last to the first, so that it explains each in
    /// the state in which it made it.
    fn reasons(&mut self, pods: &[Pod], pairs: &[[NodeId; 2]]) -> HashMap<usize, String> {
        let mirror = &self.mirror;
        let mut reasons = HashMap::new();
        let mut undone = pods.len();
        let differs = |at: &usize| pairs[*at][0] != pairs[*at][1] && !pairs[*at].contains(&NodeId::NONE);
        let most = MAX_VERDICTS.div_ceil(mirror.nodes.count().max(1));
        for at in (0..pairs.len().min(pods.len())).rev().filter(differs).take(most) {
            let later = mirror.uncertain(&pods[at..undone].iter().map(Pod::id).collect(), false);
            undone = at;
            let asked = self.instances.ask_once(Role::Shadow, |running| {
                running.instance.add_pending(&later);
                running.instance.explain(mirror, pods[at], MAX_VERDICTS as u32)
            });
            if let Some(Ok(explained)) = &asked {
                reasons.extend(self.preference(explained, pairs[at]).map(|reason| (at, reason)));
            } else if let Some(Err((plugin, _))) = asked {
                self.cannot_explain.clone_from(&plugin.digest);
                self.instances.restart(Role::Shadow, plugin, make(mirror));
                break;
            }
        }
        reasons
    }
}

/// Compares two nodes as the shadow saw them, after it had placed the `earlier` pods of the call.
fn loads(mirror: &Mirror, earlier: &[Pod], placed: &Placement, [theirs, mine]: [NodeId; 2]) -> Option<String> {
    let load = |id: NodeId| {
        let node = mirror.nodes.get(id)?;
        let mut used = node.requested.clone();
        let all = node.wire.allocatable;
        for (pod, _) in earlier.iter().zip(placed.nodes()).filter(|(_, on)| *on == id) {
            used.count(&mirror.classes.get(pod.class())?.wire, true);
        }
        let percent = |used: u64, all: u64| used.saturating_mul(100) / all.max(1);
        let cpu = percent(used.milli_cpu, all.milli_cpu);
        let memory = percent(used.memory, all.memory);
        let text = format!("cpu {cpu}%, memory {memory}%, pods {}", used.pods);
        Some(((cpu.saturating_add(memory), used.pods), text))
    };
    let ((own, of_own), (other, of_other)) = (load(mine)?, load(theirs)?);
    let which = match own.cmp(&other) {
        Ordering::Greater => "the fuller",
        Ordering::Equal => "an equally full",
        Ordering::Less => "the emptier",
    };
    Some(format!("the shadow chose {which} node: {of_own} against {of_other}"))
}

fn side(placed: &Placement, took: Duration) -> Side {
    Side {
        decisions: placed.nodes.len() as u64,
        preemptions: placed.unplaced.iter().filter(|one| !one.victims.is_empty()).count() as u64,
        took,
    }
}

fn differing(mirror: &Mirror, pod: &Pod, nodes: [NodeId; 2], why: String, at_ms: u64) -> DifferingDecision {
    let [active, candidate] = nodes.map(|node| mirror.nodes.name(node).unwrap_or_default());
    let key = mirror.pods.get(pod.id()).map(|pod| pod.key.clone());
    DifferingDecision {
        resource: "pods".to_owned(),
        namespace: key.as_ref().map(|key| key.namespace.to_string()).unwrap_or_default(),
        name: key.map(|key| key.name.to_string()).unwrap_or_default(),
        active,
        candidate,
        why,
        at_ms,
    }
}

/// Returns why a pod of a call was not placed; empty if it was.
fn why(mirror: &Mirror, pod: &Pod, at: usize, placed: &Placement) -> String {
    let Some(decision) = placed.unplaced.iter().find(|one| one.pod as usize == at) else {
        return String::new();
    };
    let preemption = Preemption {
        node: mirror.nodes.name(decision.nominated()),
        victims: decision.victims.len(),
        never: mirror.pods.get(pod.id()).is_some_and(|pod| !pod.info.may_preempt),
    };
    let why = placed.refusals.get(decision.refusal as usize);
    why.map_or_else(String::new, |why| refusal::text(why, &preemption, &mirror.symbols))
}
